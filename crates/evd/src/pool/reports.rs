//! What the pool master has heard lately: reports of AMs and of hosts. In memory only; a new master hears it anew
//! within a second.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ev_api::host::DrivesView;
use ev_api::sensor::SensorView;
use ev_core::availability::master::FolderView;
use ev_core::detour::UplinkReport;
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, SnapshotId, StorageId, VmId};
use ev_core::jobs::Progress;
use ev_core::report::{AmReport, Level3Report, PutAside};
use ev_core::time::Instant;
use ev_core::troubles::HostTroubles;
use ev_core::upgrade::Software;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::host::clock;
use crate::host::usage::Usage;

/// A report that is older says nothing about now.
pub const FRESH: Duration = Duration::from_secs(3);
/// The same for a host's status, which comes every two seconds.
const STATUS_FRESH: Duration = Duration::from_secs(6);

/// What a host's daemon says of its host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostStatus {
    pub cpus: u32,
    pub memory_mib: u64,
    /// Memory that could be had without taking it from a process.
    #[serde(default)]
    pub available_mib: Option<u64>,
    /// In words; with TCG the reason.
    pub accelerator: String,
    /// Free where replicas are kept.
    pub free_bytes: Option<u64>,
    /// Size of that file system.
    #[serde(default)]
    pub total_bytes: Option<u64>,
    /// When each host was last heard on each path, in milliseconds ago.
    pub heard: Vec<Heard>,
    /// What is wrong on this host.
    pub troubles: Vec<String>,
    /// Why the audit trail can't be written, if so.
    #[serde(default)]
    pub audit_trouble: Option<String>,
    /// Why the trial of KVM fails, on a host that uses KVM all the same.
    #[serde(default)]
    pub kvm_trouble: Option<String>,
    /// Why the host can't serve the disks of VMs, if so.
    #[serde(default)]
    pub io_uring_trouble: Option<String>,
    /// Disks that are there for no VM.
    #[serde(default)]
    pub kept: Kept,
    /// The default folder for replicas.
    #[serde(default)]
    pub vms_folder: String,
    /// The folders of the storages on this host.
    #[serde(default)]
    pub folders: BTreeMap<StorageId, FolderView>,
    /// What each VM's QEMU takes here, in thousandths of one processor.
    #[serde(default)]
    pub load: BTreeMap<VmId, u64>,
    /// The load of the whole machine.
    #[serde(default)]
    pub usage: Usage,
    #[serde(default)]
    pub drives: Option<DrivesView>,
    #[serde(default)]
    pub sensors: Vec<SensorView>,
    /// Identifies the host's present boot. `None`: an older version does not tell.
    #[serde(default)]
    pub boot: Option<Uuid>,
    #[serde(default)]
    pub software: Option<Software>,
    /// How it is connected with the networks of VMs that it has an uplink for.
    #[serde(default)]
    pub uplinks: Vec<UplinkReport>,
    /// Whether it reaches the isolation address. `None`: it does not ask it.
    #[serde(default)]
    pub reaches_isolation: Option<bool>,
    /// VMs that have left this host, but whose drives can't get their old data back because they are missing. Each text
    /// says why, and what a person can do.
    #[serde(default)]
    pub missing_drives: BTreeMap<VmId, String>,
    /// Its time of day when it answered.
    #[serde(default)]
    pub unix_ms: Option<u64>,
    /// What its trials have found.
    #[serde(default)]
    pub found: HostTroubles,
}

/// What this host keeps for no VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    pub put_aside: Vec<PutAside>,
    /// Space that the disks of deleted VMs take.
    pub deleted_bytes: BTreeMap<VmId, u64>,
    /// Why the storage of this host's replicas can't be used, if so.
    #[serde(default)]
    pub storage_away: Option<String>,
    /// The space that each snapshot has for itself: what its deletion frees here.
    #[serde(default)]
    pub snapshot_bytes: BTreeMap<SnapshotId, u64>,
}

/// A path, as the host at its end hears it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heard {
    pub from: HostId,
    pub path: u16,
    pub ago_ms: u64,
}

/// What this host has found when it looked for another pool.
#[derive(Debug, Clone, Default)]
pub struct OtherPoolSeen {
    /// When a host of that pool last answered.
    pub heard: Option<Timestamp>,
    /// The one that answered first.
    pub at: Option<SocketAddr>,
    /// Why none answers now.
    pub trouble: Option<String>,
}

#[derive(Debug)]
struct Noted<T> {
    what: T,
    at: Instant,
}

impl<T> Noted<T> {
    fn fresh(&self, for_time: Duration) -> Option<&T> {
        (clock::now().since(self.at) < for_time).then_some(&self.what)
    }
}

/// The notes.
#[derive(Debug, Default)]
pub struct Live {
    reports: Mutex<BTreeMap<(VmId, HostId), Noted<AmReport>>>,
    hosts: Mutex<BTreeMap<HostId, Noted<HostStatus>>>,
    work: Mutex<BTreeMap<Uuid, Noted<Progress>>>,
    receivers: Mutex<BTreeMap<String, Option<String>>>,
    other_pools: Mutex<BTreeMap<String, OtherPoolSeen>>,
}

