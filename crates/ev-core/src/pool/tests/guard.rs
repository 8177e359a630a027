//! The guard of backups: what an unproved caller deletes, moves or removes can be restored for seven days.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use proptest::prelude::*;

use crate::access::Scope;
use crate::features::FeatureLevel;
use crate::pool::fixtures::{add_backup, protected, upgraded, vm_id};
use crate::pool::*;
use crate::schedules::{Every, Keep, Plan, Run, ScheduleChange, Timing, Work};

const UNPROVED: DeletionCause = DeletionCause::Unproved;

fn guard(change: GuardChange) -> Command {
    Command::Guard { change: Box::new(change) }
}

fn of_nas(change: BackupChange) -> Command {
    Command::Backups { target: "nas".to_owned(), change: Box::new(change) }
}

fn with_backups(count: u64) -> (PoolState, Vec<BackupId>) {
    let mut state = upgraded(protected());
    let ids = (0..count).map(|unix_ms| add_backup(&mut state, 1, "nas", unix_ms, None)).collect();
    (state, ids)
}

fn delete(id: &BackupId, force: bool) -> Command {
    guard(GuardChange::Delete { id: id.clone(), force, cause: UNPROVED })
}

fn pass(state: &mut PoolState, ms: u64) {
    for _ in 0..ms / GRACE_TICK_MS {
        state.must(guard(GuardChange::Tick { from_ms: state.guard.clock_ms }));
    }
}

fn fates(state: &PoolState) -> BTreeMap<BackupId, BackupFate> {
    state.backup_fates(None, |_| TimeZone::UTC)
}

fn alerts(state: &PoolState) -> Vec<String> {
    let of_schedules = crate::schedules::alerts(state, 0).into_iter().map(|(_, kind)| kind);
    state
        .backup_alerts()
        .into_iter()
        .chain(of_schedules)
        .chain(state.alerts_of_secrets())
        .map(|kind| kind.key())
        .collect()
}

fn last_severity(state: &PoolState) -> Severity {
    state.events.back().expect("an event").severity
}

fn access(location: &str) -> BackupAccess {
    BackupAccess::new(location.to_owned(), Sealed(format!("key of {location}")))
}

fn name(change: BackupChange, marks: Marks) -> Command {
    guard(GuardChange::Name { target: "nas".to_owned(), change, marks })
}

fn thief_adds(repository: &str) -> Command {
    let add = BackupChange::Add { access: access("/thief"), repository: repository.to_owned(), is_key_stored: true };
    name(add, Marks::default())
}

fn remove(target: &str, is_proved: bool) -> Command {
    guard(GuardChange::Remove { target: target.to_owned(), is_proved })
}

fn undo(target: &str) -> Command {
    guard(GuardChange::Undo { target: target.to_owned() })
}

fn plan(last: u16, minute: i8) -> Plan {
    let timing = Timing { every: Every::Day, at: (2, minute), zone: "UTC".to_owned() };
    let work = Work::Backup { target: "nas".to_owned(), no_freeze: false };
    Plan { work, more_vms: Vec::new(), scope: Scope::Vm(vm_id(1)), timing, keep: Keep { last, ..Keep::default() } }
}

fn schedule(change: ScheduleChange, is_proved: bool, names_target: bool) -> Command {
    guard(GuardChange::Schedule { name: "nightly".to_owned(), change, is_proved, names_target })
}

/// Notes a good run of the schedule.
fn run(state: &mut PoolState) -> BackupId {
    let id = add_backup(state, 1, "nas", state.next_event * 1_000 + 500, Some("nightly"));
    let (vm, was) = (vm_id(1), state.schedules["nightly"].run(vm_id(1)));
    let change = Box::new(ScheduleChange::Note { vm, was, run: Run { may_delete: true, ..Run::default() } });
    state.must(Command::Schedule { name: "nightly".to_owned(), change });
    state.next_event += 1;
    id
}

