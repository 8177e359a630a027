//! Lists and copies the guest's files in a backup (ADR 96).
//!
//! ```text
//!  files ──► guestfish, in a small VM ──► disks, through FUSE ──► parts, on the main thread ──► restic
//! ```

mod archive;
mod disks;
mod files;
mod guestfish;
mod parts;
mod place;

use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use ev_backup::browse::Question;
use ev_backup::order::Cause;

use self::disks::Read;
use self::files::Files;
use self::guestfish::{Guestfish, Process};
use self::parts::Parts;
use self::place::GuestPath;
use crate::failure::{Context, Result, fail};
use crate::restic::Restic;
use crate::restore::Unnamed;
use crate::{backup, watchdog};

/// Between two looks at guestfish or at the mailbox.
const LOOK: Duration = Duration::from_millis(50);
/// The work fails if a command of guestfish neither writes nor needs a new part for this time. Its VM must boot within it.
const QUIET_MAX: Duration = Duration::from_secs(600);
/// A folder whose names need more is not listed.
const NAMES_MAX_BYTES: u64 = 32 << 20;
/// File systems can compress, and files can have holes. A file or folder of more than this many times the disks' size is not copied.
const GROWTH_MAX: u64 = 4;
const CURE: &str = "The guest's file system may be damaged. Fetch smaller folders, or restore the backup as a new VM";

pub struct Request {
    pub id: String,
    pub disks: Vec<String>,
    pub scratch: PathBuf,
    pub uid: u32,
    pub has_kvm: bool,
}

pub fn copy(
    restic: &Restic,
    request: &Request,
    file_system: Option<&str>,
    paths: &[String],
    into: &Path,
) -> Result<()> {
    let paths =
        paths.iter().map(|path| GuestPath::parse(path)).collect::<io::Result<Vec<_>>>().context("copy files")?;
    let output = Unnamed::create(into)?;
    let limit = |disk_bytes: u64| disk_bytes.saturating_mul(GROWTH_MAX);
    with_files(restic, request, limit, |mut files| files.copy(file_system, &paths, &output.file))?;
    output.finish()
}

pub fn browse(restic: &Restic, request: &Request, mailbox: &Path) -> Result<()> {
    let answer = |mut files: Files| {
        fs::create_dir_all(mailbox)?;
        loop {
            Question::answer_all(mailbox, |question| files.answer(&question))?;
            files.check_running()?;
            thread::sleep(LOOK);
        }
    };
    with_files(restic, request, |_| NAMES_MAX_BYTES, answer)
}

/// `limit` gets the size of all disks, and returns the most that guestfish may write.
fn with_files(
    restic: &Restic,
    request: &Request,
    limit: fn(u64) -> u64,
    work: impl FnOnce(Files) -> io::Result<()> + Send,
) -> Result<()> {
    guestfish::check(request)?;
    backup::with(restic, &request.id, |backup| {
        let folder = tempfile::tempdir_in(&request.scratch).context(format!("use {}", request.scratch.display()))?;
        let (parts, (asker, reads)) = (Parts::new(restic, &backup, request)?, mpsc::channel());
        let bytes_max = limit(parts.sizes().iter().sum());
        let _mount = disks::mount(&folder.path().join(guestfish::DISKS), parts.sizes(), asker)
            .context("show the disks by FUSE")?;
        let (process, guestfish) = Guestfish::start(request, folder.path()).context("start guestfish")?;
        thread::scope(|scope| {
            let worker = scope.spawn(|| work(Files::open(guestfish)?));
            // To guestfish, a part that the target has lost looks like a missing file. So this failure comes first.
            serve(process, parts, reads, bytes_max, || worker.is_finished())?;
            worker.join().expect("the worker does not panic").context("read the guest's files")
        })
    })
}

/// Answers reads of the disks until the work is over. Then guestfish ends.
fn serve(
    process: Process,
    mut parts: Parts<'_>,
    reads: Receiver<Read>,
    bytes_max: u64,
    is_over: impl Fn() -> bool,
) -> Result<()> {
    let (mut before, mut since) = (None, Instant::now());
    while !is_over() {
        if let Ok(Read { disk, offset, bytes, reply }) = reads.recv_timeout(LOOK) {
            reply.data(&parts.read(disk, offset, bytes)?);
        }
        watchdog::beat();
        let written_bytes = process.written_bytes();
        if written_bytes > bytes_max {
            return fail(Cause::Other, format!("a file or folder has not ended after {} MiB. {CURE}", bytes_max >> 20));
        }
        let now = process.open_command().map(|command| (command, written_bytes, parts.count()));
        if now.is_none() || now != before {
            (before, since) = (now, Instant::now());
        } else if since.elapsed() > QUIET_MAX {
            return fail(Cause::Other, format!("guestfish has not answered for {} s. {CURE}", QUIET_MAX.as_secs()));
        }
    }
    Ok(())
}
