//! Runs schedules against the pool state, with failures and wrong clocks.

use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::ids::SnapshotId;
use crate::pool::fixtures::{H1, H2, add_backup, at_level_8, protected, upgraded, vm_id};
use crate::pool::{Alert, Command, SnapshotChange, SnapshotPurpose};

const HOUR_MS: u64 = 60 * MINUTE_MS;
const YEAR_MS: u64 = 365 * 24 * HOUR_MS;
/// 1 January 2027, 00:00 UTC.
const START_MS: u64 = 1_798_761_600_000;
const SNAPSHOTS: Work = Work::Snapshot { no_freeze: false };

fn plan(work: Work, last: u16) -> Plan {
    let timing = Timing { every: Every::Seconds(3_600), at: (0, 0), zone: "UTC".to_owned() };
    Plan { work, more_vms: Vec::new(), scope: Scope::Vm(vm_id(1)), timing, keep: Keep { last, ..Keep::default() } }
}

fn command(change: ScheduleChange) -> Command {
    Command::Schedule { name: "hourly".to_owned(), change: Box::new(change) }
}

/// A pool with one schedule, whose first run is at [`START_MS`].
struct Bench(PoolState);

impl Bench {
    fn new(plan: Plan) -> Self {
        let mut bench = Self(upgraded(protected()));
        add_backup(&mut bench.0, 1, "nas", 1, None);
        bench.0.must(command(ScheduleChange::Add { plan }));
        assert_eq!(bench.look(START_MS - 1), None);
        bench
    }

    /// Takes the steps that are due, and returns the job that has begun.
    fn look(&mut self, unix_ms: u64) -> Option<u64> {
        let (vm, schedule) = (vm_id(1), self.0.schedules["hourly"].clone());
        let was = schedule.run(vm);
        if let Step::Note(run) = schedule.step(vm, &self.0, unix_ms, &TimeZone::UTC)? {
            self.0.must(command(ScheduleChange::Note { vm, was, run }));
            return self.look(unix_ms);
        }
        let kind = match schedule.plan.work {
            Work::Backup { target, no_freeze } => {
                JobKind::Backup { target, schedule: Some("hourly".to_owned()), no_freeze }
            }
            _ => JobKind::Snapshot {
                name: snapshot_name("hourly", unix_ms, &TimeZone::UTC),
                host: None,
                force: false,
                no_freeze: false,
            },
        };
        let begin = command(ScheduleChange::Begin { vm, was, kind });
        self.0.must(begin.clone());
        self.0.must(begin);
        assert_eq!(self.0.open_jobs().count(), 1, "a repeated command begins no second job");
        self.0.schedules["hourly"].run(vm).job
    }

    fn end(&mut self, number: u64, is_done: bool, unix_ms: u64) {
        self.0.must(Command::JobOver { number, is_done, text: "no disk".to_owned() });
        assert_eq!(self.look(unix_ms), None);
    }

    fn snapshot(&mut self, unix_ms: u64, is_complete: bool) -> SnapshotId {
        let (id, name) =
            (SnapshotId(Uuid::from_u128(unix_ms.into())), snapshot_name("hourly", unix_ms, &TimeZone::UTC));
        let begin = SnapshotChange::Begin { vm: vm_id(1), name, hosts: [H1].into(), purpose: SnapshotPurpose::Person };
        let taken = SnapshotChange::Taken { unix_ms, not_quiesced: None, off_at: None };
        for change in [begin, taken].into_iter().chain(is_complete.then_some(SnapshotChange::Complete { host: H1 })) {
            self.0.must(Command::Snapshot { id, change });
        }
        id
    }

    fn copy(&mut self, unix_ms: u64, is_good: bool, schedule: Option<&str>) -> Made {
        if self.0.schedules["hourly"].plan.work == SNAPSHOTS {
            return Made::Snapshot(self.snapshot(unix_ms, is_good));
        }
        let id = add_backup(&mut self.0, 1, "nas", unix_ms, schedule);
        self.0.backups.get_mut(&id).unwrap().damaged = (!is_good).then(|| "a part is missing".to_owned());
        Made::Backup(id)
    }

    fn run(&mut self, unix_ms: u64, is_good: bool) -> Made {
        let job = self.look(unix_ms).expect("a run is due");
        let made = self.copy(unix_ms, is_good, Some("hourly"));
        self.end(job, true, unix_ms);
        made
    }

    fn expired(&self) -> Vec<Made> {
        self.0.schedules["hourly"].expired(vm_id(1), &self.0, &TimeZone::UTC)
    }

    fn alerts(&self, unix_ms: u64) -> String {
        alerts(&self.0, unix_ms).iter().map(|(_, kind)| kind.to_string()).collect()
    }
}

