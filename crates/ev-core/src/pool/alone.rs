//! A host that continues alone: a person has said that the pool's other members are lost for good, or the isolation rule has decided it.
//!
//! ```text
//!   alpha, beta, third ── beta and third burn down: alpha has no majority ── continue_alone ──► alpha
//! ```
//!
//! From then on alpha has a newer pool state, which no longer contains the others. If one of them still exists, it may have gone its own
//! way with the old state. These rules keep the two apart:
//!
//! - Whoever asks a member of the newer pool and is not in its state is told that it was removed. It leaves the pool, keeps its disks,
//!   and can join again as a new member.
//! - A member's number is never given twice, not even by the old pool and the newer one. So the newer one begins at a random number.
//! - Replicas that stay behind no longer count, unless they are the only good ones. Nothing is ever copied from or to them.
//! - The pool state lists the newest of these steps ([`Continuation`]). Hosts tell each other their lists, also hosts
//!   that were left behind. A host whose pool lacks a step leaves that pool.
//!
//! By the isolation rule (`crate::isolation`), a host continues without a person's decision, and the other host is usually back soon. So the newer pool
//! *awaits* that host: it comes back under its old number, and its disks get what has changed since. Until then it is treated like a host that was
//! left behind, because it can have continued alone as well.
//!
//! Two pools can have gone apart: two hosts have continued without each other, or a pool had removed the host that then continued. Neither
//! gives way then. Each has data that the other one lacks, and a person decides.

pub use ev_types::continuation::Continuation;

use super::authority::without_replicas_on;
use super::command::Outcome;
use super::events::alert_kind::AlertKind;
use super::events::event_kind::EventKind;
use super::members::{MEMBERS_MAX, Member, MemberKind};
use super::refusal::Refusal;
use super::state::PoolState;
use crate::features::FeatureLevel;
use crate::ids::{HostId, MemberId};
use crate::vm::Vm;

/// The smallest step from the last number that the old pool can have given to the first one of the newer pool. The old pool may still run
/// and take in members.
pub const NUMBERS_LEFT_FREE: u64 = 1_000;

/// Most steps that the pool state lists. When the list is full, each new step replaces the oldest one. A host that has
/// missed all listed steps can't tell whether its pool is older, so a person decides.
pub(super) const STEPS_MAX: usize = 100;

/// How a pool state stands to the one of another member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Descent {
    Same,
    /// The other pool was continued from this one, without this member.
    Older,
    /// This pool was continued from the other one.
    Newer,
    /// Neither of both comes from the other one as it is.
    Apart,
}

impl PoolState {
    /// Compares with the steps by which another member's pool was continued.
    #[must_use]
    pub fn descent(&self, theirs: &[Continuation]) -> Descent {
        match steps_after(&self.continued, theirs) {
            Some([]) => Descent::Same,
            // Whoever was removed before must not end the pool that removed it.
            Some([next, ..]) if self.is_removed(next.host) => Descent::Apart,
            Some(_) => Descent::Older,
            None if steps_after(theirs, &self.continued).is_some() => Descent::Newer,
            None => Descent::Apart,
        }
    }

    /// Whether a member has left the pool, or was left behind for good. Numbers are never given twice, so one below the next that is not there was
    /// a member once.
    #[must_use]
    pub fn is_removed(&self, member: MemberId) -> bool {
        member.0 < self.next_member && !self.members.contains_key(&member) && !self.awaited.contains(&member)
    }

    /// Whether the pool has two hosts and no quorum server.
    #[must_use]
    pub fn is_pair(&self) -> bool {
        self.hosts().count() == 2 && self.quorum_servers().next().is_none()
    }

    /// Whether a host of this pool continues alone when the other one is silent and the isolation address answers.
    #[must_use]
    pub fn decides_by_isolation(&self) -> bool {
        self.is_pair() && self.settings.isolation_address.is_some()
    }

    /// Whether the other host would continue alone if this one were lost now.
    #[must_use]
    pub fn survives_loss_of(&self, host: HostId) -> bool {
        let Some(address) = self.settings.isolation_address.filter(|_| self.decides_by_isolation()) else {
            return false;
        };
        let is_silent = |host| self.alerts.contains_key(&AlertKind::IsolationAddressSilent { host, address }.key());
        self.hosts().any(|other| other.id != host && !is_silent(other.id))
    }

    /// Hosts that come back as what they were. They are no members now.
    pub fn awaited_hosts(&self) -> impl Iterator<Item = &Member> {
        self.left_behind.values().filter(|host| self.awaited.contains(&host.id))
    }

