//! Small files in a VM's run folder, by which the Availability Manager and its host's daemon exchange signs of life and leases
//! without waking each other.
//!
//! | file | written by | read by |
//! |---|---|---|
//! | `alive` | Availability Manager, several times a second | `evd`, before it renews all leases |
//! | `lease` | `evd`, after each renewal | Availability Manager, when it needs to know whether the lease still holds |
//! | `heard` | Availability Manager of a standby, whenever it hears the active one | `evd`, when the active host's heartbeats stop |
//!
//! The Availability Manager makes them. A file of an earlier start of the host is ignored: its times are readings of another clock.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use ev_types::ids::Generation;
use ev_types::lease::{HostLease, SignOfLife};
use ev_types::time::Instant;
use uuid::Uuid;
use zerocopy::byteorder::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Names of the files in a VM's run folder.
pub const ALIVE_FILE: &str = "alive";
pub const LEASE_FILE: &str = "lease";
const HEARD_FILE: &str = "heard";

const MAGIC: [u8; 4] = *b"EVLS";
/// - 1 (2026-12): the first.
const VERSION: u32 = 1;
/// The pool master wants a report.
const REPORT_WANTED: u32 = 1;
/// The active Availability Manager speaks every 25 ms.
const SPEAKS_OFTEN: u32 = 2;
/// A reader can see a half of what is being written; its checksum is wrong then.
const READ_ATTEMPTS: u32 = 3;

/// What is in each file; numbers are little-endian.
///
/// | offset | bytes | what |
/// |---|---|---|
/// | 0 | 4 | `EVLS` |
/// | 4 | 4 | version |
/// | 8 | 16 | the kernel's identity of the host's present start |
/// | 24 | 8 | generation of the record that this is about |
/// | 32 | 8 | `alive`, `heard`: when it was written; `lease`: when it was asked for. Boot-time clock, in nanoseconds |
/// | 40 | 8 | length of the lease in milliseconds; 0: none |
/// | 48 | 4 | 1: the pool master wants a report; 2: the active side speaks every 25 ms |
/// | 52 | 4 | CRC-32C of all before |
#[derive(Debug, Clone, Copy, PartialEq, Eq, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Raw {
    magic: [u8; 4],
    version: U32,
    boot: [u8; 16],
    generation: U64,
    at: U64,
    lease_ms: U64,
    flags: U32,
    checksum: U32,
}

const BODY_BYTES: usize = size_of::<Raw>() - size_of::<U32>();

impl Raw {
    fn new(boot: Uuid, generation: Generation, at: Instant, lease_ms: u64, flags: u32) -> Self {
        let mut raw = Self {
            magic: MAGIC,
            version: VERSION.into(),
            boot: *boot.as_bytes(),
            generation: generation.0.into(),
            at: at.0.into(),
            lease_ms: lease_ms.into(),
            flags: flags.into(),
            checksum: 0.into(),
        };
        raw.checksum = crc32c::crc32c(&raw.as_bytes()[..BODY_BYTES]).into();
        raw
    }

    fn is_whole(&self) -> bool {
        self.magic == MAGIC && self.checksum.get() == crc32c::crc32c(&self.as_bytes()[..BODY_BYTES])
    }
}

/// One of the files, open.
#[derive(Debug)]
struct NoteFile {
    file: File,
    boot: Uuid,
}

impl NoteFile {
    fn make(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        Ok(Self { file, boot: kernel_boot()? })
    }

    fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { file: OpenOptions::new().read(true).write(true).open(path)?, boot: kernel_boot()? })
    }

    /// `None`: nothing that was written since the host's start, in this version.
    fn read(&self) -> Option<Raw> {
        let mut bytes = [0; size_of::<Raw>()];
        for _ in 0..READ_ATTEMPTS {
            self.file.read_exact_at(&mut bytes, 0).ok()?;
            let raw = Raw::read_from_bytes(&bytes).ok()?;
            if raw.is_whole() {
                return Some(raw).filter(|raw| raw.version.get() == VERSION && raw.boot == *self.boot.as_bytes());
            }
        }
        None
    }

    fn write(&self, raw: &Raw) -> io::Result<()> {
        self.file.write_all_at(raw.as_bytes(), 0)
    }
}

/// The clock of leases: counts suspended time and never steps.
#[must_use]
pub fn boot_time() -> Instant {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let seconds = u64::try_from(now.tv_sec).expect("the boot-time clock starts at 0");
    let nanoseconds = u64::try_from(now.tv_nsec).expect("a timespec's nanoseconds are not negative");
    Instant(seconds * 1_000_000_000 + nanoseconds)
}

/// The kernel's identity of its present boot. Readings of [`boot_time`] can be compared only within one such boot.
///
/// # Errors
/// The kernel does not provide the identity.
pub fn kernel_boot() -> io::Result<Uuid> {
    static BOOT: OnceLock<Uuid> = OnceLock::new();
    if let Some(boot) = BOOT.get() {
        return Ok(*boot);
    }
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let boot = text.trim().parse().map_err(io::Error::other)?;
    Ok(*BOOT.get_or_init(|| boot))
}

/// An Availability Manager's end of both files.
#[derive(Debug)]
pub struct LeaseFiles {
    alive: NoteFile,
    lease: NoteFile,
}

impl LeaseFiles {
    /// Makes the files that are missing.
    ///
    /// # Errors
    /// The run folder can't be written to.
    pub fn make(run_dir: &Path) -> io::Result<Self> {
        Ok(Self {
            alive: NoteFile::make(&run_dir.join(ALIVE_FILE))?,
            lease: NoteFile::make(&run_dir.join(LEASE_FILE))?,
        })
    }

