//! When the pool may use what a newer version brings.

use super::super::fixtures::{H1, H2, QUORUM, create, pool, vm_id};
use super::super::*;
use crate::features::FeatureLevel;
use crate::ids::MemberId;

const OLD: FeatureLevel = FeatureLevel(1);
const NEW: FeatureLevel = FeatureLevel(2);
const HOUR: u64 = FEATURES_SETTLE_MS;

fn report(state: &mut PoolState, unix_ms: u64, id: MemberId, level: FeatureLevel) {
    assert_eq!(
        state.apply(Stamped { unix_ms, by: None, command: Command::MemberSupports { id, level } }),
        Outcome::Done
    );
}

#[test]
fn a_chat_needs_a_newer_level_than_other_receivers() {
    let level = |way| {
        let to = Target { way, secret: None, least: Severity::Warning };
        Command::ReceiverSet { name: "anna".to_owned(), to: Box::new(to) }.needs()
    };
    let snmp = Snmp { host: "192.0.2.5".to_owned(), port: 162, user: None, is_confirmed: true };
    let hook = Webhook { url: "https://example.org".to_owned(), authority: None, proxy: None };
    let watch = WatchUrl { url: "https://example.org".to_owned(), authority: None, proxy: None };
    assert_eq!(level(Way::Snmp(snmp)), FeatureLevel::FLOOR);
    assert_eq!(level(Way::Webhook(hook)), FeatureLevel::FLOOR);
    let chat = Chat { format: ChatFormat::Slack, server: None, chat: None, authority: None, proxy: None };
    assert_eq!(level(Way::Chat(chat)), FeatureLevel::CHATS);
    assert_eq!(level(Way::WatchUrl(watch)), FeatureLevel::FLOOR);
}

#[test]
fn a_pool_from_before_the_floor_keeps_its_vms_running_and_gets_the_floor_with_the_last_report() {
    let mut state = pool();
    state.must(create(1));
    state.start(1, H1, true);
    let job = || Command::Job { vm: vm_id(1), kind: JobKind::ShutDown, begin: None };
    for id in [H1, QUORUM] {
        report(&mut state, 0, id, FeatureLevel::SUPPORTED);
    }
    assert_eq!(state.must_refuse(job()), Refusal::NeedsUpgrade { members: "h2".to_owned() });
    report(&mut state, 0, H2, FeatureLevel::FLOOR);
    let unix_ms = 2 * HOUR;
    assert!(matches!(state.apply(Stamped { unix_ms, by: None, command: job() }), Outcome::Job(_)));
    assert_eq!(state.features, FeatureLevel::FLOOR);
}

/// Any command that is not refused.
fn any_command(state: &mut PoolState, unix_ms: u64) {
    let command =
        Command::EventAdd { severity: Severity::Info, object: String::new(), text: String::new(), kind: None };
    assert_eq!(state.apply(Stamped { unix_ms, by: None, command }), Outcome::Done);
}

/// All members reported the old level when they joined.
fn old_pool() -> PoolState {
    let mut state = pool();
    for id in [H1, H2, QUORUM] {
        report(&mut state, 1_000, id, OLD);
    }
    state
}

#[test]
fn a_new_pool_uses_at_once_what_its_members_support() {
    let mut state = pool();
    for id in [H1, H2] {
        report(&mut state, 2 * HOUR, id, NEW);
        assert_eq!(state.features_at(2 * HOUR), OLD, "not every member has reported");
    }
    report(&mut state, 2 * HOUR, QUORUM, NEW);
    assert_eq!(state.features_at(2 * HOUR), NEW);
}

#[test]
fn a_new_command_waits_until_the_last_member_was_upgraded_an_hour_ago() {
    let mut state = old_pool();
    report(&mut state, 2_000, H1, NEW);
    report(&mut state, 3_000, QUORUM, NEW);
    let missing = Refusal::NeedsUpgrade { members: "h2".to_owned() };
    assert_eq!(state.check_features(NEW, 10 * HOUR), Err(missing));
    report(&mut state, 10 * HOUR, H2, NEW);
    assert_eq!(state.check_features(NEW, 11 * HOUR - 1), Err(Refusal::UpgradeSettles));
    assert_eq!(state.check_features(NEW, 11 * HOUR), Ok(()));
}

#[test]
fn a_downgrade_within_the_hour_leaves_the_pool_at_the_old_level() {
    let mut state = old_pool();
    for id in [H1, H2, QUORUM] {
        report(&mut state, 2_000, id, NEW);
    }
    report(&mut state, 3_000, H2, OLD);
    any_command(&mut state, 10 * HOUR);
    assert_eq!((state.features_at(10 * HOUR), state.features), (OLD, OLD));
}

#[test]
fn the_level_of_a_pool_never_falls() {
    let mut state = old_pool();
    for id in [H1, H2, QUORUM] {
        report(&mut state, 2_000, id, NEW);
    }
    any_command(&mut state, 2 * HOUR);
    report(&mut state, 2 * HOUR, H2, OLD);
    assert_eq!(state.features_at(2 * HOUR), NEW);
    let event = state.events.iter().find(|event| event.severity == Severity::Error).expect("a person must act");
    assert_eq!(event.object, "h2");
    state.must(Command::MemberRemove { id: H2 });
    assert!(!state.supports.contains_key(&H2));
}

#[test]
fn a_member_stops_only_at_a_command_that_the_others_carry_out() {
    let mut state = old_pool();
    assert!(matches!(state.admit(NEW, 5_000, OLD), Admission::Refuse(Refusal::NeedsUpgrade { .. })));
    assert_eq!(state.admit(OLD, 5_000, OLD), Admission::Apply);
    for id in [H1, H2, QUORUM] {
        report(&mut state, 5_000, id, NEW);
    }
    assert_eq!(state.admit(NEW, 2 * HOUR, NEW), Admission::Apply);
    assert_eq!(state.admit(NEW, 2 * HOUR, OLD), Admission::Stop);
}

#[test]
fn an_upgrade_is_an_event_of_the_pool_itself_and_a_new_pool_had_none() {
    let upgrades = |mut state: PoolState| {
        for id in [H1, H2, QUORUM] {
            report(&mut state, 2 * HOUR, id, NEW);
        }
        any_command(&mut state, 4 * HOUR);
        let upgrades =
            state.events.iter().filter(|event| matches!(event.kind, Some(EventKind::MembersUpgraded { .. })));
        upgrades.map(|event| event.by.clone()).collect::<Vec<_>>()
    };
    assert_eq!(upgrades(pool()), []);
    assert_eq!(upgrades(old_pool()), [Some(Author::Pool)]);
}