    /// Whether a host of the older pool stays: it is awaited, or it is a member again and gets the newer state now.
    #[must_use]
    pub fn has_place_for(&self, host: HostId) -> bool {
        self.members.contains_key(&host) || self.awaited.contains(&host)
    }

    /// Makes this the state of a pool whose only member is `me`. `first_number` is what the next member gets: at least
    /// [`NUMBERS_LEFT_FREE`] more than [`Self::next_member`], and drawn at random.
    pub fn continue_alone(&mut self, unix_ms: u64, me: HostId, first_number: u64) {
        let others = self.leave_others(me, first_number);
        self.supports.retain(|id, _| *id == me);
        self.storage_marks.retain(|id, _| *id == me);
        self.forget_folders(|host, _| host != me);
        self.end_all_maintenance();
        self.awaited.clear();
        self.shared_keys.known_outside = true;
        for host in others.iter().filter(|member| member.kind == MemberKind::Host) {
            self.forget_snapshots_on(host.id);
        }
        self.follow_hosts_keys();
        let left_behind = others.into_iter().map(|member| member.name).collect();
        self.add_event(unix_ms, self.member_name(me), EventKind::ContinuedAlone { left_behind });
    }

    /// The same by the isolation rule. The other host is awaited, so nothing is forgotten about it.
    pub fn continue_by_rule(&mut self, unix_ms: u64, me: HostId, first_number: u64) {
        let others = self.leave_others(me, first_number);
        self.follow_hosts_keys();
        for host in others {
            self.awaited.insert(host.id);
            self.add_event(unix_ms, self.member_name(me), EventKind::ContinuedWithout { host: host.name });
        }
    }

    /// Begins a newer pool, whose only member is `me`. Returns the members of the old one that are left behind.
    fn leave_others(&mut self, me: HostId, first_number: u64) -> Vec<Member> {
        let others = std::mem::take(&mut self.members);
        let (own, others): (Vec<_>, Vec<_>) = others.into_values().partition(|member| member.id == me);
        self.members.extend(own.into_iter().map(|member| (member.id, member)));
        self.next_member = first_number.max(self.next_member);
        self.continued.push(Continuation { host: me, first_number });
        let surplus = self.continued.len().saturating_sub(STEPS_MAX);
        self.continued.drain(..surplus);
        // An older program would not know whom it must not let in.
        self.features = self.features.max(FeatureLevel::FLOOR);
        for host in others.iter().filter(|member| member.kind == MemberKind::Host) {
            for vm in self.vms.values_mut().chain(self.deleted.values_mut().map(|deleted| &mut deleted.vm)) {
                if let Some(record) = vm.hosts.contains(&host.id).then(|| without_replicas_on(vm, host.id)).flatten() {
                    vm.authority = record;
                }
            }
            self.left_behind.insert(host.id, host.clone());
        }
        others
    }

    /// An awaited host is back, and has not continued alone.
    pub(super) fn take_back(&mut self, host: HostId) -> Result<Outcome, Refusal> {
        let awaited = self.awaited_hosts().find(|awaited| awaited.id == host).ok_or(Refusal::NoSuchMember)?.clone();
        if self.member_named(&awaited.name).is_some() {
            return Err(Refusal::NameTaken(awaited.name));
        }
        if self.members.len() >= MEMBERS_MAX {
            return Err(Refusal::TooManyMembers(MEMBERS_MAX));
        }
        self.awaited.remove(&host);
        self.left_behind.remove(&host);
        self.members.insert(host, awaited);
        Ok(Outcome::Done)
    }

    /// The VM's hosts that were left behind for good.
    pub fn left_behind_of<'a>(&'a self, vm: &'a Vm) -> impl Iterator<Item = HostId> + 'a {
        let is_for_good = |host: &HostId| self.left_behind.contains_key(host) && !self.awaited.contains(host);
        vm.hosts.iter().copied().filter(is_for_good)
    }
}

/// Compares the lists of two pools. Returns the steps in `newer` that follow the last step of `older`. `None`: the pool
/// with the list `newer` was not continued from the other pool, or its list no longer shows that. Each step has a
/// random number, so two pools that share a step also share all steps before it.
fn steps_after<'a>(older: &[Continuation], newer: &'a [Continuation]) -> Option<&'a [Continuation]> {
    match older.last() {
        Some(last) => newer.iter().position(|step| step == last).map(|at| &newer[at + 1..]),
        // The first steps may be missing in a full list. Then it can't show where its pool comes from.
        None => (newer.len() < STEPS_MAX).then_some(newer),
    }
}
