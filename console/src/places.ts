// The pages that the navigation, the search and the keys lead to.

/** `letter`: the key that leads there after `g`. */
export const PAGES = [
  { path: "", name: "Overview", short: "Overview", icon: "overview", letter: "o" },
  { path: "vms", name: "Virtual machines", short: "VMs", icon: "vms", letter: "v" },
  { path: "hosts", name: "Hosts", short: "Hosts", icon: "hosts", letter: "h" },
  { path: "backups", name: "Backups", short: "Backups", icon: "backups", letter: "b" },
  { path: "events", name: "Events", short: "Events", icon: "events", letter: "e" },
  { path: "jobs", name: "Jobs", short: "Jobs", icon: "jobs", letter: "j" },
  { path: "settings", name: "Settings", short: "Settings", icon: "settings", letter: "s" },
] as const;

/** The pages of the settings, by the word in their addresses. */
export const SETTINGS = {
  users: "Users and roles",
  tokens: "Tokens",
  access: "Access to the pool",
  machines: "Hosts and quorum servers",
  networks: "Networks",
  library: "Library",
  notifications: "Notifications",
  monitoring: "Monitoring by SNMP",
  certificates: "Certificates",
  behaviour: "Pool behaviour",
  trail: "Who did what",
  support: "Support",
} as const;

export const BACKUP_TABS = [
  ["", "All backups"],
  ["targets", "Targets"],
  ["schedules", "Schedules"],
  ["drills", "Drills"],
  ["standby", "Standby site"],
] as const;
