//! Hosts that leave service: where guests start then, and what people are told.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::Master;
use super::tests::{Bench, TAKEOVER, at, since};
use crate::authority::AuthorityChange;
use crate::features::FeatureLevel;
use crate::ids::HostId;
use crate::pool::fixtures::{H1, H2, create, pool, protected, upgraded, vm_id};
use crate::pool::{Command, Leaving, MaintenanceChange, PoolState, Purpose};
use crate::report::{EndCause, GuestState};
use crate::vm::Desired;

pub(super) fn leaves(state: &mut PoolState, host: HostId, purpose: Purpose) {
    state.features = FeatureLevel::SUPPORTED;
    let how = Leaving { purpose, force: false, stay: false, system_stops: false, at_once: false, until: None };
    let change = MaintenanceChange::Begin { how, boot: Uuid::nil(), vms: BTreeMap::new() };
    state.must(Command::Maintenance { host, change });
}

#[test]
fn a_guest_that_restarts_on_a_leaving_host_starts_on_the_other_one() {
    let mut bench = Bench::running();
    leaves(&mut bench.state, H1, Purpose::Maintenance);
    let since = since(&bench.state, 1);
    bench.reporting = vec![(1, GuestState::Ended { since, cause: EndCause::GuestReboot, clean: true })];
    assert_eq!(bench.pass(5_000), [(1, AuthorityChange::Start { host: H2, clean: true })]);
}

#[test]
fn a_guest_at_level_0_that_restarts_during_its_move_does_not_wait_for_the_copy_of_its_disks() {
    let mut state = upgraded(pool());
    state.must(create(1));
    state.start(1, H1, true);
    let since = since(&state, 1);
    state.must(Command::VmMove { id: vm_id(1), to: H2 });
    leaves(&mut state, H1, Purpose::Maintenance);
    let mut bench = Bench::new(state);
    bench.reporting = vec![(1, GuestState::Ended { since, cause: EndCause::GuestReboot, clean: true })];
    assert_eq!(bench.pass(5_000), [(1, AuthorityChange::Start { host: H1, clean: true })]);
}

#[test]
fn a_leaving_host_takes_over_what_nobody_else_can() {
    let mut bench = Bench::running();
    leaves(&mut bench.state, H2, Purpose::Maintenance);
    bench.host_1_dies();
    assert_eq!(bench.pass(60_000), [(1, TAKEOVER)]);
}

#[test]
fn a_vm_starts_at_once_while_its_other_host_is_out_of_service() {
    let mut state = protected();
    leaves(&mut state, H1, Purpose::Maintenance);
    state.must(Command::Maintenance { host: H1, change: MaintenanceChange::Gone });
    state.wish(1, Desired::Running);
    let mut bench = Bench::new(state);
    bench.beating = vec![H2];
    assert_eq!(bench.pass(1_000), [(1, AuthorityChange::Start { host: H2, clean: true })]);
}

/// The keys of the alerts at this time of day, when host 1 has been silent for long.
fn alerts(state: &PoolState, unix_ms: u64) -> Vec<String> {
    let mut master = Master::new(H2);
    master.elected(at(0));
    let mut last = Vec::new();
    for now_ms in (0..13_000).step_by(50) {
        last.clear();
        master.tick(at(now_ms), unix_ms, state, &mut last);
    }
    let raised = last.into_iter().filter_map(|command| match command {
        Command::AlertRaise { key, .. } => Some(key),
        _ => None,
    });
    raised.collect()
}

#[test]
fn a_host_that_is_out_of_service_is_one_alert_until_its_reboot_takes_too_long() {
    let mut state = protected();
    state.admin_tokens.clear();
    state.start(1, H2, true);
    leaves(&mut state, H1, Purpose::Reboot);
    assert_eq!(alerts(&state, 2_000), [format!("host-down/{H1}")]);
    state.carry_guests_of(H1);
    state.must(Command::Maintenance { host: H1, change: MaintenanceChange::Gone });
    state.must(state.change(1, AuthorityChange::StandbyLost { host: H1 }));
    assert_eq!(alerts(&state, 2_000), [format!("host-out/{H1}")], "its VM has no redundancy, which is no news");
    assert_eq!(alerts(&state, 20 * 60_000), [format!("host-down/{H1}")]);
}
