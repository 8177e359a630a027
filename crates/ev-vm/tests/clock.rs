//! A guest's own clock, over checkpoints and continuations in another QEMU.
//!
//! `EVENKEEL_CLOCK_SECONDS=600` measures for longer. It sleeps most of the time.

#[path = "../../ev-ramtrack/src/clock.rs"]
mod preloaded;

use std::time::{Duration, Instant};

use ev_vm::checkpoint::{Checkpoint, PauseWay, Standby};
use ev_vm::{Accelerator, Guest, GuestSpec, Qemu};
use preloaded::Clock;

use crate::support::checkpoints::{capture_by, taken};
use crate::support::tracked::{apply, copy_all, machines, tracked};
use crate::support::{Ending, Folders, assemble, tcg, with_kvm};

const MS: u64 = 1_000_000;

#[test]
fn the_time_of_each_pause_is_added_and_nothing_adds_up() {
    let mut clock = Clock::new();
    assert_eq!(clock.next_value(0, None, 5_000 * MS), 0, "a guest that boots");
    let (mut now, mut guest) = (5_000 * MS, 0);
    for _ in 0..100_000 {
        now += 10 * MS;
        guest += 10 * MS;
        clock.was_read(guest, now);
        now += 2 * MS;
        guest = clock.next_value(guest, None, now);
        // What the call itself takes.
        now += 1_000;
    }
    assert!((now - 5_000 * MS).abs_diff(guest) < 10_000, "{} ns late", now - 5_000 * MS - guest);
}

#[test]
fn the_age_of_a_checkpoint_is_added_once() {
    let mut clock = Clock::new();
    assert_eq!(clock.next_value(70 * MS, Some(1_000 * MS), 1_300 * MS), 370 * MS);
    clock.was_read(470 * MS, 1_400 * MS);
    assert_eq!(clock.next_value(470 * MS, Some(1_000 * MS), 1_410 * MS), 480 * MS);
}

#[test]
fn a_clock_never_goes_back_and_a_jump_begins_anew() {
    let mut clock = Clock::new();
    clock.was_read(100 * MS, 1_000 * MS);
    // Half a millisecond ahead of the host's: it waits.
    clock.was_read(110 * MS + MS / 2, 1_010 * MS);
    assert_eq!(clock.next_value(110 * MS + MS / 2, None, 1_010 * MS), 110 * MS + MS / 2);
    // Somebody else has set it.
    clock.was_read(900 * MS, 1_020 * MS);
    assert_eq!(clock.next_value(900 * MS, None, 1_021 * MS), 901 * MS);
}

#[test]
fn a_guest_is_told_only_of_a_long_pause_or_an_old_checkpoint() {
    let mut clock = Clock::new();
    clock.next_value(70 * MS, Some(1_000 * MS), 3_000 * MS);
    assert!(clock.was_paused_for_long());
    for (read_ms, pause_ms, is_long) in [(4_000, 5, false), (5_000, 1_500, true), (7_000, 150, false)] {
        let reading = (read_ms - 930) * MS;
        clock.was_read(reading, read_ms * MS);
        clock.next_value(reading, None, (read_ms + pause_ms) * MS);
        assert_eq!(clock.was_paused_for_long(), is_long, "{pause_ms} ms");
    }
}

/// Takeovers at the end of a measurement.
const TAKEOVERS: u32 = 5;
/// From a host's death to the guest's continuation.
const TAKEOVER_TIME: Duration = Duration::from_millis(300);
const EPOCH: Duration = Duration::from_millis(20);
/// With KVM.
const LATE_MAX: Duration = Duration::from_millis(50);

fn measured_time() -> Duration {
    let seconds = std::env::var("EVENKEEL_CLOCK_SECONDS").ok();
    Duration::from_secs(seconds.map_or(5, |text| text.parse().expect("EVENKEEL_CLOCK_SECONDS is a number")))
}

/// Where QEMU keeps a guest's clock in the device state: the section's name, and what comes before the clock in it.
struct Place {
    section: &'static str,
    skipped_bytes: usize,
}

/// KVM's clock, as `KVM_GET_CLOCK` read it when the guest was stopped.
const KVM_CLOCK: Place = Place { section: "kvmclock", skipped_bytes: 0 };
/// The clock that emulated timers use.
const EMULATED_CLOCK: Place = Place { section: "timer", skipped_bytes: 16 };

impl Place {
    fn read(&self, state: &[u8]) -> Duration {
        let name = [&[u8::try_from(self.section.len()).unwrap()], self.section.as_bytes()].concat();
        let section = state.windows(name.len()).position(|found| found == name).expect("the guest has this clock");
        // The section's instance and version come first, 4 bytes each.
        let at = section + name.len() + 8 + self.skipped_bytes;
        Duration::from_nanos(u64::from_be_bytes(state[at..at + 8].try_into().unwrap()))
    }
}

