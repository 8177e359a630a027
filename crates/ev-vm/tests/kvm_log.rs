//! Under KVM, the processors' writes come from KVM's log, and the devices' from a few page tables.

use ev_vm::checkpoint::{Capture, EpochBuffer, PauseWay};
use ev_vm::ram::{PAGE_BYTES, PageNumber, RamTracker, Staging, Tracking};
use ev_vm::{Accelerator, Guest, StartState};

use crate::support::checkpoints::{capture_by, taken};
use crate::support::firmware::{Writing, rounds, without_devices};
use crate::support::tracked::{Image, machines, said, tracked, until_said};
use crate::support::{Ending, Folders, until, with_kvm};

const WRITING: Writing = Writing { pages: 300, step_pages: 3, read_mib: 0 };

fn kib(guest: &Guest, file: &str, name: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{}/{file}", guest.pid())).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok()).unwrap()
}

/// QEMU's own view of the guest's memory.
fn view(guest: &Guest) -> u64 {
    let mut files = std::fs::read_dir(format!("/proc/{}/fd", guest.pid())).unwrap().map(|file| file.unwrap().path());
    let is_report = |file: &std::path::PathBuf| {
        std::fs::read_link(file).is_ok_and(|name| name.to_string_lossy().contains("ram-report"))
    };
    let report = std::fs::read_to_string(files.find(is_report).unwrap()).unwrap();
    report.lines().find_map(|line| line.strip_prefix("1 logged ")?.split(' ').nth(2)?.parse().ok()).unwrap()
}

/// Writes through QEMU's page tables, as its devices do.
fn write_as_a_device(guest: &Guest, pages: impl Iterator<Item = u32>, byte: u8) {
    use std::os::unix::fs::FileExt;
    let memory = std::fs::File::options().write(true).open(format!("/proc/{}/mem", guest.pid())).unwrap();
    let view = view(guest);
    pages.for_each(|page| memory.write_all_at(&[byte], view + u64::from(page) * 4_096).unwrap());
}

async fn into_image(capture: &mut Capture, epoch: EpochBuffer, image: &mut Image) -> (EpochBuffer, usize) {
    let mut epoch = taken(capture, epoch).await.epoch;
    image.apply(&epoch.pages);
    let pages = epoch.pages.copies();
    epoch.clear();
    (epoch, pages)
}

#[test]
fn under_kvm_the_page_tables_of_devices_are_freed_and_none_of_their_writes_is_missed() {
    with_kvm(async {
        for (qemu, machine) in machines() {
            let folders = Folders::new();
            let (guest, memory) = WRITING.start(&folders, &qemu, without_devices(&folders, machine, 1_024)).await;
            until("a round", || rounds(&memory) > 0).await;
            let mut capture = capture_by(PauseWay::Direct, &guest, 2);
            assert_eq!(capture.tracker().tracking(), Tracking::KvmLog, "this host can swap or reclaim memory");
            let (mut image, mut epoch) = (Image::of(&memory), capture.buffer().unwrap());
            let tables_kib = kib(&guest, "status", "VmPTE:");
            for byte in 1..4 {
                // One page in each 2 MiB, and then some of them again.
                for tables in [100..500, 200..210, 205..215] {
                    write_as_a_device(
                        &guest,
                        tables.clone().map(|table| table * 512 + u32::from(byte)),
                        byte + u8::try_from(tables.start % 7).unwrap(),
                    );
                    assert!(tables.len() < 400 || kib(&guest, "status", "VmPTE:") > tables_kib + 1_000);
                    let pages;
                    (epoch, pages) = into_image(&mut capture, epoch, &mut image).await;
                    assert!((tables.len()..tables.len() + 400).contains(&pages), "{pages} pages");
                    assert!(kib(&guest, "status", "VmPTE:") < tables_kib + 400);
                }
            }
            guest.qmp().await.unwrap().stop().await.unwrap();
            capture.tracker().copy_written(&mut epoch.pages).unwrap();
            image.apply(&epoch.pages);
            assert_eq!(image.differences(capture.tracker()), []);
        }
    });
}