impl Live {
    /// Notes an AM's report.
    pub fn report(&self, report: AmReport) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        reports.insert((report.vm, report.host), Noted { what: report, at: clock::now() });
    }

    /// An AM's last report still holds: its host's daemon says that it works, and it reports each change itself. `false`: there is none.
    pub fn still_holds(&self, vm: VmId, host: HostId) -> bool {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        reports.get_mut(&(vm, host)).map(|noted| noted.at = clock::now()).is_some()
    }

    /// Notes a host's status.
    pub fn host(&self, host: HostId, mut status: HostStatus) {
        status.found.clock_ahead_ms = status.unix_ms.and_then(|there| there.checked_signed_diff(clock::unix_ms_now()));
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        hosts.insert(host, Noted { what: status, at: clock::now() });
    }

    /// The fresh reports of a VM's AMs.
    #[must_use]
    pub fn reports_of(&self, vm: VmId) -> BTreeMap<HostId, AmReport> {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let of_vm = reports.iter().filter(|((of, _), _)| *of == vm);
        of_vm.filter_map(|((_, host), noted)| Some((*host, noted.fresh(FRESH)?.clone()))).collect()
    }

    /// The VMs whose Availability Manager on a host has reported a lower feature level than `needs`.
    #[must_use]
    pub fn old_managers(&self, host: HostId, needs: FeatureLevel) -> BTreeSet<VmId> {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let is_old = |noted: &Noted<AmReport>| noted.fresh(FRESH).is_some_and(|report| report.features < needs);
        let found = reports.iter().filter(|((_, from), noted)| *from == host && is_old(noted));
        found.map(|((vm, _), _)| *vm).collect()
    }

    /// The version of QEMU that runs each guest on a host.
    #[must_use]
    pub fn guest_qemus(&self, host: HostId) -> BTreeMap<VmId, String> {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let of_host = reports.iter().filter(|((_, from), _)| *from == host);
        of_host.filter_map(|((vm, _), noted)| Some((*vm, noted.fresh(FRESH)?.qemu.clone()?))).collect()
    }

    /// The fresh status of a host.
    #[must_use]
    pub fn status_of(&self, host: HostId) -> Option<HostStatus> {
        let hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        hosts.get(&host)?.fresh(STATUS_FRESH).cloned()
    }

    /// The hosts that a VM has left, but that can't restore the old data of its drives. Each text says why, and what a
    /// person can do.
    #[must_use]
    pub fn missing_drives_of(&self, vm: VmId) -> Vec<(HostId, String)> {
        let hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        let told = |(host, noted): (&HostId, &Noted<HostStatus>)| {
            Some((*host, noted.fresh(STATUS_FRESH)?.missing_drives.get(&vm)?.clone()))
        };
        hosts.iter().filter_map(told).collect()
    }

    /// What a VM's QEMU takes on a host.
    #[must_use]
    pub fn load_of(&self, host: HostId, vm: VmId) -> Option<u64> {
        let hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        hosts.get(&host)?.fresh(STATUS_FRESH)?.load.get(&vm).copied()
    }

    /// What Level 3 costs a guest that runs on a host.
    #[must_use]
    pub fn level3_of(&self, host: HostId, vm: VmId) -> Option<Level3Report> {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        reports.get(&(vm, host))?.fresh(FRESH)?.level3.clone()
    }

    /// Notes how far a host is with an uploaded image, or with copies of a snapshot's disks.
    pub fn works(&self, what: Uuid, progress: Progress) {
        let mut work = self.work.lock().unwrap_or_else(PoisonError::into_inner);
        work.insert(what, Noted { what: progress, at: clock::now() });
    }

    /// See [`Self::works`].
    #[must_use]
    pub fn progress_of(&self, what: Uuid) -> Option<Progress> {
        let work = self.work.lock().unwrap_or_else(PoisonError::into_inner);
        work.get(&what)?.fresh(STATUS_FRESH).cloned()
    }

    /// Notes which receivers of alerts were tried, and why those can't be reached that can't.
    pub fn receivers_tried(&self, receivers: BTreeMap<String, Option<String>>) {
        *self.receivers.lock().unwrap_or_else(PoisonError::into_inner) = receivers;
    }

    /// See [`Self::receivers_tried`].
    #[must_use]
    pub fn receivers(&self) -> BTreeMap<String, Option<String>> {
        self.receivers.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Notes what this host has found of all other pools that the console shows.
    pub fn looked_for_other_pools(&self, seen: BTreeMap<String, OtherPoolSeen>) {
        *self.other_pools.lock().unwrap_or_else(PoisonError::into_inner) = seen;
    }

    /// See [`Self::looked_for_other_pools`].
    #[must_use]
    pub fn other_pool(&self, name: &str) -> OtherPoolSeen {
        self.other_pools.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned().unwrap_or_default()
    }

    /// Forgets what is gone.
    pub fn sweep(&self) {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner).retain(|_, noted| noted.fresh(FRESH).is_some());
        self.hosts
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|_, noted| noted.fresh(STATUS_FRESH).is_some());
        self.work.lock().unwrap_or_else(PoisonError::into_inner).retain(|_, noted| noted.fresh(STATUS_FRESH).is_some());
    }
}
