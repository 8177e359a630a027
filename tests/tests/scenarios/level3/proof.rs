//! "Protected" is true: the standby can load the guest, and has all of its memory.

use std::time::{Duration, Instant};

use ev_tests::{ChangedQemu, Memories, System, TestLab};

/// Long enough for further attempts of the active host.
const WATCHED: Duration = Duration::from_secs(5);

/// Waits until `ev vm-show` names this reason, and checks that the VM is not called protected afterwards.
pub fn is_not_protected_because(system: &System<'_>, reason: &str) {
    let view = system.wait("h1", "the reason to be shown", |view| {
        view.level3.as_ref().is_some_and(|level3| level3.state.to_string().contains(reason))
    });
    println!("{}", view.level3.expect("it has a reason").state);
    let start = Instant::now();
    system.wait("h1", "further attempts", |view| {
        assert!(!view.is_protected() && view.memory.is_none(), "{view:?}");
        start.elapsed() >= WATCHED
    });
}

#[test]
fn a_standby_that_cannot_load_the_guest_is_never_protected_and_the_reason_is_shown() {
    let qemu = ChangedQemu::default();
    let lab = TestLab::up_with(&qemu);
    let (system, stream) = System::tiny_unprotected(&lab);
    // Both QEMUs have the same version, memory and named devices, but one lacks a part of the chipset.
    qemu.change("h2", r#"case "$*" in *-incoming*) set -- "$@" -machine smbus=off;; esac"#);
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3"]);
    is_not_protected_because(&system, "i2c_bus");
    qemu.change("h2", "");
    system.kill_active(&stream, "h1");
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn the_standby_has_the_whole_memory_of_a_guest_that_is_stopped_at_a_checkpoint() {
    let lab = TestLab::up_with_qemu_10(2, 1);
    let (system, stream) = System::tiny(&lab);
    system.goes_on_elsewhere_after(&stream, "h1", |active| {
        assert!(Memories::at_next_checkpoint(&system, active).assert_equal() > 8_000, "the guest verifies 32 MiB");
        lab.kill(active).expect("the host dies");
    });
    system.unnoticed(stream, &["h1", "h2"]);
}

/// `meanwhile` runs when the standby has begun to prepare. No session may expire.
fn a_slow_standby_protects_the_guest(meanwhile: impl FnOnce(&TestLab)) {
    let qemu = ChangedQemu::default();
    let lab = TestLab::up_with(&qemu);
    let (system, stream) = System::tiny_unprotected(&lab);
    let log = || lab.manager_logs().into_values().collect::<String>();
    // Each step alone takes longer than the active host waits for a silent standby.
    qemu.change("h2", r#"case "$*" in *-version*|*-incoming*) sleep 11;; esac"#);
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3"]);
    system.wait("h1", "the standby to prepare", |_| log().contains("the active side begins a session"));
    meanwhile(&lab);
    system.wait("h1", "the VM to be protected", |view| {
        assert_eq!(log().lines().find(|line| line.contains("the session with the standby is over")), None);
        view.is_protected()
    });
    system.kill_active(&stream, "h1");
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn a_standby_whose_qemu_starts_slowly_protects_the_guest_at_the_first_attempt() {
    a_slow_standby_protects_the_guest(|_| ());
}

#[test]
fn a_standby_whose_qemu_starts_slowly_accepts_a_new_session_meanwhile() {
    a_slow_standby_protects_the_guest(|lab| assert_eq!(lab.kill_program("h1", "ev-am").expect("h1 runs"), 1));
}
