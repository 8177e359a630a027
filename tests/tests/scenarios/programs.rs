//! Single programs of the active host: evd, ev-am, QEMU. Only QEMU's end may be seen by the guest.

use std::time::Duration;

use ev_tests::{Protected, TestLab};

const LIMIT: Duration = Duration::from_secs(120);

#[test]
fn a_killed_evd_or_am_leaves_the_guest_running_and_a_killed_qemu_is_started_again() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let boot_id = protected.boot_id();
    let active = protected.in_sync("h1").active.expect("it runs");
    for program in ["evd", "ev-am"] {
        assert_eq!(lab.kill_program(&active, program).expect("on"), 1, "one {program} runs on {active}");
        load.wait_for_more(100, LIMIT);
        protected.in_sync(&active);
        assert_eq!(protected.boot_id(), boot_id, "{program} was killed, and the guest with it");
    }
    // Both at once, and the partner's too.
    for host in ["h1", "h2"] {
        lab.kill_program(host, "evd").expect("on");
        lab.kill_program(host, "ev-am").expect("on");
    }
    load.wait_for_more(100, LIMIT);
    protected.in_sync(&active);
    assert_eq!(protected.boot_id(), boot_id, "all daemons were killed, and the guest with them");

    lab.kill_guest(&active, protected.vm);
    load.wait_for_more(100, LIMIT);
    assert_ne!(protected.boot_id(), boot_id);
    protected.in_sync(&active);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=0);
}

#[test]
fn a_vm_is_forced_off_while_its_qemu_is_still_starting() {
    let lab = TestLab::up(2, 1);
    let pool = ev_tests::Pool::create(&lab);
    pool.ok("h1", &["vm-create", "db", "--memory", "64", "--disk", "8M"]);
    pool.ok("h1", &["vm-protect", "db", "--level", "2", "--wait"]);
    for pause_ms in (0..200).step_by(10) {
        pool.ok("h1", &["vm-start", "db"]);
        std::thread::sleep(std::time::Duration::from_millis(pause_ms));
        pool.ok("h1", &["vm-force-off", "db", "--wait", "--timeout", "25"]);
    }
    pool.ok("h1", &["vm-start", "db", "--wait"]);
}
