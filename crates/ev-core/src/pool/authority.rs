//! Which changes of a VM's authority record are allowed.
//!
//! ```text
//!            Start{host}                       ReplicaLost / ReplicaGood
//!   Off ───────────────────► On{since} ──────────────┐
//!    ▲                        │  ▲  └────────────────┘ (same since: the guest goes on)
//!    └────────────────────────┘  ├── Start{host}: a restart or a takeover (new since)
//!              Ended             └── Continue{host}: a takeover from memory (new since)
//!                                       (Off ──Revert{host}──► Off: a person takes an older state)
//! ```
//!
//! At level 3, and during a move, `memory` names the host that may go on from the guest's memory:
//!
//! ```text
//!            MemoryHeld{host}
//!   None ───────────────────────────────► Some(host) ── Continue{host}: active, and the only good replicas
//!    ▲                                        │
//!    └────────────────────────────────────────┘
//!      StandbyLost, StandbyBehind, ReplicaLost of that host: memory and replicas at once; Start, Ended
//!      MemoryReleased, HandOver: the active host has made both replicas alike, so both stay good
//! ```
//!
//! While it is held, the standby's disks are those of the newest checkpoint and the active host's are ahead of them: nothing
//! that was let out is missing there, but writes that were acknowledged to the guest may be. So a fault that ends
//! the session leaves only one side's replicas good.
//!
//! Every allowed change raises the generation by one; a refused one changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::refusal::Refusal;
use crate::authority::{Authority, AuthorityChange, Origin, Power};
use crate::features::FeatureLevel;
use crate::ids::{DiskId, HostId};
use crate::vm::{Level, Vm};

/// The record after `change`, or why it may not be changed so. `wants_takeover`: see [`super::PoolState::wants_takeover`].
pub(super) fn changed(vm: &Vm, change: &AuthorityChange, wants_takeover: bool) -> Result<Authority, Refusal> {
    let mut record = vm.authority.clone();
    match *change {
        AuthorityChange::ReplicaLost { disk, host } => lose(&mut record, disk, host)?,
        AuthorityChange::MemoryHeld { host } => hold_memory(vm, &mut record, host)?,
        AuthorityChange::StandbyLost { host } | AuthorityChange::StandbyBehind { host } => {
            lose_standby(&mut record, host)?;
        }
        AuthorityChange::Continue { host } => go_on(&mut record, host, wants_takeover)?,
        // The move was cancelled.
        AuthorityChange::HandOver { .. } if vm.moving.is_none() => return Err(Refusal::NotDesired),
        AuthorityChange::HandOver { host } => {
            go_on(&mut record, host, !vm.desired.is_off())?;
            record.good.clone_from(&vm.authority.good);
        }
        AuthorityChange::MemoryReleased => (record.memory, record.closing) = (None, false),
        AuthorityChange::ReplicaGood { disk, host } => {
            if !vm.hosts.contains(&host) {
                return Err(Refusal::NotAHostOfTheVm);
            }
            record.good.get_mut(&disk).ok_or(Refusal::NoSuchDisk)?.insert(host);
        }
        AuthorityChange::Start { host, clean } => {
            let is_wanted = !vm.desired.is_off() || (wants_takeover && record.active != Some(host));
            start(vm, &mut record, (host, clean), is_wanted)?;
        }
        AuthorityChange::Ended { clean } => end(&mut record, clean)?,
        AuthorityChange::Revert { host } => revert(vm, &mut record, host)?,
    }
    record.generation = record.generation.next();
    if let AuthorityChange::Start { .. } | AuthorityChange::Continue { .. } | AuthorityChange::HandOver { .. } = change
    {
        record.power = Power::On { since: record.generation };
    }
    record.closing &= record.power == vm.authority.power;
    record.standby = standby(&record, &vm.hosts);
    record.memory = memory(&record, vm);
    Ok(record)
}

/// Whether the host that holds the guest's memory may still go on from it.
fn memory(record: &Authority, vm: &Vm) -> Option<HostId> {
    let runs = (vm.wants_checkpoints() || record.closing) && record.power != Power::Off;
    record
        .memory
        .filter(|host| runs && vm.hosts.contains(host) && record.active != Some(*host) && record.holds_all_good(*host))
}

