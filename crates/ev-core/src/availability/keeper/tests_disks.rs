//! What becomes of a guest whose disk on this host failed, and of one that was found running.

use super::tests_memory::{Bench, LEASE, at};
use super::{Action, Event, Gate, Paused};
use crate::authority::{AuthorityChange, Power};
use crate::ids::Generation;
use crate::pool::PoolState;
use crate::pool::fixtures::{H1, H2, disk_id, memory_held, place, protected};
use crate::report::{EndCause, GuestState};
use crate::vm::Level;

/// The guest runs on host 1 with a lease from 0 on.
fn running(state: PoolState) -> Bench {
    let mut bench = Bench::new(H1, state);
    bench.lease(0);
    bench.at(10, Event::Started);
    assert!(matches!(bench.keeper.guest_state(), GuestState::Running { .. }));
    bench
}

fn on_since(bench: &Bench) -> Generation {
    let Power::On { since } = bench.state.record(1).power else { panic!("it is on") };
    since
}

/// Level 3 on host 1; both replicas are good, and no memory is on record.
fn joining() -> PoolState {
    let mut state = protected();
    state.must(place(1, Level::System, &[H1, H2]));
    state.start(1, H1, true);
    state
}

/// The standby is the only host whose disks work: dropping it would leave nothing.
#[test]
fn a_disk_that_fails_just_after_the_first_checkpoint_does_not_cost_the_standby() {
    let mut bench = running(joining());
    assert_eq!(bench.proposed(100, Event::OwnDisks { failed: true }), []);
    let told = bench.at(110, Event::StandbyLost { host: H2 });
    assert!(told.contains(&Action::End { cause: EndCause::DiskSetBack }), "{told:?}");
    assert!(!told.iter().any(|action| matches!(action, Action::Propose { .. })), "{told:?}");
}

#[test]
fn with_the_memory_on_record_the_guest_continues_on_the_standby_when_a_disk_here_failed() {
    let mut bench = running(memory_held());
    bench.at(100, Event::OwnDisks { failed: true });
    // The proposal of the switch was not answered, and the checkpoint engine has parted from the standby meanwhile.
    let go_on = AuthorityChange::Continue { host: H2 };
    assert_eq!(bench.proposed(110, Event::SwitchTo { host: H2 }), std::slice::from_ref(&go_on));
    assert_eq!(bench.proposed(1_000, Event::StandbyLost { host: H2 }), []);
    assert_eq!(bench.proposed(1_700, Event::Tick), [go_on]);
}

#[test]
fn a_standby_is_dropped_when_the_disks_here_work_again() {
    let mut bench = running(joining());
    bench.at(100, Event::OwnDisks { failed: true });
    bench.at(200, Event::OwnDisks { failed: false });
    let lost = AuthorityChange::StandbyLost { host: H2 };
    assert_eq!(bench.proposed(300, Event::StandbyLost { host: H2 }), [lost]);
}

#[test]
fn a_guest_whose_disk_was_set_back_ends_with_that_cause() {
    let mut state = protected();
    state.start(1, H1, true);
    state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H1 }));
    let mut bench = running(state);
    let actions = bench.at(100, Event::DiskSetBack);
    assert!(actions.contains(&Action::End { cause: EndCause::DiskSetBack }), "{actions:?}");
    bench.at(200, Event::Ended { cause: EndCause::DiskSetBack, clean: false });
    let since = on_since(&bench);
    let ended = GuestState::Ended { since, cause: EndCause::DiskSetBack, clean: false };
    assert_eq!(bench.keeper.guest_state(), ended);
    bench.at(300, Event::DiskSetBack);
    assert_eq!(bench.keeper.guest_state(), ended, "the next guest is not ended for it");
}

