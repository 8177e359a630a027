// The rows of the table of copies between sites.
import type { CopyState, Sites } from "../api/types";
import { size } from "./amounts";
import type { Kind } from "./verdict";

export interface CopyRow {
  vm: string;
  place: string;
  kind: Kind | "off";
  state: string;
  taken: string | null;
  detail: string;
}

const STATES: Partial<Record<CopyState, [Kind | "off", string]>> = {
  "no-copy": ["part", "No copy yet"],
  current: ["good", "Current"],
  late: ["part", "Late"],
  leaving: ["part", "Shuts down for a failover"],
  "handed-over": ["off", "Handed over"],
  starting: ["part", "Starting"],
  owner: ["off", "May run on that site"],
  conflict: ["bad", "Both sites may run it"],
};

function row(one: { vm: string; state: CopyState; taken?: string | null }, place: string, detail: string): CopyRow {
  const [kind, state] = STATES[one.state] ?? ["off", one.state];
  const choose = `Shut it down on the site with the wrong data, and run there: ev standby-yield ${one.vm}`;
  return { vm: one.vm, place, kind, state, taken: one.taken ?? null, detail: one.state === "conflict" ? choose : detail };
}

function lastRound({ percent, last_round: round }: Sites["vms"][number]): string {
  if (typeof percent === "number") return `A round is at ${percent} %`;
  return round ? `The last round sent ${size(round.sent_bytes)}` : "";
}

export function copyRows({ standbys, vms }: Sites): CopyRow[] {
  const there = standbys.flatMap((site) => site.copies.map((copy) => row(copy, site.name, "")));
  const here = vms.map((one) => {
    const own = row(one, one.source ? `here, from ${one.source}` : "here", one.trouble ?? lastRound(one));
    return one.state === "owner" ? { ...own, place: "here", state: "May run on this site", detail: "" } : own;
  });
  return [...there, ...here];
}