fn boot_time(at: Instant) -> ev_types::time::Instant {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let now = Duration::new(now.tv_sec.try_into().unwrap(), now.tv_nsec.try_into().unwrap());
    ev_types::time::Instant(u64::try_from((now - at.elapsed()).as_nanos()).unwrap())
}

/// How late the guest's clock is after checkpoints for the measured time, and after the takeovers.
async fn measure(
    qemu: &Qemu,
    accelerator: &Accelerator,
    place: &Place,
    spec: impl Fn(&Folders) -> GuestSpec,
) -> [Duration; 2] {
    let mut folders = Folders::new();
    let mut guest = Ending(Guest::start(qemu, accelerator, &spec(&folders)).await.unwrap());
    let mut capture = capture_by(PauseWay::Direct, &guest, 2);
    let buffer = capture.buffer().unwrap();
    let first = taken(&mut capture, buffer).await;
    let begin = (place.read(&first.epoch.device_state), first.stopped_at);
    let late = |checkpoint: &Checkpoint| {
        let passed = place.read(&checkpoint.epoch.device_state).saturating_sub(begin.0);
        (checkpoint.stopped_at - begin.1).saturating_sub(passed)
    };
    let mut last = first;
    while begin.1.elapsed() < measured_time() {
        tokio::time::sleep(EPOCH).await;
        last.epoch.clear();
        last = taken(&mut capture, last.epoch).await;
    }
    let after_checkpoints = late(&last);
    for _ in 0..TAKEOVERS {
        let next = Folders::new();
        let standby = Standby::prepare(qemu, accelerator, &spec(&next)).await.unwrap();
        let ending = Ending(standby.guest().clone());
        copy_all(capture.tracker().memory(), standby.memory());
        let checkpoint = taken(&mut capture, last.epoch).await;
        apply(&checkpoint.epoch.pages, standby.memory());
        guest.kill().unwrap();
        guest.exited().await;
        tokio::time::sleep(TAKEOVER_TIME).await;
        standby.memory().set_checkpoint_time(boot_time(checkpoint.stopped_at)).unwrap();
        standby.resume(&checkpoint.epoch.device_state).await.unwrap();
        (guest, folders) = (ending, next);
        capture = capture_by(PauseWay::Direct, &guest, 2);
        let buffer = capture.buffer().unwrap();
        last = taken(&mut capture, buffer).await;
    }
    drop(folders);
    [after_checkpoints, late(&last)]
}

/// There is no way to correct it from outside, so it is only measured: a pause stops all emulated clocks.
#[tokio::test(flavor = "multi_thread")]
async fn an_emulated_guests_clock_is_late_by_its_pauses_which_is_measured() {
    for (qemu, machine) in machines() {
        let spec = |folders: &Folders| {
            let mut spec = folders.spec(machine);
            spec.disks.clear();
            spec.memory = tracked(spec.memory_mib);
            spec
        };
        let [checkpoints, takeovers] = measure(&qemu, &tcg(), &EMULATED_CLOCK, spec).await;
        println!(
            "{machine}, emulated: {checkpoints:?} late after {:?} of checkpoints, {takeovers:?} after {TAKEOVERS} takeovers",
            measured_time()
        );
        assert!(takeovers >= TAKEOVER_TIME * TAKEOVERS, "{takeovers:?}: this is not the guest's clock");
    }
}

#[test]
fn a_guest_under_kvm_keeps_time_over_checkpoints_and_takeovers() {
    with_kvm(async {
        for (mut qemu, machine) in machines() {
            // Firmware of our own, found before the usual one: not every machine's KVM runs more than real mode.
            let firmware = Folders::new();
            let data = firmware.paths.library_dir.join("firmware");
            std::fs::create_dir(&data).unwrap();
            std::fs::write(data.join("bios-256k.bin"), assemble(&data, "bios_writer.s", "0")).unwrap();
            for folder in [&data, &firmware.paths.library_dir, firmware.paths.library_dir.parent().unwrap()] {
                std::fs::set_permissions(folder, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
            }
            qemu.data_dirs.insert(0, data);
            let spec = |folders: &Folders| {
                let mut spec = folders.spec(machine);
                spec.disks.clear();
                spec.nics.clear();
                spec.vcpus = 2;
                spec.memory = tracked(spec.memory_mib);
                spec
            };
            let [checkpoints, takeovers] = measure(&qemu, &Accelerator::Kvm, &KVM_CLOCK, spec).await;
            println!("{machine}, KVM: {checkpoints:?} late after checkpoints, {takeovers:?} after takeovers");
            assert!(checkpoints < LATE_MAX && takeovers < LATE_MAX, "{checkpoints:?}, {takeovers:?}");
        }
    });
}
