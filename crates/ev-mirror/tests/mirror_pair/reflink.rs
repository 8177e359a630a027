//! The state before a copy, and snapshots, on a file system that shares blocks between files: XFS on a loop device. Needs root.

use std::process::Command;

use ev_engines::mirror::Extent;
use ev_mirror::metadata::UndoMethod;
use ev_mirror::undo::{self, Undo, UndoIdentity, UndoPaths};
use ev_types::ids::{DiskId, Generation};

/// Set for a test that runs on such a file system.
const EXPECTED: &str = "EVENKEEL_EXPECT_REFLINK";
const TESTS: &str = "the_state_before_an_interrupted_copy_can_be_restored reflink::a_write_waits_only_for_the_pieces_around_it \
                     snapshots::a_snapshot_does_not_change_when_the_guest_writes_the_whole_disk_at_once \
                     snapshots::replicas_that_got_the_same_snapshot_are_in_step_without_a_copy";

/// Whether this process runs a test on such a file system.
pub fn is_expected() -> bool {
    std::env::var_os(EXPECTED).is_some()
}

pub fn check(method: UndoMethod) {
    if is_expected() {
        assert_eq!(method, UndoMethod::Reflink);
    }
}

#[test]
fn a_write_waits_only_for_the_pieces_around_it() {
    const MIB: u64 = 1 << 20;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("disk-0.raw");
    let old: Vec<u8> = (0..64 * MIB).map(|at| u8::try_from(at / MIB).unwrap()).collect();
    std::fs::write(&path, &old).unwrap();
    let replica = std::fs::File::options().read(true).write(true).open(&path).unwrap();
    let identity = UndoIdentity { disk: DiskId(uuid::Uuid::nil()), size_bytes: 64 * MIB, current: Generation(1) };
    let mut undo = Undo::begin(UndoPaths::beside(&path), identity).unwrap();
    check(undo.method());
    for offset in [5 * MIB + 4096, 63 * MIB, 6 * MIB] {
        let write = Extent { offset, length: 4096 };
        undo.save(&replica, &[write]).unwrap();
        assert!(undo.is_saved(write) && !undo.is_saved(Extent { offset: 40 * MIB, length: 1 }));
        std::os::unix::fs::FileExt::write_all_at(&replica, &[0xee; 4096], offset).unwrap();
        // As after a crash.
        undo = Undo::begin(UndoPaths::beside(&path), identity).unwrap();
    }
    undo::restore(&path, &UndoPaths::beside(&path), identity).unwrap();
    assert!(std::fs::read(&path).unwrap() == old);
}

/// The mount is in a namespace of its own, so that it goes with the process.
#[test]
fn xfs_keeps_the_state_before_a_copy_by_reflink() {
    let folder = tempfile::tempdir().unwrap();
    let script = format!(
        "set -e; truncate -s 1G image; mkfs.xfs -q -m reflink=1 image; mkdir mount; mount -o loop image mount; \
         TMPDIR=$PWD/mount {EXPECTED}=1 \"$0\" --exact {TESTS} --nocapture"
    );
    let test = std::env::current_exe().unwrap();
    let output = Command::new("unshare")
        .args(["--mount", "--propagation", "slave", "sh", "-c", &script])
        .arg(test)
        .current_dir(folder.path())
        .output()
        .unwrap_or_else(|error| panic!("can't run unshare: {error}; run `cargo xtask setup`"));
    let text = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    assert!(output.status.success() && text.contains("4 passed"), "root and a loop device are needed: {text}");
}
