// The copies and the links between sites, in words.
import type { CopyState, Sites, Vm, VmChoice } from "../api/types";
import { size, span } from "./amounts";
import type { Kind } from "./verdict";

export type SiteStep = "token" | "source" | "hand-over" | "start" | "yield" | "failback";

/** A standby site reports every five seconds. */
const SILENCE_MS_MAX = 60_000;

export interface CopyRow {
  vm: string;
  place: string;
  kind: Kind | "off";
  state: string;
  taken: string | null;
  detail: string;
  isConflict: boolean;
}

export interface LinkRow {
  site: string;
  isSource: boolean;
  title: string;
  kind: Kind | "off";
  state: string;
  settings: string;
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
  const isConflict = one.state === "conflict";
  return {
    vm: one.vm,
    place,
    kind,
    state,
    taken: one.taken ?? null,
    detail: isConflict ? "Nothing is copied until you choose" : detail,
    isConflict,
  };
}

function lastRound({ percent, last_round: round }: Sites["vms"][number]): string {
  if (typeof percent === "number") return `A round is at ${percent} %`;
  return round ? `The last round sent ${size(round.sent_bytes)} in ${span(Math.ceil(round.took_ms / 1000))}` : "";
}

export function copyRows({ standbys, vms }: Sites): CopyRow[] {
  const there = standbys.flatMap((site) => site.copies.map((copy) => row(copy, site.name, "")));
  const here = vms.map((one) => {
    const own = row(one, one.source ? `here, from ${one.source}` : "here", one.trouble ?? lastRound(one));
    return one.state === "owner" ? { ...own, place: "here", state: "May run on this site", detail: "" } : own;
  });
  return [...there, ...here];
}

export function linkRows({ standbys, sources }: Sites, now: number): LinkRow[] {
  const to = standbys.map(({ name, heard, every_s, choice }): LinkRow => ({
    site: name,
    isSource: false,
    title: `To ${name}`,
    kind: heard && now - Date.parse(heard) < SILENCE_MS_MAX ? "good" : "part",
    state: heard ? `Last request ${ageOf(heard, now)} ago` : every_s ? "No request is known" : "It has not used its token yet",
    settings: (choiceText(choice) || "All VMs") + (every_s ? `, every ${span(every_s)}` : ""),
  }));
  const from = sources.map(({ name, trouble, every_s, choice, limit_bytes_per_s: limit, keeps }): LinkRow => ({
    site: name,
    isSource: true,
    title: `From ${name}`,
    kind: trouble ? "part" : "good",
    state: trouble ?? "It answers",
    settings: `${choiceText(choice) || "All VMs"}, every ${span(every_s)}${limit ? `, at most ${size(limit)}/s` : ""}. Keeps ${keeps}`,
  }));
  return [...to, ...from];
}

export function ageOf(taken: string, now: number): string {
  return span(Math.max(0, now - Date.parse(taken)) / 1000);
}

/** That site may not run the VM. */
export function isCopy(state: CopyState | undefined): boolean {
  return state !== undefined && !["owner", "conflict", "leaving"].includes(state);
}

export function isCopyHere(vm: Vm): boolean {
  return isCopy(vm.sites?.here?.state);
}

export function copyWords({ state, taken }: { state: CopyState; taken?: string | null }, now: number): string {
  return (STATES[state]?.[1] ?? state).toLowerCase() + (taken ? `, ${ageOf(taken, now)} old` : "");
}

/** The data with which a VM would start after a disaster. */
export function originWords({ taken, source, has_own_data }: Sites["vms"][number], now: number): string {
  if (taken) return `its copy${source ? ` from ${source}` : ""} is ${ageOf(taken, now)} old`;
  return has_own_data ? "has the data with which it last ran here" : "has no complete copy";
}

/** A list as people type it. */
export function entries(typed: string): string[] {
  return typed
    .replace(/\s*=\s*/g, "=")
    .split(/[\s,;]+/)
    .filter(Boolean);
}

export function choiceOf(typed: string): VmChoice {
  const vms = entries(typed);
  const label = /^label=(\S+)$/.exec(vms.join(" "))?.[1] ?? null;
  return { vms: label ? [] : vms, label, all: vms.length === 0 };
}

export function choiceText(choice?: VmChoice): string {
  if (!choice || choice.all) return "";
  return choice.label ? `label=${choice.label}` : choice.vms?.join(", ") || "(no VM)";
}
