//! No written page is missed: an image that is kept by tracked pages alone is the same as the memory, byte by byte,
//! whoever wrote it: the emulator, a processor under KVM, or QEMU's own devices.

use std::path::Path;
use std::time::{Duration, Instant};

use ev_vm::ram::{PAGE_BYTES, PageNumber, PartlyDone, RamTracker, Staging, TrackError, Writes, try_tracking};
use ev_vm::{Accelerator, Guest, GuestSpec, Qemu, QemuUser, Qmp, StartState};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::support::firmware::{with_firmware, without_devices};
use crate::support::tracked::{Image, library, machines, running_tiny, said, tiny, tracked, until_said};
use crate::support::{DISK_BYTES, Ending, Folders, USER, patience, tcg, until, with_kvm};

/// Looks at the whole memory, each after some passes while the guest ran on.
const LOOKS: u32 = 25;
/// Most looks at the memory. By then, even a guest that gets little processor time has written enough pages for a test.
const LOOKS_MAX: u32 = 1_000;
const THREADS: usize = 2;

/// Copies the changed pages of a running guest's memory. Regularly stops the guest to compare the copy with the memory.
/// Ends when more than `changed_min` pages have changed.
async fn follow(guest: &Guest, changed_min: usize) {
    let qmp = guest.qmp().await.unwrap();
    let tracker = RamTracker::open(guest.pid()).unwrap();
    let mut staging = Staging::new(&tracker.memory().layout(), THREADS).unwrap();
    let mut image = Image::of(tracker.memory());
    let (mut changed, mut parts, mut look) = (0, 0, 0);
    while look < LOOKS || changed <= changed_min {
        assert!(look < LOOKS_MAX, "{changed} pages: the guest did too little for a test: {}", guest.log_tail());
        for pass in 0..look % 4 {
            if pass == 1 {
                parts += copy_in_parts(&tracker, &mut staging, &qmp).await;
            } else {
                tracker.copy_written(&mut staging).unwrap();
            }
            // The guest is to write for different times; nothing is waited for.
            sleep(Duration::from_millis(u64::from(look * pass % 7))).await;
        }
        // A last pass finds all, if there was no page fault from its begin until the guest stood still.
        let before_pass = tracker.now().unwrap();
        let has_looked = look % 2 == 0;
        if has_looked {
            tracker.copy_written(&mut staging).unwrap();
        }
        qmp.stop().await.unwrap();
        let instant = tracker.now().unwrap();
        if !has_looked || tracker.processors_writes_since(before_pass).unwrap() == Writes::Possible {
            tracker.copy_written(&mut staging).unwrap();
        }
        // QEMU itself may write memory when it saves its devices; if it had no page fault, it did not.
        let save = json!({ "filename": "device-state", "live": false });
        qmp.execute("xen-save-devices-state", save).await.unwrap();
        if tracker.writes_since(instant).unwrap() == Writes::Possible {
            tracker.copy_written(&mut staging).unwrap();
        }
        changed += image.apply(&staging);
        staging.clear();
        let differences = image.differences(&tracker);
        assert!(differences.is_empty(), "look {look}: {} pages were missed: {differences:?}", differences.len());
        qmp.cont().await.unwrap();
        look += 1;
    }
    // Half of the looks have such a pass.
    assert!(parts > look / 2, "{parts} parts in {look} looks: the passes were not cut into pieces");
}

/// A pass in the smallest parts there are; the guest stands still during each, and runs between two.
async fn copy_in_parts(tracker: &RamTracker, staging: &mut Staging, qmp: &Qmp) -> u32 {
    let (mut at, mut parts) = (PartlyDone::default(), 0);
    while !tracker.is_over(at) {
        qmp.stop().await.unwrap();
        tracker.copy_written_until(staging, &mut at, Some(Instant::now())).unwrap();
        qmp.cont().await.unwrap();
        parts += 1;
    }
    parts
}

