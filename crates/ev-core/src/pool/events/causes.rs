//! Notes which events have the same cause, such as the failure of a host and its consequences for VMs.
//!
//! Events with the same cause share a number, which is that of the first of them:
//!
//! ```text
//!   4711  db01 continues on beta    cause 4711
//!   4712  alpha is down             cause 4711
//!   4713  web01 starts on beta      cause 4711
//!   4714  alpha is up again         cause 4711
//!   4715  web01 is in sync          cause 4711
//! ```
//!
//! The alert about the host is often not the first event. Takeovers and Availability Managers do not wait for it.
//!
//! The pool state keeps one [`Cause`] for each host on which VMs have lost something:
//!
//! ```text
//!   none ── loss ──► open ── end ──► none
//!                    │  ▲
//!                    └──┘ another loss, or a recovery
//! ```
//!
//! - *loss*: a VM loses a replica, its memory or its guest on the host, or the host goes away.
//! - *end*: the host is neither down nor out of service, no event with this cause has happened for [`SAME_CAUSE_MS`],
//!   and its VMs lack nothing there.
//!
//! No decision depends on causes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alert_kind::AlertKind;
use crate::authority::{AuthorityChange, Power};
use crate::ids::{HostId, VmId};
use crate::pool::command::Command;
use crate::pool::maintenance::MaintenanceChange;
use crate::pool::state::PoolState;
use crate::vm::{Desired, Level, Vm};

/// If a cause had no event for this time, and its host is neither down nor out of service, the next loss on the host has a
/// new cause.
pub const SAME_CAUSE_MS: u64 = 60_000;

/// Why VMs lack something on a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// Number of its first event.
    pub first: u64,
    /// When its newest event happened, in milliseconds since 1970.
    pub newest_unix_ms: u64,
    /// The VMs that it concerns.
    pub vms: BTreeSet<VmId>,
}

impl Cause {
    fn is_recent(&self, unix_ms: u64) -> bool {
        unix_ms <= self.newest_unix_ms.saturating_add(SAME_CAUSE_MS)
    }
}

/// The cause of the events that a command adds.
#[derive(Debug, Default)]
pub(in crate::pool) struct Tie {
    /// Number of the first event with this cause. `None`: the command's own first event.
    cause: Option<u64>,
    /// The VMs that lose something on a host.
    lost: Option<(HostId, BTreeSet<VmId>)>,
    /// Key of the alert that begins or changes.
    alert: Option<String>,
}

impl Tie {
    fn to(cause: u64) -> Self {
        Self { cause: Some(cause), ..Self::default() }
    }
}

/// The state before a command is applied.
struct Before<'a> {
    state: &'a PoolState,
    causes: &'a BTreeMap<HostId, Cause>,
    unix_ms: u64,
}

