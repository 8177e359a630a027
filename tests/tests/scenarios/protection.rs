//! Protection put on and taken off while the guest runs.

use std::time::Duration;

use ev_api::vm::PowerState;
use ev_failpoint::Step;
use ev_tests::{Load, Pool, Protected, TestLab, TinyGuest, TinyImage, eventually};

const LIMIT: Duration = Duration::from_secs(120);

#[test]
fn levels_change_under_a_running_guest_which_then_shuts_down_and_starts_again() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.ok("h1", &TinyImage::find().create_arguments("tiny", "256M", TinyImage::ADDRESS));
    pool.ok("h1", &["vm-start", "tiny"]);
    let load = Load::start(&lab, 0, || TinyGuest::connect(TinyImage::ADDRESS));
    load.wait_for_more(50, LIMIT);
    let protected = Protected { lab: &lab, pool, vm: "tiny" };
    let boot_id = protected.boot_id();
    for level in ["2", "1", "2"] {
        pool.ok("h1", &["vm-protect", "tiny", "--level", level, "--wait"]);
        load.wait_for_more(50, LIMIT);
        let view = protected.in_sync("h1");
        assert_eq!((view.level.to_string().as_str(), view.hosts.len()), (level, 2), "{view:?}");
    }
    pool.ok("h1", &["vm-unprotect", "tiny", "--wait"]);
    load.wait_for_more(50, LIMIT);
    pool.wait_vm("h1", "tiny", "the guest to run on the one host that is left", LIMIT, |vm| {
        vm.level == 0 && vm.hosts.len() == 1 && vm.power == PowerState::Running
    });
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on through it");

    pool.ok("h1", &["vm-force-off", "tiny"]);
    pool.wait_vm("h1", "tiny", "the guest to be off", LIMIT, |vm| vm.power == PowerState::Off);
    pool.ok("h1", &["vm-start", "tiny"]);
    load.wait_for_more(50, LIMIT);
    assert_ne!(protected.boot_id(), boot_id);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=0);
}

/// Its Availability Manager has read the configuration of before, in which the VM has no second host.
#[test]
fn a_vm_that_is_protected_while_its_availability_manager_starts_is_copied() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let failpoint = lab.stop_at("h1", Step::ConfigurationRead);
    let mut arguments = TinyImage::find().create_arguments("tiny", "64M", TinyImage::ADDRESS);
    arguments.extend(["--host", "h1"].map(str::to_owned));
    pool.ok("h1", &arguments);
    eventually("the Availability Manager to have read it", LIMIT, || failpoint.reached().ok_or("not yet"));
    pool.ok("h1", &["vm-protect", "tiny", "--level", "2"]);
    let uuid = pool.vm("h1", "tiny").uuid.to_string();
    let folder = lab.plan().state_dir(lab.plan().node("h1").expect("a host")).join("vms").join(uuid);
    eventually("a configuration with the other host", LIMIT, || {
        let text = std::fs::read_to_string(folder.join("am.json")).map_err(|error| error.to_string())?;
        if text.contains("\"partner\": 2") { Ok(()) } else { Err("not yet".to_owned()) }
    });
    failpoint.disarm().expect("it goes on");
    pool.ok("h1", &["vm-start", "tiny"]);
    Protected { lab: &lab, pool, vm: "tiny" }.in_sync("h1");
}
