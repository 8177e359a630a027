//! Shows the folder of a target to restic, as a mount in which Linux follows no link.
//!
//! Only children touch the folder, because its mount can hang. This file is allowed to have unsafe code, because no safe
//! function makes a system call in a child.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use ev_backup::location::Location;
use ev_backup::order::{Cause, Place};
use rustix::fs::{Mode, OFlags};

use crate::failure::{Context, Result, fail};
use crate::kernel::{self, c_path};
use crate::restic::jail::{self, Plan};
use crate::restic::{quote, tool};
use crate::watchdog;

pub struct Folder {
    location: Location,
    /// The folder on this host, or in the mount of its share.
    source: PathBuf,
    /// The mount point in the jail.
    path: PathBuf,
    /// Makes `umount` refuse while the work runs. Otherwise a person would pull out a drive that is still in use.
    _in_use: Option<OwnedFd>,
}

impl Folder {
    /// If `source` does not exist, restic sees an empty folder that it can't write to.
    pub fn attach(location: &Location, source: PathBuf, plan: &Plan) -> Result<Self> {
        let mut folder =
            Self { location: location.clone(), source, path: plan.outside(jail::REPOSITORY), _in_use: None };
        match folder.bind() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return folder.refusal(&error),
            // The mount has just answered the child.
            Ok(()) if location.is_folder() => {
                folder._in_use = rustix::fs::open(&folder.source, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok();
            }
            Ok(()) => {}
        }
        Ok(folder)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    fn bind(&self) -> io::Result<()> {
        // With the slash, a file is refused as "not a directory".
        let (source, place) = (c_path(&self.source.join(""))?, c_path(&self.path)?);
        // SAFETY: `bind` only makes system calls.
        unsafe { kernel::in_child(move || kernel::bind(&source, &place, kernel::OF_STRANGER)) }
    }

    fn refusal<T>(&self, error: &io::Error) -> Result<T> {
        let (cause, cure) = match error.raw_os_error() {
            Some(libc::EACCES | libc::EPERM) => (Cause::Denied, "Let the server admit root of this host"),
            Some(libc::ENOTDIR) => (Cause::Other, "The location must be a folder"),
            Some(libc::ELOOP) => (Cause::Other, "Give a path without symbolic links"),
            _ => (Cause::Unreachable, "Check its drive or its server"),
        };
        fail(cause, format!("could not open {}: {error}. {cure}", self.location))
    }

    /// Makes the folder for a new repository, and the folders above it.
    pub fn create(&self) -> Result<()> {
        let made =
            tool::run(watchdog::command("sh").args(["-c", "umask 077; exec mkdir -p \"$0\""]).arg(&self.source))?;
        if !made.is_success {
            let why = made.messages.rsplit(": ").next().unwrap_or_default();
            let cause = if why.contains("No space") || why.contains("quota") { Cause::Full } else { Cause::Denied };
            let cure = "Check the path, and that this host may write there";
            return fail(cause, format!("could not make the folder {}: {}. {cure}", self.location, quote(why)));
        }
        self.bind().or_else(|error| self.refusal(&error))
    }

    pub fn place(&self) -> Result<Place> {
        let numbers = [self.stat(&["--file-system", "--format=%a %b %S"])?, self.stat(&["--format=%d"])?].join(" ");
        let numbers: Vec<u64> = numbers.split_whitespace().map_while(|number| number.parse().ok()).collect();
        let [free, total, block_bytes, device] = numbers[..] else {
            return Err("it has not four numbers").context("understand the answer of stat");
        };
        let [free_bytes, total_bytes] = [free, total].map(|blocks| blocks.saturating_mul(block_bytes));
        Ok(Place { free_bytes, total_bytes, device })
    }

    /// Fails if this is a share whose server does not answer. No cache answers the question for the free room.
    pub fn require_answer(&self) -> Result<()> {
        if self.location.is_folder() { Ok(()) } else { self.stat(&["--file-system"]).map(drop) }
    }

    fn stat(&self, options: &[&str]) -> Result<String> {
        let stat = tool::run(watchdog::command("stat").args(options).arg(&self.path))?;
        if stat.is_success {
            return Ok(String::from_utf8_lossy(&stat.output).into_owned());
        }
        let why = quote(stat.messages.rsplit(": ").next().unwrap_or_default());
        let cause = if why.contains("Permission denied") { Cause::Denied } else { Cause::Stalled };
        fail(cause, format!("{} no longer answers ({why})", self.location))
    }
}
