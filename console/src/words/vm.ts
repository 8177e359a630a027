// One VM in words: how it is, and how protected.
import type { Devices, Extras, Disk, Job, LibraryFile, Replica, Vm } from "../api/types";
import type { Kind } from "./verdict";
import { share, span } from "./amounts";
import { isCopyHere } from "./copies";

const POWER: Record<Vm["power"], string> = {
  off: "Shut down",
  starting: "Starting",
  running: "Running",
  paused: "Paused",
  stopping: "Shutting down",
  unknown: "Does not run, as far as is known",
};

export function power(vm: Vm): string {
  return isCopyHere(vm) ? "Copy for a failover" : POWER[vm.power];
}

/** If a role is for a label, its object begins with this, as in `label=shop`. No name of a VM can begin with it. */
export const LABEL = "label=";

/** Whether a role is valid for a VM. `on` is the object of the role. */
export function isFor(on: string, vm: Vm): boolean {
  return on === vm.name || labelsOf(vm).some((label) => on === LABEL + label);
}

/** Roles can be for all VMs with one of these. A pool master of an earlier version does not say them. */
export function labelsOf(vm: Vm): string[] {
  return vm.labels ?? [];
}

/** The kinds of jobs that start or end a guest. */
const OF_POWER = ["start", "reboot", "shut-down", "force-off"];

/** ` for 45 s`: how long a VM has been starting or shutting down, if somebody has asked for that. */
export function lasting(vm: Vm, jobs: readonly Job[], now: number): string {
  if (vm.power !== "starting" && vm.power !== "stopping") return "";
  const job = jobs.find((job) => job.vm === vm.uuid && job.state === "under-way" && OF_POWER.includes(job.kind));
  return job ? ` for ${span((now - Date.parse(job.begun)) / 1000)}` : "";
}

export function mark(vm: Vm): Kind | "off" {
  if (vm.health === "down" || vm.sites?.here?.state === "conflict") return "bad";
  if (vm.health === "degraded") return "part";
  return vm.power === "off" ? "off" : "good";
}

/** Why a VM is less protected than its level promises, if it is. */
export function weakness(vm: Vm): string {
  const copying = vm.disks.find((disk) => disk.copy?.running);
  if (copying) {
    const left = copying.copy?.left_s;
    return `${diskName(copying)} is being copied${left == null ? "" : `, for about ${span(left)} more`}`;
  }
  const disk = vm.disks.find((disk) => !disk.in_sync);
  if (disk) return `${diskName(disk)} has only one good replica`;
  // A VM at a lower level sends its memory only when it moves.
  const state = vm.level === 3 ? vm.level3?.state : undefined;
  if (typeof state === "object" && "simplex" in state) return state.simplex;
  if (state && state !== "protected") return `${vm.standby ?? "its other host"} does not have its memory yet`;
  return vm.troubles[0] ?? "the reason is unknown";
}

/** The CD that is in the drive of a VM that boots like this. */
export function cdIn(boot: Vm["boot"]): LibraryFile | null {
  return "iso" in boot ? boot.iso : null;
}

/** The files of the library that a VM needs, now and at its next start. */
export function filesOf(vm: Vm): LibraryFile[] {
  const boots = [vm.boot, vm.next_boot].filter((boot) => boot !== null);
  const files = boots.flatMap((boot) => (boot.from === "kernel" ? [boot.kernel, boot.initrd] : [cdIn(boot)]));
  // A pool master of an earlier version does not say which devices a VM has.
  const drivers = [vm.devices, vm.next_devices].map((devices) => devices?.driver_cd ?? null);
  return [...files, ...drivers].filter((file) => file !== null);
}

export const NIC_MODELS: Record<Devices["nic_model"], string> = { virtio: "virtio", intel: "Intel", realtek: "Realtek" };
export const DISK_BUSES = { virtio: "virtio", sata: "SATA", ide: "IDE" } as const;
export type DiskBus = keyof typeof DISK_BUSES;

/** The controller of a VM's disks. A pool master of an earlier version sends no `extras`. */
export function busOf(extras: Extras | undefined, isWindows: boolean): DiskBus {
  return extras?.disk_bus ?? (isWindows ? "sata" : "virtio");
}

/** The devices that a VM can get others of. */
export function deviceWords({ nic_model, driver_cd, extras }: Devices, isWindows: boolean): string {
  const others = [extras?.secure_boot && "Secure Boot", extras?.tpm && "a TPM", extras?.watchdog && "a watchdog", driver_cd && `drivers on the CD ${driver_cd.name}`];
  return [`${DISK_BUSES[busOf(extras, isWindows)]} disks`, `${NIC_MODELS[nic_model]} network adapters`, ...others].filter(Boolean).join(", ");
}

/** What such a VM boots from. */
export function bootWords(boot: Vm["boot"]): string {
  switch (boot.from) {
    case "disk":
      return "its disk";
    case "iso":
      return `its disk, or the CD ${boot.iso.name} while the disk is empty`;
    case "iso-once":
      return `the CD ${boot.iso.name}, once`;
    case "kernel":
      return `${boot.kernel.name}, a kernel of the library`;
  }
}

/** The disk with UEFI's variables has no place on the guest's bus. */
const FIRMWARE_DISK_PLACE = 16;

export function isOfFirmware(disk: Disk): boolean {
  return disk.index >= FIRMWARE_DISK_PLACE;
}

export function diskName(disk: Disk): string {
  return isOfFirmware(disk) ? "the disk with UEFI’s settings" : `disk ${disk.index}`;
}

/** What one host has of a disk. */
export function replicaWords(disk: Disk, replica: Replica | undefined): { kind: Kind | "off"; words: string; more: string } {
  if (!replica) return { kind: "off", words: "No replica", more: "" };
  const copy = disk.copy;
  switch (replica.state) {
    case "online":
      return replica.good ? { kind: "good", words: "Good", more: "" } : { kind: "part", words: "Out of date", more: "" };
    case "copying": {
      const part = copy ? Math.floor(100 * share(copy.done_bytes, copy.total_bytes)) : 0;
      return { kind: "part", words: `${part} % copied`, more: copy?.left_s == null ? "" : `${span(copy.left_s)} left` };
    }
    case "failed":
      return { kind: "bad", words: "Failed", more: disk.trouble ?? "" };
    case "unreachable":
      return { kind: replica.good ? "off" : "part", words: "Not reachable", more: replica.good ? "was good when it was last heard" : "" };
    case "stale":
      return { kind: "part", words: "Out of date", more: "is copied again when both hosts are connected" };
  }
}
