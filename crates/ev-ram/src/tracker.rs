//! Which pages a guest has written, as the kernel notes it, and the passes that copy them.
//!
//! A pass has the kernel note writes anew first, then copies: what is written during the copy is found by the next
//! pass. So the copies of a pass are of use only together with those of a last pass while the guest stands still.
//!
//! Not seen is what is written past QEMU's page tables:
//! - by another process that has the file mapped (a vhost-user backend);
//! - by a device into memory that was pinned before: disk images opened with `cache.direct` and read by io_uring or
//!   native AIO straight into guest memory;
//! - memory that is given back (a hole made in the file by virtio-balloon, free page reporting, virtio-mem): the kernel
//!   keeps the mark "not written" for a page that is zero from then on. Tried on Linux 6.18.
//!
//! The command line of `ev-vm` has none of them: disks come over sockets, whose data QEMU's threads copy, and no device
//! gives memory back. Whoever adds one must make it an obstacle to Level 3.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::blocks::{Addresses, GuestMemory, PageNumber, TrackError};
use super::board::{Board, GROUP_PAGES};
use super::faults::FaultCounter;
use super::kvm_log::KvmLog;
use super::page_tables::PageTables;
use super::reclaim::NoReclaim;
use super::staging::{Part, Staging};
use super::sys::{Find, PAGE_BYTES_U64};

/// The piece of memory that a thread looks through at a time.
const STRIPE_PAGES: u32 = GROUP_PAGES;
/// Pages that are copied without asking other threads for help: in the pause that takes no longer than QEMU needs to save its devices,
/// which it could not do meanwhile on a host with two processors that both copy.
const PAGES_ALONE_MAX: u32 = 2_048;
/// A pass that has taken this long asks other threads for help too.
const TIME_ALONE_MAX: Duration = Duration::from_millis(1);

/// Why a pass failed. Which pages were written is then not known any more.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum PassError {
    #[error(
        "could not ask which pages of the guest were written: {source}; its memory must be copied as a whole again"
    )]
    Scan { source: io::Error },
    #[error("could not copy the guest's memory: {source}; it must be copied as a whole again")]
    Copy { source: io::Error },
}

/// What a pass found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PassReport {
    /// Pages that were written, as far as the kernel can tell (it may name some that were not).
    pub pages: u32,
    /// Time of looking and copying.
    pub time: Duration,
}

/// Page faults that QEMU had had at an instant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FaultCount(u64);

/// Whether there were writes since an instant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writes {
    /// Surely none to pages that a pass had looked at.
    None,
    /// There may be some: QEMU had page faults, of whatever kind.
    Possible,
}

/// How far a pass in parts is: from both ends of the memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartlyDone {
    from_start: usize,
    from_end: usize,
    has_begun: bool,
}

/// Written pages that were found and not copied. The kernel notes writes anew there, so these are lost unless
/// [`RamTracker::copy_found`] comes next.
#[derive(Debug, Default)]
#[must_use]
pub struct Found {
    runs: Vec<(PageNumber, u32)>,
    pages: u32,
}

/// How written pages are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tracking {
    /// In all of QEMU's page tables. The guest is emulated.
    Emulated,
    /// In KVM's log, and in the few page tables that devices use. The time hardly grows with the memory.
    KvmLog,
    /// In KVM's log, and in all of QEMU's page tables, because Linux may swap or unmap the guest's memory.
    KvmLogWithReclaim,
    /// In all of QEMU's page tables, although the guest runs under KVM: its QEMU was started without the log.
    KvmWithoutLog,
}

/// A part of the memory.
#[derive(Debug, Clone, Copy)]
enum Stripe {
    Scanned(Addresses),
    /// The group on the board that begins at this page.
    Logged(PageNumber),
}

/// Looks which pages were written.
#[derive(Debug)]
pub struct RamTracker {
    tables: PageTables,
    log: Option<KvmLog>,
    has_kvm: bool,
    faults: FaultCounter,
    memory: Arc<GuestMemory>,
    stripes: Vec<Stripe>,
    /// For each stripe: the memory file has been seen to have a page in it.
    used: Vec<AtomicBool>,
}

