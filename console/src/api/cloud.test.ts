import { expect, test } from "vitest";
import { faultOfCloud, NO_CLOUD, seedOf } from "./cloud";

test("the archive for cloud-init has the keys and the address, and never a private key", async () => {
  expect(seedOf("web01", "", NO_CLOUD, undefined)).toBeNull();
  const text = await seedOf(
    "web01",
    "52-54-00-AB-CD-EF",
    { ...NO_CLOUD, keys: " ssh-ed25519 AAAAC3 anna\r\n", address: "192.0.2.7/24 " },
    undefined,
  )?.text();
  for (const part of ['"public-keys":["ssh-ed25519 AAAAC3 anna"]', '"mac_address":"52:54:00:ab:cd:ef"', '"address":"192.0.2.7/24"'])
    expect(text).toContain(part);
  expect(text?.startsWith("meta-data")).toBe(true);
  expect(faultOfCloud({ ...NO_CLOUD, keys: "-----BEGIN OPENSSH PRIVATE KEY-----" })?.error).toBe("invalid");
  expect(faultOfCloud({ ...NO_CLOUD, keys: "ssh-rsa AAAAB3", address: "2001:db8::7/64" })).toBeNull();
});