#[test]
fn a_guest_that_is_found_running_is_not_paused_while_its_first_lease_is_on_its_way() {
    let mut state = protected();
    state.start(1, H1, true);
    let mut bench = Bench::new(H1, state);
    let since = on_since(&bench);
    let pauses = |actions: &[Action]| actions.contains(&Action::Pause);
    assert!(!pauses(&bench.at(0, Event::Attached { since, paused: Paused::No })));
    assert!(!pauses(&bench.at(900, Event::Tick)));
    let leased = bench.at(950, Event::Directive { asked_at: at(950), lease: Some(LEASE) });
    assert_eq!(leased.iter().filter(|action| matches!(action, Action::Gate(Gate::OpenUntil(_)))).count(), 1);
    assert!(!pauses(&bench.at(2_000, Event::Tick)));
    assert!(pauses(&bench.at(2_950, Event::Tick)));
}

#[test]
fn under_a_doubted_record_the_disks_get_no_role_until_there_is_a_lease_or_the_guest_has_ended() {
    let sets_roles = |actions: Vec<Action>| actions.iter().any(|action| matches!(action, Action::SetRoles { .. }));
    let leased = Event::Directive { asked_at: at(30), lease: Some(LEASE) };
    for end_of_doubt in [leased, Event::Ended { cause: EndCause::GuestShutdown, clean: false }] {
        let mut state = protected();
        state.start(1, H1, true);
        let mut bench = Bench::new(H1, state);
        bench.keeper.doubt_record();
        assert!(!sets_roles(bench.at(0, Event::Attached { since: on_since(&bench), paused: Paused::No })));
        assert!(!sets_roles(bench.at(20, Event::Directive { asked_at: at(20), lease: None })));
        assert!(sets_roles(bench.at(30, end_of_doubt)));
    }
}

/// Its marker is gone, so nobody knows of which record it is. It may be an old one.
#[test]
fn a_running_guest_without_a_marker_ends_before_another_one_starts_under_a_new_record() {
    let mut state = protected();
    state.start(1, H1, true);
    state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 }));
    let mut bench = Bench::new(H1, state);
    let starts = |actions: &[Action]| actions.iter().any(|action| matches!(action, Action::Start { .. }));
    let found = bench.at(0, Event::Attached { since: Generation::NONE, paused: Paused::No });
    assert!(found.contains(&Action::End { cause: EndCause::Superseded }), "{found:?}");
    assert!(!starts(&bench.at(10, Event::Directive { asked_at: at(10), lease: Some(LEASE) })));
    assert!(!starts(&bench.at(20, Event::Ended { cause: EndCause::Superseded, clean: false })));
    assert!(matches!(bench.keeper.guest_state(), GuestState::Ended { since, .. } if since == on_since(&bench)));
    bench.state.must(bench.state.change(1, AuthorityChange::Start { host: H1, clean: false }));
    let vm = Box::new(bench.state.vm(1).clone());
    assert!(starts(&bench.at(30, Event::Vm(vm))));
}

/// The disk failed while the other replica was good, and works again when its own is the only good one.
#[test]
fn a_late_wish_to_drop_the_last_good_replica_does_not_keep_the_other_one_from_becoming_good() {
    let mut state = protected();
    state.start(1, H1, false);
    let mut bench = running(state);
    let disk = disk_id(1, 0);
    assert_eq!(bench.proposed(100, Event::ReplicaLost { disk, host: H1 }), []);
    let good = AuthorityChange::ReplicaGood { disk, host: H2 };
    assert_eq!(bench.proposed(200, Event::ReplicaGood { disk, host: H2 }), [good]);
}

/// The configuration file is from before the guest's start, so that only the pool master names the guest's record.
#[test]
fn a_guest_without_a_marker_is_not_started_twice_under_one_record() {
    let mut bench = Bench::new(H1, protected());
    bench.at(0, Event::Attached { since: Generation::NONE, paused: Paused::No });
    bench.at(10, Event::Ended { cause: EndCause::Superseded, clean: false });
    bench.state.start(1, H1, true);
    let vm = Box::new(bench.state.vm(1).clone());
    let mut actions = bench.at(20, Event::Vm(vm));
    actions.extend(bench.at(20, Event::Directive { asked_at: at(20), lease: Some(LEASE) }));
    assert!(!actions.iter().any(|action| matches!(action, Action::Start { .. })), "{actions:?}");
    assert!(matches!(bench.keeper.guest_state(), GuestState::Ended { since, .. } if since == on_since(&bench)));
}
