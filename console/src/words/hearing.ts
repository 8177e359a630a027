// Which hosts hear each other, by network. A pool of 15 hosts has 210 pairs on each network, so each host has one sentence for all others.
import type { Host } from "../api/types";
import { byName } from "./order";

export interface Receiver {
  name: string;
  hears: string[];
  misses: string[];
}

/** The hosts on each network, sorted by the network's name. */
export function hearing(hosts: readonly Pick<Host, "name" | "paths">[]): [network: string, receivers: Receiver[]][] {
  const networks = new Map<string, Receiver[]>();
  for (const { name, paths } of hosts) {
    const own = new Map<string, Receiver>();
    for (const { network, from, heard } of paths) {
      const receiver = own.get(network) ?? { name, hears: [], misses: [] };
      (heard ? receiver.hears : receiver.misses).push(from);
      own.set(network, receiver);
    }
    for (const [network, receiver] of own) networks.set(network, [...(networks.get(network) ?? []), receiver]);
  }
  return [...networks].sort(([a], [b]) => byName(a, b));
}