fn with_schedule(last: u16) -> (PoolState, Vec<BackupId>) {
    let (mut state, _) = with_backups(1);
    state.backups.clear();
    state.must(schedule(ScheduleChange::Add { plan: plan(last, 0) }, true, true));
    let ids = (0..last).map(|_| run(&mut state)).collect();
    (state, ids)
}

#[test]
fn a_deleted_backup_expires_after_seven_days_of_ticks_and_not_by_a_jump_of_the_clock() {
    let (mut state, ids) = with_backups(2);
    assert!(!state.has_running_grace(), "an idle pool writes no ticks");
    let Outcome::Job(job) = state.run(delete(&ids[0], false)) else { panic!("a program waits for a job") };
    assert!(state.jobs[&job].end.as_ref().is_some_and(|end| end.is_done));
    assert_eq!(last_severity(&state), Severity::Warning);
    assert!(matches!(state.must_refuse(delete(&ids[0], true)), Refusal::NoSuchBackup(_)));
    assert!(matches!(state.must_refuse(delete(&ids[1], false)), Refusal::LastBackup(_)));
    for _ in 0..2_000 {
        state.apply(Stamped { unix_ms: 100 * GRACE_MS, by: None, command: guard(GuardChange::Tick { from_ms: 0 }) });
    }
    pass(&mut state, GRACE_MS - GRACE_TICK_MS);
    assert!(fates(&state).is_empty() && state.has_running_grace());
    pass(&mut state, GRACE_TICK_MS);
    assert_eq!(fates(&state), [(ids[0].clone(), BackupFate::Forget)].into());
    assert_eq!(state.spare_backups("nas", &ids), ids[..1]);
    assert!(!state.has_running_grace());
    state.must(of_nas(BackupChange::Leave { ids: ids[..1].to_vec(), force: false }));
    state.must_refuse(guard(GuardChange::Undelete { id: ids[0].clone() }));
}

#[test]
fn the_last_backups_of_a_vm_stay_with_an_alert_until_a_person_decides() {
    let (mut state, ids) = with_backups(2);
    ids.iter().for_each(|id| state.must(delete(id, true)));
    pass(&mut state, 2 * GRACE_MS);
    assert!(fates(&state).is_empty() && state.last_good_backup(vm_id(1)).is_none());
    assert_eq!(alerts(&state), ["last-backups-deleted/nas"]);
    // A token can point the target at a copy, and damage that.
    let mut copy = state.clone();
    copy.must(of_nas(BackupChange::Damaged { ids: ids.clone(), why: BACKUP_VANISHED.to_owned() }));
    assert_eq!(alerts(&copy), ["last-backups-deleted/nas"]);
    state.must(guard(GuardChange::Undelete { id: ids[1].clone() }));
    assert!(alerts(&state).is_empty() && state.last_good_backup(vm_id(1)).is_some());
}

#[test]
fn a_changed_schedule_holds_its_present_backups_and_deletes_later_ones_at_once() {
    for (new, is_proved, is_held) in
        [(plan(1, 0), true, true), (plan(2, 1), false, true), (plan(2, 1), true, false), (plan(2, 0), false, false)]
    {
        let (mut state, old) = with_schedule(2);
        state.must(schedule(ScheduleChange::Set { plan: new }, is_proved, false));
        assert_eq!(last_severity(&state) == Severity::Warning, is_held);
        // The time since the change does not matter: a thief can put the next run off for a month.
        pass(&mut state, 2 * GRACE_MS);
        let later = [(); 3].map(|()| run(&mut state));
        let fate = if is_held { BackupFate::Hold(DeletionCause::ShorterRetention) } else { BackupFate::Forget };
        assert!(old.iter().all(|id| fates(&state)[id] == fate));
        assert_eq!(fates(&state)[&later[0]], BackupFate::Forget);
    }
}

#[test]
fn an_undeleted_backup_does_not_expire_again() {
    let (mut state, old) = with_schedule(2);
    state.must(schedule(ScheduleChange::Set { plan: plan(1, 0) }, false, false));
    run(&mut state);
    let expire = guard(GuardChange::Expire { ids: old.clone(), cause: DeletionCause::ShorterRetention });
    state.must(expire.clone());
    state.must(guard(GuardChange::Undelete { id: old[0].clone() }));
    state.must(expire);
    run(&mut state);
    assert!(state.backups[&old[0]].is_good() && !fates(&state).contains_key(&old[0]));
    assert!(state.backups[&old[1]].deleted.is_some());
}

