// Where in the console the cause of an alert can be removed, by the alert's kind.
import type { Alert } from "../api/types";
import { choosing, pageOf } from "../address";

export interface Cure {
  /** What the person does there. */
  name: string;
  address: string;
}

/** `null`: the console can't help, or a newer pool knows this kind and the page does not. The alert's text says what to do. */
export function cure({ kind, object, details }: Pick<Alert, "kind" | "object" | "details">): Cure | null {
  const look = (page: string, name: unknown) => ({ name: `Look at ${name}`, address: pageOf(page, String(name)) });
  const hosts = Array.isArray(details.hosts) ? details.hosts : [];
  const disks = (what: string) => choosing(pageOf("vms", object, "hardware"), { do: what });
  switch (kind) {
    case "host-down":
    case "host-awaited":
    case "host-out-of-service":
    case "network-silent":
    case "member-stopped":
    case "quorum-server-silent":
    case "storage-away":
    case "audit-trail-fails":
    case "processor-feature-lost":
    case "kvm-trial-fails":
    case "daemon-silent":
    case "system-disk-fails":
    case "drive-unhealthy":
    case "on-battery":
    case "ups-silent":
    case "hardware-unhealthy":
    case "vote-missing":
    case "link-ports-blocked":
    case "firewall-drops-frames":
    case "guests-emulated":
    case "host-runs-twice":
    case "host-out-of-memory":
    case "snapshots-lacking":
      return look("hosts", object);
    case "clock-wrong":
      return { name: "Look at the hosts", address: pageOf("hosts") };
    case "backup-key-not-stored":
    case "backups-damaged":
    case "backups-not-deleted":
    case "backups-unchecked":
    case "backup-target-unconfirmed":
    case "backup-target-removed":
    case "backup-target-local":
    case "backup-target-low":
    case "backup-key-pending":
      return { name: "Look at the targets", address: pageOf("backups", "targets") };
    case "standby-site-late":
    case "copies-late":
    case "sites-conflict":
      return { name: "Look at the copies", address: pageOf("backups", "standby") };
    case "last-backups-deleted":
      return { name: "Look at the backups", address: pageOf("backups") };
    case "storage-low": {
      // The VM whose snapshot takes the most space there.
      const [largest] = Array.isArray(details.snapshots) ? (details.snapshots as { vm: string }[]) : [];
      return largest ? { name: "Look at large snapshots", address: pageOf("vms", largest.vm, "snapshots") } : look("hosts", object);
    }
    case "schedule-failed":
    case "schedule-late":
    case "schedule-idle":
      return { name: "Look at the schedules", address: pageOf("backups", "schedules") };
    case "no-pool-master":
      return { name: "See who is silent", address: pageOf("hosts") };
    case "pool-forked":
    case "network-faulty":
      return { name: "Look at the hosts", address: pageOf("hosts") };
    case "isolation-address-silent":
      return { name: "Change the isolation address", address: pageOf("settings", "machines") };
    case "no-quorum-server":
    case "quorum-server-slow":
    case "quorum-server-in-pool":
      return { name: "Add a quorum server", address: pageOf("settings", "machines") };
    case "token-without-end":
    case "token-ends":
    case "token-ended":
      return { name: "Make a new token", address: pageOf("settings", "tokens") };
    case "certificate-ends":
    case "certificate-ended":
    case "certificate-key-known":
      return { name: "Change the certificate", address: pageOf("settings", "certificates") };
    case "secret-known":
      if (details.secret === "password" || details.secret === "second-factor") return { name: "Look at the users", address: pageOf("settings", "users") };
      if (details.secret === "receiver" || details.secret === "snmp-reader") return { name: "Change the secret", address: pageOf("settings", "notifications") };
      return { name: "Look at the backups", address: pageOf("backups") };
    case "drill-failed":
      return { name: "Look at the drills", address: pageOf("backups", "drills") };
    case "receiver-away":
      return { name: "Change the receiver", address: pageOf("settings", "notifications") };
    case "uplink-down":
    case "uplink-managed":
      return { name: "Look at the networks", address: pageOf("settings", "networks") };
    case "vm-failing":
      return { name: "See what happened", address: pageOf("vms", object, "events") };
    case "machine-type-old":
    case "vm-stuck":
    case "shutdown-ignored":
    case "memory-not-held":
    case "vm-trouble":
    case "drive-unusable":
    case "vm-forked":
      return look("vms", object);
    case "disks-out-of-reach":
    case "no-redundancy":
      return hosts.length ? look("hosts", hosts[0]) : look("vms", object);
    case "room-missing":
      return look("hosts", details.host_name);
    case "hosts-left-behind":
      return details.left === "newest-state"
        ? { name: "Protect it again", address: pageOf("vms", object, "protect") }
        : { name: "Let the host join again", address: pageOf("settings", "machines") };
    case "replicas-differ":
      return isRepaired(details.outcome) ? { name: "Compare again", address: disks("compare") } : { name: "Repair", address: disks("repair") };
    case "blocks-replaced":
      return { name: "Put the old blocks back", address: disks("put-back") };
    default:
      return null;
  }
}

function isRepaired(outcome: unknown): boolean {
  const { repaired_bytes, different_bytes } = outcome as { repaired_bytes: number; different_bytes: number };
  return repaired_bytes >= different_bytes;
}
