//! Decides when a standby site fetches the next state of a VM, where it begins, and which older states stay.
//!
//! ```text
//! due ─► offer ─► staged files get the changes ─► `Receive` ─► the files become a snapshot ─► `Complete` ─► `Expire`
//!          ▲                   │ any fault
//!          └───────────────────┘
//! ```
//! No step writes to an older state.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use super::{Holding, Offer, OfferWanted, Report, Role, Source, Stance};
use crate::authority::Power;
use crate::ids::{HostId, PoolId, SnapshotId, VmId};
use crate::pool::{PoolState, SnapshotPurpose};
use crate::schedules::Keep;

/// A round that is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    pub source: String,
    pub vm: VmId,
    pub number: u64,
    /// This host's snapshots that the source may have too, the newest first.
    pub bases: Vec<SnapshotId>,
}

/// The note beside the files of an unfinished round. It is written only after the files are flushed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staged {
    pub round: u64,
    pub snapshot: SnapshotId,
    /// The source's claim when it took the snapshot.
    pub stance: Stance,
    /// When the snapshot was asked for, by this site's clock.
    pub unix_ms: u64,
    pub began_as: Beginning,
    /// Each disk equals the snapshot up to this offset.
    pub done: BTreeMap<usize, u64>,
}

/// The content of the staged files before their first change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Beginning {
    Empty,
    /// A snapshot that the source has too.
    Base(SnapshotId),
    /// Any data, so both sites must compare hashes.
    Unknown,
}

impl Staged {
    /// Whether the pool waits for these files as a snapshot of this host.
    #[must_use]
    pub fn is_committed(&self, state: &PoolState, vm: VmId, host: HostId) -> bool {
        let is_counted = state.sites.custody.get(&vm).is_some_and(|custody| custody.round > self.round);
        let snapshot = state.snapshots.get(&self.snapshot).filter(|one| one.vm == vm && one.unix_ms == self.unix_ms);
        is_counted && snapshot.is_some_and(|one| one.is_listed() && one.unfinished.contains(&host))
    }
}

impl Round {
    #[must_use]
    pub fn wanted(&self, pool: PoolId, staged: Option<&Staged>) -> OfferWanted {
        let continues = staged.filter(|staged| staged.round == self.number).map(|staged| staged.snapshot);
        OfferWanted { pool, vm: self.vm, bases: self.bases.clone(), continues }
    }

    /// The note for an offer, and whether the files of the `old` note stay. `has_seed`: this host can get similar data without the link.
    #[must_use]
    pub fn stage(&self, old: Option<Staged>, offer: &Offer, unix_ms: u64, has_seed: bool) -> (Staged, bool) {
        let base = offer.base.filter(|base| self.bases.contains(base));
        let old = old.filter(|old| old.round == self.number);
        let (began_as, keeps_files) = match (old, base) {
            (Some(mut old), _) if old.snapshot == offer.snapshot => {
                if matches!(old.began_as, Beginning::Base(own) if Some(own) != base) {
                    old.began_as = Beginning::Unknown;
                }
                return (old, true);
            }
            (_, Some(base)) => (Beginning::Base(base), false),
            (Some(_), None) => (Beginning::Unknown, true),
            (None, None) if has_seed => (Beginning::Unknown, false),
            (None, None) => (Beginning::Empty, false),
        };
        let (round, snapshot, stance) = (self.number, offer.snapshot, offer.stance);
        (Staged { round, snapshot, stance, unix_ms, began_as, done: BTreeMap::new() }, keeps_files)
    }
}

/// The host that keeps a copy up to date: preferably the one with its newest state.
#[must_use]
pub fn receiving_host(state: &PoolState, vm: VmId, is_online: impl Fn(HostId) -> bool) -> Option<HostId> {
    let known = state.vms.get(&vm)?;
    let with_newest = state.newest_received(vm).into_iter().flat_map(|(_, snapshot)| &snapshot.hosts);
    let mut hosts = with_newest.chain(&known.authority.active).chain(&known.hosts).copied();
    hosts.find(|host| known.hosts.contains(host) && is_online(*host) && !state.is_at_rest(*host))
}