#[test]
fn missed_runs_are_late_and_are_made_up_once() {
    let mut bench = Bench::new(plan(SNAPSHOTS, 2));
    assert_eq!(bench.alerts(START_MS + MINUTE_MS), "");
    let now = START_MS + 30 * HOUR_MS;
    assert_eq!(bench.alerts(now), "a run of the schedule hourly is late. It keeps no snapshot of this VM");
    bench.run(now, true);
    assert_eq!((bench.look(now + HOUR_MS - 1), bench.alerts(now)), (None, String::new()));
}

#[test]
fn a_failed_run_is_repeated_after_growing_pauses_and_its_alert_says_what_is_kept() {
    let mut bench = Bench::new(plan(SNAPSHOTS, 2));
    bench.run(START_MS, true);
    let mut now = START_MS + HOUR_MS;
    for minutes in [1, 2, 4, 8, 16, 32, 60, 60] {
        let job = bench.look(now).expect("the pause is over");
        bench.end(job, false, now);
        assert!(bench.alerts(now).ends_with("no disk. It still keeps 1 snapshot, from 2027-01-01 00:00 UTC"));
        now += minutes * MINUTE_MS;
        assert_eq!(bench.look(now - 1), None);
    }
    bench.run(now, true);
    assert_eq!(bench.alerts(now), "");
}

#[test]
fn a_drill_that_has_taken_vms_over_is_not_repeated_within_minutes() {
    let pause_ms =
        |job| plan(Work::Drill, 0).failed(&Run { job, ..Run::default() }, String::new(), 0).failure.unwrap().pause_ms;
    assert_eq!((pause_ms(None), pause_ms(Some(1))), (MINUTE_MS, HOUR_MS));
    let refused = (0..9).fold(Run::default(), |run, _| plan(Work::Drill, 0).failed(&run, String::new(), 0));
    assert_eq!(refused.failure.unwrap().pause_ms, 5 * MINUTE_MS, "a drill that can't begin takes nothing over");
}

/// A drill for Fridays at midnight, which is due at [`START_MS`].
fn weekly_drill(run: Run) -> Schedule {
    let mut plan = plan(Work::Drill, 0);
    plan.timing.every = Every::Week(4);
    let runs = [(ALL_VMS, Run { due_unix_ms: Some(START_MS), ..run })].into();
    Schedule { runs, ..Schedule::new(plan) }
}

/// When that drill begins, if the pool master looks each minute from `from_ms` on.
fn drill_begins(run: Run, from_ms: u64) -> Option<u64> {
    let (state, schedule) = (upgraded(protected()), weekly_drill(run));
    let mut looks = (0..3 * 24 * 60).map(|minutes| from_ms + minutes * MINUTE_MS);
    looks.find(|now| schedule.step(ALL_VMS, &state, *now, &TimeZone::UTC) == Some(Step::Begin))
}

#[test]
fn a_drill_that_was_missed_or_has_failed_waits_for_its_time_of_day() {
    let next_day = START_MS + 24 * HOUR_MS;
    for (from_ms, expected) in [
        (START_MS - 48 * HOUR_MS, START_MS),
        (START_MS + 59 * MINUTE_MS, START_MS + 59 * MINUTE_MS),
        (START_MS + HOUR_MS, next_day),
        (START_MS + YEAR_MS + 11 * HOUR_MS, next_day + YEAR_MS),
    ] {
        assert_eq!(drill_begins(Run::default(), from_ms), Some(expected), "from {from_ms}");
    }
    let shown = |now| weekly_drill(Run::default()).next_time(now, &TimeZone::UTC);
    assert_eq!([shown(START_MS - 48 * HOUR_MS), shown(START_MS + HOUR_MS)], [START_MS, next_day]);
    for (failed_minutes, pause_minutes, expected) in [
        (0, 1, START_MS + MINUTE_MS),
        (57, 5, next_day),
        (23 * 60, 24 * 60, next_day + 24 * HOUR_MS),
        (10, 24 * 60, next_day),
        (180, 24 * 60, next_day),
    ] {
        let (unix_ms, pause_ms) = (START_MS + failed_minutes * MINUTE_MS, pause_minutes * MINUTE_MS);
        let run = Run { failure: Some(Failure { why: String::new(), unix_ms, pause_ms }), ..Run::default() };
        assert_eq!(drill_begins(run, unix_ms), Some(expected), "failed after {failed_minutes} minutes");
    }
}

#[test]
fn a_smaller_retention_waits_for_the_next_run_and_a_new_schedule_inherits_nothing() {
    for work in [SNAPSHOTS, Work::Backup { target: "nas".to_owned(), no_freeze: false }] {
        let mut bench = Bench::new(plan(work.clone(), 5));
        let old = [0, 1].map(|hour| bench.run(START_MS + hour * HOUR_MS, true));
        bench.0.must(command(ScheduleChange::Set { plan: plan(work.clone(), 1) }));
        assert!(bench.expired().is_empty());
        bench.run(START_MS + 2 * HOUR_MS, true);
        assert_eq!(bench.expired(), old);
        bench.0.must(command(ScheduleChange::Remove));
        bench.0.must(command(ScheduleChange::Add { plan: plan(work, 1) }));
        assert_eq!(bench.look(START_MS + 2 * HOUR_MS), None);
        bench.run(START_MS + 3 * HOUR_MS, true);
        assert!(bench.expired().is_empty());
    }
}

