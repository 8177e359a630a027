//! Takes a snapshot whenever somebody makes the file `SOCKET.snapshot`, and removes that file. For how long the disk was held goes to `SOCKET.holds`, in
//! microseconds, a line each. The copies are removed as soon as they are saved.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use ev_engines::mirror::{Required, SnapshotMark, Standstill};
use ev_mirror::{Disk, Filling, FillingState};
use ev_types::ids::SnapshotId;
use uuid::Uuid;

const LOOK_INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(2);
const BOTH: Required = Required { local: true, partner: true };

/// Begins to look for the file.
pub fn take_when_asked(disk: Arc<Disk>, socket: &Path) -> Result<()> {
    let beside = |end: &str| -> PathBuf {
        let mut path = socket.as_os_str().to_owned();
        path.push(end);
        path.into()
    };
    let asked = beside(".snapshot");
    let mut holds = File::create(beside(".holds")).context("making the file for the holds")?;
    std::thread::spawn(move || {
        for number in 1..=u128::MAX {
            while !asked.exists() {
                std::thread::sleep(LOOK_INTERVAL);
            }
            let told = take(&disk, number).and_then(|held| Ok(writeln!(holds, "{}", held.as_micros())?));
            if let Err(error) = told.and_then(|()| Ok(fs::remove_file(&asked)?)) {
                eprintln!("coordinator: no snapshot: {error:#}");
            }
        }
    });
    Ok(())
}

/// As the Availability Manager does it.
fn take(disk: &Disk, number: u128) -> Result<Duration> {
    let mark = SnapshotMark { snapshot: SnapshotId(Uuid::from_u128(number)), unix_ms: 0, disks: 1 };
    let _ = disk.sync(TIMEOUT);
    let begun = Instant::now();
    disk.hold()?.wait(TIMEOUT)?;
    let marked = disk.mark_snapshot(mark, BOTH, Standstill::Hold)?.wait(TIMEOUT);
    disk.release()?;
    let held = begun.elapsed();
    marked?;
    Ok(held)
}

/// Waits beside everything else until the copy is saved.
pub fn remove_when_saved(filling: Filling) {
    std::thread::spawn(move || {
        while matches!(filling.state(), FillingState::Filling { .. }) {
            std::thread::sleep(LOOK_INTERVAL);
        }
        filling.remove("it was measured");
    });
}
