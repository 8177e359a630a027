// How each kind of job is cancelled, and which job the person wants to cancel.
import { connection } from "../live/connection.svelte";
import { quoted } from "../words/quoted";
import { api, ask } from "./client";
import { pathOf } from "./names";
import type { Done, Job } from "./types";

interface Cancellation {
  /** What it will do. */
  text: string;
  command: string;
  act: () => Promise<Done>;
}

/** The panel of jobs has the dialog, because a dialog in a form would send that form. */
export const cancelling = $state<{ job: number | null }>({ job: null });

/** `null`: the job is over, or can't be cancelled. */
export function cancellation(job: Job): Cancellation | null {
  if (job.state !== "under-way") return null;
  if (job.can_be_cancelled) {
    return {
      text: job.kind === "drill" ? "A VM that was taken over returns to its host first." : "The job stops at its next safe point.",
      command: `ev job-cancel ${job.number}`,
      act: () => ask(api().POST("/v1/jobs/{job}/cancel", { params: { path: { job: String(job.number) } } })),
    };
  }
  if (job.kind === "upgrade-pool") {
    return {
      text: "A move, an installation or a reboot that has begun runs to its end. You can continue later.",
      command: "ev pool-upgrade --cancel",
      act: () => ask(api().DELETE("/v1/upgrade")),
    };
  }
  if (job.kind === "leave-service") {
    return {
      text: `${job.object} returns to service. VMs that were moved away go back to it.`,
      command: `ev host-maintenance ${quoted(job.object)} --end`,
      act: () => ask(api().DELETE("/v1/hosts/{host}/maintenance", { params: { path: { host: job.object } } })),
    };
  }
  const vm = connection.store.vms.find((vm) => vm.uuid === job.vm);
  if (job.kind !== "move" || !vm?.moving_to) return null;
  return {
    text: `${vm.name} continues to run on ${vm.active}.`,
    command: `ev vm-move ${quoted(vm.name)} --cancel`,
    act: () => ask(api().DELETE("/v1/vms/{vm}/move", pathOf(vm))),
  };
}
