//! Moves to another host.

use super::super::fixtures::{
    H1, H2, QUORUM, at_level_8, create, disk_id, memory_held, place, pool, protected, upgraded, vm_id,
};
use super::super::*;
use crate::authority::{AuthorityChange, Power};
use crate::ids::{HostId, MemberId, VmId};
use crate::vm::{KeptReplicas, LeftBy, Level, MoveWay, Moving};

const MOVE: Command = Command::VmMove { id: VM, to: H2 };
const RESTART: Command = Command::VmMoveByRestart { id: VM, to: H2 };
const END: Command = Command::VmMoveEnd { id: VM };
/// The first VM of the fixtures.
const VM: VmId = VmId(uuid::Uuid::from_u128(101));
const HELD: AuthorityChange = AuthorityChange::MemoryHeld { host: H2 };
const CONTINUE: AuthorityChange = AuthorityChange::Continue { host: H2 };

/// A VM at this level that runs on host 1.
fn running(level: Level) -> PoolState {
    let mut state = upgraded(pool());
    assert_eq!(VM, vm_id(1));
    state.must(create(1));
    if level != Level::Unprotected {
        state.must(place(1, level, &[H1, H2]));
        state.must(is_good(&state));
    }
    state.start(1, H1, true);
    state
}

fn is_good(state: &PoolState) -> Command {
    state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 })
}

fn good(state: &PoolState) -> Vec<HostId> {
    state.record(1).good[&disk_id(1, 0)].iter().copied().collect()
}

#[test]
fn a_vm_that_moves_keeps_its_level_and_continues_on_the_other_host() {
    for level in [Level::Restart, Level::Component] {
        let mut state = running(level);
        let (power, before) = (state.record(1).power, state.generation(1));
        assert_eq!(state.must_refuse(state.change(1, HELD)), Refusal::MemoryNotSent);
        state.must(MOVE);
        assert_eq!(
            (state.record(1).power, state.generation(1)),
            (power, before.next()),
            "an older copy is known by it"
        );
        state.must(state.change(1, HELD));
        state.must(state.change(1, CONTINUE));
        assert!(!state.vm(1).sends_memory(), "nothing is sent back");
        state.must(END);
        let vm = state.vm(1);
        assert_eq!((vm.level, vm.moving, vm.authority.active, vm.hosts.len()), (level, None, Some(H2), 2));
        let text = &state.events.back().expect("it is an event").text;
        assert_eq!(text, "moved to h2 from h1");
    }
}

#[test]
fn a_cancelled_move_leaves_the_guest_running_and_counts_on_its_own_disks_alone_in_an_older_pool() {
    let mut state = at_level_8(running(Level::Component));
    let power = state.record(1).power;
    state.must(MOVE);
    state.must(state.change(1, HELD));
    state.must(END);
    let record = state.record(1);
    assert_eq!((record.active, record.power, record.memory), (Some(H1), power, None));
    assert_eq!(good(&state), [H1], "the other side lacks what was acknowledged since the last checkpoint");
    assert_eq!(state.must_refuse(state.change(1, CONTINUE)), Refusal::MemoryNotHeld);
    let before = state.clone();
    state.must(END);
    assert_eq!(state, before, "it is over already");
}

#[test]
fn at_level_3_a_move_takes_nothing_away() {
    let mut state = upgraded(memory_held());
    state.must(MOVE);
    assert_eq!((state.record(1).memory, good(&state).len()), (Some(H2), 2));
    state.must(END);
    assert_eq!((state.record(1).memory, good(&state).len()), (Some(H2), 2));
    assert_eq!(state.must_refuse(RESTART), Refusal::NeedsNoRestart);
}

#[test]
fn at_level_0_the_vm_has_a_second_host_until_it_has_moved_and_the_old_one_keeps_its_disks_for_a_day() {
    let mut state = running(Level::Unprotected);
    state.must(MOVE);
    assert_eq!(state.vm(1).hosts, [H1, H2].into());
    assert_eq!(state.must_refuse(state.change(1, HELD)), Refusal::ReplicaNotGood, "the disks come first");
    state.must(is_good(&state));
    state.must(state.change(1, HELD));
    state.must(state.change(1, CONTINUE));
    let mut older = at_level_8(state.clone());
    older.must(END);
    state.must(END);
    assert_eq!((state.vm(1).level, &state.vm(1).hosts), (Level::Unprotected, &[H2].into()));
    // The command came at 1,000 ms.
    assert_eq!(state.vm(1).kept_on, [(H1, KeptReplicas { unix_ms: 1_000, why: LeftBy::Move })].into());
    let day_ms = state.settings.deleted_kept_s * 1_000;
    let keeps = |host, unix_ms| older.keeps_after_move(host, VM, unix_ms);
    assert!(keeps(H1, 1_000) && keeps(H1, day_ms + 999) && !keeps(H1, day_ms + 1_000) && !keeps(H2, 1_000));
    let back = Command::VmMove { id: VM, to: H1 };
    state.must(back);
    assert_eq!((state.vm(1).kept_on.len(), good(&state)), (0, vec![H2]), "the old disks are brought up to date");
}

#[test]
fn at_level_0_a_cancelled_move_leaves_the_host_on_which_the_guest_runs() {
    let mut state = running(Level::Unprotected);
    state.must(MOVE);
    state.must(is_good(&state));
    state.must(END);
    assert_eq!((&state.vm(1).hosts, state.vm(1).moved_from), (&[H1].into(), None));
    assert!(matches!(state.record(1).power, Power::On { .. }));
    // Its disks are on the other host only, because its own one has failed.
    state.must(MOVE);
    state.must(is_good(&state));
    state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H1 }));
    assert_eq!(state.must_refuse(END), Refusal::NoGoodReplicaLeft);
}

#[test]
fn a_guest_without_a_lease_is_protected_only_after_its_host_knows_of_that() {
    let mut state = running(Level::Unprotected);
    state.must(MOVE);
    state.must(is_good(&state));
    state.must(place(1, Level::Component, &[H1, H2]));
    assert_eq!((state.vm(1).moving, good(&state)), (None, vec![H1]), "nobody may start it on host 2 yet");
}

#[test]
fn what_can_not_move_is_refused() {
    let mut state = running(Level::Component);
    let to = |to| Command::VmMove { id: VM, to };
    assert_eq!(state.must_refuse(to(H1)), Refusal::IsActive);
    for stranger in [QUORUM, MemberId(50)] {
        assert_eq!(state.must_refuse(to(stranger)), Refusal::NoSuchMember);
    }
    state.must(MOVE);
    assert_eq!(state.must_refuse(RESTART), Refusal::Moves("vm1".to_owned()));
    state.must(MOVE);
    assert_eq!(state.vm(1).moving, Some(Moving { to: H2, way: MoveWay::Memory, hands_over: true }));
    let mut off = upgraded(protected());
    assert_eq!(off.must_refuse(MOVE), Refusal::NotRunning);
}

#[test]
fn a_hand_over_keeps_both_replicas_and_is_refused_after_its_move_was_cancelled() {
    let mut state = upgraded(memory_held());
    state.must(MOVE);
    state.must(END);
    state.must_refuse(state.change(1, AuthorityChange::HandOver { host: H2 }));
    state.must(MOVE);
    state.must(state.change(1, AuthorityChange::HandOver { host: H2 }));
    assert_eq!((state.record(1).active, good(&state)), (Some(H2), vec![H1, H2]));
}