/// The state of a committed round whose files this host has not put in their place yet.
#[must_use]
pub fn unplaced(state: &PoolState, vm: VmId, host: HostId) -> Option<SnapshotId> {
    let id = state.sites.custody.get(&vm)?.received.last()?.id;
    let last = state.snapshots.get(&id)?;
    (last.is_listed() && last.hosts.is_empty() && last.unfinished.contains(&host)).then_some(id)
}

/// Only this site's clock and people make a round due. Otherwise the source could push good states out of the retention.
#[must_use]
pub fn due_round(state: &PoolState, vm: VmId, host: HostId, unix_ms: u64) -> Option<Round> {
    let custody = state.sites.custody.get(&vm)?;
    let (name, source) = state.source_of(vm)?;
    let seen = source.seen.vms.get(&vm).filter(|seen| seen.obstacle.is_none())?;
    let is_placing = unplaced(state, vm, host).is_some();
    let is_due = state.newest_received(vm).is_none_or(|(newest, snapshot)| match custody.role {
        Role::Awaiting { term } if seen.stance == (Stance::HandedOver { term, to: state.pool_id() }) => {
            newest.last_of != Some(term)
        }
        _ => unix_ms.abs_diff(snapshot.unix_ms) >= source.pulling.every_s.saturating_mul(1_000),
    });
    if !is_due || is_placing || !custody.accepts(seen.stance) {
        return None;
    }
    let is_received = |id: SnapshotId| custody.received.iter().any(|one| one.id == id && !one.is_unreadable);
    let shared = state.snapshots_of(vm).filter(|(id, one)| one.purpose == SnapshotPurpose::Standby || is_received(*id));
    let mut bases: Vec<_> = shared.filter(|(_, one)| one.is_complete() && one.hosts.contains(&host)).collect();
    bases.sort_by_key(|(_, one)| Reverse(one.unix_ms));
    Some(Round {
        source: name.clone(),
        vm,
        number: custody.round,
        bases: bases.into_iter().map(|(id, _)| id).collect(),
    })
}

/// The states of a copy that no rule keeps. The newest usable one always stays, and one that can't be read displaces none.
#[must_use]
pub fn expired(state: &PoolState, vm: VmId, keep: Keep, zone: &TimeZone) -> Vec<SnapshotId> {
    let [of_usable, of_all] = [false, true].map(|counts_all| {
        let counted = state.listed_states(vm).filter(|(one, _)| counts_all || !one.is_unreadable);
        let (ids, times): (Vec<SnapshotId>, Vec<u64>) =
            counted.map(|(one, snapshot)| (one.id, snapshot.unix_ms)).unzip();
        Vec::from_iter(keep.kept(&times, zone).into_iter().map(|place| ids[place]))
    });
    let others =
        state.replaced_states(vm).map(|one| one.id).filter(|id| !of_usable.contains(id) && !of_all.contains(id));
    others.filter(|id| state.role_of(vm) == Role::Copy && state.check_unused(*id).is_ok()).collect()
}

/// The report about the VMs that this site has chosen from a source.
#[must_use]
pub fn report(state: &PoolState, source: &Source, unix_ms: u64) -> Report {
    let holding = |vm: VmId| {
        let newest = state.newest_received(vm);
        let age_ms = newest.map_or(0, |(_, snapshot)| unix_ms.saturating_sub(snapshot.unix_ms));
        let has_trouble = state.sites.custody.get(&vm).is_some_and(|custody| custody.trouble.is_some());
        Holding {
            is_owner: state.vms.contains_key(&vm) && state.owns(vm),
            is_on: state.vms.get(&vm).is_some_and(|vm| vm.authority.power != Power::Off),
            newest: newest.map(|(one, _)| one.id),
            age_ms,
            is_hindered: source.seen.vms[&vm].obstacle.is_some()
                || (has_trouble && age_ms / 1_000 >= source.pulling.every_s),
        }
    };
    let vms = source.seen.vms.keys().map(|vm| (*vm, holding(*vm))).collect();
    Report { pool: state.pool_id(), every_s: source.pulling.every_s, vms }
}
