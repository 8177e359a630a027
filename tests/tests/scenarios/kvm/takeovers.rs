//! Hosts die under a Level 3 guest, and the guest continues with its memory, its disk, its connections and its clock.

use std::time::{Duration, UNIX_EPOCH};

use ev_tests::{BESIDE_LOAD, Load, Memories, Pool, Service, System, TestLab, TinyGuest, TinyImage, in_client};

use super::{KVM, LIMIT, protected};
use crate::firmware::ask;
use crate::level3::kills;

/// Before this takeover, the guest is stopped at a checkpoint, and its memory is compared with the standby's.
const TAKEOVER_WITH_COMPARISON: usize = 2;
/// After this many takeovers, the guest's clock may have moved this far against the host's.
const TAKEOVERS_FOR_CLOCK: usize = 5;
const CLOCK_ERROR_MAX: Duration = Duration::from_millis(50);
/// Readings of the guest's clock for one comparison.
const CLOCK_READINGS: usize = 30;

#[test]
fn ten_hosts_die_in_turn_and_the_guest_loses_nothing() {
    hosts_die_in_turn(&TestLab::up(2, 1));
}

#[test]
fn ten_hosts_die_in_turn_and_a_guest_of_qemu_10_loses_nothing() {
    hosts_die_in_turn(&TestLab::up_with_qemu_10(2, 1));
}

#[test]
fn memtest_continues_through_takeovers_without_an_error() {
    crate::level3::memtest::continues_through_takeovers(&TestLab::up(2, 1), Some(KVM));
}

fn hosts_die_in_turn(lab: &TestLab) {
    let (system, stream) = protected(lab, Pool::create(lab));
    let load = Load::start(lab, 0, || TinyGuest::connect_patiently(TinyImage::ADDRESS));
    let (boot_id, clock_before) = (system.boot_id(), clock_ahead_us(lab));
    let mut asked = "h1".to_owned();
    for number in 1..=kills() {
        load.wait_for_more(5, LIMIT);
        system.assert_runs_with(&asked, KVM);
        system.assert_has_short_pauses(&asked);
        let gone_on = system.goes_on_elsewhere_after(&stream, &asked, |active| {
            if number == TAKEOVER_WITH_COMPARISON {
                let pages = Memories::at_next_checkpoint(&system, active).assert_equal();
                println!("the standby has the guest's whole memory, in which {pages} pages are in use");
            }
            lab.kill(active).expect("the host dies");
        });
        println!("takeover {number}: no answer for {:?}", gone_on.blackout);
        system.bring_back(&stream, &gone_on);
        asked = gone_on.to;
        if number == TAKEOVERS_FOR_CLOCK {
            let moved_us = clock_ahead_us(lab) - clock_before;
            println!("the guest's clock has moved by {moved_us} µs against the host's");
            assert!(moved_us.unsigned_abs() < CLOCK_ERROR_MAX.as_micros());
        }
    }
    system.assert_runs_with(&asked, KVM);
    let written = load.stop();
    let missing = in_client(lab, || TinyGuest::connect_patiently(TinyImage::ADDRESS)?.missing(written.acknowledged));
    println!("{} writes were acknowledged", written.acknowledged);
    assert_eq!((missing.expect("the guest answers"), written.reconnects), (Vec::new(), 0));
    assert_eq!(system.boot_id(), boot_id);
    let owners: Vec<&str> = ["h1", "h2"].into_iter().cycle().take(kills() + 1).collect();
    system.unnoticed(stream, &owners);
}

/// How far the guest's clock is ahead of this machine's. Only the guest's answers wait for a checkpoint, so the guest reads its
/// clock soon after the question was sent. The smallest difference has the least of that delay.
fn clock_ahead_us(lab: &TestLab) -> i128 {
    in_client(lab, || {
        let mut guest = TinyGuest::connect_patiently(TinyImage::ADDRESS).expect("the guest is running");
        let read = |_| {
            let asked = i128::try_from(UNIX_EPOCH.elapsed().unwrap().as_micros()).unwrap();
            guest.call("clock").expect("the guest answers")[1].parse::<i128>().unwrap() - asked
        };
        (0..CLOCK_READINGS).map(read).min().unwrap()
    })
}

#[test]
fn a_guest_with_uefi_and_the_devices_of_windows_survives_a_takeover() {
    windows_survives(&TestLab::up(2, 1));
}

#[test]
fn a_guest_of_qemu_10_with_uefi_and_the_devices_of_windows_survives_a_takeover() {
    windows_survives(&TestLab::up_with_qemu_10(2, 1));
}

/// Also returns the guest's boot id.
fn protected_after_uefi<'a>(lab: &'a TestLab, image: TinyImage, option: &str) -> (System<'a>, String) {
    let image = image.checking_little();
    let mut arguments = image.create_verifying_arguments("tiny", "256M", TinyImage::ADDRESS);
    arguments.push(option.to_owned());
    // Nothing else may run while UEFI does: a late interrupt in it can end the emulated machine (ADR 57).
    let system = System::unprotected(lab, Pool::create(lab), "tiny", &arguments);
    let boot_id = system.boot_id();
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
    (system, boot_id)
}

fn windows_survives(lab: &TestLab) {
    let (system, boot_id) = protected_after_uefi(lab, TinyImage::find_for_pc(), "--windows");
    let (system, stream) = system.with_client();
    ask(lab, "bytes on its SATA disk", |guest| guest.fill(BESIDE_LOAD.0, 4, 7));
    system.assert_has_short_pauses("h1");
    system.kill_active(&stream, "h1");
    system.assert_runs_with("h2", KVM);
    let arguments: Vec<String> = lab.processes("h2").unwrap().into_iter().flat_map(|qemu| qemu.arguments).collect();
    assert!(arguments.iter().any(|argument| argument.contains("hv-time")), "{arguments:?}");
    ask(lab, "the same bytes", |guest| guest.check(BESIDE_LOAD.0, 4, 7));
    assert_eq!(system.boot_id(), boot_id);
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn the_secrets_of_a_tpm_outlast_a_takeover() {
    tpm_survives(&TestLab::up(2, 1));
}

#[test]
fn the_secrets_of_a_tpm_of_qemu_10_outlast_a_takeover() {
    tpm_survives(&TestLab::up_with_qemu_10(2, 1));
}

fn tpm_survives(lab: &TestLab) {
    let (system, _) = protected_after_uefi(lab, TinyImage::find(), "--tpm");
    crate::tpm::secrets_outlast_a_takeover(system);
    system.assert_runs_with("h2", KVM);
}
