//! A guest that writes all the time is protected and moved on disks as slow as real ones, and its pauses do not wait for them.

use std::time::Duration;

use ev_tests::{Load, Pool, Service, System, TestLab, TinyGuest, TinyImage, in_client};

use super::{KVM, LIMIT};

const FLUSH: Duration = Duration::from_millis(20);
const BYTES_PER_S: u64 = 150_000_000;
/// The median is taken of at least this many pauses.
const CHECKPOINTS: u64 = 150;
const RATIO_MAX: f64 = 1.2;

#[test]
fn slow_disks_do_not_lengthen_the_pauses_of_a_writing_guest_and_it_can_be_moved() {
    let quick = {
        let lab = TestLab::up(2, 1);
        median_pause(&writing_guest(&lab))
    };
    let lab = TestLab::up(2, 1);
    for host in ["h1", "h2"] {
        lab.restart_with_slow_storage(host, FLUSH, BYTES_PER_S).expect("the kernel has dm-delay");
    }
    let system = writing_guest(&lab);
    let slow = median_pause(&system);
    let ratio = slow.div_duration_f64(quick);
    println!("median pause: {quick:?} with quick disks, {slow:?} with slow ones: {ratio:.2}");

    let boot_id = system.boot_id();
    let load = Load::start(&lab, 0, || TinyGuest::connect_patiently(TinyImage::ADDRESS));
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
    system.pool.wait_in_sync("h1", system.vm, LIMIT);
    system.pool.ok("h1", &["vm-move", system.vm]);
    system.wait("h2", "the guest on h2", |view| view.is_at_home_on("h2"));
    load.wait_for_more(5, LIMIT);
    let written = load.stop();
    let missing = in_client(&lab, || TinyGuest::connect_patiently(TinyImage::ADDRESS)?.missing(written.acknowledged));
    assert_eq!((missing.expect("the guest answers"), written.reconnects), (Vec::new(), 0));
    assert_eq!(system.boot_id(), boot_id);
    assert!(ratio <= RATIO_MAX);
}

/// It is raised to Level 3 while it writes.
fn writing_guest(lab: &TestLab) -> System<'_> {
    let arguments =
        TinyImage::find().light().writing().create_verifying_arguments_with("tiny", "256M", TinyImage::ADDRESS, 1);
    let system = System::unprotected(lab, Pool::create(lab), "tiny", &arguments);
    system.assert_runs_with("h1", KVM);
    system.boot_id();
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
    system
}

fn median_pause(system: &System<'_>) -> Duration {
    let written = || system.pool.vm("h1", system.vm).disks[0].write_bytes;
    let before = written();
    // Each answer needs a checkpoint, so they follow each other quickly.
    let load = Load::start(system.lab, 0, || TinyGuest::connect_patiently(TinyImage::ADDRESS));
    let view = system.wait("h1", "enough checkpoints", |view| {
        view.is_protected() && view.level3.as_ref().is_some_and(|level3| level3.confirmed >= CHECKPOINTS)
    });
    load.stop();
    let written_mib = (written() - before) >> 20;
    println!("the guest wrote {written_mib} MiB meanwhile");
    assert!(written_mib >= 10);
    Duration::from_micros(view.level3.expect("it is protected").pause_median_us)
}
