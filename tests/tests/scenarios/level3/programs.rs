//! Single programs of either host: QEMU, ev-am, evd.

use std::os::unix::fs::FileExt;
use std::time::Duration;

use ev_pace::deadline;
use ev_tests::{System, TestLab, eventually};

use super::BLACKOUT_MAX;

const QEMU: &str = "qemu-system-x86_64";

#[test]
fn a_killed_qemu_of_the_active_host_is_not_noticed() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let gone_on = system.goes_on_elsewhere_after(&stream, "h1", |active| {
        lab.kill_guest(active, system.vm);
    });
    assert!(gone_on.blackout < deadline(BLACKOUT_MAX), "{gone_on:?}");
    // The host lives: it becomes the standby.
    system.protected_on(&gone_on.to);
    system.kill_active(&stream, &gone_on.to);
    system.unnoticed(stream, &["h1", "h2", "h1"]);
}

#[test]
fn a_killed_am_of_the_active_host_is_not_noticed() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let boot_id = system.boot_id();
    let before = system.protected("h1");
    stream.take_longest_gap();
    assert_eq!(lab.kill_program("h1", "ev-am").expect("on"), 1);
    system.goes_on(&stream);
    println!("blackout {:?}", stream.take_longest_gap());
    // Taken up by the next AM, or gone on elsewhere: either will do.
    let active = system.protected_anew("h2", &before).active_host();
    assert_eq!(system.boot_id(), boot_id);
    system.kill_active(&stream, &active);
    assert_eq!(system.boot_id(), boot_id);
    stream.stop();
    lab.owners_seen("one or two moves of the guest", |seen| (2..=3).contains(&seen.len()));
}

#[test]
fn a_killed_am_or_qemu_of_the_standby_costs_redundancy_for_a_while() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    for program in ["ev-am", QEMU] {
        let before = system.protected("h1");
        stream.take_longest_gap();
        assert!(lab.kill_program("h2", program).expect("on") >= 1, "{program} runs on the standby");
        system.goes_on(&stream);
        let blackout = stream.take_longest_gap();
        assert!(blackout < deadline(BLACKOUT_MAX), "{program}: {blackout:?}");
        let view = system.protected_anew("h1", &before);
        assert_eq!(view.active.as_deref(), Some("h1"), "{program}");
    }
    system.kill_active(&stream, "h1");
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn killed_daemons_of_both_hosts_are_not_noticed() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    for host in ["h1", "h2"] {
        assert_eq!(lab.kill_program(host, "evd").expect("on"), 1);
        system.goes_on(&stream);
    }
    let before = system.protected("h1");
    for host in ["h1", "h2"] {
        lab.kill_program(host, "evd").expect("on");
        lab.kill_program(host, "ev-am").expect("on");
    }
    system.goes_on(&stream);
    let active = system.protected_anew("h1", &before).active_host();
    system.kill_active(&stream, &active);
    stream.stop();
}

#[test]
fn a_hanging_evd_of_the_pool_master_causes_no_takeover_of_its_guest() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let master = system.pool.master("h1");
    if system.protected(&master).active_host() != master {
        system.pool.ok(&master, &["vm-switch", system.vm, "--wait"]);
    }
    let (before, standby) = (system.protected_on(&master), system.other_than(&master));
    assert_eq!(system.pool.master(&standby), master);
    let meanwhile = lab.with_frozen_program(&master, "evd", || {
        eventually("another pool master", Duration::from_secs(60), || {
            Some(system.pool.master(&standby)).filter(|new| *new == standby).ok_or("there is none".to_owned())
        });
        system.goes_on(&stream);
        system.wait(&standby, "a report of the guest", |view| view.level3.is_some())
    });
    let meanwhile = meanwhile.expect("on").expect("evd runs");
    assert_eq!((meanwhile.active_host(), meanwhile.generation), (master.clone(), before.generation));
    assert_eq!(system.kill_active(&stream, &standby).from, master);
    stream.stop();
}

#[test]
fn a_write_that_no_checkpoint_finds_raises_an_alert_and_the_standby_gets_the_memory_again() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let before = system.protected("h1");
    let files = std::fs::read_dir(format!("/proc/{}/fd", lab.qemu_of("h1", system.vm))).expect("QEMU runs");
    let is_memory = |file: &std::path::PathBuf| {
        std::fs::read_link(file).is_ok_and(|name| name.as_os_str() == "/memfd:evenkeel-ram (deleted)")
    };
    let memory = files.flatten().map(|file| file.path()).find(is_memory).expect("the guest has a memory file");
    // Into the copy of the VGA BIOS, which Linux does not use. A write to the file passes no page table.
    std::fs::File::options()
        .write(true)
        .open(memory)
        .and_then(|file| file.write_all_at(b"missed", 0xc_1000))
        .expect("a write");
    let alert = eventually("an alert", Duration::from_secs(180), || {
        let alerts = system.pool.causes("h1");
        alerts
            .iter()
            .find(|alert| alert.message.contains("no checkpoint had carried"))
            .cloned()
            .ok_or(format!("{alerts:?}"))
    });
    println!("{}", alert.message);
    assert_eq!(system.protected_anew("h1", &before).active_host(), "h1");
    system.unnoticed(stream, &["h1"]);
}
