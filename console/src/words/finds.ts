// What the search over everything finds, and what of it comes first.
import { choosing, pageOf, POOLS } from "../address";
import type { Event, Host, Job, PoolObject, Vm } from "../api/types";
import { titleOf, type Section } from "../manual/sections";
import { PAGES, SETTINGS } from "../places";
import { matches } from "./matches";
import { power } from "./vm";

export interface Find {
  name: string;
  kind: string;
  readonly address: string;
}

/** The address is made when it is asked for. A large pool has thousands of finds, and few of them are shown. */
function find(name: string, kind: string, address: () => string): Find {
  return {
    name,
    kind,
    get address() {
      return address();
    },
  };
}

export function pages(): Find[] {
  const page = (name: string, address: string): Find => ({ name, kind: "Page", address });
  return [
    ...PAGES.map(({ name, path }) => page(name, path ? pageOf(path) : pageOf())),
    page("Create a VM", pageOf("new")),
    ...Object.entries(SETTINGS).map(([path, name]) => page(name, pageOf("settings", path))),
    ...[
      page("Upgrade the hosts, install updates", pageOf("hosts")),
      page("Reboot a host, or take it out of service for maintenance", pageOf("hosts")),
      page("Import a VM or a disk image", choosing(pageOf("new"), { from: "image" })),
      page("Restore a VM or a file from a backup", pageOf("backups")),
      page("Add or check backup targets", pageOf("backups", "targets")),
      page("Add or run schedules", pageOf("backups", "schedules")),
      page("Plan drills, or read their reports", pageOf("backups", "drills")),
    ].map((one) => ({ ...one, kind: "Action" })),
    page("Second factor", pageOf("account")),
    page("All pools", POOLS),
  ];
}

export function members(pool: PoolObject): Find[] {
  return [
    ...pool.members.map(({ name, kind }) => ({ name, kind: kind === "host" ? "Host" : "Quorum server", address: pageOf("hosts", name) })),
    ...pool.networks.map(({ name }) => ({ name, kind: "Network", address: pageOf("settings", "networks") })),
  ];
}

/** A VM, and what can be done with it now. Each action still has to be confirmed on the page that it leads to. */
export function ofVm(vm: Vm): Find[] {
  const { name } = vm;
  const action = (title: string, what: string, ...page: string[]) => find(title, "Action", () => choosing(pageOf("vms", name, ...page), { do: what }));
  const isOff = vm.power === "off";
  return [
    find(name, `VM, ${power(vm).toLowerCase()}`, () => pageOf("vms", name)),
    action(`Console of ${name}`, "", "console"),
    action(isOff ? `Start ${name}` : `Shut down or restart ${name}`, isOff ? "start" : "power"),
    ...(vm.level === 3 && vm.memory ? [action(`Switch ${name} to ${vm.memory}`, "switch")] : []),
    ...(vm.level < 3 && !isOff ? [action(`Move ${name} to another host`, "move")] : []),
    action(vm.level ? `Change the protection of ${name}` : `Protect ${name}`, "", "protect"),
    ...(vm.level ? [action(`Compare the replicas of ${name}`, "compare", "hardware")] : []),
    action(`Take a snapshot of ${name}`, "", "snapshots"),
    action(`Back up or restore ${name}`, "", "backups"),
    action(`Add a disk to ${name}`, "disk", "hardware"),
    action(`Change the memory, processors or name of ${name}`, "size", "hardware"),
    action(`Change the CD of ${name}`, "cd", "hardware"),
    ...(isOff ? [action(`Delete ${name}`, "delete", "hardware")] : []),
  ];
}

/** Those of guests and hosts. */
export function addresses(vms: readonly Vm[], hosts: readonly Host[]): Find[] {
  const ofGuest = (vm: Vm) => [...(vm.inside?.addresses ?? []), ...vm.nics.map((nic) => nic.mac)];
  return [
    ...vms.flatMap((vm) => ofGuest(vm).map((address) => find(address, `Address of ${vm.name}`, () => pageOf("vms", vm.name)))),
    ...hosts.map((host) => find(host.api_address ?? "", `Address of ${host.name}`, () => pageOf("hosts", host.name))),
  ];
}

export function ofManual(sections: readonly Section[]): Find[] {
  return sections.filter(({ id }) => id.includes("/user/")).map((section) => ({ name: titleOf(section), kind: "Manual", address: section.id }));
}

export function ofPast(events: readonly Event[], jobs: readonly Job[]): Find[] {
  return [
    ...jobs.map(({ object, what }) => find(`${object}: ${what}`, "Job", () => choosing(pageOf("jobs"), { find: `${object} ${what}` }))),
    ...events.map(({ object, message }) => find(`${object}: ${message}`, "Event", () => choosing(pageOf("events"), { find: `${object} ${message}` }))),
  ];
}

/** The finds that have all typed words. A name that begins with them comes first, then a name with a word that does. */
export function best(finds: readonly Find[], typed: string): Find[] {
  const begin = typed.trim().toLowerCase();
  const rank = ({ name }: Find) => {
    const own = name.toLowerCase();
    return own.startsWith(begin) ? 0 : own.includes(` ${begin}`) ? 1 : 2;
  };
  return finds.filter((find) => matches(find.name, typed)).sort((a, b) => rank(a) - rank(b));
}
