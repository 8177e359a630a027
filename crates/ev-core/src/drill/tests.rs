//! Tests the decisions of drills, and what the pool state keeps of them.

use proptest::prelude::*;

use super::*;
use crate::forecast::{LastBackup, ProvenBoot, last_backup};
use crate::pool::fixtures::{H1, H2, add_backup, memory_held, protect, upgraded, vm_id};
use crate::pool::{DRILLS_MAX, Deletion, DeletionCause, DrillChange, DrillRecord, Outcome, Refusal};

fn run_drill(state: &mut PoolState, verdicts: Vec<(Promise, Verdict)>) {
    let begin = Command::Drill { change: DrillChange::Begin { vms: BTreeSet::new(), boot_s: 1 } };
    let Outcome::Job(job) = state.run(begin.clone()) else { panic!("no job") };
    assert_eq!(state.must_refuse(begin), Refusal::DrillRuns(job));
    let (passed, summary) = summary(&verdicts, true);
    let record = DrillRecord { unix_ms: 1, passed, summary, page_sha256: "a".into(), json_sha256: "b".into() };
    let end = Command::Drill { change: DrillChange::End { job, record: Box::new(record), verdicts } };
    state.must(end.clone());
    assert_eq!(state.must_refuse(end), Refusal::JobIsOver(job));
}

proptest! {
    #[test]
    fn a_guest_is_handed_over_only_if_nothing_makes_that_unsafe(faults in prop::collection::vec(0..7_u8, 0..3)) {
        let mut state = upgraded(memory_held());
        let mut managers = Managers::from([(H1, FeatureLevel::SUPPORTED), (H2, FeatureLevel::SUPPORTED)]);
        for fault in &faults {
            let vm = state.vms.get_mut(&vm_id(1)).unwrap();
            match fault {
                0 => vm.authority.memory = None,
                1 => vm.authority.closing = true,
                2 => vm.desired = Desired::Reboot,
                3 => state.features = FeatureLevel::FLOOR,
                4 => state.members.get_mut(&H2).unwrap().qemu_version = "10.0.0".to_owned(),
                5 => managers.extend([(H2, FeatureLevel::FLOOR)]),
                _ => managers.retain(|host, _| *host != H1),
            }
        }
        let safe = faults.is_empty().then_some((H2, Command::VmMove { id: vm_id(1), to: H2 }));
        prop_assert_eq!(hand_over(&state, state.vm(1), &managers), safe);
    }

    #[test]
    fn the_alert_lasts_until_the_broken_promise_itself_passes(
        drills in prop::collection::vec(
            (1..3_u8, prop::sample::select(vec![Verdict::Kept, Verdict::Broken, Verdict::Skipped])),
            0..8,
        ),
    ) {
        let mut state = upgraded(memory_held());
        protect(&mut state, 2);
        for (vm, verdict) in &drills {
            run_drill(&mut state, vec![(Promise::Restore(vm_id(*vm)), *verdict)]);
        }
        let last: BTreeMap<_, _> = drills.into_iter().filter(|(_, verdict)| *verdict != Verdict::Skipped).collect();
        prop_assert_eq!(state.alert_of_drills().is_some(), last.values().any(|verdict| *verdict == Verdict::Broken));
        state.vms.clear();
        prop_assert!(state.alert_of_drills().is_none());
    }
}

#[test]
fn records_are_bounded_and_a_drill_without_tests_does_not_pass() {
    let mut state = upgraded(memory_held());
    (0..=DRILLS_MAX).for_each(|_| run_drill(&mut state, Vec::new()));
    assert_eq!(state.drills.records.len(), DRILLS_MAX);
    assert!(state.drills.records.iter().all(|(job, record)| *job > 1 && !record.passed));
}

#[test]
fn an_older_backup_does_not_hide_a_damaged_one() {
    let mut state = upgraded(memory_held());
    add_backup(&mut state, 1, "nas", 1_000, None);
    let newest = add_backup(&mut state, 1, "nas", 2_000, None);
    state.backups.get_mut(&newest).unwrap().damaged = Some("a part is missing".to_owned());
    assert_eq!(newest_backup(&state, vm_id(1)).unwrap().0, &newest);
}

#[test]
fn a_test_guest_gets_no_memory_that_a_takeover_needs() {
    let mut state = upgraded(memory_held());
    let before = spare_mib(&state, H2, 4_096);
    protect(&mut state, 2);
    state.start(2, H1, true);
    assert_eq!(spare_mib(&state, H2, 4_096), before - 64);
}

