// What Evenkeel is doing now: jobs that people have asked for, and what protects VMs again.
import type { Job, Vm } from "../api/types";
import { share, size, span } from "./amounts";
import type { Kind } from "./verdict";
import { diskName } from "./vm";

/** How a job is: its mark, and its present step or its result. */
export function jobWords({ state, message, replaced_by, is_cancelled }: Pick<Job, "state" | "message" | "replaced_by" | "is_cancelled">): { kind: Kind | "off"; words: string } {
  switch (state) {
    case "under-way":
      return { kind: "off", words: message || "under way" };
    case "done":
      // The job of an incomplete drill is done, but missing proof is not green.
      return { kind: message.startsWith("incomplete: ") ? "part" : "good", words: message || "done" };
    case "failed":
      // Somebody asked for something else meanwhile. That is no failure.
      return { kind: replaced_by || is_cancelled ? "off" : "bad", words: message || "failed" };
  }
}

export interface Work {
  key: string;
  vm: string | null;
  what: string;
  /** From 0 to 1. `null`: it is not measured. */
  part: number | null;
  left: string;
  words: string;
  /** It restores nothing that is missing. */
  calm: boolean;
}

export function work(vms: readonly Vm[], jobs: readonly Job[]): Work[] {
  const names = new Set(vms.map((vm) => vm.name));
  const ofJobs = jobs
    .filter((job) => job.state === "under-way")
    .map((job): Work => {
      const progress = job.progress;
      return {
        key: `job ${job.number}`,
        vm: names.has(job.object) ? job.object : null,
        what: names.has(job.object) ? job.what : `${job.object}: ${job.what}`,
        part: progress ? share(progress.done_bytes, progress.total_bytes) : null,
        left: progress?.left_s == null ? "" : span(progress.left_s),
        words: [job.message, job.by ? `asked for by ${job.by}` : ""].filter(Boolean).join(" · "),
        calm: true,
      };
    });
  return [...vms.flatMap(ofVm), ...ofJobs];
}

function ofVm(vm: Vm): Work[] {
  const disks = vm.disks.flatMap((disk): Work[] => {
    const copy = disk.copy;
    const to = disk.replicas.find((replica) => replica.state === "copying")?.host;
    if (copy?.running && to) {
      const words = `${size(copy.total_bytes - copy.done_bytes)} left to copy to ${to}. Then ${to} has all of this disk`;
      const left = copy.left_s == null ? "" : span(copy.left_s);
      return [{ key: disk.uuid, vm: vm.name, what: diskName(disk), part: share(copy.done_bytes, copy.total_bytes), left, words, calm: false }];
    }
    const comparison = disk.comparison;
    if (!comparison?.running) return [];
    const part = share(comparison.compared_bytes, comparison.total_bytes);
    return [{ key: disk.uuid, vm: vm.name, what: diskName(disk), part, left: "", words: "both replicas are compared", calm: true }];
  });
  const state = vm.level3?.state;
  const waits = typeof state === "object" && "queued" in state ? state.queued.position : null;
  // The job of a move says how much of the memory was sent.
  if ((state !== "synchronising" && waits === null) || vm.moving_to) return disks;
  const words = waits === null ? `sent to ${vm.standby ?? "its standby"}. Then ${vm.name} continues when ${vm.active ?? "its host"} dies` : `sent when ${waits === 1 ? "the VM before it is" : `${waits} VMs before it are`} done`;
  return [...disks, { key: `memory ${vm.uuid}`, vm: vm.name, what: "memory", part: waits === null ? null : 0, left: waits === null ? "" : "waits", words, calm: false }];
}