#[test]
fn a_kept_backup_neither_expires_nor_leaves_and_has_a_grace_period_after_its_release() {
    use crate::pool::{BackupChange, Refusal};
    let mut bench = Bench::new(plan(Work::Backup { target: "nas".to_owned(), no_freeze: false }, 1));
    let Made::Backup(id) = bench.run(START_MS, true) else { panic!() };
    let change = |change| Command::Backups { target: "nas".to_owned(), change: Box::new(change) };
    bench.0.must(change(BackupChange::Keep { id: id.clone(), is_kept: true }));
    bench.run(START_MS + 60 * MINUTE_MS, true);
    // A target that was removed and has returned lists the backup without its schedule.
    let old = bench.0.backups.remove(&id).unwrap();
    let found = crate::pool::Backup::found(old.vm, old.vm_name, old.target, old.unix_ms);
    bench.0.must(change(BackupChange::Found { backups: vec![(id.clone(), found)] }));
    assert_eq!(bench.expired(), []);
    let leave = change(BackupChange::Leave { ids: vec![id.clone()], force: true });
    assert!(matches!(bench.0.must_refuse(leave), Refusal::BackupKept(_)));
    bench.0.must(change(BackupChange::Keep { id: id.clone(), is_kept: false }));
    assert!(bench.0.schedules["hourly"].shielded.contains(&id));
    assert_eq!(bench.expired(), [Made::Backup(id)]);
}

#[test]
fn a_full_storage_costs_the_oldest_scheduled_snapshots_one_by_one_but_not_the_newest() {
    let mut bench = Bench::new(plan(SNAPSHOTS, 5));
    bench.snapshot(START_MS - HOUR_MS, true);
    let made = [0, 1, 2].map(|hour| bench.run(START_MS + hour * HOUR_MS, true));
    assert_eq!(expendable(&bench.0, H1, START_MS, |_| false), None, "no host has proved the newest one");
    assert_eq!(expendable(&bench.0, H2, START_MS, |_| true), None, "this host has no copies");
    for expected in &made[..2] {
        let id = expendable(&bench.0, H1, START_MS, |_| true).unwrap();
        assert_eq!(Made::Snapshot(id), *expected);
        bench.0.must(Command::Snapshot { id, change: SnapshotChange::Delete });
        assert_eq!(expendable(&bench.0, H1, START_MS, |_| true), None, "its files are still there");
        bench.0.must(Command::Snapshot { id, change: SnapshotChange::Gone { host: H1, why: String::new() } });
        assert_eq!(expendable(&bench.0, H1, 2_000, |_| true), None, "the pause is not over");
    }
    assert_eq!(expendable(&bench.0, H1, START_MS, |_| true), None);
}

#[test]
fn only_the_storage_with_the_snapshots_stops_them() {
    let mut state = upgraded(protected());
    for (host, storage) in [(H1, None), (H2, Some("fast".to_owned()))] {
        let kind = AlertKind::StorageLow { host, storage, percent: 10, urgent: false, snapshots: Vec::new() };
        state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(0, "host", kind) });
    }
    assert!(is_low_on_space(&state, H1) && !is_low_on_space(&state, H2));
}

#[test]
fn a_schedule_needs_upgraded_members_and_a_free_name() {
    let add = command(ScheduleChange::Add { plan: plan(SNAPSHOTS, 1) });
    at_level_8(protected()).must_refuse(add.clone());
    Bench::new(plan(SNAPSHOTS, 1)).0.must_refuse(add);
    assert!(crate::pool::check_name(&snapshot_name(&"x".repeat(63), START_MS, &TimeZone::UTC)).is_ok());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn with_any_clock_runs_continue_and_only_older_good_copies_of_the_schedule_expire(
        backups in any::<bool>(),
        runs in prop::collection::vec((0..3_u64, any::<bool>()), 1..12),
    ) {
        let work = if backups { Work::Backup { target: "nas".to_owned(), no_freeze: false } } else { SNAPSHOTS };
        let (mut bench, mut good) = (Bench::new(plan(work, 2)), Vec::new());
        for (hour, (year, is_good)) in (0_u64..).zip(runs) {
            let now = START_MS - YEAR_MS + year * YEAR_MS + hour * HOUR_MS;
            // A person makes a copy with a similar name.
            bench.copy(now - MINUTE_MS, true, None);
            if let Some(made_up) = bench.look(now - MINUTE_MS) {
                bench.end(made_up, true, now - MINUTE_MS);
            }
            let made = bench.run(now, is_good);
            good.extend(is_good.then_some(made));
            prop_assert_eq!(bench.expired(), good[..good.len().saturating_sub(2)].to_vec());
        }
    }
}