impl Before<'_> {
    fn tie(&self, command: &Command) -> Option<Tie> {
        if let Command::Once { command, .. } = command {
            return self.tie(command);
        }
        self.of_vm(command).or_else(|| self.of_host(command)).or_else(|| self.of_alert(command))
    }

    fn of_vm(&self, command: &Command) -> Option<Tie> {
        if let Command::Job { vm, begin: Some(begin), .. } = command {
            // A person has requested this change, or the maintenance of a host needs it.
            return matches!(**begin, Command::VmAuthority { .. }).then(|| self.of_maintenance(*vm)).flatten();
        }
        let Command::VmAuthority { id, change, .. } = command else { return None };
        let vm = self.state.vms.get(id)?;
        match *change {
            AuthorityChange::ReplicaLost { host, .. } | AuthorityChange::StandbyLost { host } => {
                Some(self.loss(host, [*id].into()))
            }
            AuthorityChange::ReplicaGood { host, .. } | AuthorityChange::MemoryHeld { host } => {
                self.recovery(*id, host)
            }
            AuthorityChange::Start { host, .. }
            | AuthorityChange::Continue { host }
            | AuthorityChange::HandOver { host } => self.of_start(vm, host),
            AuthorityChange::Ended { .. } => self.of_maintenance(*id),
            AuthorityChange::Revert { .. }
            | AuthorityChange::MemoryReleased
            | AuthorityChange::StandbyBehind { .. } => None,
        }
    }

    fn of_start(&self, vm: &Vm, host: HostId) -> Option<Tie> {
        if vm.moving.is_some_and(|moving| moving.to == host) {
            return self.of_maintenance(vm.id);
        }
        match vm.authority.active.filter(|active| *active != host) {
            Some(from) => Some(self.loss(from, [vm.id].into())),
            // No person has requested this start. The record says that the guest runs, but its host does not have it.
            None if vm.authority.power != Power::Off && vm.desired == Desired::Running => self.recovery(vm.id, host),
            None => None,
        }
    }

    fn of_host(&self, command: &Command) -> Option<Tie> {
        if let Command::StorageSetBack { host } = command {
            return Some(self.loss_of_all(*host));
        }
        let Command::Maintenance { host, change } = command else { return None };
        match change {
            MaintenanceChange::Begin { .. } => Some(self.loss_of_all(*host)),
            MaintenanceChange::Leave { .. }
            | MaintenanceChange::EndGuest { .. }
            | MaintenanceChange::Carried { .. }
            | MaintenanceChange::Gone
            | MaintenanceChange::End { .. }
            | MaintenanceChange::Settled { .. }
            | MaintenanceChange::Back => self.causes.get(host).map(|cause| Tie::to(cause.first)),
        }
    }

    /// An alert keeps its cause until it is over.
    fn of_alert(&self, command: &Command) -> Option<Tie> {
        if let Command::AlertClear { key } = command {
            return self.state.alerts.get(key)?.cause.map(Tie::to);
        }
        let Command::AlertRaise { key, alert } = command else { return None };
        let tie = match self.state.alerts.get(key) {
            Some(known) => Tie { cause: known.cause, ..Tie::default() },
            None => alert.kind.as_ref().and_then(|kind| self.of_new_alert(kind)).unwrap_or_default(),
        };
        Some(Tie { alert: Some(key.clone()), ..tie })
    }

    fn of_new_alert(&self, kind: &AlertKind) -> Option<Tie> {
        if let AlertKind::HostDown { host }
        | AlertKind::HostAwaited { host }
        | AlertKind::HostOutOfService { host, .. }
        | AlertKind::StorageAway { host, .. } = kind
        {
            return Some(self.loss_of_all(*host));
        }
        let (AlertKind::NoRedundancy { vm, .. }
        | AlertKind::MemoryNotHeld { vm, .. }
        | AlertKind::DisksOutOfReach { vm, .. }
        | AlertKind::VmStuck { vm, .. }
        | AlertKind::VmTrouble { vm, .. }) = kind
        else {
            return None;
        };
        let concerns_vm = |(host, cause): &(&HostId, &Cause)| cause.vms.contains(vm) && self.continues(**host, cause);
        let causes = self.causes.iter().filter(concerns_vm).map(|(_, cause)| cause.first);
        causes.max().map(Tie::to)
    }

    /// Whether another loss on the host has this cause, too.
    fn continues(&self, host: HostId, cause: &Cause) -> bool {
        self.state.is_away(host) || cause.is_recent(self.unix_ms)
    }

    fn loss(&self, host: HostId, vms: BTreeSet<VmId>) -> Tie {
        let known = self.causes.get(&host).filter(|cause| self.continues(host, cause));
        Tie { cause: known.map(|cause| cause.first), lost: Some((host, vms)), alert: None }
    }

    fn loss_of_all(&self, host: HostId) -> Tie {
        self.loss(host, self.state.vms_on(host).map(|vm| vm.id).collect())
    }

    /// The cause if a VM recovers something that it had lost on a host. `None`: the VM had lost nothing there.
    fn recovery(&self, vm: VmId, host: HostId) -> Option<Tie> {
        self.causes.get(&host).filter(|cause| cause.vms.contains(&vm)).map(|cause| Tie::to(cause.first))
    }

    /// The cause if a VM leaves a host because of its maintenance, or returns after the maintenance.
    fn of_maintenance(&self, vm: VmId) -> Option<Tie> {
        let (host, _) = self.state.maintenance.iter().find(|(_, known)| known.vms.contains_key(&vm))?;
        self.causes.get(host).map(|cause| Tie::to(cause.first))
    }
}

impl PoolState {
    /// The causes that can have more events at this time.
    pub(in crate::pool) fn causes_at(&self, unix_ms: u64) -> BTreeMap<HostId, Cause> {
        let mut causes = self.causes.clone();
        causes.retain(|host, cause| {
            if self.is_away(*host) || cause.is_recent(unix_ms) {
                return true;
            }
            cause.vms.retain(|vm| self.vms.get(vm).is_some_and(|vm| lacks_something(vm, *host)));
            !cause.vms.is_empty()
        });
        causes
    }

    /// The cause of the events that a command will add. `None`: they have no cause in common with other events.
    /// `causes` are those of [`Self::causes_at`].
    pub(in crate::pool) fn tie_before(
        &self,
        unix_ms: u64,
        causes: &BTreeMap<HostId, Cause>,
        command: &Command,
    ) -> Option<Tie> {
        Before { state: self, causes, unix_ms }.tie(command)
    }

    /// Notes the cause in the events that a command has added. `first` is the number of the first of these events.
    pub(in crate::pool) fn tie_events(&mut self, unix_ms: u64, first: u64, tie: Tie) {
        if self.next_event == first {
            return;
        }
        let number = tie.cause.unwrap_or(first);
        for event in self.events.iter_mut().rev().take_while(|event| event.number >= first) {
            Arc::make_mut(event).cause = Some(number);
        }
        if let Some((host, vms)) = tie.lost {
            let new = || Cause { first: number, newest_unix_ms: unix_ms, vms: BTreeSet::new() };
            let cause = self.causes.entry(host).or_insert_with(new);
            if cause.first != number {
                *cause = new();
            }
            cause.vms.extend(vms);
        }
        for cause in self.causes.values_mut().filter(|cause| cause.first == number) {
            cause.newest_unix_ms = unix_ms;
        }
        if let Some(key) = tie.alert
            && let Some(alert) = self.alerts.get_mut(&key)
        {
            alert.cause = Some(number);
        }
    }

    /// Whether a host is down or out of service, as far as the pool state knows.
    fn is_away(&self, host: HostId) -> bool {
        let alerts = [AlertKind::HostDown { host }, AlertKind::HostAwaited { host }];
        self.maintenance.contains_key(&host) || alerts.iter().any(|kind| self.alerts.contains_key(&kind.key()))
    }
}

/// Whether a copy of the VM's disks or memory to this host is not complete.
fn lacks_something(vm: &Vm, host: HostId) -> bool {
    let record = &vm.authority;
    let has_memory = vm.level != Level::System || record.power == Power::Off || record.memory.is_some();
    let has_all = record.holds_all_good(host) && has_memory;
    vm.hosts.contains(&host) && !has_all
}