#[test]
fn the_backups_of_a_target_that_was_added_again_still_expire() {
    let (mut state, mut old) = with_schedule(1);
    old.push(add_backup(&mut state, 1, "nas", 90_000, Some("nightly")));
    let listed = state.backups.iter().map(|(id, one)| (id.clone(), Backup { schedule: None, ..one.clone() })).collect();
    state.must(remove("nas", true));
    assert_eq!(alerts(&state), ["schedule-idle/nightly"]);
    state.must(thief_adds("nas"));
    state.must(of_nas(BackupChange::Found { backups: listed }));
    run(&mut state);
    assert_eq!(
        state.backup_fates(Some(vm_id(1)), |_| TimeZone::UTC),
        old.iter().map(|id| (id.clone(), BackupFate::Forget)).collect()
    );
    assert_eq!(state.spare_backups("nas", &old[..1]), old[..1]);
}

#[test]
fn a_schedule_does_not_follow_the_name_of_its_target_to_another_repository() {
    let (mut state, _) = with_schedule(1);
    let begins = |state: &mut PoolState| {
        state.schedules.get_mut("nightly").unwrap().runs.get_mut(&vm_id(1)).unwrap().due_unix_ms = Some(0);
        state.schedules["nightly"].step(vm_id(1), state, 1, &TimeZone::UTC).is_some()
    };
    assert!(begins(&mut state));
    state.must(remove("nas", false));
    state.must(thief_adds("other"));
    state.must(schedule(ScheduleChange::Set { plan: plan(2, 0) }, true, false));
    assert!(!begins(&mut state));
    assert_eq!(
        alerts(&state),
        ["backup-target-unconfirmed/nas", "backup-target-removed/nas~1", "schedule-idle/nightly"]
    );
    let mut chosen = state.clone();
    chosen.must(schedule(ScheduleChange::Set { plan: plan(2, 0) }, false, true));
    assert!(begins(&mut chosen) && last_severity(&chosen) == Severity::Warning);
    assert!(state.must_refuse(undo("nas~1")).to_string().contains("ev backup-target-remove nas"));
    state.must(remove("nas", true));
    state.must(undo("nas~1"));
    assert!(begins(&mut state) && alerts(&state).is_empty());
}

#[test]
fn a_schedule_of_backups_without_a_vm_raises_an_alert() {
    let (mut state, _) = with_schedule(1);
    assert!(alerts(&state).is_empty());
    state.must(Command::VmDelete { id: vm_id(1) });
    assert_eq!(alerts(&state), ["schedule-idle/nightly"]);
}

#[test]
fn a_removed_target_stays_for_seven_days_or_until_a_person_gives_up_its_only_key() {
    for is_key_stored in [true, false] {
        let (mut state, _) = with_backups(1);
        state.backup_targets.get_mut("nas").unwrap().is_key_stored = is_key_stored;
        state.must(remove("nas", false));
        state.must_refuse(remove("nas~1", false));
        pass(&mut state, GRACE_MS);
        assert_eq!(state.guard.removed.len(), 1);
        pass(&mut state, GRACE_TICK_MS);
        assert_eq!(state.guard.removed.is_empty(), is_key_stored);
        state.run(remove("nas~1", true));
        assert!(state.guard.removed.is_empty());
    }
}

#[test]
fn many_removed_targets_do_not_push_the_real_one_out() {
    let (mut state, _) = with_backups(1);
    state.must(remove("nas", false));
    for number in 1..=REMOVED_TARGETS_MAX {
        state.must(thief_adds(&number.to_string()));
        add_backup(&mut state, 1, "nas", 0, None);
        assert_eq!(state.run(remove("nas", false)) == Outcome::Done, number < REMOVED_TARGETS_MAX);
    }
    assert_eq!(state.guard.removed["nas~1"].target.access.location, "/mnt/nas");
}