fn lose(record: &mut Authority, disk: DiskId, host: HostId) -> Result<(), Refusal> {
    let good = record.good.get_mut(&disk).ok_or(Refusal::NoSuchDisk)?;
    match record.memory {
        Some(holder) if holder == host => return lose_standby(record, host),
        // What the guest wrote since the last checkpoint is nowhere else: it goes on from there, or not at all.
        Some(_) if record.active == Some(host) => return Err(Refusal::MemoryIsElsewhere),
        Some(_) | None => {}
    }
    if good.len() == 1 && good.contains(&host) {
        return Err(Refusal::LastGoodReplica);
    }
    good.remove(&host);
    Ok(())
}

fn hold_memory(vm: &Vm, record: &mut Authority, host: HostId) -> Result<(), Refusal> {
    let Power::On { .. } = record.power else { return Err(Refusal::NotRunning) };
    if !vm.sends_memory() {
        return Err(Refusal::MemoryNotSent);
    }
    if !vm.hosts.contains(&host) {
        return Err(Refusal::NotAHostOfTheVm);
    }
    let Some(active) = record.active.filter(|active| *active != host) else { return Err(Refusal::IsActive) };
    if !record.holds_all_good(host) || !record.holds_all_good(active) {
        return Err(Refusal::ReplicaNotGood);
    }
    record.memory = Some(host);
    Ok(())
}

fn lose_standby(record: &mut Authority, host: HostId) -> Result<(), Refusal> {
    if record.active == Some(host) {
        return Err(Refusal::IsActive);
    }
    if record.has_last_good(host) {
        return Err(Refusal::LastGoodReplica);
    }
    for good in record.good.values_mut() {
        good.remove(&host);
    }
    record.memory = record.memory.filter(|holder| *holder != host);
    record.closing = false;
    Ok(())
}

fn go_on(record: &mut Authority, host: HostId, is_wanted: bool) -> Result<(), Refusal> {
    if record.memory != Some(host) {
        return Err(Refusal::MemoryNotHeld);
    }
    if !is_wanted {
        return Err(Refusal::NotDesired);
    }
    keep_only(record, host);
    record.active = Some(host);
    record.clean = false;
    record.memory = None;
    record.origin = Origin::Memory;
    Ok(())
}

fn start(vm: &Vm, record: &mut Authority, (host, clean): (HostId, bool), is_wanted: bool) -> Result<(), Refusal> {
    if !vm.hosts.contains(&host) {
        return Err(Refusal::NotAHostOfTheVm);
    }
    if !record.holds_all_good(host) {
        return Err(Refusal::ReplicaNotGood);
    }
    if !is_wanted {
        return Err(Refusal::NotDesired);
    }
    let was_clean = clean && record.memory.is_none() && (record.clean || record.power != Power::Off);
    if !was_clean {
        keep_only(record, host);
    }
    record.active = Some(host);
    record.clean = false;
    record.memory = None;
    record.origin = Origin::Boot;
    Ok(())
}

/// After an unclean end all replicas that were good stay so (each holds every acknowledged write, or, at level 3, all that
/// was let out), but they may differ: the next start, wherever it is, keeps only its own host's. What a guest wrote
/// last before it was shut down properly is on the active host alone where the other one held its memory.
fn end(record: &mut Authority, clean: bool) -> Result<(), Refusal> {
    let Power::On { .. } = record.power else { return Err(Refusal::NotRunning) };
    let held = record.memory.take().is_some();
    if let Some(active) = record.active.filter(|active| held && clean && record.holds_all_good(*active)) {
        keep_only(record, active);
    }
    record.power = Power::Off;
    record.clean = clean;
    Ok(())
}

fn revert(vm: &Vm, record: &mut Authority, host: HostId) -> Result<(), Refusal> {
    if !vm.hosts.contains(&host) {
        return Err(Refusal::NotAHostOfTheVm);
    }
    if record.power != Power::Off {
        return Err(Refusal::VmRuns(vm.name.clone()));
    }
    // A host that has the newest state has nothing to revert. But while the disks go back to a snapshot, no host can
    // start the VM, and this change ends that.
    if vm.reverting.is_none() && record.holds_all_good(host) {
        return Err(Refusal::NothingToRevert);
    }
    keep_only(record, host);
    record.active = Some(host);
    Ok(())
}

/// The record after the replicas of these hosts got the content of a snapshot: they are alike, and no others count.
pub(super) fn restored(vm: &Vm, hosts: &BTreeSet<HostId>) -> Authority {
    let mut record = vm.authority.clone();
    record.good.values_mut().for_each(|good| good.clone_from(hosts));
    record.active = record.active.filter(|active| hosts.contains(active)).or_else(|| hosts.first().copied());
    record.clean = true;
    record.standby = standby(&record, &vm.hosts);
    record.generation = record.generation.next();
    record
}