    /// # Errors
    /// The file can't be written.
    pub fn show_life(&self, sign: SignOfLife) -> io::Result<()> {
        self.alive.write(&Raw::new(self.alive.boot, sign.generation, sign.at, 0, 0))
    }

    /// What the daemon wrote last. `None`: nothing since the host's start.
    #[must_use]
    pub fn lease(&self) -> Option<HostLease> {
        let raw = self.lease.read()?;
        Some(HostLease {
            generation: Generation(raw.generation.get()),
            asked_at: Instant(raw.at.get()),
            lease: Some(raw.lease_ms.get()).filter(|ms| *ms > 0).map(Duration::from_millis),
            report_wanted: raw.flags.get() & REPORT_WANTED != 0,
        })
    }
}

/// The last sign of life of the Availability Manager with this run folder. `None`: there is none, or it is of an older release.
#[must_use]
pub fn sign_of_life(run_dir: &Path) -> Option<SignOfLife> {
    let raw = NoteFile::open(&run_dir.join(ALIVE_FILE)).ok()?.read()?;
    Some(SignOfLife { generation: Generation(raw.generation.get()), at: Instant(raw.at.get()) })
}

/// Where a standby notes that it has heard the active Availability Manager.
#[derive(Debug)]
pub struct HeardFile(NoteFile);

impl HeardFile {
    /// # Errors
    /// The run folder can't be written to.
    pub fn make(run_dir: &Path) -> io::Result<Self> {
        NoteFile::make(&run_dir.join(HEARD_FILE)).map(Self)
    }

    /// # Errors
    /// The file can't be written.
    pub fn note(&self, at: Instant) -> io::Result<()> {
        self.0.write(&Raw::new(self.0.boot, Generation(0), at, 0, 0))
    }

    /// The same, of an active side that speaks every 25 ms.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn note_quick(&self, at: Instant) -> io::Result<()> {
        self.0.write(&Raw::new(self.0.boot, Generation(0), at, 0, SPEAKS_OFTEN))
    }

    /// The last note, and whether it is of [`Self::note_quick`].
    #[must_use]
    pub fn last_with_pace(run_dir: &Path) -> Option<(Instant, bool)> {
        let raw = NoteFile::open(&run_dir.join(HEARD_FILE)).ok()?.read()?;
        Some((Instant(raw.at.get()), raw.flags.get() & SPEAKS_OFTEN != 0))
    }

    /// The last note. `None`: there is none, or the standby is of an older release.
    #[must_use]
    pub fn last(run_dir: &Path) -> Option<Instant> {
        Self::last_with_pace(run_dir).map(|(at, _)| at)
    }
}

/// Passes a lease on to the Availability Manager with this run folder.
///
/// # Errors
/// The file is gone or can't be written. The Availability Manager then renews its own lease.
pub fn pass_on(run_dir: &Path, lease: &HostLease) -> io::Result<()> {
    let file = NoteFile::open(&run_dir.join(LEASE_FILE))?;
    let lease_ms = lease.lease.map_or(0, |lease| u64::try_from(lease.as_millis()).unwrap_or(u64::MAX));
    let flags = if lease.report_wanted { REPORT_WANTED } else { 0 };
    file.write(&Raw::new(file.boot, lease.generation, lease.asked_at, lease_ms, flags))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: HostLease = HostLease {
        generation: Generation(7),
        asked_at: Instant(5_000_000_000),
        lease: Some(Duration::from_secs(2)),
        report_wanted: true,
    };

    #[test]
    fn a_sign_of_life_and_a_lease_cross_between_the_programs() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(sign_of_life(folder.path()), None, "no Availability Manager runs, or an older one");
        assert!(pass_on(folder.path(), &LEASE).is_err());
        let files = LeaseFiles::make(folder.path()).unwrap();
        assert_eq!((files.lease(), sign_of_life(folder.path())), (None, None));

        let sign = SignOfLife { generation: Generation(7), at: Instant(4_900_000_000) };
        files.show_life(sign).unwrap();
        assert_eq!(sign_of_life(folder.path()), Some(sign));
        pass_on(folder.path(), &LEASE).unwrap();
        assert_eq!(files.lease(), Some(LEASE));
        let denied = HostLease { lease: None, report_wanted: false, ..LEASE };
        pass_on(folder.path(), &denied).unwrap();
        assert_eq!(files.lease(), Some(denied));
        // A new process finds what the daemon wrote for the one before it.
        assert_eq!(LeaseFiles::make(folder.path()).unwrap().lease(), Some(denied));
    }

    #[test]
    fn a_lease_from_before_the_hosts_start_or_with_damage_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let files = LeaseFiles::make(folder.path()).unwrap();
        let path = folder.path().join(LEASE_FILE);
        pass_on(folder.path(), &LEASE).unwrap();
        let good = std::fs::read(&path).unwrap();
        let raw = Raw::new(Uuid::from_u128(1), LEASE.generation, LEASE.asked_at, 2_000, 0);
        std::fs::write(&path, raw.as_bytes()).unwrap();
        assert_eq!(files.lease(), None, "another start of the host");
        for byte in 0..good.len() {
            let mut damaged = good.clone();
            damaged[byte] ^= 0x10;
            std::fs::write(&path, &damaged).unwrap();
            assert_eq!(files.lease(), None, "byte {byte}");
        }
        std::fs::write(&path, &good).unwrap();
        assert_eq!(files.lease(), Some(LEASE));
    }
}
