// What would be left of each VM if all hosts were lost: its backup, the proof that a backup boots, and its copy on a standby site.
import type { Vm } from "../api/types";
import { capital, list, span, when } from "./amounts";
import { backedUp } from "./backups";
import { ageOf, copyWords, isCopyHere } from "./copies";
import { byName } from "./order";
import type { Kind } from "./verdict";

/** More VMs are counted, not named. */
const NAMED_MAX = 5;

/** A pool master of an earlier release sends only the time of a backup. */
function state(vm: Vm): NonNullable<Vm["backup_state"]> {
  return vm.last_backup ? "good" : (vm.backup_state ?? "unknown");
}

/** It is certain that the VM has no good backup. A copy is backed up on its own site. */
export function lacksBackup(vm: Vm): boolean {
  return !isCopyHere(vm) && (state(vm) === "none" || state(vm) === "damaged");
}

export function backupWords(vm: Vm, now: number): string {
  if (vm.sites?.here && isCopyHere(vm)) return capital(copyWords(vm.sites.here, now));
  if (vm.last_backup) return backedUp(vm.last_backup, now);
  if (state(vm) === "none") return "No backup";
  return state(vm) === "damaged" ? "All its backups are damaged" : "Backups unknown";
}

export function bootWords(vm: Vm, now: number): string {
  if (!vm.last_proven_boot) return vm.boot_proof === "never" ? "No drill has proved a boot" : "Last proven boot unknown";
  const seconds = (now - Date.parse(vm.last_proven_boot)) / 1000;
  return `Last proven boot ${seconds < 0 ? when(vm.last_proven_boot, now) : `${span(seconds)} ago`}`;
}

/** Green needs a good backup and a proven boot. */
export function recoveryMark(vm: Vm): Kind | "off" {
  if (lacksBackup(vm)) return "bad";
  if (state(vm) === "unknown") return "off";
  return vm.last_proven_boot ? "good" : "part";
}

/** VMs without a backup come first, then the oldest backups. */
export function worstFirst(vms: readonly Vm[]): Vm[] {
  const rank = (vm: Vm) => (vm.last_backup ? Date.parse(vm.last_backup) : lacksBackup(vm) ? -2 : -1);
  return vms.toSorted((a, b) => rank(a) - rank(b) || byName(a.name, b.name));
}

export function allHostsLost(hosts: number): string {
  return hosts === 1 ? "The only host is lost" : hosts === 2 ? "Both hosts are lost" : "All hosts are lost";
}

/** `1 has no good backup`, `2 have a backup without a proven boot`; the worst comes first. */
export function recoveryTally(vms: readonly Vm[]): { kind: Kind | "off"; words: string }[] {
  const kinds = [
    ["bad", "no good backup"],
    ["off", "unknown backups"],
    ["part", "a backup without a proven boot"],
    ["good", "a backup and a proven boot"],
  ] as const;
  return kinds.flatMap(([kind, what]) => {
    const number = vms.filter((vm) => recoveryMark(vm) === kind).length;
    return number ? [{ kind, words: `${number} ${number === 1 ? "has" : "have"} ${what}` }] : [];
  });
}

/** What is missing although no alert says so. Empty: each VM has a good backup. */
export function missingBackups(vms: readonly Vm[]): string {
  const sentence = (found: Vm[], what: string) => {
    const names = found.length <= NAMED_MAX ? list(found.map((vm) => vm.name)) : `${found.length} VMs`;
    return found.length ? [`${names} ${found.length === 1 ? "has" : "have"} ${what}.`] : [];
  };
  const unknown = vms.filter((vm) => state(vm) === "unknown" && !isCopyHere(vm));
  return [...sentence(vms.filter(lacksBackup), "no good backup"), ...sentence(unknown, "no known backup yet")].join(" ");
}

/** `2 can start on depot, at most 4 min old`, for each standby site. */
export function standbyTally(vms: readonly Vm[], now: number): { kind: Kind; words: string }[] {
  const copies = vms.flatMap((vm) => vm.sites?.copies ?? []).flatMap(({ site, state, taken }) => (taken ? [{ site, state, taken }] : []));
  return [...new Set(copies.map((copy) => copy.site))].map((site) => {
    const its = copies.filter((copy) => copy.site === site);
    const oldest = its.reduce((a, b) => (Date.parse(a.taken) <= Date.parse(b.taken) ? a : b));
    const words = `${its.length} can start on ${site}, at most ${ageOf(oldest.taken, now)} old`;
    return { kind: its.every((copy) => copy.state === "current") ? "good" : "part", words };
  });
}