#[test]
fn only_the_place_that_a_person_has_seen_is_confirmed() {
    let (mut state, _) = with_backups(1);
    state.must(name(BackupChange::Set { access: access("/thief") }, Marks::default()));
    assert!(state.events.back().unwrap().text.contains("/thief") && last_severity(&state) == Severity::Warning);
    let new_password = BackupAccess { secret: Some(Sealed("new".to_owned())), ..access("/thief") };
    state.must(name(BackupChange::Set { access: new_password }, Marks { is_proved: true, ..Marks::default() }));
    assert_eq!(alerts(&state), ["backup-target-unconfirmed/nas"]);
    let confirm =
        |location: &str| guard(GuardChange::Confirm { target: "nas".to_owned(), location: location.to_owned() });
    state.must_refuse(confirm("/mnt/nas"));
    state.must(confirm("/thief"));
    assert!(alerts(&state).is_empty());
    state.must_refuse(undo("nas"));
}

#[test]
fn an_undo_does_not_confirm_a_place_that_a_token_has_named_earlier() {
    let mut state = upgraded(protected());
    state.must(thief_adds("own"));
    state.must(name(BackupChange::Set { access: access("/other") }, Marks::default()));
    state.must(undo("nas"));
    assert!(state.backup_targets["nas"].access == access("/thief") && !state.backup_targets["nas"].is_confirmed());
}

#[test]
fn an_append_only_target_gets_no_deletions_and_may_lose_only_expired_backups() {
    let (mut state, old) = with_schedule(1);
    let set = BackupChange::Set { access: state.backup_targets["nas"].access.clone() };
    state.must(name(set, Marks { is_append_only: Some(true), ..Marks::default() }));
    let new = run(&mut state);
    assert_eq!(fates(&state), [(old[0].clone(), BackupFate::Hold(DeletionCause::AppendOnly))].into());
    state.must(guard(GuardChange::Expire { ids: old.clone(), cause: DeletionCause::AppendOnly }));
    pass(&mut state, 2 * GRACE_MS);
    assert!(fates(&state).is_empty() && state.spare_backups("nas", &old).is_empty());
    assert!(state.may_vanish(&old[0]) && !state.may_vanish(&new));
    state.must(of_nas(BackupChange::Gone { ids: vec![old[0].clone(), new.clone()] }));
    assert_eq!(state.backups.keys().collect::<Vec<_>>(), [&new]);
    assert!(alerts(&state).is_empty());
}

#[test]
fn each_secret_has_an_alert_from_the_renewal_of_the_keys_until_it_is_replaced() {
    let (mut state, _) = with_backups(1);
    let sealed = |text: &str| Sealed(text.to_owned());
    let reader = |secret| SnmpReader { version: SnmpVersion::V3, secret };
    let watch = |url: &str| Target {
        way: Way::WatchUrl(WatchUrl { url: url.to_owned(), authority: None, proxy: None }),
        secret: None,
        least: Severity::Warning,
    };
    let set_all = |state: &mut PoolState, round: &str| {
        state.must(Command::SnmpReaderSet { name: "zabbix".to_owned(), reader: reader(sealed(&format!("a{round}"))) });
        state.must(Command::ReceiverSet {
            name: "watch".to_owned(),
            to: Box::new(watch(&format!("https://b/{round}"))),
        });
        state.users.entry("anna".to_owned()).or_default().password = Some(sealed(&format!("c{round}")));
        state.backup_targets.get_mut("nas").unwrap().access.secret = Some(sealed(&format!("d{round}")));
    };
    set_all(&mut state, "1");
    let renew = Command::KeysRenewed { keys: SharedKeysInfo { generation: 1, ..SharedKeysInfo::default() } };
    let mut older = PoolState { features: FeatureLevel::BACKUPS, ..state.clone() };
    older.must(renew.clone());
    assert!(older.exposed.is_empty(), "members of the earlier release would come to another state");
    state.must(renew);
    assert_eq!(alerts(&state).len(), 5);
    set_all(&mut state, "2");
    assert_eq!(alerts(&state), ["secret-known/recovery-key/nas"]);
    for key in ["first", "second"] {
        state.must(guard(GuardChange::NextKey { target: "nas".to_owned(), key: sealed(key) }));
    }
    assert_eq!(alerts(&state), ["backup-key-pending/nas", "secret-known/recovery-key/nas"]);
    state.must(guard(GuardChange::KeyReplaced { target: "nas".to_owned(), key: sealed("first") }));
    assert!(alerts(&state).is_empty() && state.backup_targets["nas"].access.key == sealed("first"));
}

