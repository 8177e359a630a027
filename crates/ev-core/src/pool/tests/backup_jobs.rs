//! Cases of the jobs of backups that the simulation in `ev-sim` does not have.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::access::Scope;
use crate::backup_jobs::{Action, Answer, Cause, Deed, Engine, Fault, Reason, Reply, Task, View, Waiting};
use crate::features::FeatureLevel;
use crate::ids::SnapshotId;
use crate::pool::fixtures::{H1, H2, add_backup, disk_id, protected, upgraded, vm_id};
use crate::pool::{
    BackupChange, BackupWork, Command, Consent, DeviceWork, Flaw, JobKind, Listing, Outcome, PoolState, Refusal,
    SettingsPart, SnapshotChange,
};
use crate::schedules::{Every, Keep, Made, Plan, Run, ScheduleChange, Timing, Work};

const DONE: Reply = Reply::Done(Answer::Nothing);

fn begin(state: &mut PoolState, kind: JobKind) -> u64 {
    let Outcome::Job(job) = state.run(Command::Job { vm: vm_id(1), kind, begin: None }) else { panic!("no job") };
    job
}

fn back_up(state: &mut PoolState, target: &str) -> (u64, Engine) {
    let kind = JobKind::Backup { target: target.to_owned(), schedule: None, no_freeze: false };
    let job = begin(state, kind.clone());
    (job, Engine::of_job(job, Some(vm_id(1)), &kind).unwrap())
}

fn next(engine: &mut Engine, state: &PoolState, now_ms: u64, reply: Reply) -> Action {
    engine.next(View { state, online: &BTreeSet::from([H1, H2]), master: H1, now_ms }, reply)
}

fn failed(cause: Cause) -> Reply {
    Reply::Failed(Fault { cause, text: String::new() })
}

fn change(state: &mut PoolState, target: &str, change: BackupChange) {
    state.must(Command::Backups { target: target.to_owned(), change: Box::new(change) });
}

fn chores(state: &PoolState, unix_ms: u64) -> Vec<Command> {
    let mut out = Vec::new();
    state.backup_chores(unix_ms, &mut out);
    out
}

#[test]
fn a_backup_waits_while_a_disk_grows_and_for_no_other_target() {
    let mut state = upgraded(protected());
    add_backup(&mut state, 1, "nas", 0, None);
    add_backup(&mut state, 1, "usb", 0, None);
    let change = DeviceWork::GrowDisk { disk: disk_id(1, 0), number: 0, size_bytes: 1 << 40 };
    let growth = begin(&mut state, JobKind::ChangeDevice { change });
    back_up(&mut state, "nas");
    let (_, mut engine) = back_up(&mut state, "usb");
    assert!(
        matches!(next(&mut engine, &state, 0, DONE), Action::Wait { waiting: Waiting::Job(job), .. } if job == growth)
    );
    state.must(Command::JobOver { number: growth, is_done: true, text: String::new() });
    assert!(matches!(next(&mut engine, &state, 0, DONE), Action::Do { deed: Deed::TakeSnapshot { .. }, .. }));
}

#[test]
fn a_queued_backup_that_is_cancelled_ends_without_a_snapshot_and_a_start_cannot_be_cancelled() {
    let mut state = upgraded(protected());
    add_backup(&mut state, 1, "nas", 0, None);
    let ((first, _), (second, mut engine)) = (back_up(&mut state, "nas"), back_up(&mut state, "nas"));
    assert!(
        matches!(next(&mut engine, &state, 0, DONE), Action::Wait { waiting: Waiting::Job(job), .. } if job == first)
    );
    state.must(Command::JobCancel { number: second });
    assert_eq!(next(&mut engine, &state, 0, DONE), Action::End(Err(Reason::Cancelled)));
    let number = begin(&mut state, JobKind::Start);
    assert!(matches!(state.must_refuse(Command::JobCancel { number }), Refusal::CannotCancel { .. }));
}

#[test]
fn a_failed_restore_names_the_snapshot_that_it_leaves() {
    let mut state = upgraded(protected());
    let (id, vm, snapshot) = (add_backup(&mut state, 1, "nas", 0, None), vm_id(1), SnapshotId(Uuid::from_u128(7)));
    let config = Box::new(state.vms[&vm].config.clone());
    let change = SnapshotChange::Restored { vm, name: "backup-7".to_owned(), host: H1, unix_ms: 0, config };
    state.must(Command::Snapshot { id: snapshot, change });
    let work = BackupWork::Over { id, host: H1, vm, snapshot, consent: Consent::default() };
    let mut engine = Engine::of_job(7, Some(vm), &JobKind::BackupWork { target: "nas".to_owned(), work }).unwrap();
    assert!(matches!(next(&mut engine, &state, 0, DONE), Action::Order { task: Task::Place { .. }, .. }));
    let Action::End(Err(why)) = next(&mut engine, &state, 0, failed(Cause::Other)) else { panic!("it continues") };
    assert!(why.to_string().contains(&format!("ev snapshot-delete {} backup-7", state.vms[&vm].name)), "{why}");
}

#[test]
fn only_a_second_reading_proves_damage_and_a_silent_host_proves_none() {
    let mut state = upgraded(protected());
    let id = add_backup(&mut state, 1, "nas", 0, None);
    let begun = || {
        let mut engine = Engine::fetching("nas".to_owned(), id.clone(), H1);
        assert!(matches!(next(&mut engine, &state, 0, DONE), Action::Order { task: Task::Describe { .. }, .. }));
        engine
    };
    let mut engine = begun();
    assert!(matches!(next(&mut engine, &state, 0, failed(Cause::Damaged)), Action::Wait { .. }));
    assert_eq!(next(&mut engine, &state, 0, DONE), Action::Ask);
    assert!(matches!(next(&mut engine, &state, 0, failed(Cause::Damaged)), Action::Commit(_)));
    assert_eq!(next(&mut begun(), &state, 20_000, Reply::Silent), Action::End(Err(Reason::Silent("h1".to_owned()))));
}

