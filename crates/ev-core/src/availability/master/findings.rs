//! What the hosts' daemons have found. `None` from a function here means that the host has not told this master yet.

use std::collections::BTreeMap;

use super::{Branch, FolderView, Master, Storage};
use crate::detour::UplinkReport;
use crate::ids::{HostId, SnapshotId, StorageId};
use crate::pool::PoolState;
use crate::report::PutAside;
use crate::troubles::HostTroubles;

/// Why something does not work. `None`: it works.
pub(super) type Trouble = Option<String>;

/// Two hosts that have continued without each other, when they met again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fork {
    pub here: Branch,
    pub there: Branch,
}

#[derive(Debug, Default)]
pub(super) struct Findings {
    troubles: BTreeMap<HostId, HostTroubles>,
    put_aside: BTreeMap<HostId, Vec<PutAside>>,
    storage_away: BTreeMap<HostId, Trouble>,
    audit_trouble: BTreeMap<HostId, Trouble>,
    kvm_trouble: BTreeMap<HostId, Trouble>,
    storage: BTreeMap<HostId, Storage>,
    snapshot_bytes: BTreeMap<HostId, BTreeMap<SnapshotId, u64>>,
    folders: BTreeMap<HostId, BTreeMap<StorageId, FolderView>>,
    uplinks: BTreeMap<HostId, Vec<UplinkReport>>,
    reaches_isolation: BTreeMap<HostId, bool>,
    fork: Option<Fork>,
    receivers: BTreeMap<String, Trouble>,
}

impl Master {
    /// What a host's daemon says of its storage; replaces what was known.
    pub fn host_storage(&mut self, host: HostId, storage: Storage) {
        self.seen.findings.storage.insert(host, storage);
    }

    /// The space that each snapshot has for itself on a host; replaces what was known.
    pub fn host_snapshots(&mut self, host: HostId, bytes: BTreeMap<SnapshotId, u64>) {
        self.seen.findings.snapshot_bytes.insert(host, bytes);
    }

    /// What a host's daemon says of the folders of storages; replaces what was known.
    pub fn host_folders(&mut self, host: HostId, folders: BTreeMap<StorageId, FolderView>) {
        self.seen.findings.folders.insert(host, folders);
    }

    /// What a host has put aside; replaces what was known.
    pub fn host_put_aside(&mut self, host: HostId, folders: Vec<PutAside>) {
        self.seen.findings.put_aside.insert(host, folders);
    }

    /// Why a host can't use the storage of its replicas now, if so.
    pub fn host_storage_away(&mut self, host: HostId, away: Option<String>) {
        self.seen.findings.storage_away.insert(host, away);
    }

    /// What a host's daemon says of its uplinks; replaces what was known.
    pub fn host_uplinks(&mut self, host: HostId, uplinks: Vec<UplinkReport>) {
        self.seen.findings.uplinks.insert(host, uplinks);
    }

    /// What a host's daemon has found; replaces what was known.
    pub fn host_troubles(&mut self, host: HostId, troubles: HostTroubles) {
        self.seen.findings.troubles.insert(host, troubles);
    }

    /// Why a host can't write its audit trail, if so.
    pub fn host_audit_trouble(&mut self, host: HostId, why: Option<String>) {
        self.seen.findings.audit_trouble.insert(host, why);
    }

    /// A host that has had KVM reports why its trial guest does not finish, or that it does.
    pub fn host_kvm_trouble(&mut self, host: HostId, why: Option<String>) {
        self.seen.findings.kvm_trouble.insert(host, why);
    }

    /// Whether a host reaches the isolation address. `None`: the pool has none, or the host does not say.
    pub fn host_reaches_isolation(&mut self, host: HostId, reaches: Option<bool>) {
        match reaches {
            Some(reaches) => self.seen.findings.reaches_isolation.insert(host, reaches),
            None => self.seen.findings.reaches_isolation.remove(&host),
        };
    }

    /// A host that has continued the pool as well, if one was met.
    pub fn met_fork(&mut self, fork: Option<Fork>) {
        self.seen.findings.fork = fork;
    }

    /// Which receivers were tried, and why those can't be told of alerts that can't.
    pub fn receivers_tried(&mut self, receivers: BTreeMap<String, Option<String>>) {
        self.seen.findings.receivers = receivers;
    }
}

impl Findings {
    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        let is_member = |host: &HostId| state.members.contains_key(host);
        self.troubles.retain(|host, _| is_member(host));
        self.put_aside.retain(|host, _| is_member(host));
        self.storage_away.retain(|host, _| is_member(host));
        self.audit_trouble.retain(|host, _| is_member(host));
        self.kvm_trouble.retain(|host, _| is_member(host));
        self.storage.retain(|host, _| is_member(host));
        self.snapshot_bytes.retain(|host, _| is_member(host));
        self.folders.retain(|host, _| is_member(host));
        self.uplinks.retain(|host, _| is_member(host));
        self.reaches_isolation.retain(|host, _| is_member(host));
    }

    pub(super) fn troubles(&self) -> &BTreeMap<HostId, HostTroubles> {
        &self.troubles
    }

    pub(super) fn put_aside(&self, host: HostId) -> Option<&[PutAside]> {
        self.put_aside.get(&host).map(Vec::as_slice)
    }

    /// Of the default folder.
    pub(super) fn storage_away(&self, host: HostId) -> Option<&Trouble> {
        self.storage_away.get(&host)
    }

    pub(super) fn audit_trouble(&self, host: HostId) -> Option<&Trouble> {
        self.audit_trouble.get(&host)
    }

    pub(super) fn kvm_trouble(&self, host: HostId) -> Option<&Trouble> {
        self.kvm_trouble.get(&host)
    }

    /// How full the default folder of each host is.
    pub(super) fn storage(&self) -> &BTreeMap<HostId, Storage> {
        &self.storage
    }

    /// The space that each snapshot has for itself.
    pub(super) fn snapshot_bytes(&self, host: HostId) -> Option<&BTreeMap<SnapshotId, u64>> {
        self.snapshot_bytes.get(&host)
    }

    pub(super) fn folders(&self, host: HostId) -> Option<&BTreeMap<StorageId, FolderView>> {
        self.folders.get(&host)
    }

    pub(super) fn uplinks(&self, host: HostId) -> Option<&[UplinkReport]> {
        self.uplinks.get(&host).map(Vec::as_slice)
    }

    pub(super) fn reaches_isolation(&self, host: HostId) -> Option<bool> {
        self.reaches_isolation.get(&host).copied()
    }

    /// The pool has two histories, and another host has the other one.
    pub(super) fn fork(&self) -> Option<&Fork> {
        self.fork.as_ref()
    }

    pub(super) fn receiver(&self, name: &str) -> Option<&Trouble> {
        self.receivers.get(name)
    }
}
