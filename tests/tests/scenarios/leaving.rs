//! A host gives up its part in a VM only when the other one carries the VM, also when the power fails.

use std::time::Duration;

use ev_api::maintenance::MaintenanceStage;
use ev_api::vm::{PowerState, VmView};
use ev_tests::{
    ChangedQemu, Load, Pool, Protected, Service, System, TestLab, TinyGuest, TinyImage, eventually, in_client,
};

use crate::maintenance::wait_host;

const LIMIT: Duration = Duration::from_secs(180);

fn runs_on(vm: &VmView, host: &str) -> bool {
    vm.power == PowerState::Running && vm.active.as_deref() == Some(host)
}

/// Shuts the guest down when it is asked to. It does not know power buttons.
fn obey_shutdown(lab: &TestLab, pool: Pool<'_>) {
    pool.wait_vm("h1", "tiny", "it to be asked to shut down", LIMIT, |vm| vm.power != PowerState::Running);
    in_client(lab, || {
        let mut guest = eventually("the guest to be reached", LIMIT, || TinyGuest::connect(TinyImage::ADDRESS));
        drop(guest.call("poweroff"));
    });
}

fn assert_nothing_is_missing(lab: &TestLab, acknowledged: u64) {
    let ask = || TinyGuest::connect(TinyImage::ADDRESS)?.missing(acknowledged);
    assert_eq!(in_client(lab, || eventually("the guest to answer", LIMIT, ask)), Vec::<u64>::new());
}

/// The guest runs on h1. The quorum server has no battery, and h2 is the first host whose battery is low.
fn only_one_host_returns_with_the_power(lab: &TestLab, pool: Pool<'_>, load: Load, returns: &str) {
    let acknowledged = load.stop().acknowledged;
    lab.kill("q1").unwrap();
    std::thread::scope(|threads| {
        let stop = |host| threads.spawn(move || pool.ok(host, &["host-stop", "--within", "120s"]));
        stop("h2");
        wait_host(pool, "h1", "h2", "h2 to leave", |host| host.maintenance.is_some());
        std::thread::sleep(Duration::from_secs(2));
        stop("h1");
        obey_shutdown(lab, pool);
    });
    for host in ["h1", "h2"] {
        lab.kill(host).unwrap();
    }
    for machine in ["q1", returns] {
        lab.start(machine).unwrap();
    }
    pool.wait_vm(returns, "tiny", "it to start by itself", LIMIT, |vm| runs_on(vm, returns));
    assert_nothing_is_missing(lab, acknowledged);
}

#[test]
fn a_level_2_vm_starts_on_either_host_after_a_shutdown_by_a_ups() {
    for returns in ["h2", "h1"] {
        let lab = TestLab::up(2, 1);
        let (protected, load) = Protected::tiny_on(&lab, "h1");
        protected.in_sync("h1");
        only_one_host_returns_with_the_power(&lab, protected.pool, load, returns);
    }
}

#[test]
fn a_level_3_vm_starts_on_its_standby_host_after_a_shutdown_by_a_ups() {
    let lab = TestLab::up(2, 1);
    let (system, load) = System::tiny_with_writes(&lab);
    only_one_host_returns_with_the_power(&lab, system.pool, load, "h2");
}

#[test]
fn a_host_stays_in_service_and_gets_its_vm_back_if_the_other_host_cannot_start_it() {
    let qemu = ChangedQemu::default();
    let lab = TestLab::up_with(&qemu);
    let (protected, load) = Protected::tiny_on(&lab, "h1");
    let (pool, acknowledged) = (protected.pool, load.stop().acknowledged);
    protected.in_sync("h1");
    // Too slow for the guest's memory, so the VM must restart.
    lab.set_private_rate("h1", Some(50_000_000));
    qemu.change("h2", r#"case "$*" in *nbd*) echo "a library is missing" >&2; exit 1;; esac"#);
    pool.ok("h2", &["host-maintenance", "h1", "--yes"]);
    obey_shutdown(&lab, pool);
    wait_host(pool, "h2", "h1", "h1 to be in service", |host| {
        let stage = host.maintenance.as_ref().map(|maintenance| maintenance.stage);
        assert_ne!(stage, Some(MaintenanceStage::Out));
        stage.is_none()
    });
    let jobs = pool.ok("h2", &["job-list"]);
    assert!(jobs.contains("tiny can't start on h2"), "{jobs}");
    pool.wait_vm("h2", "tiny", "it to run on h1 again", LIMIT, |vm| runs_on(vm, "h1"));
    assert_nothing_is_missing(&lab, acknowledged);
}
