// Words and marks for the reports of drills.
import type { Drill, ReportedDrill } from "../api/types";
import { span } from "./amounts";
import type { Kind } from "./verdict";

type DrilledVm = NonNullable<ReportedDrill["vms"]>[number];

/** Missing proof is not green. */
export function drillMark({ result }: Drill): Kind | "off" {
  return ({ passed: "good", incomplete: "part", failed: "bad", unknown: "off" } as const)[result ?? "unknown"];
}

export function vmMark(vm: DrilledVm): Kind {
  return vm.proved ? "good" : [vm.takeover, vm.restore, vm.boot].includes("broken") ? "bad" : "part";
}

/** What a drill that ended at `ended` has found of one VM, as names and texts. */
export function vmLines(vm: DrilledVm, ended: string): [string, string][] {
  const boot = { kept: "booted", unproven: "boot not proved", broken: "not booted", skipped: "not booted" }[vm.boot];
  const age = (taken: string) =>
    Date.parse(taken) > Date.parse(ended) ? `dated ${taken}` : `${span((Date.parse(ended) - Date.parse(taken)) / 1000)} old`;
  return [
    ["Takeover or restart", `${vm.takeover === "skipped" ? "not tested" : vm.takeover}: ${vm.takeover_note}`],
    vm.copy
      ? ["Copy", `${vm.copy.snapshot}, ${age(vm.copy.taken)}`]
      : ["Backup", vm.backup ? `${vm.backup.id.slice(0, 8)} from ${vm.backup.target}, ${age(vm.backup.taken)}` : "none was tried"],
    ["Restore and boot", `${vm.restore === "kept" ? "restored" : "not restored"}, ${boot}: ${vm.backup_note}`],
  ];
}
