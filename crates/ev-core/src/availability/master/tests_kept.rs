//! Deleted VMs go when their time is over, and disks that were put aside are an alert.

use super::Master;
use super::tests::at;
use crate::pool::fixtures::{H1, H2, protected, vm_id};
use crate::pool::{Command, PoolState, Stranger};
use crate::report::PutAside;

const DAY_MS: u64 = 24 * 3_600 * 1_000;

/// What a master proposes at this time of day.
fn tick(master: &mut Master, unix_ms: u64, state: &PoolState) -> Vec<Command> {
    let mut out = Vec::new();
    master.tick(at(10_000), unix_ms, state, &mut out);
    out
}

/// Whether a master wants to purge the first VM, at this time since its boot and this time of day.
fn purges(master: &mut Master, now_ms: u64, unix_ms: u64, state: &PoolState) -> bool {
    let mut out = Vec::new();
    master.tick(at(now_ms), unix_ms, state, &mut out);
    out.contains(&Command::VmPurge { id: vm_id(1) })
}

fn with_deleted_vm() -> PoolState {
    let mut state = protected();
    state.must(Command::VmDelete { id: vm_id(1) });
    state
}

#[test]
fn a_deleted_vms_disks_are_kept_for_a_day_also_when_another_host_becomes_pool_master() {
    let mut state = with_deleted_vm();
    let mut master = Master::new(H2);
    assert!(!purges(&mut master, 1_000, 1_000, &state));
    master.elected(at(DAY_MS / 2));
    assert!(!purges(&mut master, DAY_MS, DAY_MS, &state));
    assert!(purges(&mut master, DAY_MS + 1_000, DAY_MS + 1_000, &state));
    state.must(Command::VmPurge { id: vm_id(1) });
    assert!(!purges(&mut master, DAY_MS + 2_000, DAY_MS + 2_000, &state));
}

#[test]
fn a_wrong_clock_does_not_change_for_how_long_a_deleted_vm_is_kept() {
    let state = with_deleted_vm();
    for wrong_unix_ms in [0, 365 * DAY_MS] {
        let mut master = Master::new(H2);
        master.elected(at(0));
        assert!(!purges(&mut master, 1_000, wrong_unix_ms, &state));
        assert!(!purges(&mut master, DAY_MS, wrong_unix_ms, &state));
        assert!(purges(&mut master, DAY_MS + 1_000, wrong_unix_ms, &state));
    }
}

#[test]
fn a_storage_that_is_not_mounted_is_an_alert_until_it_is_back() {
    let mut state = protected();
    let about = |command: &Command| match command {
        Command::AlertRaise { key, .. } | Command::AlertClear { key } => key.starts_with("storage-away/"),
        _ => false,
    };
    let mut master = Master::new(H2);
    master.elected(at(0));
    master.host_storage_away(H1, Some("not mounted at /vms: mount it there".to_owned()));
    let raised = tick(&mut master, 5, &state).into_iter().find(about).expect("an alert");
    state.must(raised);
    let mut master = Master::new(H2);
    master.elected(at(0));
    assert!(!tick(&mut master, 6, &state).iter().any(about), "a new master has not heard from that host");
    master.host_storage_away(H1, None);
    assert!(matches!(tick(&mut master, 7, &state).into_iter().find(about), Some(Command::AlertClear { .. })));
}

#[test]
fn disks_that_were_put_aside_are_an_alert_until_they_are_gone() {
    let mut state = protected();
    let mut master = Master::new(H2);
    master.elected(at(0));
    let folder = "/var/lib/evenkeel/vms/.orphans/a".to_owned();
    let found = PutAside { name: "old01".to_owned(), folder, why: Stranger::OtherPool, bytes: 3 << 20 };
    master.host_put_aside(H1, vec![found]);
    let about = |command: &Command| match command {
        Command::AlertRaise { key, .. } | Command::AlertClear { key } => key.starts_with("put-aside/"),
        _ => false,
    };
    let raised = tick(&mut master, 5, &state).into_iter().find(about).expect("an alert");
    let Command::AlertRaise { alert, .. } = &raised else { panic!("{raised:?}") };
    assert!(alert.text.contains("old01 (3 MiB)") && alert.action.contains("ev vm-import"), "{alert:?}");
    state.must(raised);

    // A new master knows nothing of that host at first, and leaves the alert as it is.
    let mut master = Master::new(H2);
    master.elected(at(0));
    assert!(!tick(&mut master, 6, &state).iter().any(about));
    master.host_put_aside(H1, Vec::new());
    assert!(matches!(tick(&mut master, 7, &state).into_iter().find(about), Some(Command::AlertClear { .. })));
}
