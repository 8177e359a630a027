//! Level 3: a guest that was taken over reboots. The QEMU that continued it has ended then, and a new one boots it.

use std::time::Duration;

use ev_api::event::{AlertView, EventView};
use ev_api::vm::{PowerState, VmView};
use ev_failpoint::Step;
use ev_tests::{System, TestLab, TinyGuest, TinyImage, eventually, in_client};

use super::steps::until_reached;
use crate::firmware::another_boot;

/// A guest boots, and its clients notice, on a machine with few processors.
const BACK: Duration = Duration::from_secs(180);

#[test]
fn a_guest_that_was_taken_over_reboots() {
    reboots_after_a_takeover(&TestLab::up(2, 1));
}

#[test]
fn a_guest_of_qemu_10_that_was_taken_over_reboots() {
    reboots_after_a_takeover(&TestLab::up_with_qemu_10(2, 1));
}

fn reboots_after_a_takeover(lab: &TestLab) {
    let (system, stream) = System::tiny(lab);
    let gone_on = system.kill_active(&stream, "h1");
    system.unnoticed(stream, &["h1", "h2"]);
    println!("without a standby: the guest is back after {:?}", system.reboot_guest());
    let view = system.view("h2");
    assert_eq!(view.active.as_deref(), Some(gone_on.to.as_str()));

    lab.start(&gone_on.from).expect("the host starts");
    let before = system.protected_on(&gone_on.to);
    println!("with a standby: the guest is back after {:?}", system.reboot_guest());
    let after = system.protected_anew("h2", &before);
    assert_eq!(after.active.as_deref(), Some(gone_on.to.as_str()), "it reboots where it runs");
    let alerts: Vec<AlertView> = system.pool.json("h2", &["alert-list"]);
    assert!(!alerts.iter().any(|alert| alert.message.contains("times in a row")), "{alerts:?}");
}

/// The record that lets the standby continue the guest then asks for its end, too: the QEMU that waited must not be in the way of the next one.
#[test]
fn a_vm_that_is_forced_to_reboot_while_its_host_dies_starts_at_the_first_attempt() {
    let lab = TestLab::up(2, 1);
    let (system, load) = System::tiny_with_writes(&lab);
    let (before, boot_id) = (system.protected("h1").active_host(), system.boot_id());
    let after = system.other_than(&before);
    // Its Availability Manager must not hear of the reboot.
    until_reached(&lab.stop_at(&before, Step::ActiveBeforeStop));
    system.pool.ok(&after, &["vm-reboot", system.vm, "--force"]);
    lab.kill(&before).expect("the host dies");
    // The guest that the standby continues can still answer before it ends.
    another_boot(&lab, &boot_id);
    load.wait_for_more(50, BACK);
    let events: Vec<EventView> = system.pool.json(&after, &["event-list"]);
    let continued = events.iter().rposition(|event| event.kind.as_deref() == Some("vm-continued"));
    let since = &events[continued.expect("the record let the standby continue it first")..];
    let starts = since.iter().filter(|event| event.kind.as_deref() == Some("vm-started")).count();
    assert_eq!(starts, 1, "{since:#?}");
    load.stop();
}

#[test]
fn a_guest_that_reboots_or_switches_itself_off_causes_no_warning() {
    let lab = TestLab::up(2, 1);
    let (system, load) = System::tiny_with_writes(&lab);
    let before = system.protected("h1");
    let first = system.pool.newest_event("h1");
    system.reboot_guest();
    system.protected_anew("h1", &before);
    load.wait_for_more(20, BACK);
    // The guest is gone before it can answer.
    let connect = || TinyGuest::connect(TinyImage::ADDRESS);
    in_client(&lab, || drop(eventually("the guest to be reached", BACK, connect).call("poweroff")));
    let is_over = |vm: &VmView| vm.power == PowerState::Off && vm.standby.is_some();
    system.pool.wait_vm("h1", system.vm, "the guest to be off, with two good replicas", BACK, is_over);
    let warnings = system.pool.warnings_after("h1", first);
    assert!(warnings.is_empty(), "{warnings:#?}");
    assert!(system.pool.ok("h1", &["event-list"]).contains("has switched itself off"));
}
