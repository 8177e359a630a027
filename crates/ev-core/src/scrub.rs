//! When the replicas of a VM's disks are compared in the background.
//!
//! Storage rots silently, and a replica that is not read for months is found bad on the day when it is needed. So each pair is
//! compared now and then, gently. A difference is reported and nothing is changed: only a person can find out which side is right. `copies` is for
//! VMs whose standby holds their memory.

pub mod copies;

use std::collections::BTreeMap;

use crate::authority::Power;
use crate::ids::{HostId, VmId};
use crate::pool::{CLOCKS_DIFFER_MS_MAX, PoolState};
use crate::report::AmReport;
use crate::troubles::About;
use crate::vm::{DiskConfig, Level, Vm};

/// Bytes a second that a comparison in the background looks at: a tenth of a plain SSD, a terabyte in nine hours.
pub const SCRUB_BYTES_PER_S: u64 = 32 << 20;
/// VMs are spread over this part of the interval, so that those made together are not all compared together.
const SPREAD_PART: u64 = 8;
/// When a replica has come back, its disk is compared after this time. The copy that brought it back looked only at the regions that the logs
/// named. A drive that lost writes although it had confirmed a flush can have lost a part of its log as well.
const AFTER_RETURN_MS: u64 = 600_000;

/// The disk that can be repaired although a person has named no host, and the host that has its right blocks. The other host's replica of
/// this disk has had unreadable blocks, and no running guest has read from it. The right host's drives have no fault.
#[must_use]
pub fn right_side(vm: &Vm, reports: &BTreeMap<HostId, AmReport>) -> Option<(usize, HostId)> {
    let is_sound = |host: &&HostId| {
        let is_fault = |trouble: &String| matches!(About::of(trouble), About::OwnBlocks | About::OwnStorage);
        reports.get(host).is_some_and(|report| !report.troubles.iter().any(is_fault))
    };
    let right = *vm.hosts.iter().find(is_sound)?;
    let is_used = |host: HostId| vm.authority.power != Power::Off && vm.authority.active == Some(host);
    let wrong = vm.hosts.iter().find(|host| **host != right && !is_used(**host))?;
    let unreadable = reports.get(wrong)?.troubles.iter().filter(|trouble| About::of(trouble) == About::OwnBlocks);
    let mut places = unreadable.filter_map(|trouble| trouble.strip_prefix("disk ")?.split_once(':')?.0.parse().ok());
    Some((places.next()?, right))
}

/// The VM that `host` should compare next: it is active for it, all replicas count, and it was not compared for longest. Only VMs that `may`
/// names.
pub fn due(state: &PoolState, host: HostId, unix_ms: u64, may: impl Fn(VmId) -> bool) -> Option<VmId> {
    let interval_ms = state.settings.scrub_interval_s.checked_mul(1_000).filter(|ms| *ms > 0)?;
    let mine = state.vms.values().filter(|vm| vm.authority.active == Some(host) && is_whole(vm) && may(vm.id));
    let due = mine.filter_map(|vm| {
        let at = due_ms(state, vm, interval_ms, unix_ms)?;
        (at <= unix_ms).then_some((at, vm.id))
    });
    due.min().map(|(_, vm)| vm)
}

/// Not while the guest is protected by checkpoints: then the standby's replicas are always a little older, and [`copies`] has its turn.
fn is_whole(vm: &Vm) -> bool {
    vm.authority.memory.is_none()
        && vm.level != Level::Unprotected
        && vm.hosts.iter().all(|host| vm.authority.holds_all_good(*host))
}

/// When a disk of the VM is to be compared next; `None` without disks.
fn due_ms(state: &PoolState, vm: &Vm, interval_ms: u64, unix_ms: u64) -> Option<u64> {
    let due = |disk: &DiskConfig| {
        let compared = state.compared.get(&disk.id);
        // A time that lies far ahead comes from a wrong clock and says nothing.
        let latest = unix_ms.saturating_add(CLOCKS_DIFFER_MS_MAX);
        let last = compared.map_or(0, |last| last.unix_ms);
        let last = if last > latest { 0 } else { last };
        let regular = last.saturating_add(interval_ms).saturating_add(spread(vm.id, interval_ms));
        let returned = compared.and_then(|last| last.returned_unix_ms);
        returned.map_or(regular, |at| regular.min(at.saturating_add(AFTER_RETURN_MS)))
    };
    vm.config.all_disks().map(|(_, disk)| due(disk)).min()
}