#[test]
fn under_kvm_no_page_is_missed_while_the_firmware_replaces_memory_slots() {
    with_kvm(async {
        for (qemu, machine) in machines() {
            let folders = Folders::new();
            let mut spec = without_devices(&folders, machine, 64);
            spec.start = StartState::Stopped;
            let guest = Ending(Guest::start(&qemu, &Accelerator::Kvm, &spec).await.unwrap());
            let tracker = RamTracker::open(guest.pid()).unwrap();
            let mut staging = Staging::new(&tracker.memory().layout(), 1).unwrap();
            let mut image = Image::of(tracker.memory());
            let qmp = guest.qmp().await.unwrap();
            qmp.cont().await.unwrap();
            // SeaBIOS copies itself into memory, and changes the slots around it before and after.
            let has_copied_itself = || {
                let mut page = [0; PAGE_BYTES];
                tracker.memory().read(PageNumber(0xff), &mut page).unwrap();
                page != [0; PAGE_BYTES]
            };
            until("SeaBIOS", has_copied_itself).await;
            for _ in 0..20 {
                qmp.stop().await.unwrap();
                tracker.copy_written(&mut staging).unwrap();
                image.apply(&staging);
                staging.clear();
                assert_eq!(image.differences(&tracker), []);
                qmp.cont().await.unwrap();
            }
        }
    });
}

#[test]
fn under_kvm_a_guest_has_huge_pages_while_nobody_follows_it() {
    with_kvm(async {
        for (qemu, machine) in machines() {
            let folders = Folders::new();
            let (guest, memory) = WRITING.start(&folders, &qemu, without_devices(&folders, machine, 128)).await;
            let huge_mib = || kib(&guest, "smaps_rollup", "ShmemPmdMapped:") >> 10;
            // The first 2 MiB, and two more for the written pages.
            until("huge pages", || huge_mib() == 6).await;
            let tracker = RamTracker::open(guest.pid()).unwrap();
            let mut staging = Staging::new(&tracker.memory().layout(), 1).unwrap();
            write_as_a_device(&guest, [20_000].into_iter(), 1);
            let before = rounds(&memory);
            until("a whole round", || rounds(&memory) > before + 1).await;
            // The library looks once a second.
            tokio::time::sleep(std::time::Duration::from_millis(2_500)).await;
            let pages = tracker.copy_written(&mut staging).unwrap().pages;
            assert!((301..320).contains(&pages) && staging.page(PageNumber(20_000)).is_some(), "{pages} pages");
            assert_eq!(huge_mib(), 6);
            drop(tracker);
            until("a further huge page", || huge_mib() == 8).await;
        }
    });
}

/// The library keeps QEMU's event descriptors from KVM during checkpoints, and hands them over afterwards.
#[test]
fn under_kvm_a_guest_reads_its_disk_during_checkpoints_and_after_them() {
    with_kvm(async {
        for (qemu, machine) in machines() {
            let folders = Folders::new();
            let mut spec = folders.spec(machine);
            spec.memory = tracked(spec.memory_mib);
            let _servers = (folders.serve_disk_reader().await, folders.add_disks(&mut spec, 2).await);
            let guest = Ending(Guest::start(&qemu, &Accelerator::Kvm, &spec).await.unwrap());
            until_said(&folders, "rr").await;
            let reads_on = async || {
                let before = said(&folders).len();
                until("further reads", || said(&folders).len() > before + 1).await;
            };
            let mut capture = capture_by(PauseWay::Direct, &guest, 2);
            let (mut image, mut epoch) = (Image::of(capture.tracker().memory()), capture.buffer().unwrap());
            for _ in 0..10 {
                (epoch, _) = into_image(&mut capture, epoch, &mut image).await;
                reads_on().await;
            }
            let qmp = guest.qmp().await.unwrap();
            qmp.stop().await.unwrap();
            capture.tracker().copy_written(&mut epoch.pages).unwrap();
            image.apply(&epoch.pages);
            assert_eq!(image.differences(capture.tracker()), []);
            qmp.cont().await.unwrap();
            drop(capture);
            let flags = format!("/proc/{}/smaps", guest.pid());
            let is_over = || {
                let text = std::fs::read_to_string(&flags).unwrap();
                text.lines().any(|line| line.starts_with("VmFlags:") && line.contains(" sh ") && line.contains(" hg"))
            };
            until("the end of the log", is_over).await;
            // QEMU ends if KVM does not have a descriptor that it takes back.
            for _ in 0..2 {
                reads_on().await;
                qmp.stop().await.unwrap();
                qmp.cont().await.unwrap();
            }
            assert!(!said(&folders).contains('E'), "the guest could not read its disk");
        }
    });
}
