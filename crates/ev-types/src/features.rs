//! The feature level: a number that says which commands, values and formats a program understands.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A feature level. A program of a level understands everything of that level and of those below.
///
/// History:
/// - 1: a pool whose members have not all reported a level. It only keeps its VMs running.
/// - 8 (2026-12): the floor. Levels 2 to 7 were never released.
/// - 9 (2026-12): processor models with a version and features, and their change, replicas that are kept until another
///   copy is proved, hosts that leave only when their VMs run elsewhere, a way out of a failed return to a snapshot,
///   snapshots that are fetched again or taken without freezing, proxies, offloads of NICs, disks that grow,
///   further devices, moves that keep both replicas good, the change of a machine type, alerts of drives, and upgrades of the pool.
/// - 10 (2026-12): listings of backup targets as jobs, jobs that can be cancelled, restores over lost disks, the protection of backups
///   against a stolen token, drives that are known under any path, takeovers of guests that have not shut down, last hosts without a lease,
///   events that name their job, alerts of clocks, filters of addresses, CDs and keys for running guests, generation IDs,
///   certificates of 2023, notes, schedules for several days or VMs, UPS and sensors, standby sites.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The lowest level. A program that reports no level has this one.
    pub const FIRST: Self = Self(1);
    /// Every program that can share a pool with this one has at least this level.
    pub const FLOOR: Self = Self(8);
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
    /// Events that a job causes are information. No command needs this level.
    pub const PLANNED_EVENTS: Self = Self(10);
    /// An uplink whose interface is missing is replaced while VMs run.
    pub const REPLACED_UPLINKS: Self = Self(10);
    /// A wrong clock is an alert. No command needs this level.
    pub const CLOCK_ALERTS: Self = Self(10);
    /// A network drops frames with forged addresses.
    pub const ADDRESS_FILTERS: Self = Self(10);
    /// A running guest gets another CD.
    pub const CD_CHANGES: Self = Self(10);
    /// An Availability Manager presses keys of its guest. No command needs this level.
    pub const INPUT: Self = Self(10);
    /// Guests get a generation ID and the certificates of 2023, and cloud-init learns of new MAC addresses.
    pub const GUESTS_OF_TODAY: Self = Self(10);
    /// Notes, kept backups, schedules for several days or VMs, and users with a mail address as their name.
    pub const FIRST_WEEK: Self = Self(10);
    /// A UPS and sensors raise alerts, and VMs leave a host that runs on battery.
    pub const UPS_AND_SENSORS: Self = Self(10);
    /// Another pool keeps copies of VMs, and can take them over.
    pub const STANDBY_SITES: Self = Self(10);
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