#[test]
fn an_operator_gets_64_backups_of_a_vm_and_a_deletion_makes_room_at_once() {
    let (mut state, ids) = with_backups(64);
    let run = own_run();
    state.backups.values_mut().for_each(|backup| backup.run = Some(run));
    assert_eq!(state.check_operators_backup(vm_id(1)), Err(Refusal::TooManyBackupsOfVm(64)));
    assert_eq!(state.check_operators_backup(vm_id(2)), Ok(()));
    state.must(delete(&ids[0], false));
    assert_eq!((state.check_operators_backup(vm_id(1)), state.counted_backups()), (Ok(()), 63));
}

fn own_run() -> BackupRun {
    BackupRun { job: 1, read_bytes: 0, sent_bytes: 100, host: None }
}

#[test]
fn a_target_is_low_below_a_tenth_or_without_room_for_three_backups() {
    for (sent, free_bytes, is_low) in [(false, 99, true), (false, 100, false), (true, 299, true), (true, 300, false)] {
        let (mut state, _) = with_backups(2);
        state.backups.values_mut().for_each(|backup| backup.run = sent.then(own_run));
        state.must(guard(GuardChange::Room {
            target: "nas".to_owned(),
            room: TargetRoom { free_bytes, total_bytes: 1_000 },
        }));
        assert_eq!(alerts(&state) == ["backup-target-low/nas"], is_low, "{free_bytes}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn for_seven_days_no_steps_of_a_token_cost_a_backup_or_the_way_to_it(
        steps in prop::collection::vec((0..9_u8, 0..4_u8), 0..40),
    ) {
        let (mut state, good) = with_schedule(3);
        let (real, mut ticks) = (state.backup_targets["nas"].access.clone(), 0);
        // Runs under the old rules let backups expire as the owner wants, so the thief's runs begin with a change.
        state.must(schedule(ScheduleChange::Set { plan: plan(3, 30) }, false, false));
        for (step, number) in steps {
            let id = &good[usize::from(number) % good.len()];
            let set = ScheduleChange::Set { plan: plan(u16::from(number) + 1, i8::try_from(number).unwrap()) };
            let is_real = state.backup_targets.get("nas").is_some_and(|target| target.repository == "nas");
            match step {
                0 => drop(state.run(delete(id, true))),
                1 => drop(state.run(guard(GuardChange::Undelete { id: id.clone() }))),
                2 => drop(state.run(schedule(set, false, number == 0))),
                3 if is_real => drop(run(&mut state)),
                4 => drop(state.run(name(BackupChange::Set { access: access(&format!("/{number}")) }, Marks::default()))),
                5 => drop(state.run(remove(["nas", "nas~1"][usize::from(number % 2)], false))),
                6 => drop(state.run(thief_adds(&number.to_string()))),
                7 if ticks < 7 => {
                    ticks += 1;
                    pass(&mut state, GRACE_MS / 7);
                }
                _ => {}
            }
            for (id, fate) in fates(&state) {
                match fate {
                    BackupFate::Hold(cause) => state.must(guard(GuardChange::Expire { ids: vec![id], cause })),
                    BackupFate::Forget => prop_assert!(!good.contains(&id)),
                }
            }
        }
        if state.guard.removed.contains_key("nas~1") {
            state.run(remove("nas", true));
            state.must(undo("nas~1"));
        } else {
            state.run(undo("nas"));
        }
        prop_assert_eq!(&state.backup_targets["nas"].access, &real);
    }
}
