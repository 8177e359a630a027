//! Fills the target, and this host's disk.

use ev_backup::order::{Cause, Work};

use crate::place::{MIB, disk, shell, with_place};

/// Takes the last byte of a folder's file system.
fn fill(folder: &str) {
    shell(&format!("cat /dev/zero >>{folder}/other || true"));
    assert_eq!(shell(&format!("stat -f -c %a {folder}")), "0");
}

#[test]
fn a_deletion_works_on_a_target_without_a_free_byte_and_does_so_again() {
    with_place(|mut place| {
        shell("mkdir repository; mount -t tmpfs -o size=40M none repository");
        place.create();
        for _ in 0..3 {
            place.write(0, 6 * MIB);
            place.store().unwrap();
        }
        for oldest in 0..2 {
            fill("repository");
            assert_eq!(place.store().unwrap_err().cause, Cause::Full);
            place.forget(oldest, 2).unwrap();
            let free_mib: u64 = shell("df -m --output=avail repository | tail -1").parse().unwrap();
            assert!(free_mib >= 5, "the deletion has freed only {free_mib} MiB");
        }
        place.store().unwrap();
        place.restore(3).unwrap();
    });
}

#[test]
fn a_full_disk_of_this_host_is_not_blamed_on_the_target() {
    with_place(|mut place| {
        // restic 0.18 copies one unfinished pack into another, so the first backup can need its size twice.
        shell("mkdir cache small; mount -t tmpfs -o size=8M none cache; mount -t tmpfs -o size=1M none small");
        place.create();
        place.write(0, 2 * MIB);
        place.store().unwrap();
        let restore = Work::Restore { id: place.ids[0].clone(), files: disk("small/disk") };
        place.write(0, 12 * MIB);
        assert_eq!(place.store().unwrap_err().cause, Cause::HostFull);
        assert_eq!(place.run(restore).unwrap_err().cause, Cause::HostFull);
        shell("find cache -type f -delete");
        fill("cache");
        assert_eq!(place.store().unwrap_err().cause, Cause::HostFull);
        place.restore(0).unwrap();
    });
}
