//! Backups: which ones stay, and which snapshots they keep.

use std::collections::BTreeMap;

use proptest::prelude::*;
use uuid::Uuid;

use crate::ids::SnapshotId;
use crate::pool::fixtures::{H1, add_backup, protected, upgraded, vm_id};
use crate::pool::{
    Backup, BackupChange, BackupId, BackupRun, BackupWork, Command, DrillChange, JobKind, Listing, Outcome, PoolState,
    SnapshotChange, SnapshotPurpose, backup_snapshot_name,
};

fn command(change: BackupChange) -> Command {
    Command::Backups { target: "nas".to_owned(), change: Box::new(change) }
}

fn chores(state: &PoolState, unix_ms: u64) -> Vec<Command> {
    let mut out = Vec::new();
    state.backup_chores(unix_ms, &mut out);
    out
}

fn listed(state: &PoolState, backups: BTreeMap<BackupId, Backup>) -> Vec<BackupChange> {
    let backups = backups.into_iter().map(|(id, backup)| (id, (backup, None))).collect();
    state.changes_by_listing("nas", &state.backups.keys().cloned().collect(), Listing { backups, unreadable: 0 })
}

fn begin(state: &mut PoolState) -> u64 {
    let kind = JobKind::Backup { target: "nas".to_owned(), schedule: None, no_freeze: false };
    let Outcome::Job(job) = state.run(Command::Job { vm: vm_id(1), kind, begin: None }) else { panic!("no job") };
    job
}

fn finish(state: &mut PoolState, job: u64, unix_ms: u64) -> SnapshotId {
    let (id, name) = (SnapshotId(Uuid::from_u128(job.into())), backup_snapshot_name(job));
    for change in [
        SnapshotChange::Begin { vm: vm_id(1), name, hosts: [H1].into(), purpose: SnapshotPurpose::Backup },
        SnapshotChange::Taken { unix_ms, not_quiesced: None, off_at: None },
        SnapshotChange::Complete { host: H1 },
    ] {
        state.must(Command::Snapshot { id, change });
    }
    assert!(chores(state, 0).is_empty(), "the job needs its snapshot and its base");
    let run = Some(BackupRun { job, read_bytes: 0, sent_bytes: 0, host: Some(H1) });
    let backup = Backup { run, ..Backup::found(vm_id(1), "vm1".to_owned(), "nas".to_owned(), unix_ms) };
    state.must(command(BackupChange::Made { id: BackupId(job.to_string()), backup, base: Some(id) }));
    state.must(Command::JobOver { number: job, is_done: true, text: String::new() });
    id
}

#[test]
fn backups_queue_and_the_later_one_is_the_base_although_the_clock_went_back() {
    let mut state = upgraded(protected());
    add_backup(&mut state, 1, "nas", 0, None);
    let (first, second) = (begin(&mut state), begin(&mut state));
    assert_eq!([first, second].map(|job| state.backup_job_before(job)), [None, Some(first)]);
    let third = JobKind::Backup { target: "nas".to_owned(), schedule: None, no_freeze: true };
    state.must_refuse(Command::Job { vm: vm_id(1), kind: third, begin: None });
    let old = finish(&mut state, first, 9_000);
    finish(&mut state, second, 5);
    assert_eq!(state.last_good_backup(vm_id(1)).unwrap().1.unix_ms, 5);
    assert_eq!(chores(&state, 0), [Command::Snapshot { id: old, change: SnapshotChange::Delete }]);
}

#[test]
fn one_check_begins_after_a_week_and_a_vanished_backup_is_an_alert_until_it_returns() {
    let mut state = upgraded(protected());
    add_backup(&mut state, 1, "nas", 0, None);
    let some = state.backups.clone();
    add_backup(&mut state, 2, "nas", 0, None);
    let (all, week_ms) = (state.backups.clone(), 7 * 24 * 3_600_000);
    state.must(chores(&state, week_ms).remove(0));
    assert!(chores(&state, week_ms).is_empty());
    state.must(command(listed(&state, some).remove(0)));
    assert!(state.backup_alerts()[0].to_string().ends_with("Still kept: 1 of 2 backups, none of vm2"));
    state.must(command(listed(&state, all).remove(0)));
    assert!(state.backup_alerts().is_empty());
}