impl RamTracker {
    /// Tracks the memory of the QEMU that is process `pid`.
    ///
    /// # Errors
    /// It can't be tracked; the reason is the candidacy's.
    pub fn open(pid: u32) -> Result<Self, TrackError> {
        if let Some(release) = super::linux::release_without_fix() {
            return Err(TrackError::LinuxLacksFix { release });
        }
        let memory = Arc::new(GuestMemory::of_process(pid)?);
        let process = |source| TrackError::Process { source };
        let unsupported = |step: &str, source| TrackError::Unsupported { step: step.to_owned(), source };
        let tables = PageTables::of_process(pid).map_err(process)?;
        let faults = FaultCounter::of_process(pid).map_err(process)?;
        let (mut log, mut stripes) = (None, Vec::new());
        if let Some((file, view)) = memory.log().map_err(process)? {
            let no_reclaim = NoReclaim::of_process(pid, &faults).map_err(process)?;
            let opened = KvmLog::new(Board::open(file, view.pages).map_err(process)?, view, no_reclaim);
            opened.start(&tables, &faults).map_err(|source| TrackError::Log { source })?;
            stripes.extend(cut(&view).map(|group| Stripe::Logged(group.first)));
            log = Some(opened);
        }
        stripes.extend(memory.addresses().iter().flat_map(cut).map(Stripe::Scanned));
        let used = stripes.iter().map(|_| AtomicBool::new(false)).collect();
        let tracker = Self { tables, log, has_kvm: has_kvm(pid).map_err(process)?, faults, memory, stripes, used };
        // Said by the kernel itself: does it note writes there?
        tracker.arm().map_err(|error| match error {
            PassError::Scan { source } | PassError::Copy { source } => unsupported("PAGEMAP_SCAN", source),
        })?;
        Ok(tracker)
    }

    /// How it finds written pages now.
    #[must_use]
    pub fn tracking(&self) -> Tracking {
        match &self.log {
            Some(log) if log.searches_all() => Tracking::KvmLogWithReclaim,
            Some(_) => Tracking::KvmLog,
            None if self.has_kvm => Tracking::KvmWithoutLog,
            None => Tracking::Emulated,
        }
    }

    /// The memory.
    #[must_use]
    pub fn memory(&self) -> &Arc<GuestMemory> {
        &self.memory
    }

