//! Names of the files of one VM, in its state folder (survives) and its run folder (gone after a reboot); `ev-am` has
//! the same names.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ev_core::ids::SnapshotId;
use ev_wire::am::AmConfig;

/// The unit of `st_blocks`, in bytes.
const BLOCK_BYTES: u64 = 512;

/// Space that a file takes on its disk.
#[must_use]
pub fn taken_bytes(file: &Metadata) -> u64 {
    file.blocks() * BLOCK_BYTES
}

/// The guest's bytes on this host.
#[must_use]
pub fn replica(state: &Path, disk: usize) -> PathBuf {
    state.join(format!("disk-{disk}.raw"))
}

/// The metadata of a replica: its history, and the blocks that lack the newest data.
#[must_use]
pub fn metadata(state: &Path, disk: usize) -> PathBuf {
    state.join(format!("disk-{disk}.meta"))
}

/// Where the copies of snapshots are.
#[must_use]
pub fn snapshots(state: &Path) -> PathBuf {
    state.join("snapshots")
}

/// The complete copy of a snapshot on this host, with a file like a replica for each disk.
#[must_use]
pub fn snapshot(state: &Path, id: SnapshotId) -> PathBuf {
    snapshots(state).join(id.to_string())
}

#[must_use]
pub fn am_config(state: &Path) -> PathBuf {
    state.join("am.json")
}

/// What the VM's Availability Manager was told last. `None`: there is nothing that this version can read.
#[must_use]
pub fn last_config(state: &Path) -> Option<AmConfig> {
    serde_json::from_slice(&std::fs::read(am_config(state)).ok()?).ok()
}

/// Marks a folder whose disks are uploaded images that no VM was made of yet.
#[must_use]
pub fn adopted(state: &Path) -> PathBuf {
    state.join("adopted")
}

#[must_use]
pub fn am_socket(run: &Path) -> PathBuf {
    run.join("am.sock")
}

#[must_use]
pub fn am_pid(run: &Path) -> PathBuf {
    run.join("am.pid")
}

#[must_use]
pub fn serial_socket(run: &Path) -> PathBuf {
    run.join("serial.sock")
}

/// It speaks VNC.
#[must_use]
pub fn screen_socket(run: &Path) -> PathBuf {
    run.join("vnc.sock")
}