#[test]
fn schedules_delete_nothing_in_a_target_with_damage_or_during_a_drill_or_a_restore() {
    let mut state = upgraded(protected());
    let ids = [1, 2].map(|unix_ms| add_backup(&mut state, 1, "nas", unix_ms, None));
    state.must(command(BackupChange::Checked { damage: Some("rot".to_owned()) }));
    assert!(state.spare_backups("nas", &ids).is_empty());
    state.must(command(BackupChange::Checked { damage: None }));
    assert_eq!(state.spare_backups("nas", &ids), ids[..1]);
    let mut drilled = state.clone();
    drilled.run(Command::Drill { change: DrillChange::Begin { vms: [vm_id(1)].into(), boot_s: 1 } });
    assert!(drilled.spare_backups("nas", &ids).is_empty());
    let work = BackupWork::Files { id: ids[1].clone(), host: H1, file_system: None, paths: Vec::new() };
    state.must(command(BackupChange::Begin { work }));
    assert!(state.spare_backups("nas", &ids).is_empty());
}

#[test]
fn a_backup_from_another_pool_does_not_replace_the_last_own_backup() {
    let mut state = upgraded(protected());
    let found = add_backup(&mut state, 1, "nas", 9_000, None);
    let job = begin(&mut state);
    finish(&mut state, job, 5);
    state.must_refuse(command(BackupChange::Leave { ids: vec![BackupId(job.to_string())], force: false }));
    state.must(command(BackupChange::Leave { ids: vec![found], force: false }));
}

#[test]
fn a_damaged_newest_backup_is_named_and_is_good_again_after_a_whole_restore() {
    let mut state = upgraded(protected());
    let [_, new] = [1, 2].map(|unix_ms| add_backup(&mut state, 1, "nas", unix_ms, None));
    let has_newer = |state: &PoolState| state.has_newer_backup(state.last_good_backup(vm_id(1)).unwrap().1);
    state.must(command(BackupChange::Damaged { ids: vec![new.clone()], why: "not found".to_owned() }));
    assert!(has_newer(&state));
    state.must(command(BackupChange::Whole { ids: vec![new] }));
    assert!(!has_newer(&state));
}

#[test]
fn a_backup_with_a_time_in_the_future_is_not_the_newest_for_a_new_pool_or_a_drill() {
    let mut state = upgraded(protected());
    let ids = [9_000, 5].map(|unix_ms| add_backup(&mut state, 1, "nas", unix_ms, None));
    for (id, number) in ids.iter().zip(1..) {
        state.backups.get_mut(id).unwrap().number = number;
    }
    let retired = add_backup(&mut state, 1, "retired", 1, None);
    state.backups.get_mut(&retired).unwrap().number = 300;
    assert_eq!(*state.last_good_backups_in("nas")[&vm_id(1)].0, ids[1]);
    assert_eq!(*crate::drill::newest_backup(&state, vm_id(1)).unwrap().0, ids[1]);
}

#[test]
fn damage_is_known_while_a_check_or_a_listed_backup_has_it() {
    let mut state = upgraded(protected());
    let ids = vec![add_backup(&mut state, 1, "nas", 1, None)];
    add_backup(&mut state, 1, "other", 1, None);
    for (change, is_known) in [
        (BackupChange::Damaged { ids: ids.clone(), why: "rot".to_owned() }, true),
        (BackupChange::Whole { ids }, false),
        (BackupChange::Checked { damage: Some("rot".to_owned()) }, true),
        (BackupChange::Checked { damage: None }, false),
    ] {
        state.must(command(change));
        assert_eq!([state.has_known_damage("nas"), state.has_known_damage("other")], [is_known, false]);
    }
}

proptest! {
    #[test]
    fn no_order_of_deletions_takes_the_last_good_backup(
        steps in prop::collection::vec((0..4_u8, prop::collection::vec(0..6_usize, 0..4)), 0..30),
    ) {
        let mut state = upgraded(protected());
        let all: Vec<_> = (0..6_u8).map(|at| add_backup(&mut state, at % 2, "nas", at.into(), None)).collect();
        for (step, places) in steps {
            let ids = places.into_iter().map(|place| all[place].clone()).collect();
            let before = state.last_good_backups_in("nas").len();
            state.run(command(match step {
                0 => BackupChange::Damaged { ids, why: "rot".to_owned() },
                1 => BackupChange::Leave { ids, force: false },
                2 => BackupChange::Stay { ids },
                _ => BackupChange::Gone { ids },
            }));
            prop_assert!(step == 0 || state.last_good_backups_in("nas").len() >= before);
        }
    }
}