#[tokio::test]
async fn no_page_that_the_emulator_writes_is_missed() {
    for (qemu, machine) in machines() {
        let folders = Folders::new();
        let spec = tiny(&folders, machine, 192, "ev.memory=24");
        let guest = Ending(Guest::start(&qemu, &tcg(), &spec).await.unwrap());
        // From the first instructions on, through the kernel's start.
        follow(&guest, 1_000).await;
        until_said(&folders, "memory 1 round").await;
        follow(&guest, 1_000).await;
        assert!(!said(&folders).contains("BAD"));
    }
}

#[tokio::test]
async fn no_page_that_a_device_writes_is_missed() {
    for (qemu, machine) in machines() {
        let folders = Folders::new();
        let _server = folders.serve_disk_reader().await;
        let mut spec = folders.spec(machine);
        spec.memory = tracked(spec.memory_mib);
        let guest = Ending(Guest::start(&qemu, &tcg(), &spec).await.unwrap());
        until_said(&folders, "rr").await;
        let read_bytes = async || guest.qmp().await.unwrap().disk_statistics(0).await.unwrap().read_bytes;
        let (before, deadline) = (read_bytes().await, Instant::now() + patience());
        // Continue until the guest has read the whole disk at least once.
        loop {
            follow(&guest, 500).await;
            let read = read_bytes().await - before;
            if read > DISK_BYTES {
                break;
            }
            assert!(Instant::now() < deadline, "the disk was hardly read: {read} bytes");
        }
        assert!(!said(&folders).contains('E'), "the guest could not read its disk");
    }
}

#[test]
fn no_page_that_two_processors_under_kvm_write_is_missed() {
    with_kvm(async {
        for (qemu, machine) in machines() {
            under_kvm(qemu, machine).await;
        }
    });
}

/// Where `bios_writer.s` has each processor write: the first page, and how many.
const KVM_PARTS: [u32; 2] = [0x10, 0x50];
const KVM_PART_PAGES: u32 = 0x40;

fn part(guest: &Guest, first: u32) -> Vec<u8> {
    let tracker = RamTracker::open(guest.pid()).unwrap();
    let read = |page: u32| {
        let mut bytes = [0; PAGE_BYTES];
        tracker.memory().read(PageNumber(page), &mut bytes).unwrap();
        bytes
    };
    (first..first + KVM_PART_PAGES).flat_map(read).collect()
}

async fn under_kvm(qemu: Qemu, machine: &str) {
    let folders = Folders::new();
    let qemu = with_firmware(&folders, &qemu, "bios_writer.s");
    let spec = GuestSpec { vcpus: 2, ..without_devices(&folders, machine, 64) };
    let guest = Ending(Guest::start(&qemu, &Accelerator::Kvm, &spec).await.unwrap());
    let before = KVM_PARTS.map(|first| part(&guest, first));
    timeout(patience(), follow(&guest, 200)).await.unwrap();
    let after = KVM_PARTS.map(|first| part(&guest, first));
    assert!((0..2).all(|cpu| before[cpu] != after[cpu]), "a processor wrote nothing: {}", guest.log_tail());
}

#[tokio::test]
async fn a_guest_that_writes_has_page_faults_and_one_that_stands_still_has_none() {
    for (qemu, machine) in machines() {
        let folders = Folders::new();
        let guest = running_tiny(&folders, &qemu, machine, "ev.memory=8", "memory 1 round").await;
        let qmp = guest.qmp().await.unwrap();
        let tracker = RamTracker::open(guest.pid()).unwrap();
        let mut staging = Staging::new(&tracker.memory().layout(), THREADS).unwrap();
        let mut still = 0;
        for _ in 0..10 {
            tracker.copy_written(&mut staging).unwrap();
            let instant = tracker.now().unwrap();
            until("a write", || tracker.writes_since(instant).unwrap() == Writes::Possible).await;
            qmp.stop().await.unwrap();
            tracker.copy_written(&mut staging).unwrap();
            let instant = tracker.now().unwrap();
            qmp.status().await.unwrap();
            still += usize::from(tracker.writes_since(instant).unwrap() == Writes::None);
            qmp.cont().await.unwrap();
            staging.clear();
        }
        assert!(still > 0, "QEMU always had page faults: the last pass is never left out");
    }
}

