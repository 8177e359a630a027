// What each failure would do to each VM, sorted so that the worst failure comes first.
import type { Fate, Outlook, PoolObject, Vm } from "../api/types";
import { capital } from "./amounts";
import { byName } from "./order";

export interface Outcome {
  vm: string;
  name: string;
  fate: Fate;
  why: string;
  until: string | null;
  /** The VM's level promises more. */
  less: boolean;
  /** It runs, but its clients can't reach it. */
  cutOff: boolean;
}

export interface Failure {
  key: string;
  /** The host whose death, storage or connection this is about. */
  host: string | null;
  title: string;
  /** What happens to it. */
  what: string;
  /** The phrase that follows `if`. */
  condition: string;
  outcomes: Outcome[];
}

const OF_MEMBERS = {
  host: { title: "Host", what: "dies or loses power", condition: (name: string) => `${name} dies` },
  storage: { title: "Disks of", what: "fail or no longer answer", condition: (name: string) => `the disks of ${name} fail` },
  "quorum-server": { title: "Quorum server", what: "is lost", condition: (name: string) => `${name} is lost` },
};

/** The failures of hosts, their storages and quorum servers, in no particular order. */
export function ofMembers(pool: PoolObject): Failure[] {
  return pool.forecast.map((one) => {
    const words = OF_MEMBERS[one.failure];
    return {
      key: `${one.failure}:${one.member}`,
      host: one.failure === "quorum-server" ? null : one.member,
      title: `${words.title} ${one.member}`,
      what: words.what,
      condition: words.condition(one.member),
      outcomes: one.vms.map(outcome),
    };
  });
}

export function failures(pool: PoolObject, vms: readonly Vm[]): Failure[] {
  // A large pool has many networks, and most VMs notice the failure of none.
  const all = vms.map((vm) => ({ isWanted: vm.desired === "running", unaffected: continues(vm) }));
  const ofNetworks = pool.network_forecast.map((one): Failure => {
    const network = one.kind === "vm" ? `network ${one.network}` : one.network;
    const title = one.host ? `${one.host}’s connection to ${network}` : capital(network);
    const affected = new Map(one.affected.map((vm) => [vm.vm, outcome(vm)]));
    return {
      key: `${one.kind}:${one.network}:${one.host ?? ""}`,
      host: one.host ?? null,
      title,
      what: "is cut",
      condition: `${one.host ? `${one.host}’s connection to ` : ""}${network} is cut`,
      outcomes: all.flatMap(({ isWanted, unaffected }) => affected.get(unaffected.vm) ?? (isWanted ? unaffected : [])),
    };
  });
  const ranked = [...ofMembers(pool), ...ofNetworks].map((failure) => ({ failure, rank: badness(failure) }));
  return ranked.sort((a, b) => b.rank - a.rank).map(({ failure }) => failure);
}

function outcome(one: Outlook): Outcome {
  const { vm, name, fate, why } = one;
  return { vm, name, fate, why, until: one.until ?? null, less: one.less_than_promised, cutOff: one.cut_off };
}

function continues(vm: Vm): Outcome {
  return { vm: vm.uuid, name: vm.name, fate: "continues", why: "it does not need this network", until: null, less: false, cutOff: false };
}

/** Broken promises are worse than any number of VMs that were never promised more. */
function badness(failure: Failure): number {
  const weight = (one: Outcome) => (one.less ? 1e6 : 0) + (one.fate === "stops" ? 1e3 : 0) + (one.cutOff ? 30 : 0) + (one.fate === "restarts" ? 1 : 0);
  return failure.outcomes.reduce((sum, one) => sum + weight(one), 0);
}

/** What becomes of a VM, the worst first. One that is cut off runs, but its clients can’t reach it. */
export const FATES = { stops: "Stops", restarts: "Restarts", "cut-off": "Can’t be reached", continues: "Continues" };
type ForClients = keyof typeof FATES;

/** What the VM's clients notice. */
export function forClients(one: Outcome): ForClients {
  return one.fate === "continues" && one.cutOff ? "cut-off" : one.fate;
}

export interface Tally {
  fate: ForClients;
  less: boolean;
  words: string;
}

/** `1 stops`, `5 restart`, `6 continue`; the worst comes first. */
export function tally(outcomes: readonly Outcome[]): Tally[] {
  const kinds: [ForClients, string, string][] = [
    ["stops", "stops", "stop"],
    ["restarts", "restarts", "restart"],
    ["cut-off", "can’t be reached", "can’t be reached"],
    ["continues", "continues", "continue"],
  ];
  return kinds.flatMap(([fate, one, many]) => {
    const found = outcomes.filter((outcome) => forClients(outcome) === fate);
    if (found.length === 0) return [];
    const all = found.length === outcomes.length && found.length > 1 ? "all " : "";
    return [{ fate, less: found.some((vm) => vm.less), words: `${all}${found.length} ${found.length === 1 ? one : many}` }];
  });
}

/** VMs that would be in the same state after a failure. */
export interface Bar extends Pick<Outcome, "fate" | "less" | "cutOff"> {
  vms: number;
}

const WORST_FIRST = { stops: 0, restarts: 1, continues: 2 };

/** One bar for all VMs that would be in the same state after a failure. The worst state comes first. */
export function merged(outcomes: readonly Outcome[]): Bar[] {
  const bars = new Map<string, Bar>();
  for (const { fate, less, cutOff } of outcomes) {
    const rank = [WORST_FIRST[fate], less ? 0 : 1, cutOff ? 0 : 1].join("");
    const bar = bars.get(rank);
    if (bar) bar.vms += 1;
    else bars.set(rank, { fate, less, cutOff, vms: 1 });
  }
  return [...bars].sort(([a], [b]) => byName(a, b)).map(([, bar]) => bar);
}