#[test]
fn only_an_agent_or_a_login_prompt_proves_a_boot() {
    let silent = BootSigns { read_bytes: Some(50 << 20), ..BootSigns::default() };
    for (signs, verdict) in [
        (silent, Verdict::Unproven),
        (BootSigns { agent_answers: true, ..silent }, Verdict::Kept),
        (BootSigns { serial: "db01 login: ", ..silent }, Verdict::Kept),
        (BootSigns { serial: "Kernel panic - not syncing", ..silent }, Verdict::Broken),
        (BootSigns { read_bytes: Some(512), ..silent }, Verdict::Broken),
        (BootSigns { has_stopped: true, ..silent }, Verdict::Broken),
    ] {
        assert_eq!(signs.verdict().0, verdict, "{signs:?}");
    }
}

#[test]
fn only_a_drill_that_has_kept_every_promise_passes() {
    let of = |boot, has_run_to_end| {
        let verdicts = [(Promise::Quorum(H1), Verdict::Kept), (Promise::Boot(vm_id(1)), boot)];
        let (is_done, line) = summary(&verdicts, has_run_to_end);
        (is_done, read_summary(&line).0, line.split(':').next().unwrap().to_owned())
    };
    assert_eq!(of(Verdict::Kept, true), (true, DrillResult::Passed, "passed".to_owned()));
    assert_eq!(of(Verdict::Skipped, true), (true, DrillResult::Incomplete, "incomplete".to_owned()));
    assert_eq!(of(Verdict::Unproven, true), (true, DrillResult::Incomplete, "incomplete".to_owned()));
    assert_eq!(of(Verdict::Kept, false), (false, DrillResult::Incomplete, "cancelled".to_owned()));
    assert_eq!(of(Verdict::Broken, false), (false, DrillResult::Failed, "failed".to_owned()));
}

#[test]
fn a_drill_that_an_earlier_release_called_passed_is_incomplete_if_it_skipped_a_test() {
    let read = read_summary("passed: 4 of 6 promises kept, 2 skipped");
    assert_eq!(read, (DrillResult::Incomplete, "incomplete: 4 of 6 promises kept, 2 skipped".to_owned()));
    assert_eq!(read_summary("passed: 6 of 6 promises kept").0, DrillResult::Passed);
}

#[test]
fn a_proven_boot_outlasts_later_drills_and_their_records() {
    let (mut state, boot) = (upgraded(memory_held()), |verdict| vec![(Promise::Boot(vm_id(1)), verdict)]);
    assert_eq!(state.last_proven_boot(vm_id(1)), ProvenBoot::Never);
    run_drill(&mut state, boot(Verdict::Unproven));
    assert_eq!(state.last_proven_boot(vm_id(1)), ProvenBoot::Never);
    run_drill(&mut state, boot(Verdict::Kept));
    (0..=DRILLS_MAX).for_each(|_| run_drill(&mut state, boot(Verdict::Skipped)));
    assert_eq!(state.last_proven_boot(vm_id(1)), ProvenBoot::At { unix_ms: 1_000 });
}

#[test]
fn boots_are_unknown_after_drills_at_a_lower_feature_level() {
    let mut state = memory_held();
    state.features = FeatureLevel::DRILLS;
    run_drill(&mut state, vec![(Promise::Boot(vm_id(1)), Verdict::Kept)]);
    assert_eq!(state.last_proven_boot(vm_id(1)), ProvenBoot::Unknown);
    let mut state = upgraded(state);
    run_drill(&mut state, Vec::new());
    assert_eq!(state.last_proven_boot(vm_id(1)), ProvenBoot::Unknown);
}

#[test]
fn a_damaged_backup_does_not_help_when_all_hosts_are_lost() {
    let mut state = upgraded(memory_held());
    assert_eq!(last_backup(&state, vm_id(1)), LastBackup::None);
    let only = add_backup(&mut state, 1, "nas", 2_000, None);
    assert_eq!(last_backup(&state, vm_id(1)), LastBackup::Good { unix_ms: 2_000 });
    state.backups.get_mut(&only).unwrap().damaged = Some("a part is missing".to_owned());
    assert_eq!(last_backup(&state, vm_id(1)), LastBackup::Damaged);
}

#[test]
fn a_deleted_backup_that_its_target_still_has_is_not_tested() {
    let mut state = upgraded(memory_held());
    let only = add_backup(&mut state, 1, "nas", 2_000, None);
    let deletion = Deletion { cause: DeletionCause::Unproved, unix_ms: 3_000, until_ms: 9_000 };
    state.backups.get_mut(&only).unwrap().deleted = Some(deletion);
    assert_eq!(skip(&state, &Promise::Restore(vm_id(1)), &Managers::new()), Some(Skip::NoBackup));
    assert_eq!(last_backup(&state, vm_id(1)), LastBackup::None);
}
