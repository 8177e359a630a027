//! The test that a build of QEMU must pass before any guest of it is paused by direct calls, and the record that it has (ADR 90).
//!
//! The test uses a trial guest, because a QEMU that is not as the library expects can end.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use ev_ram::prepare::LIBRARY_NAME;

use super::calls::Calls;
use super::capture::{CaptureError, PAUSE_TIME_MAX};
use super::commands::Commands;
use super::control::{Control, Stop};
use crate::guest::Guest;
use crate::qmp::{QmpError, RunState};
use crate::ram::GuestMemory;

/// Why a QEMU can't be paused by direct calls.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum SelfTestError {
    #[error("this version of Evenkeel does not know this QEMU")]
    Unknown,
    #[error("could not look into the QEMU of a trial guest: {0}")]
    Process(#[from] io::Error),
    #[error("the pause of a trial guest failed: {0}")]
    Call(#[from] QmpError),
    #[error("the pause of a trial guest failed: {0}")]
    Read(#[from] CaptureError),
    #[error("a trial guest was in the state {found:?} instead of {wanted:?}")]
    RunState { found: RunState, wanted: RunState },
    #[error("a direct call has saved other bytes of a trial guest than QMP")]
    Differs,
    #[error("QEMU has passed its self-test, but that can't be recorded in the folder {}: {source}. If that is a file, remove it", folder.display())]
    Record { folder: PathBuf, source: io::Error },
    #[error(
        "QEMU has passed this self-test, but not yet that of the running evd. If that lasts for two minutes, read evd's log"
    )]
    NotRecorded,
}

/// One file of QEMU's program, with one file of the preloaded library and one accelerator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Build(String);

impl Build {
    /// That of a running guest, whatever is installed by now. `accelerator` is what [`Guest::accelerator`] says.
    ///
    /// # Errors
    /// QEMU has ended, or this process may not look into it.
    pub fn of(guest: &Guest, accelerator: &str) -> io::Result<Self> {
        let file = std::fs::metadata(format!("/proc/{}/exe", guest.pid()))?;
        let maps = std::fs::read_to_string(format!("/proc/{}/maps", guest.pid()))?;
        let library = inode_of_library(&maps).ok_or(io::ErrorKind::NotFound)?;
        Ok(Self(format!("{accelerator}-{}-{}-{}-{}-{library}", file.dev(), file.ino(), file.size(), file.mtime())))
    }

    /// Records in `folder` that it has passed.
    ///
    /// # Errors
    /// The folder can't be made or written.
    pub fn note_passed(&self, folder: &Path) -> Result<(), SelfTestError> {
        let written = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(folder.join(&self.0), []));
        written.map_err(|source| SelfTestError::Record { folder: folder.to_owned(), source })
    }

    /// Whether `folder` has that record.
    #[must_use]
    pub fn has_passed(&self, folder: &Path) -> bool {
        folder.join(&self.0).exists()
    }
}

fn inode_of_library(maps: &str) -> Option<&str> {
    maps.lines().find(|line| line.contains(LIBRARY_NAME))?.split_whitespace().nth(4)
}

/// Pauses a running guest by direct calls, and has its devices saved in both ways. Blocks.
pub(crate) fn self_test(guest: &Guest, memory: &GuestMemory) -> Result<(), SelfTestError> {
    let mut calls = Calls::open(guest.pid(), memory.pause_socket().ok_or(SelfTestError::Unknown)?)?;
    let mut commands = Commands::connect(guest, memory)?;
    calls.begin_stop()?;
    if calls.end_stop(Instant::now() + PAUSE_TIME_MAX)? == Stop::NotRunning {
        return Err(SelfTestError::RunState { found: commands.run_state()?, wanted: RunState::Running });
    }
    expect(&mut commands, RunState::Paused)?;
    // The state has the time of day in seconds. That can change once during these three.
    let (before, by_qmp, after) =
        (saved(&mut calls, memory)?, saved(&mut commands, memory)?, saved(&mut calls, memory)?);
    if by_qmp != before && by_qmp != after {
        return Err(SelfTestError::Differs);
    }
    calls.resume()?;
    calls.be_ready()?;
    expect(&mut commands, RunState::Running)
}

fn expect(commands: &mut Commands, wanted: RunState) -> Result<(), SelfTestError> {
    let found = commands.run_state()?;
    if found == wanted { Ok(()) } else { Err(SelfTestError::RunState { found, wanted }) }
}

fn saved(way: &mut dyn Control, memory: &GuestMemory) -> Result<Vec<u8>, SelfTestError> {
    let mut state = Vec::new();
    way.begin_save(Instant::now() + PAUSE_TIME_MAX)?;
    way.end_save()?;
    way.read_state(memory, &mut state)?;
    Ok(state)
}
