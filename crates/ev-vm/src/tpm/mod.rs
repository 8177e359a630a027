//! The TPM of a guest: `swtpm`, and a keeper that makes its state as safe as the guest's disks (ADR 73).
//!
//! ```text
//!   QEMU ◄─ control, commands ─► keeper ◄─► swtpm ─► a file in memory
//!                                  │ before each answer, if the file has changed
//!                                  ▼
//!                          the end of the firmware disk, over NBD
//! ```
//! The keeper is a process of its own, so that the Availability Manager can be replaced. It runs as QEMU's user, in QEMU's
//! control group and jail, and ends with QEMU. At Level 3, QEMU has the TPM's whole state in each checkpoint.

pub(crate) mod disk;
mod keeper;
mod slots;

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ev_types::vm::variables_part;
use rustix::process::{Pid, WaitOptions, waitpid};

use crate::child::{ChildSpec, spawn};
use crate::jail::Jail;
use crate::spec::{GuestPaths, GuestSpec, StartState, from_qemu_dir};
use crate::user::User;

/// A program that starts guests with a TPM calls [`keep`] if this is its first argument.
pub const KEEPER_ARGUMENT: &str = "--keep-tpm";
const SWTPM: &str = "/usr/bin/swtpm";

/// The keeper's second argument: where the TPM's state comes from.
const FROM_DISK: &str = "from-disk";
const FROM_CHECKPOINT: &str = "from-checkpoint";

/// What the keeper shares with QEMU.
pub(crate) struct Confined<'a> {
    pub user: User,
    pub jail: Option<Arc<Jail>>,
    pub directory: &'a Path,
    pub group: Option<OwnedFd>,
    pub log: &'a File,
}

/// Starts the keeper, and returns QEMU's end of the control channel.
pub(crate) fn start(spec: &GuestSpec, confined: Confined<'_>) -> io::Result<OwnedFd> {
    if !Path::new(SWTPM).exists() {
        return Err(io::Error::other("swtpm is not installed on this host (Debian: apt install swtpm)"));
    }
    let disk = spec.firmware_disk.as_ref().ok_or_else(|| io::Error::other("the VM has no firmware disk"))?;
    let from = match spec.start {
        StartState::Running | StartState::Stopped | StartState::Throwaway => Some(FROM_DISK),
        StartState::Waiting => Some(FROM_CHECKPOINT),
        StartState::Never => None,
    };
    let mut arguments = vec![OsString::from(KEEPER_ARGUMENT)];
    if let Some(from) = from {
        let socket = from_qemu_dir(&spec.paths, &disk.nbd_socket);
        arguments.extend([from.into(), socket.into(), variables_part(disk.size_bytes).to_string().into()]);
    }
    let (for_qemu, for_keeper) = UnixStream::pair()?;
    let pid = spawn(ChildSpec {
        // This program, also after an upgrade has replaced its file.
        program: "/proc/self/exe".into(),
        arguments,
        environment: Vec::new(),
        user: Some(confined.user),
        jail: confined.jail,
        directory: Some(confined.directory.to_owned()),
        inherited: Vec::new(),
        pid_file: None,
        control_group: confined.group,
        ends_with_parent: false,
        input: Some(for_keeper.into()),
        output: confined.log.try_clone()?,
    })?;
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidData)?;
    std::thread::Builder::new().name("tpm-end".to_owned()).spawn(move || waitpid(Some(pid), WaitOptions::empty()))?;
    Ok(for_qemu.into())
}

/// Whether the keeper of the guest that runs here has ended. The guest then has no TPM, and QEMU can't save its devices.
#[must_use]
pub fn has_failed(paths: &GuestPaths) -> bool {
    let Ok(entries) = std::fs::read_dir(paths.qemu_dir()) else { return false };
    let keeper_of = |name: OsString| name.to_str()?.strip_prefix(keeper::FOLDER)?.parse::<u32>().ok();
    // A process that has ended has no working folder, also before it is reaped.
    let has_ended = |pid| {
        std::fs::read_link(format!("/proc/{pid}/cwd")).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    };
    entries.flatten().filter_map(|entry| keeper_of(entry.file_name())).any(has_ended)
}

/// The keeper's program. `arguments` follow [`KEEPER_ARGUMENT`]. It ends the process when QEMU has ended.
///
/// # Errors
/// The TPM's state is damaged, or `swtpm` does not start or has ended.
pub fn keep(arguments: &[OsString]) -> io::Result<()> {
    let place = match arguments {
        [] => None,
        [from, socket, offset] => {
            let offset = offset.to_str().and_then(|text| text.parse().ok()).ok_or(io::ErrorKind::InvalidInput)?;
            Some((disk::Area::new(PathBuf::from(socket), offset), from == FROM_DISK))
        }
        _ => return Err(io::ErrorKind::InvalidInput.into()),
    };
    keeper::run(place)
}
