//! A host with punctual quick heartbeats is missed after 100 ms.

use super::tests::{Bench, at};
use super::tests_memory::held;
use super::{Missed, Path, quick_partners};
use crate::pool::fixtures::{H1, H2, vm_id};

/// Who of host 1 is heard.
#[derive(Clone, Copy, PartialEq)]
enum Heard {
    All,
    /// Its program sends only ordinary heartbeats.
    Slowly,
    /// Its Availability Manager speaks only every 100 ms.
    OldManager,
    Manager,
    Nobody,
}

/// Returns after how many milliseconds the master proposes something. It looks every 5 ms.
fn pass(bench: &mut Bench, ms: u64, heard: Heard) -> Option<u64> {
    for passed in (5..=ms).step_by(5) {
        bench.now_ms += 5;
        let (now, is_due) = (at(bench.now_ms), |interval_ms| bench.now_ms.is_multiple_of(interval_ms));
        let daemon_runs = !matches!(heard, Heard::Manager | Heard::Nobody);
        if daemon_runs && is_due(100) {
            bench.master.heartbeat(now, H1, Path(1));
        }
        if daemon_runs && heard != Heard::Slowly && is_due(10) {
            bench.master.quick_heartbeat(now, H1);
        }
        match heard {
            Heard::OldManager if is_due(100) => bench.master.standby_heard(vm_id(1), now),
            Heard::All | Heard::Slowly | Heard::Manager if is_due(25) => {
                bench.master.standby_heard_quick(vm_id(1), now)
            }
            _ => {}
        }
        if heard != Heard::Nobody && is_due(100) {
            bench.reporting.clone().into_iter().for_each(|(vm, guest)| _ = bench.report(vm, guest));
        }
        let mut out = Vec::new();
        bench.master.decide(now, &bench.state, &mut out);
        if !out.is_empty() {
            return Some(passed);
        }
    }
    None
}

fn steady(heard: Heard) -> Bench {
    let mut bench = held();
    let to_full_second = 1_000 - bench.now_ms % 1_000;
    assert_eq!(pass(&mut bench, 3_000 + to_full_second, heard), None);
    bench
}

fn detection_ms(mut bench: Bench) -> Option<u64> {
    pass(&mut bench, 1_000, Heard::Nobody)
}

#[test]
fn a_guest_continues_after_100_ms_only_if_its_host_and_its_manager_are_both_quick() {
    let times = [Heard::All, Heard::Slowly, Heard::OldManager].map(|heard| detection_ms(steady(heard)));
    assert_eq!(times, [Some(100), Some(275), Some(275)]);
}

#[test]
fn one_late_quick_heartbeat_brings_the_slower_detection_for_ten_minutes() {
    let after = |gap_ms: u64, passed_ms: u64| {
        let mut bench = steady(Heard::All);
        assert_eq!(pass(&mut bench, gap_ms - 10, Heard::Nobody), None);
        assert_eq!(pass(&mut bench, passed_ms - (gap_ms - 10), Heard::All), None);
        detection_ms(bench)
    };
    assert_eq!([after(60, 1_000), after(70, 599_000), after(70, 601_000)], [Some(100), Some(275), Some(100)]);
}

#[test]
fn a_manager_that_outlives_its_daemon_may_be_late_for_longer() {
    let mut bench = steady(Heard::All);
    assert_eq!(pass(&mut bench, 50, Heard::Manager), None);
    assert_eq!(pass(&mut bench, 200, Heard::Nobody), None);
    assert_eq!(pass(&mut bench, 2_000, Heard::Manager), None);
}

#[test]
fn a_host_that_ends_its_quick_heartbeats_is_not_missed() {
    let mut bench = steady(Heard::All);
    assert_eq!(pass(&mut bench, 2_000, Heard::Slowly), None);
}

#[test]
fn the_time_for_which_this_host_stood_still_is_no_silence() {
    let mut bench = steady(Heard::All);
    bench.now_ms += 90;
    assert_eq!(detection_ms(bench), Some(105));
}

#[test]
fn a_pool_master_is_wary_before_the_other_host_hurries_to_replace_it() {
    let mut bench = steady(Heard::All);
    bench.master.deposed();
    let seen = [30, 5, 60, 5, 445, 5].map(|ms| {
        pass(&mut bench, ms, Heard::Nobody);
        let now = at(bench.now_ms);
        (bench.master.is_wary(now), bench.master.missed(now, H1, &bench.state))
    });
    let hurries = (true, Some(Missed::Quick));
    assert_eq!(seen, [(false, None), (true, None), (true, None), hurries, hurries, (false, None)]);
}

#[test]
fn a_raised_detection_time_ends_quick_heartbeats_and_their_rule() {
    let mut bench = steady(Heard::All);
    assert_eq!(quick_partners(&bench.state, H1), [H2].into());
    assert_eq!(quick_partners(&Bench::running().state, H1), [].into(), "Level 2");
    bench.state.settings.detection_ms = 450;
    assert_eq!(quick_partners(&bench.state, H1), [].into());
    assert_eq!(detection_ms(bench), Some(450));
}
