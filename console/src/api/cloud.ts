// The first settings of a cloud image, as an archive. The host checks them, and makes a disk for cloud-init.
import { archiveOf } from "./archive";
import type { ApiError } from "./types";

export interface CloudFields {
  /** Public keys of SSH, one on each line. */
  keys: string;
  /** With its prefix. Empty: the guest asks a DHCP server. */
  address: string;
  gateway: string;
  dns: string;
}

export const NO_CLOUD: CloudFields = { keys: "", address: "", gateway: "", dns: "" };

/** An address in QEMU's range. cloud-init finds the network adapter by it. */
export function newMac(): string {
  return ["52:54:00", ...[...crypto.getRandomValues(new Uint8Array(3))].map((byte) => byte.toString(16).padStart(2, "0"))].join(":");
}

/** A private key must not leave this machine. The host checks all else. */
export function faultOfCloud(fields: CloudFields): ApiError | null {
  if (!/PRIVATE KEY-|PuTTY-User-Key-File/.test(fields.keys)) return null;
  return { error: "invalid", message: "that is a private key", hint: "paste the content of a file such as id_ed25519.pub" };
}

/** `null`: nothing was entered. `settings` is a file with user data. */
export function seedOf(name: string, mac: string, fields: CloudFields, settings: File | undefined): File | null {
  const keys = fields.keys.trim() ? [fields.keys.trim()] : [];
  const [address, gateway] = [fields.address.trim(), fields.gateway.trim()];
  if (!keys.length && !address && !settings) return null;
  const json = (value: object, file: string) => new File([JSON.stringify(value)], file);
  const subnet = {
    type: address.includes(":") ? "static6" : "static",
    address,
    ...(gateway && { gateway }),
    dns_nameservers: [fields.dns],
  };
  const mac_address = mac
    .toLowerCase()
    .replace(/[^\da-f]/g, "")
    .replace(/..(?!$)/g, "$&:");
  return archiveOf("cloud-init.tar", [
    json({ "instance-id": crypto.randomUUID(), "local-hostname": name, "public-keys": keys }, "meta-data"),
    new File([settings ?? "#cloud-config\n{}\n"], "user-data"),
    ...(address
      ? [json({ version: 1, config: [{ type: "physical", name: "eth0", mac_address, subnets: [subnet] }] }, "network-config")]
      : []),
  ]);
}