    /// Notes writes anew and forgets those up to now: before the whole memory is copied.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn arm(&self) -> Result<(), PassError> {
        self.begin(&mut PartlyDone::default())?;
        self.stripes.iter().try_for_each(|stripe| self.written(*stripe, |_, _| {}))
    }

    /// Copies all pages that were written since the last pass.
    ///
    /// # Errors
    /// The kernel refuses. Some pages may be lost: see [`PassError`].
    pub fn copy_written(&self, staging: &mut Staging) -> Result<PassReport, PassError> {
        self.copy_written_until(staging, &mut PartlyDone::default(), None)
    }

    /// Goes on with a pass in parts: copies written pages from where `at` is on, until `deadline`; one stripe in any case.
    ///
    /// # Errors
    /// As of [`Self::copy_written`].
    pub fn copy_written_until(
        &self,
        staging: &mut Staging,
        at: &mut PartlyDone,
        deadline: Option<Instant>,
    ) -> Result<PassReport, PassError> {
        let start = Instant::now();
        self.begin(at)?;
        let left = Mutex::new(at.from_start..self.stripes.len().saturating_sub(at.from_end));
        let (parts, places) = staging.split();
        let Some((own, helpers)) = parts.split_first_mut() else { return Ok(PassReport::default()) };
        let copy = |part: &mut Part, index: usize| -> Result<u32, PassError> {
            let Some(stripe) = self.stripes.get(index) else { return Ok(0) };
            let mut runs = Vec::new();
            self.written(*stripe, |first, count| runs.push((first, count)))?;
            let copy = |(first, count)| part.copy(&self.memory, places, first, count).map(|()| count);
            runs.into_iter().map(copy).sum::<io::Result<u32>>().map_err(|source| PassError::Copy { source })
        };
        let in_time = || deadline.is_none_or(|deadline| Instant::now() < deadline);
        // Not more than one stripe at a time, so that a thread that comes later finds work. Helpers begin at the end: so each thread
        // mostly has the same pages as in the last pass.
        let first = || left.lock().unwrap_or_else(PoisonError::into_inner).find(|index| self.may_have_written(*index));
        let last = || left.lock().unwrap_or_else(PoisonError::into_inner).rfind(|index| self.may_have_written(*index));
        let pages = std::thread::scope(|scope| {
            let (copy, last, in_time) = (&copy, &last, &in_time);
            let mut idle = helpers.iter_mut();
            let mut running = Vec::new();
            let mut pages = 0;
            while let Some(index) = first() {
                pages += copy(own, index)?;
                // To begin a thread takes as long as to copy some pages.
                if pages > PAGES_ALONE_MAX || self.log.is_none() && start.elapsed() > TIME_ALONE_MAX {
                    running.extend(idle.by_ref().map(|part| {
                        let mut indices = std::iter::from_fn(move || if in_time() { last() } else { None });
                        scope.spawn(move || indices.try_fold(0, |pages, index| Ok(pages + copy(part, index)?)))
                    }));
                }
                if !in_time() {
                    break;
                }
            }
            for helper in running {
                // A panic in a helper is one in this pass.
                pages += helper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            }
            Ok(pages)
        })?;
        let left = left.into_inner().unwrap_or_else(PoisonError::into_inner);
        *at = PartlyDone { from_start: left.start, from_end: self.stripes.len().saturating_sub(left.end), ..*at };
        Ok(PassReport { pages, time: start.elapsed() })
    }

    /// Begins a pass: looks for written pages for about `time`, or until there are many, and does not copy them. To look takes less time
    /// while none of QEMU's threads runs: the kernel interrupts those that do for every 2 MiB in which it notes writes anew.
    ///
    /// # Errors
    /// As of [`Self::copy_written`].
    pub fn find_written(&self, at: &mut PartlyDone, time: Duration) -> Result<Found, PassError> {
        let start = Instant::now();
        let mut found = Found::default();
        // KVM's log is better read while QEMU saves its devices.
        while self.log.is_none() && found.pages <= PAGES_ALONE_MAX && start.elapsed() < time && !self.is_over(*at) {
            let Some(stripe) = self.stripes.get(at.from_start) else { break };
            if self.may_have_written(at.from_start) {
                self.written(*stripe, |first, count| {
                    found.runs.push((first, count));
                    found.pages += count;
                })?;
            }
            at.from_start += 1;
        }
        Ok(found)
    }

    /// Copies what was found; how many pages that are.
    ///
    /// # Errors
    /// The memory can't be read: see [`PassError`].
    pub fn copy_found(&self, found: &Found, staging: &mut Staging) -> Result<u32, PassError> {
        let copy_error = |source| PassError::Copy { source };
        let (parts, places) = staging.split();
        let part = parts.first_mut().ok_or_else(|| copy_error(io::ErrorKind::InvalidInput.into()))?;
        let mut copies = found.runs.iter().map(|(first, count)| part.copy(&self.memory, places, *first, *count));
        copies.try_for_each(|copied| copied.map_err(copy_error))?;
        Ok(found.pages)
    }

    /// Whether a pass in parts has looked at all of the memory.
    #[must_use]
    pub fn is_over(&self, at: PartlyDone) -> bool {
        at.from_start + at.from_end >= self.stripes.len()
    }

    /// An instant, for [`Self::writes_since`].
    ///
    /// # Errors
    /// The process is gone.
    pub fn now(&self) -> io::Result<FaultCount> {
        self.faults.count().map(FaultCount)
    }

    /// Whether a pass that began after `instant` found all that has been written up to now by QEMU itself. It takes far less time than
    /// another pass. What is written to a page before that pass looks at it is found by the pass; what is written after
    /// it has looked is a page fault in QEMU, which the kernel counts.
    ///
    /// # Errors
    /// The process is gone.
    pub fn writes_since(&self, instant: FaultCount) -> io::Result<Writes> {
        Ok(if self.now()? == instant { Writes::None } else { Writes::Possible })
    }

    /// The same where the guest's processors ran since `instant`, or a part of the time. On a host with swap it is never sure, nor with KVM's log.
    ///
    /// # Errors
    /// The process is gone.
    pub fn processors_writes_since(&self, instant: FaultCount) -> io::Result<Writes> {
        if self.log.is_some() || self.faults.may_swap()? { Ok(Writes::Possible) } else { self.writes_since(instant) }
    }

    /// Whether a pass over a resting guest can spare the pause its own. With KVM's log, the pause always has one.
    #[must_use]
    pub fn can_skip_after_rest(&self) -> bool {
        self.log.is_none()
    }

    /// Keeps later passes short. The guest must be stopped.
    ///
    /// # Errors
    /// As of [`Self::copy_written`].
    pub fn tidy_up(&self) -> Result<(), PassError> {
        let freed = self.log.iter().try_for_each(|log| log.free_tables(&self.tables, &self.faults));
        freed.map_err(|source| PassError::Scan { source })
    }

    fn begin(&self, at: &mut PartlyDone) -> Result<(), PassError> {
        match &self.log {
            Some(log) if !std::mem::replace(&mut at.has_begun, true) => {
                log.collect(&self.tables, &self.faults).map_err(|source| PassError::Scan { source })
            }
            _ => Ok(()),
        }
    }

    fn may_have_written(&self, index: usize) -> bool {
        match (self.stripes.get(index), &self.log) {
            (Some(Stripe::Logged(group)), Some(log)) => log.board.may_have(*group),
            (Some(Stripe::Scanned(part)), _) if !self.has_kvm => self.is_used(index, *part),
            _ => true,
        }
    }

    /// A write gives its page a place in the memory file, for good. A stripe without any need not be scanned, which would take as
    /// long as for a full one.
    fn is_used(&self, index: usize, part: Addresses) -> bool {
        let Some(used) = self.used.get(index).filter(|used| !used.load(Ordering::Relaxed)) else { return true };
        let is_hole = matches!(self.memory.next_data(part.first, PageNumber(part.first.0 + part.pages)), Ok(None));
        used.store(!is_hole, Ordering::Relaxed);
        !is_hole
    }

    /// Calls `each` with the runs of written pages in a stripe. The kernel already notes the next write to these pages.
    fn written(&self, stripe: Stripe, each: impl FnMut(PageNumber, u32)) -> Result<(), PassError> {
        let found = match stripe {
            Stripe::Scanned(part) if self.has_kvm => self.tables.runs_sparing_kvm(part, each),
            Stripe::Scanned(part) => self.tables.runs(part, Find::AllAndRearm, each),
            Stripe::Logged(group) => {
                self.log.as_ref().map(|log| log.board.take(group, each)).ok_or_else(|| io::ErrorKind::NotFound.into())
            }
        };
        found.map_err(|source| PassError::Scan { source })
    }
}

fn has_kvm(pid: u32) -> io::Result<bool> {
    let mut files = std::fs::read_dir(format!("/proc/{pid}/fd"))?.flatten();
    Ok(files.any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == "anon_inode:kvm-vm")))
}

fn cut(addresses: &Addresses) -> impl Iterator<Item = Addresses> + use<> {
    let whole = *addresses;
    let count = whole.pages.div_ceil(STRIPE_PAGES);
    (0..count).map(move |index| {
        let skipped = index * STRIPE_PAGES;
        Addresses {
            start: whole.start + u64::from(skipped) * PAGE_BYTES_U64,
            pages: STRIPE_PAGES.min(whole.pages - skipped),
            first: PageNumber(whole.first.0 + skipped),
        }
    })
}
