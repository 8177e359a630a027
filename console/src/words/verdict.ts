// One sentence about the whole pool: is everything safe now?
import type { CopyState, Host, PoolObject, Severity, Vm } from "../api/types";
import { count, list } from "./amounts";
import { isCopyHere } from "./copies";
import { isOut } from "./maintenance";

export type Kind = "good" | "part" | "bad";

/** The mark of an alert or an event. */
export const OF_SEVERITY: Record<Severity, Kind | "off"> = { critical: "bad", warning: "part", info: "off" };

export interface Verdict {
  kind: Kind | "off";
  strong: string;
  soft: string;
  /** What else there is to know. */
  more: string;
}

export function verdict(pool: PoolObject, vms: readonly Vm[], hosts: readonly Host[]): Verdict {
  const own = onThisSite(pool, vms, hosts);
  const having = (state: CopyState): Vm[] => vms.filter(({ sites }) => sites?.here?.state === state || sites?.copies.some((copy) => copy.state === state));
  if (own.kind === "bad") return own;
  if (having("conflict").length) return { ...own, kind: "bad", strong: `Two sites claim ${names(having("conflict"))}.`, soft: "You must choose one of them." };
  if (vms.length > 0 && vms.every(isCopyHere)) own.strong = `This site has ${count(vms.length, "copy", "copies")} for a failover.`;
  const behind = [...new Set([...having("late"), ...having("no-copy")])];
  return behind.length && own.kind === "good" ? { ...own, kind: "part", soft: `${names(behind)} ${behind.length === 1 ? "has" : "have"} no current copy.` } : own;
}

function onThisSite(pool: PoolObject, vms: readonly Vm[], hosts: readonly Host[]): Verdict {
  const wanted = vms.filter((vm) => vm.desired !== "shutdown" && vm.desired !== "force-off");
  const down = wanted.filter((vm) => vm.health === "down");
  const starting = wanted.filter((vm) => vm.health !== "down" && vm.power === "starting");
  const weak = wanted.filter((vm) => vm.health === "degraded" && vm.power !== "starting");
  const dead = hosts.filter((host) => host.state === "dead" && !isOut(host)).map((host) => host.name);
  const out = hosts.filter(isOut).map((host) => host.name);
  // With a member lost, the pool survives less than it says in general. The forecast knows it.
  const isWhole = pool.members.every((member) => member.reachable);
  const survives = out.length ? `${list(out)} ${out.length === 1 ? "is" : "are"} out of service.` : pool.survives && isWhole ? `The pool survives ${pool.survives}.` : "";

  if (!pool.master) {
    return {
      kind: "bad",
      strong: "The pool has no master.",
      soft: "Nothing can be changed until most of its members are connected again.",
      more: `${list(silent(pool)) || "Some members"} can’t be reached. A VM continues as long as its host may run it alone.`,
    };
  }
  const state = [
    running(wanted.length - down.length - starting.length),
    starting.length ? `${names(starting)} ${starting.length === 1 ? "is" : "are"} starting.` : "",
    down.length ? `${names(down)} ${down.length === 1 ? "does" : "do"} not run.` : "",
  ];
  if (dead.length) {
    const strong = `${list(dead)} ${dead.length === 1 ? "is" : "are"} down.`;
    return { kind: "bad", strong, soft: state.filter(Boolean).join(" "), more: `${weaker(weak)} ${survives}`.trim() };
  }
  if (down.length) {
    const strong = `${names(down)} ${down.length === 1 ? "does" : "do"} not run.`;
    return { kind: "bad", strong, soft: state.slice(0, 2).filter(Boolean).join(" "), more: `${weaker(weak)} ${survives}`.trim() };
  }
  if (starting.length) {
    const strong = `${names(starting)} ${starting.length === 1 ? "is" : "are"} starting.`;
    return { kind: "part", strong, soft: running(wanted.length - starting.length), more: `${weaker(weak)} ${survives}`.trim() };
  }
  if (vms.length === 0) return { kind: "good", strong: "This pool has no VMs yet.", soft: "", more: survives };
  if (wanted.length === 0) {
    const ending = vms.filter((vm) => vm.power === "stopping");
    const strong = ending.length ? `${names(ending)} ${ending.length === 1 ? "is" : "are"} shutting down.` : "All VMs are shut down.";
    return { kind: "good", strong, soft: "", more: survives };
  }
  const strong = wanted.length === 1 ? `${wanted[0]?.name} runs.` : `All ${wanted.length} VMs run.`;
  if (weak.length) return { kind: "part", strong, soft: weaker(weak), more: survives };
  return { kind: "good", strong, soft: wanted.length === 1 ? "It is as protected as its level promises." : "Each is as protected as its level promises.", more: survives };
}

const PAST: [RegExp, string][] = [
  [/ do(es)? not run\.$/, " did not run"],
  [/ runs?\.$/, " ran"],
  [/ is (\w+)\.$/, " was $1"],
  [/ are (\w+|shut down)\.$/, " were $1"],
  [/ has (no master|no VMs yet|.* for a failover)\.$/, " had $1"],
  [/ claim (.*)\.$/, " claimed $1"],
];

/** The same when the pool is not heard any more. `at` is the time of its last news. */
export function past({ strong }: Verdict, at: string): Verdict {
  const [verb, then] = PAST.find(([verb]) => verb.test(strong)) ?? [/\.$/, ""];
  return { kind: "off", strong: strong.replace(verb, `${then} at ${at}.`), soft: "The page does not know whether that is still so.", more: "" };
}

function silent(pool: PoolObject): string[] {
  return pool.members.filter((member) => !member.reachable).map((member) => member.name);
}

function running(number: number): string {
  return number === 0 ? "" : `${count(number, "VM")} ${number === 1 ? "runs" : "run"}.`;
}

function names(vms: readonly Vm[]): string {
  return vms.length <= 3 ? list(vms.map((vm) => vm.name)) : `${vms.length} VMs`;
}

function weaker(vms: readonly Vm[]): string {
  return vms.length ? `${names(vms)} ${vms.length === 1 ? "is" : "are"} less protected than promised.` : "";
}