#[tokio::test]
async fn a_guest_without_tracked_memory_says_so() {
    for (qemu, machine) in machines() {
        let folders = Folders::new();
        let mut spec = folders.spec(machine);
        spec.disks.clear();
        spec.start = StartState::Stopped;
        let guest = Ending(Guest::start(&qemu, &tcg(), &spec).await.unwrap());
        let refused = RamTracker::open(guest.pid());
        assert!(matches!(refused, Err(TrackError::NotPrepared { pid }) if pid == guest.pid()), "{refused:?}");
    }
}

/// QEMU must live, whatever becomes of the library.
#[tokio::test]
async fn a_library_that_does_not_load_leaves_qemu_running_and_is_told() {
    for (qemu, machine) in machines() {
        let folders = Folders::new();
        let mut spec = folders.spec(machine);
        spec.disks.clear();
        spec.start = StartState::Stopped;
        let library = folders.paths.library_dir.join("not-a-library.so");
        std::fs::write(&library, "nothing that the loader knows").unwrap();
        let ev_vm::Memory::Tracked(mut memory) = tracked(spec.memory_mib) else { panic!("tracked") };
        memory.library = library;
        spec.memory = ev_vm::Memory::Tracked(memory);
        let guest = Ending(Guest::start(&qemu, &tcg(), &spec).await.unwrap());
        let refused = RamTracker::open(guest.pid());
        assert!(matches!(refused, Err(TrackError::NotLoaded)), "{refused:?}");
        assert_eq!(guest.qmp().await.unwrap().status().await.unwrap(), ev_vm::RunState::Paused);
    }
}

#[test]
fn a_kernel_that_does_not_track_is_told_and_qemu_runs() {
    if !ev_testkit::is_second_run() {
        return ev_testkit::run_again(Path::new("/"), "mount --bind /dev/null /dev/userfaultfd; exec \"$@\"");
    }
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        for (qemu, machine) in machines() {
            let folders = Folders::new();
            let mut spec = folders.spec(machine);
            spec.disks.clear();
            spec.memory = tracked(spec.memory_mib);
            let guest = Ending(Guest::start(&qemu, &tcg(), &spec).await.unwrap());
            let refused = RamTracker::open(guest.pid());
            let expected =
                matches!(&refused, Err(TrackError::Unsupported { step, .. }) if step == "userfaultfd-device");
            assert!(expected, "{refused:?}");
            assert_eq!(guest.qmp().await.unwrap().status().await.unwrap(), ev_vm::RunState::Running);
        }
    });
}

#[tokio::test]
async fn a_host_is_tried_by_following_a_guest_there_and_nothing_of_it_is_left() {
    for (qemu, _) in machines() {
        let folders = Folders::new();
        let folder = folders.paths.run_dir.join("trial");
        for user in [USER.into(), QemuUser::Own(70_001)] {
            try_tracking(&qemu, &tcg(), &user, &folder, Some(&library())).await.unwrap();
            assert!(!folder.exists());
        }
        // Another library loads, and tracks nothing.
        let other = Path::new("/usr/lib/x86_64-linux-gnu/libm.so.6");
        let error = try_tracking(&qemu, &tcg(), &USER.into(), &folder, Some(other)).await.unwrap_err();
        assert!(error.to_string().contains("was not loaded"), "{error}");
        assert!(!folder.exists());
    }
    let qemu = Qemu::at(Path::new("/usr/bin/qemu-system-x86_64"), None);
    let none = try_tracking(&qemu, &tcg(), &USER.into(), Path::new("/nonexistent"), None).await;
    assert!(none.unwrap_err().to_string().contains("install Evenkeel again"));
}

#[tokio::test]
async fn a_trial_guest_that_was_left_behind_is_ended_by_the_next_trial() {
    let (qemu, machine) = machines().remove(0);
    let folders = Folders::new();
    let mut spec = folders.spec(machine);
    spec.disks.clear();
    let left = Guest::start(&qemu, &tcg(), &spec).await.unwrap();
    try_tracking(&qemu, &tcg(), &USER.into(), &folders.paths.run_dir, Some(&library())).await.unwrap();
    timeout(patience(), left.exited()).await.expect("it was ended");
}