fn spread(vm: VmId, interval_ms: u64) -> u64 {
    let (high, low) = vm.0.as_u64_pair();
    (high ^ low) % (interval_ms / SPREAD_PART).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::AuthorityChange;
    use crate::pool::fixtures::{H1, H2, disk_id, memory_held, protected, vm_id};
    use crate::pool::{Command, Compared, Outcome, Stamped};
    use crate::report::{Comparison, Difference};

    fn due(state: &PoolState, host: HostId, unix_ms: u64) -> Option<VmId> {
        super::due(state, host, unix_ms, |_| true)
    }

    const HOUR_MS: u64 = 3_600_000;
    const WEEK_MS: u64 = 7 * 24 * HOUR_MS;

    /// An outcome that the pool is told at once.
    fn compared(state: &mut PoolState, unix_ms: u64, different_bytes: u64) {
        told(state, unix_ms, unix_ms, different_bytes);
    }

    /// The host's clock says `ended_unix_ms`, that of the pool master `now_unix_ms`.
    fn told(state: &mut PoolState, now_unix_ms: u64, ended_unix_ms: u64, different_bytes: u64) {
        let comparison = Comparison {
            total_bytes: 1 << 20,
            compared_bytes: 1 << 20,
            different_bytes,
            repaired_bytes: 0,
            ended_unix_ms: Some(ended_unix_ms),
            complete: true,
            differences: vec![Difference { offset: 65_536, bytes: different_bytes }],
            right: None,
        };
        let outcome = Compared::of(&comparison).expect("it is complete");
        let command = Command::DiskCompared { vm: vm_id(1), disk: disk_id(1, 0), outcome };
        assert_eq!(state.apply(Stamped { unix_ms: now_unix_ms, by: None, command }), Outcome::Done);
    }

    #[test]
    fn a_clock_that_was_once_far_ahead_does_not_stop_the_comparisons() {
        let (now, ahead) = (2 * WEEK_MS, 500 * WEEK_MS);
        let next = now + WEEK_MS + WEEK_MS / SPREAD_PART;
        let mut state = protected();
        state.start(1, H1, true);
        let events = state.events.len();
        told(&mut state, now, ahead, 0);
        told(&mut state, now + 500, ahead, 0);
        assert_eq!(state.events.len(), events + 1, "the same outcome is told again with each report");
        assert_eq!(due(&state, H1, now + 1_000), None, "it was compared just now");
        assert_eq!(due(&state, H1, next), Some(vm_id(1)));
        compared(&mut state, next, 4096);
        assert_eq!(state.compared[&disk_id(1, 0)].different_bytes, 4096);
        // An older version of the pool state kept such a time as it was.
        state.compared.get_mut(&disk_id(1, 0)).expect("it was compared").unix_ms = ahead;
        assert_eq!(due(&state, H1, next), Some(vm_id(1)));
        compared(&mut state, next + 1, 0);
        assert_eq!(state.compared[&disk_id(1, 0)].unix_ms, next + 1);
    }

    #[test]
    fn a_pair_is_compared_once_a_week_on_the_active_host_while_both_count() {
        let mut state = protected();
        state.start(1, H1, true);
        compared(&mut state, 1_000, 0);
        assert_eq!(due(&state, H1, WEEK_MS), None, "not yet");
        let late = 1_000 + WEEK_MS + WEEK_MS / SPREAD_PART;
        assert_eq!(due(&state, H1, late), Some(vm_id(1)));
        assert_eq!(due(&state, H2, late), None, "the other host's turn");
        state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 }));
        assert_eq!(due(&state, H1, late), None, "there is nothing to compare with");
        state.must(state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
        compared(&mut state, late, 0);
        assert_eq!(due(&state, H1, late + WEEK_MS - 1), None);
        state.settings.scrub_interval_s = 0;
        assert_eq!(due(&state, H1, u64::MAX), None, "never");
    }

    #[test]
    fn a_disk_is_compared_soon_after_a_replica_has_come_back() {
        let mut state = protected();
        state.start(1, H1, true);
        compared(&mut state, WEEK_MS, 0);
        for change in [
            AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 },
            AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 },
        ] {
            let command = state.change(1, change);
            state.apply(Stamped { unix_ms: WEEK_MS + HOUR_MS, by: None, command });
        }
        assert_eq!(due(&state, H1, WEEK_MS + HOUR_MS), None, "the hosts have other things to do just then");
        let soon = WEEK_MS + HOUR_MS + AFTER_RETURN_MS;
        assert_eq!(due(&state, H1, soon), Some(vm_id(1)));
        compared(&mut state, soon, 0);
        assert_eq!(due(&state, H1, soon + WEEK_MS - 1), None);
    }

    #[test]
    fn a_guest_whose_memory_is_held_is_not_compared_with_a_replica_that_is_older() {
        let mut state = memory_held();
        assert_eq!(due(&state, H1, WEEK_MS * 2), None);
        state.must(state.change(1, AuthorityChange::StandbyLost { host: H2 }));
        state.must(state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
        assert_eq!(due(&state, H1, WEEK_MS * 2), Some(vm_id(1)));
    }

    #[test]
    fn an_outcome_is_an_event_once_and_a_warning_if_the_replicas_differed() {
        let mut state = protected();
        let events = state.events.len();
        compared(&mut state, 5_000, 4096);
        compared(&mut state, 5_000, 4096);
        assert_eq!(state.events.len(), events + 1);
        let last = state.events.back().expect("there is one");
        assert!(last.severity == crate::pool::Severity::Warning, "{last:?}");
        assert!(last.text.contains("4096 of 1048576 bytes, at offset 65536"), "{last:?}");
        compared(&mut state, 4_000, 0);
        assert_eq!(state.compared[&disk_id(1, 0)].unix_ms, 5_000, "an older one does not count");
    }
}
