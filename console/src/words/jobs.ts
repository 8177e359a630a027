// Which jobs an answer has begun, how far a job is, and where its result is.
import { choosing, pageOf } from "../address";
import type { Job, Vm } from "../api/types";
import { size, span } from "./amounts";

/** The jobs that an answer of the pool names. */
export function jobsOf(answer: unknown): number[] {
  const { job, jobs } = (answer ?? {}) as { job?: unknown; jobs?: unknown };
  return [job, jobs].flat().filter((number) => typeof number === "number");
}

/** `1 GiB of 4 GiB, 30 s left`. Empty: the work is not measured. */
export function howFar({ progress }: Pick<Job, "progress">): string {
  if (!progress) return "";
  return `${size(progress.done_bytes)} of ${size(progress.total_bytes)}${progress.left_s == null ? "" : `, ${span(progress.left_s)} left`}`;
}

export interface Link {
  name: string;
  address: string;
}

/** The pages that have the result of a job, or the next step. */
export function resultLinks(job: Job, vms: readonly Vm[]): Link[] {
  // A drill that has failed has a report too.
  if (job.result?.has_report)
    return [{ name: "Open the report", address: choosing(pageOf("backups", "drills"), { report: String(job.number) }) }];
  const made = job.result?.new_vm;
  const vm = vms.find((vm) => (made ? vm.name === made : vm.uuid === job.vm));
  if (job.state !== "done" || !vm) return [];
  const page = pageOf("vms", vm.name);
  const start = vm.power === "off" ? [{ name: `Start ${vm.name}`, address: choosing(page, { do: "start" }) }] : [];
  if (made) return [{ name: `Open ${vm.name}`, address: page }, ...start];
  switch (job.kind) {
    case "snapshot":
      return [{ name: "Show the snapshots", address: pageOf("vms", vm.name, "snapshots") }];
    case "backup":
      return [{ name: "Show the backups", address: pageOf("vms", vm.name, "backups") }];
    case "revert":
    case "revert-to-snapshot":
    case "backup-work":
      return start;
    default:
      return [];
  }
}