#[test]
fn a_backup_that_could_not_be_read_has_not_vanished_and_is_not_forgotten() {
    let mut state = upgraded(protected());
    let [kept, leaving] = [2, 1].map(|unix_ms| add_backup(&mut state, 1, "nas", unix_ms, None));
    change(&mut state, "nas", BackupChange::Leave { ids: vec![leaving.clone()], force: false });
    let (before, all) = (BTreeSet::from([kept.clone(), leaving.clone()]), state.backups.clone());
    let mut list = |backups, unreadable| {
        for one in state.changes_by_listing("nas", &before, Listing { backups, unreadable }) {
            change(&mut state, "nas", one);
        }
        (state.backups.len(), state.backups[&kept].damaged.clone().unwrap_or_default(), state.backup_alerts().len())
    };
    let (count, why, alerts) = list([].into(), 4);
    assert!(count == 2 && why.contains("can't be read") && alerts == 1, "{count} {why} {alerts}");
    assert!(list([(kept.clone(), (all[&kept].clone(), Some(Flaw::NoSeal)))].into(), 1).1.contains("seal"));
    assert_eq!(list([(kept.clone(), (all[&kept].clone(), None))].into(), 0), (1, String::new(), 0));
}

#[test]
fn an_unlisted_target_is_listed_once_and_a_drive_that_is_away_is_not_checked() {
    let mut state = upgraded(protected());
    add_backup(&mut state, 1, "odd", 0, None);
    let access = state.backup_targets["odd"].access.clone();
    change(&mut state, "even", BackupChange::Add { access, repository: "even".to_owned(), is_key_stored: true });
    assert!(!state.are_backups_known());
    assert_eq!(state.targets_in_turn("odd"), ["even", "odd"]);
    let list = BackupChange::Begin { work: BackupWork::List };
    let year_ms = 365 * 24 * 3_600_000;
    assert_eq!(chores(&state, year_ms), [Command::Backups { target: "even".to_owned(), change: Box::new(list) }]);
    change(&mut state, "even", BackupChange::NotChecked { why: "it was cancelled".to_owned() });
    assert_eq!(chores(&state, state.backup_targets["even"].checked_unix_ms), []);
}

#[test]
fn a_pool_at_feature_level_9_gets_only_commands_that_release_0_2_knows() {
    let mut state = upgraded(protected());
    let id = add_backup(&mut state, 1, "nas", 0, None);
    state.features = FeatureLevel::BACKUPS;
    let backup = crate::pool::Backup { pool: Some("other".to_owned()), ..state.backups.remove(&id).unwrap() };
    let listing = Listing { backups: [(id, (backup, None))].into(), unreadable: 1 };
    let changes = state.changes_by_listing("nas", &BTreeSet::new(), listing);
    assert!(matches!(&changes[..], [BackupChange::Found { backups }] if backups[0].1.pool.is_none()), "{changes:?}");
}

#[test]
fn saved_settings_replace_nothing_that_a_person_has_set_and_never_bring_an_isolation_address() {
    let mut old = upgraded(protected());
    (old.settings.deleted_kept_s, old.settings.scrub_interval_s) = (5, 6);
    old.settings.isolation_address = Some([192, 0, 2, 1].into());
    let mut new = upgraded(protected());
    new.settings.scrub_interval_s = 7;
    let [missing] = &new.missing_settings(&old.saved_settings())[..] else { panic!("one thing is missing") };
    let Ok(Command::SettingsSet { settings }) = missing.command else { panic!("{missing:?}") };
    assert_eq!((missing.part, settings.deleted_kept_s, settings.scrub_interval_s), (SettingsPart::Pool, 5, 7));
    assert_eq!(settings.isolation_address, None);
}

#[test]
fn a_schedule_keeps_its_backups_on_each_drive_that_takes_turns() {
    let mut state = upgraded(protected());
    let targets = ["odd", "odd", "even", "even", "other", "other"];
    let ids: Vec<_> =
        (0..).zip(targets).map(|(unix_ms, target)| add_backup(&mut state, 1, target, unix_ms, None)).collect();
    state.backup_targets.get_mut("even").unwrap().access.location = "/mnt/odd".to_owned();
    let timing = Timing { every: Every::Seconds(3_600), at: (0, 0), zone: "UTC".to_owned() };
    let (work, keep) =
        (Work::Backup { target: "odd".to_owned(), no_freeze: false }, Keep { last: 1, ..Keep::default() });
    let change =
        Box::new(ScheduleChange::Add { plan: Plan { work, more_vms: Vec::new(), scope: Scope::Pool, timing, keep } });
    state.must(Command::Schedule { name: "nightly".to_owned(), change });
    let made: Vec<Made> = ids.into_iter().map(Made::Backup).collect();
    let mut schedule = state.schedules["nightly"].clone();
    schedule.made.insert(vm_id(1), made.clone());
    schedule.runs.insert(vm_id(1), Run { may_delete: true, ..Run::default() });
    assert_eq!(schedule.expired(vm_id(1), &state, &jiff::tz::TimeZone::UTC), [made[2].clone(), made[0].clone()]);
}
