//! A running guest reaches a newer QEMU by a move or a takeover, and a newer machine type by a restart.

use std::time::Duration;

use ev_api::host::HostView;
use ev_tests::{BESIDE_LOAD, ChangedQemu, Pool, Stream, System, TestLab, TinyImage, eventually};

use crate::firmware::{another_boot, ask};

const LIMIT: Duration = Duration::from_secs(180);

fn upgrade(qemu: &ChangedQemu, pool: Pool<'_>, host: &str) {
    qemu.upgrade(host);
    eventually("the new QEMU to be reported", LIMIT, || {
        let hosts: Vec<HostView> = pool.json("h1", &["host-list"]);
        hosts.into_iter().find(|it| it.name == host && it.qemu_version.starts_with("10.")).ok_or("not yet")
    });
}

fn runs_on(system: &System<'_>, host: &str, version: &str) {
    system.pool.wait_vm(host, system.vm, &format!("the guest on QEMU {version}"), LIMIT, |vm| {
        vm.active.as_deref() == Some(host) && vm.qemu_version.as_ref().is_some_and(|it| it.starts_with(version))
    });
}

/// A Level 2 guest moves from QEMU 7.2 on `h1` to 10.0 on `h2`, and back when `h1` has 10.0 too.
pub fn moves_to_qemu_10<'a>(qemu: &ChangedQemu, lab: &'a TestLab) -> System<'a> {
    let arguments = TinyImage::find().light().create_verifying_arguments("tiny", "256M", TinyImage::ADDRESS);
    let system = System::unprotected(lab, Pool::create(lab), "tiny", &arguments);
    let (pool, boot_id) = (system.pool, system.boot_id());
    pool.ok("h1", &["vm-protect", "tiny", "--level", "2", "--wait"]);
    let stream = Stream::start(lab, TinyImage::ADDRESS);
    ask(lab, "bytes on its disk", |guest| guest.fill(BESIDE_LOAD.0, 2, 7));
    runs_on(&system, "h1", "7.2");
    upgrade(qemu, pool, "h2");
    pool.ok("h1", &["vm-move", "tiny"]);
    runs_on(&system, "h2", "10.");
    system.goes_on(&stream);
    let refused = pool.ev("h1", &["vm-move", "tiny"]).expect_err("h1 has an older QEMU");
    assert!(refused.message.contains("upgrade QEMU on h1"), "{refused}");
    upgrade(qemu, pool, "h1");
    pool.ok("h1", &["vm-move", "tiny"]);
    runs_on(&system, "h1", "10.");
    system.goes_on(&stream);
    ask(lab, "the same bytes", |guest| guest.check(BESIDE_LOAD.0, 2, 7));
    assert_eq!(system.boot_id(), boot_id);
    system.unnoticed(stream, &["h1", "h2", "h1"]);
    system
}

#[test]
fn a_guest_moves_to_qemu_10_and_gets_its_machine_type_at_the_next_start() {
    let qemu = ChangedQemu::default();
    let lab = TestLab::up_with(&qemu);
    let system = moves_to_qemu_10(&qemu, &lab);
    let (pool, boot_id) = (system.pool, system.boot_id());
    println!("{}", pool.ok("h1", &["vm-set", "tiny", "--machine", "newest"]));
    let shown = pool.ok("h1", &["vm-show", "tiny"]);
    assert!(shown.contains("pc-q35-7.2 on QEMU 10.") && shown.contains("next start on: pc-q35-10.0"), "{shown}");
    pool.ok("h1", &["vm-move", "tiny"]);
    assert_eq!(system.boot_id(), boot_id);
    pool.ok("h1", &["vm-reboot", "tiny", "--force"]);
    another_boot(&lab, &boot_id);
    let arguments: Vec<String> = lab.processes("h2").unwrap().into_iter().flat_map(|qemu| qemu.arguments).collect();
    assert!(arguments.iter().any(|argument| argument.contains("pc-q35-10.0")), "{arguments:?}");
}

#[test]
fn a_level_3_guest_with_uefi_is_taken_over_by_a_newer_qemu() {
    let qemu = ChangedQemu::default();
    let lab = TestLab::up_with(&qemu);
    let (system, stream) = System::start_like_windows(&lab).with_client();
    let boot_id = system.boot_id();
    upgrade(&qemu, system.pool, "h1");
    // The guest still runs on 7.2, so its host's newer QEMU is no obstacle.
    system.pool.ok("h1", &["vm-protect", "tiny", "--level", "2", "--wait"]);
    system.pool.ok("h1", &["vm-move", "tiny"]);
    runs_on(&system, "h2", "7.2");
    system.pool.ok("h1", &["vm-protect", "tiny", "--level", "3", "--wait"]);
    let gone_on = system.kill_active(&stream, "h1");
    runs_on(&system, "h1", "10.");
    qemu.upgrade("h2");
    system.bring_back(&stream, &gone_on);
    system.kill_active(&stream, "h1");
    assert_eq!(system.boot_id(), boot_id);
    system.unnoticed(stream, &["h1", "h2", "h1", "h2"]);
}
