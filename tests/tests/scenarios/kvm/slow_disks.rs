//! A guest that writes all the time is protected and moved on disks as slow as real ones, and its pauses do not wait for them.

use std::time::Duration;

use ev_tests::{Load, Pool, Service, System, TestLab, TinyGuest, TinyImage, in_client};

use super::{KVM, LIMIT};

const HOSTS: [&str; 2] = ["h1", "h2"];
const FLUSH: Duration = Duration::from_millis(20);
const BYTES_PER_S: u64 = 150_000_000;
/// A reported median is that of the last five seconds, and the report takes a moment.
const TURN: Duration = Duration::from_secs(6);
/// Each turn has at least this many pauses.
const CHECKPOINTS: u64 = 50;
/// A machine's speed changes within minutes. So quick and slow disks take turns, and each turn is compared with the next.
const TURNS: usize = 8;
const RATIO_MAX: f64 = 1.2;

#[test]
fn slow_disks_do_not_lengthen_the_pauses_of_a_writing_guest_and_it_can_be_moved() {
    let lab = TestLab::up(2, 1);
    for host in HOSTS {
        lab.restart_with_slow_storage(host, FLUSH, BYTES_PER_S).expect("the kernel has dm-delay");
    }
    let system = writing_guest(&lab);
    let ratio = ratio_of_pauses(&system);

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

/// The median ratio of pauses with slow disks to those with quick ones. The disks are slow afterwards.
fn ratio_of_pauses(system: &System<'_>) -> f64 {
    // Each answer needs a checkpoint, so they follow each other quickly.
    let load = Load::start(system.lab, 0, || TinyGuest::connect_patiently(TinyImage::ADDRESS));
    let speeds = [(Duration::ZERO, u64::MAX), (FLUSH, BYTES_PER_S)].into_iter().cycle().take(TURNS);
    let pauses: Vec<_> = speeds.map(|(flush, bytes_per_s)| median_pause(system, flush, bytes_per_s)).collect();
    load.stop();
    let of_neighbours = |turn: usize| {
        let (quick, slow) = if turn.is_multiple_of(2) { (turn, turn + 1) } else { (turn + 1, turn) };
        pauses[slow].div_duration_f64(pauses[quick])
    };
    let mut ratios: Vec<_> = (0..TURNS - 1).map(of_neighbours).collect();
    println!("slow disks, compared with quick ones: {ratios:.2?}");
    ratios.sort_by(f64::total_cmp);
    ratios[ratios.len() / 2]
}

fn median_pause(system: &System<'_>, flush: Duration, bytes_per_s: u64) -> Duration {
    for host in HOSTS {
        system.lab.set_storage_speed(host, flush, bytes_per_s).expect("its storage is delayed");
    }
    let written = || system.pool.vm("h1", system.vm).disks[0].write_bytes;
    let (before, first) = (written(), system.protected("h1").level3.expect("it is protected").confirmed);
    std::thread::sleep(TURN);
    let view = system.wait("h1", "enough checkpoints", |view| {
        view.is_protected() && view.level3.as_ref().is_some_and(|level3| level3.confirmed >= first + CHECKPOINTS)
    });
    let (level3, written_mib) = (view.level3.expect("it is protected"), (written() - before) >> 20);
    let (pause, checkpoints) = (Duration::from_micros(level3.pause_median_us), level3.confirmed - first);
    let epoch_kib = (level3.bytes_per_s * level3.epoch_us / 1_000_000) >> 10;
    println!(
        "flushes of {flush:?}: pause {pause:?}, {checkpoints} epochs of {epoch_kib} KiB, {written_mib} MiB written"
    );
    assert!(written_mib >= 10);
    pause
}