/// Only one side counts until the other was brought in step by delta copy.
fn keep_only(record: &mut Authority, host: HostId) {
    for good in record.good.values_mut() {
        *good = BTreeSet::from([host]);
    }
}

/// The record after the storage of `host` came back in an older state: its replicas no longer count if each disk is good on another host.
/// Otherwise nothing changes (`None`), so that one host still holds all disks.
pub(super) fn without_replicas_on(vm: &Vm, host: HostId) -> Option<Authority> {
    let mut record = vm.authority.clone();
    let holder = record.memory.filter(|_| record.active == Some(host));
    match holder {
        Some(holder) if go_on(&mut record, holder, !vm.desired.is_off()).is_ok() => {
            record.power = Power::On { since: record.generation.next() };
        }
        Some(holder) => {
            keep_only(&mut record, holder);
            record.memory = None;
        }
        None if record.has_last_good(host) => return None,
        None => record.good.values_mut().for_each(|good| {
            good.remove(&host);
        }),
    }
    if record.good == vm.authority.good {
        return None;
    }
    record.generation = record.generation.next();
    record.standby = standby(&record, &vm.hosts);
    record.memory = memory(&record, vm);
    Some(record)
}

/// The host, other than the active one, that could take over without losing anything.
pub(super) fn standby(record: &Authority, hosts: &BTreeSet<HostId>) -> Option<HostId> {
    hosts.iter().copied().find(|host| Some(*host) != record.active && record.holds_all_good(*host))
}

/// The record after the VM's level, hosts or move were changed: `vm` becomes `new`. Its generation rises in any case: an AM that holds an
/// older level or older hosts is known to hold an older record, and a late copy of it can't undo the newer one.
pub(super) fn placed(vm: &Vm, new: &Vm, features: FeatureLevel) -> Result<Authority, Refusal> {
    let mut record = vm.authority.clone();
    // The active host of a guest whose memory is sent may be ahead of the other one's disks, also before the memory is on record;
    // otherwise every replica that counts holds every acknowledged write. A last good one is ahead of nothing.
    let was_ahead = vm.sends_memory() && !new.wants_checkpoints();
    // A guest that moves at level 0 has no lease yet, so the other host must not start it before its AM knows of the higher level.
    let has_no_lease = vm.level == Level::Unprotected && new.level != Level::Unprotected;
    let runs = record.power != Power::Off;
    let is_mirrored = new.hosts == vm.hosts && vm.hosts.iter().all(|host| record.holds_all_good(*host));
    record.closing = runs && was_ahead && is_mirrored && !has_no_lease && features >= FeatureLevel::CLOSED_SESSIONS;
    let loses_others = (was_ahead || has_no_lease) && runs && !record.closing;
    let active = vm.authority.active;
    for host in vm.hosts.iter().filter(|host| loses_others && active != Some(**host)) {
        lose_standby(&mut record, *host).ok();
    }
    for good in record.good.values_mut() {
        good.retain(|host| new.hosts.contains(host));
        if good.is_empty() {
            return Err(Refusal::NoGoodReplicaLeft);
        }
    }
    if record.active.is_some_and(|active| !new.hosts.contains(&active)) {
        record.active = None;
    }
    record.standby = standby(&record, &new.hosts);
    record.memory = memory(&record, new);
    record.generation = record.generation.next();
    Ok(record)
}

/// The record of a VM that gets or loses devices. Its generation rises, so that both hosts look at the devices again.
pub(super) fn with_other_devices(vm: &Vm, change: impl FnOnce(&mut BTreeMap<DiskId, BTreeSet<HostId>>)) -> Authority {
    let mut record = vm.authority.clone();
    change(&mut record.good);
    record.standby = standby(&record, &vm.hosts);
    record.memory = memory(&record, vm);
    record.generation = record.generation.next();
    record
}

/// The record of a VM that gets a firmware disk while it is off. The host that ran the guest last has its variables.
pub(super) fn with_firmware_disk(vm: &Vm, disk: DiskId) -> Result<Authority, Refusal> {
    let mut record = vm.authority.clone();
    if record.power != Power::Off {
        return Err(Refusal::VmRuns(vm.name.clone()));
    }
    let ran_last = record.active.filter(|host| vm.hosts.contains(host));
    let host = ran_last.or_else(|| vm.hosts.iter().copied().find(|host| record.holds_all_good(*host)));
    record.good.insert(disk, BTreeSet::from([host.ok_or(Refusal::NoGoodReplicaLeft)?]));
    record.standby = standby(&record, &vm.hosts);
    record.generation = record.generation.next();
    Ok(record)
}
