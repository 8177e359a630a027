//! The feature level: a number that says which commands, values and formats a program understands.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A feature level. A program of a level understands everything of that level and of those below.
///
/// History:
/// - 1 (2026-12): the first.
/// - 2 (2026-12): firmware disks, marks of storages, the choice of what a guest boots from, and hosts that were left behind.
/// - 3 (2026-12): rights of tokens, receivers of alerts, and jobs.
/// - 4 (2026-12): members are known by their keys, the pool's own keys can be renewed, people sign in with their names, webhooks, and heartbeats that repeat the receiver's.
/// - 5 (2026-12): certificates for browsers, names of the API, tokens for some networks only, second factors, and jobs for uploaded images.
/// - 6 (2026-12): pages of the console continue at another host, and show other pools.
/// - 7 (2026-12): devices for Windows, devices that a running guest gets, moves, maintenance of hosts, storages, snapshots and their export, ports for guest
///   agents, the isolation address, and a licence.
/// - 8 (2026-12): messages to receivers of alerts are noted before they are sent, watch URLs, causes of events, labels of
///   VMs, roles for all VMs with a label, disks that begin with data, reboots of hosts that were restarted during
///   their maintenance, VMs that get their labels and their start in the step that creates them, and an end for the
///   return of a VM to a snapshot.
/// - 9 (2026-12): processor models with a version and features, and their change, replicas that are kept until another
///   copy is proved, hosts that leave only when their VMs run elsewhere, a way out of a failed return to a snapshot,
///   snapshots that are fetched again or taken without freezing, proxies, offloads of NICs, disks that grow,
///   further devices, moves that keep both replicas good, the change of a machine type, alerts of drives, and upgrades of the pool.
/// - 10 (2026-12): listings of backup targets as jobs, jobs that can be cancelled, restores over lost disks, the protection of backups
///   against a stolen token, drives that are known under any path, takeovers of guests that have not shut down, and last hosts without a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The lowest level. A program that reports no level has this one.
    pub const FIRST: Self = Self(1);
    /// A VM with UEFI has a mirrored disk for the firmware's variables.
    pub const FIRMWARE_DISKS: Self = Self(2);
    /// Hosts notice a storage that came back in an older state.
    pub const STORAGE_MARKS: Self = Self(2);
    /// `ev vm-set` changes what a VM boots from.
    pub const BOOT_CHOICE: Self = Self(2);
    /// The pool state names hosts that must not come back as what they were.
    pub const LEFT_BEHIND: Self = Self(2);
    /// A token has a role, an object and an end.
    pub const TOKEN_RIGHTS: Self = Self(3);
    /// Somebody outside of the pool is told of alerts.
    pub const RECEIVERS: Self = Self(3);
    /// Jobs, and requests that are carried out once.
    pub const JOBS: Self = Self(3);
    /// Members are known by their keys, and the pool's own keys can be renewed.
    pub const KNOWN_KEYS: Self = Self(4);
    /// People have names, passwords and roles.
    pub const USERS: Self = Self(4);
    /// The QEMU of each VM runs as a user of its own. No command needs this level.
    pub const OWN_USERS: Self = Self(4);
    /// Receivers of alerts can be webhooks.
    pub const WEBHOOKS: Self = Self(4);
    /// Heartbeats repeat the newest one that their sender has received. No command needs this level.
    pub const ANSWERED_HEARTBEATS: Self = Self(4);
    /// The pool has a web authority, names for its API, and tokens that work only in some networks.
    pub const WEB: Self = Self(5);
    /// People sign in with a second factor.
    pub const SECOND_FACTORS: Self = Self(5);
    /// The conversion of an uploaded image is a job.
    pub const IMAGE_JOBS: Self = Self(5);
    /// A page of the console continues at another host, and the person stays signed in.
    pub const HAND_OVERS: Self = Self(6);
    /// The console shows other pools.
    pub const OTHER_POOLS: Self = Self(6);
    /// Hosts leave the pool's service and come back.
    pub const MAINTENANCE: Self = Self(7);
    /// Administrators can let unprotected VMs take the memory that protected ones need after a failure.
    pub const MEMORY_RESERVE: Self = Self(7);
    /// Networks have uplinks, a VLAN, an MTU and a probe address.
    pub const UPLINKS: Self = Self(7);
    /// VMs have SATA disks, Intel's network adapters, and a second CD-ROM drive.
    pub const WINDOWS: Self = Self(7);
    /// VMs have snapshots.
    pub const SNAPSHOTS: Self = Self(7);
    /// Guests have a port for the QEMU guest agent.
    pub const GUEST_AGENTS: Self = Self(7);
    /// Snapshots are exported as files.
    pub const EXPORTS: Self = Self(7);
    /// Disks, NICs, memory and processors of a VM can change.
    pub const HOT_PLUG: Self = Self(7);
    /// Replicas lie in other folders, or on files and block devices that a person has named.
    pub const STORAGES: Self = Self(7);
    /// A VM moves to another host, and keeps its level.
    pub const MOVES: Self = Self(7);
    /// The pool keeps a licence.
    pub const LICENCE: Self = Self(7);
    /// One host of a pool of two continues without the other one if an isolation address answers.
    pub const ISOLATION: Self = Self(7);
    /// The pool state notes each message to a receiver of alerts before it is sent.
    pub const NOTED_MESSAGES: Self = Self(8);
    /// The pool master calls watch URLs.
    pub const WATCH_URLS: Self = Self(8);
    /// Events name the first event with the same cause. No command needs this level.
    pub const CAUSES: Self = Self(8);
    /// A host that was restarted during its maintenance can still be rebooted or switched off. No command needs this
    /// level.
    pub const PRESENT_BOOT: Self = Self(8);
    /// VMs have labels, and a role can be for all VMs with a label.
    pub const LABELS: Self = Self(8);
    /// One command creates a VM, gives it its labels, and begins the job that starts it.
    pub const WHOLE_VMS: Self = Self(8);
    /// The pool state says which disks a VM was created with that had data.
    pub const IMPORTED_DISKS: Self = Self(8);
    /// A person can end the return of a VM to a snapshot.
    pub const ENDED_REVERTS: Self = Self(8);
    /// A VM that a person moves during the maintenance of a host is not moved back afterwards. No command needs this
    /// level.
    pub const CHOSEN_HOSTS: Self = Self(8);
    /// The pool state lists only the newest of the steps by which a host continued the pool alone. No command needs
    /// this level.
    pub const LAST_STEPS: Self = Self(8);
    /// Hosts report the processor models that they can show. VMs have models with features, and can get another model.
    pub const PROCESSOR_MODELS: Self = Self(9);
    /// A host keeps the replicas and snapshots of a VM that has left it, until the pool master releases them.
    pub const PROVED_DELETIONS: Self = Self(9);
    /// A host leaves service only when the other hosts have shown that they run its VMs.
    pub const CARRIED_VMS: Self = Self(9);
    /// Hosts check their copies before a VM goes back to a snapshot. If the return fails, it can go to another snapshot.
    pub const CHANGED_REVERTS: Self = Self(9);
    /// A host fetches the snapshots that it lacks.
    pub const FETCHED_SNAPSHOTS: Self = Self(9);
    /// People are told when the web authority is renewed.
    pub const RENEWAL_EVENTS: Self = Self(9);
    /// Webhooks and watch URLs can be reached through a proxy.
    pub const PROXIES: Self = Self(9);
    /// Receivers can be chats and pagers, and mail can sign in by OAuth.
    pub const CHATS: Self = Self(9);
    /// A snapshot can be taken without freezing the guest's file systems.
    pub const UNFROZEN_SNAPSHOTS: Self = Self(9);
    /// Guests leave checksums and the cutting of TCP segments to the host.
    pub const OFFLOADS: Self = Self(9);
    /// Disks grow, and a VM goes back to a snapshot of smaller disks.
    pub const GROWING_DISKS: Self = Self(9);
    /// VMs have another disk controller, Realtek's network adapters, Secure Boot, a TPM, a watchdog, or the timers of Hyper-V.
    pub const EXTRA_DEVICES: Self = Self(9);
    /// A move, a switch and the end of Level 3 keep both replicas good.
    pub const CLOSED_SESSIONS: Self = Self(9);
    /// A drive that reports a fault is an alert. No command needs this level.
    pub const DRIVE_ALERTS: Self = Self(9);
    /// A standby can have a newer QEMU than the guest. No command needs this level.
    pub const NEWER_STANDBYS: Self = Self(9);
    /// A VM can get another machine type.
    pub const MACHINE_TYPES: Self = Self(9);
    /// The pool upgrades its hosts, and knows the release of each member.
    pub const UPGRADES: Self = Self(9);
    /// VMs are backed up to targets outside of the pool.
    pub const BACKUPS: Self = Self(9);
    /// Schedules make snapshots, backups and drills.
    pub const SCHEDULES: Self = Self(9);
    /// Drills test the promises of the pool.
    pub const DRILLS: Self = Self(9);
    /// Backup targets are listed by jobs, jobs can be cancelled, and deleted backups stay for some days.
    pub const SAFE_BACKUPS: Self = Self(10);
    /// A person's drive belongs to one disk under any path, and the pool follows its name.
    pub const KNOWN_DRIVES: Self = Self(10);
    /// A guest that was asked to shut down is taken over until it has done so. No command needs this level.
    pub const PROTECTED_SHUTDOWNS: Self = Self(10);
    /// The last host of a VM needs no lease. No command needs this level.
    pub const LAST_HOSTS: Self = Self(10);
    /// The level of this program. Raise it when a command, a field that changes what a command does, or an enum value is added
    /// after a release, and let `ev_core::pool::Command::needs` name the new level there.
    pub const SUPPORTED: Self = Self(10);
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
