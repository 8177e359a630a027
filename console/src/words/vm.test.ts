import { expect, test } from "vitest";
import type { Job, Vm } from "../api/types";
import { vm } from "../testing/objects";
import { deviceWords, filesOf, isFor, lasting, weakness } from "./vm";

test("a guest that does not shut down is shown with the time since somebody asked for that", () => {
  const job = { vm: "uuid of till", kind: "shut-down", state: "under-way", begun: "2026-12-24T18:00:00Z" } as Job;
  const now = Date.parse("2026-12-24T18:00:45Z");
  const ending = vm({ power: "stopping", desired: "shutdown" });
  expect(lasting(ending, [{ ...job, vm: "uuid of shop" }, job], now)).toBe(" for 45 s");
  expect(lasting(ending, [{ ...job, state: "done" }], now)).toBe("");
  expect(lasting(vm(), [job], now)).toBe("");
});

test("a VM needs its driver CD, and already the one that its next start gives it", () => {
  const file = (name: string) => ({ name, blake3: name, size_bytes: 2048 });
  const devices = { nic_model: "intel" as const, certificates_2023: false, driver_cd: file("old.iso"), extras: vm({}).devices.extras };
  const changed = vm({ boot: { from: "iso", iso: file("windows.iso") }, devices, next_devices: { ...devices, driver_cd: file("new.iso") } });
  expect(filesOf(changed).map((one) => one.name)).toEqual(["windows.iso", "old.iso", "new.iso"]);
  expect(deviceWords(devices, true)).toBe("SATA disks, Intel network adapters, drivers on the CD old.iso");
  expect(deviceWords({ ...devices, driver_cd: null, extras: { ...devices.extras, disk_bus: "ide", tpm: true } }, true)).toBe("IDE disks, Intel network adapters, a TPM");
});

test("a role for a label is valid for VMs with the label only", () => {
  const shop = vm({ name: "web01", labels: ["web", "shop"] });
  expect(["web01", "label=shop", "shop", "label=db"].map((on) => isFor(on, shop))).toEqual([true, true, false, false]);
});

test("a VM lacks its memory on the other host only at Level 3, and not because it moves", () => {
  const level3 = { state: "synchronising" } as Vm["level3"];
  expect(weakness(vm({ level: 3, level3 }))).toBe("beta does not have its memory yet");
  expect(weakness(vm({ level3, moving_to: "beta", troubles: ["a disk is slow"] }))).toBe("a disk is slow");
});
