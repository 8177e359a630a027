// The pages of the console, by name.
const SETTINGS = ["users", "tokens", "access", "machines", "networks", "library", "notifications", "monitoring", "certificates", "behaviour", "trail", "support"];

/** Pages that ask the guest, or both hosts, before they are complete. */
export const SLOW = ["vm-protect", "vm-console"];

/** Dialogs of a VM, as its addresses name them. */
const DIALOGS = { power: "?do=power", move: "?do=move", compare: "/hardware?do=compare" };

export function pages(vm) {
  const ofVm = ["", "protect", "console", "events", "snapshots", "hardware"].map((tab) => [`vm${tab && `-${tab}`}`, `#/vms/${encodeURIComponent(vm)}/${tab}`]);
  const dialogs = Object.entries(DIALOGS).map(([name, place]) => [`vm-dialog-${name}`, `#/vms/${encodeURIComponent(vm)}${place}`]);
  return Object.fromEntries([
    ...Object.entries({ overview: "#/", vms: "#/vms", create: "#/new", hosts: "#/hosts", backups: "#/backups", targets: "#/backups/targets", schedules: "#/backups/schedules", drills: "#/backups/drills", events: "#/events", jobs: "#/jobs", pools: "#/pools", account: "#/account" }),
    ...SETTINGS.map((name) => [`settings-${name}`, `#/settings/${name}`]),
    ...(vm ? [...ofVm, ...dialogs] : []),
  ]);
}
