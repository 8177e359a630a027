//! A running guest is raised from Level 2 to Level 3 again and again, and is never restarted.

use ev_tests::{Pool, TestLab};

use super::protected;

const RAISES: usize = 10;

/// `cargo xtask test --kvm` starts the compiler, because of this test's name.
#[test]
fn a_guest_is_raised_to_level_3_ten_times_beside_a_compiler_without_a_restart() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = protected(&lab, Pool::create(&lab));
    let boot_id = system.boot_id();
    for number in 1..=RAISES {
        system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
        system.wait("h1", "the standby to be released", |view| view.level == 2 && view.memory.is_none());
        system.goes_on(&stream);
        system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
        let level3 = system.protected_on("h1").level3.expect("it is protected");
        println!("raise {number}: the longest pauses take {} µs", level3.pause_p99_us);
        system.goes_on(&stream);
    }
    assert_eq!(system.boot_id(), boot_id);
    system.unnoticed(stream, &["h1"]);
}
