//! One session's means: the capture, its buffers, and the thread that sends them.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ev_checkpoint::{Cut, MemoryShape, MemoryStream, ShipNotice, Shipper};
use ev_core::checkpoint::{Epoch, Session};
use ev_core::ids::DiskId;
use ev_failpoint::{Step, reach};
use ev_mirror::Disk;
use ev_net::OutputHold;
use ev_vm::Guest;
use ev_vm::checkpoint::{AtStop, Build, Capture, CaptureError, Checkpoint, EpochBuffer, PauseWay, Processors};
use ev_vm::ram::{PartlyDone, PassReport, RamTracker};
use tokio::sync::{mpsc, watch};

use super::pauses::DiskPauses;
use super::reasons::End;
use super::snapshot::Marking;
use crate::checkpoint::lane::LaneEvent;

/// Threads that copy pages in the pause.
const COPYING_THREADS: usize = 2;
/// Epochs that can be captured or on their way at once.
const BUFFERS: usize = 2;
/// Passes while the guest runs end when one finds fewer pages.
const PASS_PAGES_MIN: u32 = 256;
/// Of a busy guest an epoch with fewer pages than this is copied in the pause: that takes a millisecond or two. A pass before it would
/// have the guest take a fault once more for each page that it writes again.
const AHEAD_PAGES_MIN: usize = 2_500;
/// Passes before a pause.
const PASSES_MAX: usize = 2;
/// Passes after the whole memory was sent; then the rest is for the pause, however much it is.
const FILL_PASSES_MAX: usize = 5;
/// Of the time that the guest may stand still at once, a half goes into copying, or into waiting for a link that is behind. The rest is
/// for stopping it, for its devices and its disks.
const STANDING_PART: u32 = 2;
/// And so much it runs after each such time while its pages are copied: less with each try for a checkpoint.
const RUNNING_PARTS: [u32; 4] = [8, 16, 32, 64];
/// After these tries it stands still for longer, by a half with each one more, up to this.
const STANDING_MAX: Duration = Duration::from_millis(500);
/// An epoch with so many bytes of disk writes ends as if a frame waited for it.
pub const EPOCH_DISK_BYTES: u64 = 24 << 20;
/// How long a disk's thread may take to mark the end of an epoch.
const MARK_TIME_MAX: Duration = Duration::from_millis(300);

/// What a session works with, as far as it is there.
pub struct Work {
    session: Session,
    capture: Option<Capture>,
    processors: Option<Processors>,
    free: Vec<EpochBuffer>,
    shipper: Option<Shipper>,
    disks: Vec<(DiskId, Arc<Disk>)>,
    /// The standby has opened the session.
    is_opened: bool,
    fastest_way: PauseWay,
    /// The standby flushes its disks at a takeover.
    standby_flushes: bool,
    passes: usize,
    pending: Option<Pending>,
    /// Pages of the last epoch.
    last_pages: usize,
    /// [`Self::disk_bytes`] at the last checkpoint.
    disk_bytes_before: u64,
    /// The guest stays stopped at the end of this epoch.
    last_epoch: Option<Epoch>,
    /// The standby has loaded the guest.
    is_loaded: bool,
    /// What is known of why it ends.
    why: Option<End>,
    /// Dropped with the session.
    lasts: watch::Sender<()>,
}

/// What waits for the capture and a buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pending {
    /// A pass while the guest runs, as part of the first epoch.
    Pass,
    Checkpoint(Epoch),
}

/// The guest's writes are noted.
pub struct Started {
    pub capture: Capture,
    pub processors: Processors,
    pub buffers: Vec<EpochBuffer>,
    /// What the guest's QEMU allows.
    pub fastest_way: PauseWay,
    /// Version of the guest's QEMU, whatever is installed by now.
    pub version: String,
    /// Names of the guest's devices.
    pub devices: BTreeSet<String>,
    pub accelerator: &'static str,
}

/// What came of it.
pub enum Done {
    Started(Result<Started, String>),
    Passed(Result<(Capture, EpochBuffer, PassReport), String>),
    /// The caches of the disks were written out, in this time.
    Flushed(Duration),
    CaughtUp {
        ok: bool,
    },
    /// For how long it stood still.
    Braked(Capture, Result<Duration, String>),
    /// The capture comes back if it is of further use.
    Captured(Epoch, Result<Captured, String>),
    /// Follows a checkpoint that was captured: the flushes of its pause are done on this host.
    Durable {
        epoch: Epoch,
        pause: Duration,
    },
}

pub struct Captured {
    pub capture: Capture,
    pub checkpoint: Box<Checkpoint>,
    /// For how long the guest stood still before the pause.
    pub stood_still: Duration,
}

/// What the driver's own tasks tell it.
pub enum Inner {
    Lane(LaneEvent),
    Done(Session, Done),
    /// The flushes that an earlier process may have answered early are done.
    TakenUp,
}

impl From<LaneEvent> for Inner {
    fn from(event: LaneEvent) -> Self {
        Self::Lane(event)
    }
}

/// A QEMU that dies lets a checkpoint fail before its end is known. Then nothing is to be given up: the standby goes on.
const DYING_TIME_MAX: Duration = Duration::from_millis(500);

impl Work {
    pub fn new(session: Session, disks: Vec<(DiskId, Arc<Disk>)>) -> Self {
        Self {
            session,
            capture: None,
            processors: None,
            free: Vec::new(),
            shipper: None,
            disks,
            is_opened: false,
            fastest_way: PauseWay::Qmp,
            standby_flushes: false,
            passes: 0,
            pending: None,
            last_pages: 0,
            disk_bytes_before: 0,
            last_epoch: None,
            is_loaded: false,
            why: None,
            lasts: watch::Sender::new(()),
        }
    }

    pub fn session(&self) -> Session {
        self.session
    }

    pub fn disks(&self) -> &[(DiskId, Arc<Disk>)] {
        &self.disks
    }

    /// Takes what [`start`] has made. Returns the shape of the guest's memory.
    pub fn equip(
        &mut self,
        capture: Capture,
        processors: Processors,
        buffers: Vec<EpochBuffer>,
        fastest_way: PauseWay,
    ) -> MemoryShape {
        self.fastest_way = fastest_way;
        let shape = MemoryShape::from(&capture.tracker().memory().layout());
        (self.capture, self.processors, self.free) = (Some(capture), Some(processors), buffers);
        shape
    }

    pub fn note_standby_flushes(&mut self) {
        self.standby_flushes = true;
    }

    /// A direct pause flushes nothing, and an older standby relies on the flush.
    pub fn way_to_pause(&self) -> PauseWay {
        if self.standby_flushes { self.fastest_way } else { PauseWay::Qmp }
    }

    pub fn can_be_opened(&self) -> bool {
        !self.is_opened && self.capture.is_some()
    }

    pub fn is_opened(&self) -> bool {
        self.is_opened
    }

    /// Begins to send the whole memory. See [`Self::can_be_opened`].
    pub fn open(
        &mut self,
        stream: (MemoryStream, Cut),
        notices: mpsc::Sender<ShipNotice>,
        bytes_per_s: Option<u64>,
    ) -> Result<(), String> {
        self.is_opened = true;
        let memory = Arc::clone(self.capture.as_ref().expect("it can be opened").tracker().memory());
        let shipper = Shipper::start(self.session, memory.layout().pages(), stream, notices)
            .map_err(|error| error.to_string())?;
        self.shipper.insert(shipper).fill(memory, bytes_per_s).map_err(|error| error.to_string())
    }

    pub fn shipper(&self) -> Option<&Shipper> {
        self.shipper.as_ref()
    }

    pub fn want(&mut self, pending: Pending) {
        self.pending = Some(pending);
    }

    pub fn checkpoint_waits(&self) -> bool {
        matches!(self.pending, Some(Pending::Checkpoint(_)))
    }

    /// Returns when the session is over.
    pub fn over(&self) -> impl Future<Output = ()> + use<> {
        let mut lasts = self.lasts.subscribe();
        async move { _ = lasts.changed().await }
    }

    /// The capture, if it is free and nothing waits for it.
    pub fn lend_capture(&mut self) -> Option<Capture> {
        self.capture.take_if(|_| self.pending.is_none())
    }

    pub fn take_capture_back(&mut self, capture: Capture) {
        self.capture = Some(capture);
    }

    pub fn take_buffer_back(&mut self, buffer: EpochBuffer) {
        // A buffer that is not used gives its memory back only when it is cleared.
        self.free.iter_mut().for_each(EpochBuffer::clear);
        self.free.push(buffer);
    }

    /// A pass of the first epoch has found these pages. Returns whether another one is worth it.
    pub fn passed(&mut self, capture: Capture, pages: u32) -> bool {
        self.captured(capture, usize::try_from(pages).unwrap_or(usize::MAX));
        self.passes += 1;
        pages > PASS_PAGES_MIN && self.passes < FILL_PASSES_MAX
    }

    pub fn captured(&mut self, capture: Capture, pages: usize) {
        (self.capture, self.last_pages) = (Some(capture), pages);
    }

    /// Pages are to be copied before the next pause.
    pub fn expect_many_pages(&mut self) {
        self.last_pages = usize::MAX;
    }

    pub fn close_at(&mut self, epoch: Epoch) {
        self.last_epoch = Some(epoch);
    }

    /// See [`Self::close_at`].
    pub fn last_epoch(&self) -> Option<Epoch> {
        self.last_epoch
    }

    pub fn note_loaded(&mut self) {
        self.is_loaded = true;
    }

    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// The first reason counts.
    pub fn end_because(&mut self, why: End) {
        self.why.get_or_insert(why);
    }

    pub fn why_ended(&self) -> Option<&End> {
        self.why.as_ref()
    }

    /// What is to be done now, if capture and a buffer are free for it.
    pub fn next(&mut self) -> Option<(Pending, Capture, EpochBuffer)> {
        let pending = self.pending?;
        if self.capture.is_none() || self.free.is_empty() {
            return None;
        }
        let (capture, buffer) = (self.capture.take()?, self.free.pop()?);
        self.pending = None;
        Some((pending, capture, buffer))
    }

    /// What the guest has written to its disks during this session.
    fn disk_bytes(&self) -> u64 {
        self.disks.iter().map(|(_, disk)| disk.bytes_ahead()).sum()
    }

    /// The checkpoint of this epoch begins: disk writes count for the next one.
    pub fn count_disk_writes_after(&mut self, epoch: Epoch) {
        // The first pause of a session sets the counts back.
        self.disk_bytes_before = if epoch == Epoch::FIRST { 0 } else { self.disk_bytes() };
    }

    pub fn has_disk_writes(&self) -> bool {
        self.disk_bytes() != self.disk_bytes_before
    }

    /// Whether the standby holds back so many disk writes that the epoch should end. Soon the disks would take no more.
    pub fn has_many_disk_writes(&self) -> bool {
        self.disk_bytes().saturating_sub(self.disk_bytes_before) >= EPOCH_DISK_BYTES
    }

    /// Whether the guest has nothing to do at this instant.
    pub fn processors_rest(&mut self) -> bool {
        self.processors.as_mut().is_some_and(Processors::rest)
    }

    /// Passes that are worth it before the pause. While the guest rests, one finds all there is, and the pause needs none.
    pub fn passes_ahead(&mut self, tracker: &RamTracker) -> usize {
        if self.last_pages > AHEAD_PAGES_MIN {
            return PASSES_MAX;
        }
        usize::from(tracker.can_skip_after_rest() && self.processors_rest())
    }

    /// What is done in the pause: from here on what the guest sends and writes belongs to the next epoch.
    pub fn at_stop(&self, hold: &Arc<OutputHold>, epoch: Epoch, snapshot: Option<Marking>) -> AtStop {
        let (session, disks, hold) = (self.session, self.disks.clone(), Arc::clone(hold));
        Arc::new(move || {
            if epoch > Epoch::FIRST {
                hold.advance_to(epoch.next());
                let mark_epoch = || mark(&disks, session, epoch);
                return match &snapshot {
                    Some(snapshot) => snapshot.before(&disks, mark_epoch),
                    None => mark_epoch(),
                };
            }
            let marked = mark(&disks, session, epoch);
            if marked.is_ok() {
                hold.hold_from(epoch.next());
            } else {
                // Those that write ahead already are brought in step anew.
                disks.iter().try_for_each(|(_, disk)| disk.end_ahead()).map_err(io::Error::other)?;
            }
            marked
        })
    }
}

/// Has each disk put the end of the epoch behind what was written.
fn mark(disks: &[(DiskId, Arc<Disk>)], session: Session, epoch: Epoch) -> io::Result<()> {
    let marks = disks.iter().map(|(_, disk)| disk.mark_epoch(session, epoch));
    let marks = marks.collect::<Result<Vec<_>, _>>().map_err(io::Error::other)?;
    marks.into_iter().try_for_each(|mark| mark.wait(MARK_TIME_MAX).map_err(io::Error::other))
}

/// Begins to note what the guest writes.
pub async fn start(guest: Guest, pauses: DiskPauses, self_tests: Option<PathBuf>) -> Done {
    let begun = async {
        let version = async { guest.qmp().await?.version().await };
        let version = version.await.map_err(|error| error.to_string())?.to_string();
        let devices = guest.devices_and_cds().await.map_err(|error| error.to_string())?;
        let accelerator = guest.accelerator().await.map_err(|error| error.to_string())?;
        let processors = Processors::of(&guest).await.map_err(|error| error.to_string())?;
        let build = Build::of(&guest, accelerator).ok();
        let prepared = tokio::task::spawn_blocking(move || prepare(&guest)).await.map_err(|error| error.to_string())?;
        let (mut capture, buffers) = prepared.map_err(|error| error.to_string())?;
        capture.around_pauses(Box::new(pauses)).await.map_err(|error| error.to_string())?;
        let has_passed = build.zip(self_tests).is_some_and(|(build, folder)| build.has_passed(&folder));
        let fastest_way = capture.set_way(if has_passed { PauseWay::Direct } else { PauseWay::Qmp });
        capture.set_way(PauseWay::Qmp);
        tracing::info!(?fastest_way, has_passed, "this QEMU can be paused");
        Ok(Started { capture, processors, buffers, fastest_way, version, devices, accelerator })
    };
    Done::Started(begun.await)
}

/// Blocks, for a large guest under KVM also for seconds.
fn prepare(guest: &Guest) -> Result<(Capture, Vec<EpochBuffer>), CaptureError> {
    let capture = Capture::start(guest, COPYING_THREADS)?;
    let buffers = (0..BUFFERS).map(|_| capture.buffer()).collect::<Result<_, _>>()?;
    Ok((capture, buffers))
}

pub async fn pass(mut capture: Capture, buffer: EpochBuffer) -> Done {
    let passed = capture.precopy(buffer).await;
    Done::Passed(passed.map(|(buffer, report)| (capture, buffer, report)).map_err(|error| error.to_string()))
}

/// Lets the guest stand still for a part of `blackout`.
pub async fn brake(mut capture: Capture, blackout: Duration) -> Done {
    let time = blackout / STANDING_PART;
    let braked = capture.brake(time).await.map(|()| time).map_err(|error| error.to_string());
    Done::Braked(capture, braked)
}

/// Copies written pages while the guest runs, so that there are few in the pause.
async fn copy_ahead(
    capture: &mut Capture,
    mut buffer: EpochBuffer,
    passes: usize,
) -> Result<EpochBuffer, CaptureError> {
    for _ in 0..passes {
        let report;
        (buffer, report) = capture.precopy(buffer).await?;
        if report.pages < PASS_PAGES_MIN {
            break;
        }
    }
    Ok(buffer)
}

/// Copies written pages while the guest mostly stands still; for how long it did.
async fn copy_standing(
    capture: &mut Capture,
    mut buffer: EpochBuffer,
    standing: Duration,
    running: Duration,
) -> Result<(EpochBuffer, Duration), CaptureError> {
    let (mut at, mut stood_still) = (PartlyDone::default(), Duration::ZERO);
    while !capture.tracker().is_over(at) {
        tokio::time::sleep(running).await;
        let report;
        (buffer, at, report) = capture.precopy_standing(buffer, at, standing).await?;
        stood_still += report.time;
    }
    tokio::time::sleep(running).await;
    Ok((buffer, stood_still))
}

/// Takes a checkpoint in a pause of about `blackout` at most. A guest that writes faster than its pages are copied stands still
/// several times before it, and runs less and less in between.
async fn take(
    capture: &mut Capture,
    mut buffer: EpochBuffer,
    blackout: Duration,
    at_stop: AtStop,
) -> Result<(Checkpoint, Duration), CaptureError> {
    let (mut standing, mut stood_still) = (blackout / STANDING_PART, Duration::ZERO);
    let mut running_parts = RUNNING_PARTS.into_iter();
    let mut running = Duration::ZERO;
    loop {
        let refused = match capture.checkpoint(buffer, Some(standing), Arc::clone(&at_stop)).await {
            Ok(checkpoint) => return Ok((checkpoint, stood_still)),
            Err(refused) => refused,
        };
        let (CaptureError::TooMuch { stood_still: lasted }, Some(epoch)) = (&refused.error, refused.epoch) else {
            return Err(refused.error);
        };
        match running_parts.next() {
            Some(part) => running = blackout / part,
            None => standing = (standing * 3 / 2).min(STANDING_MAX),
        }
        tracing::debug!(
            ?standing,
            ?running,
            ?lasted,
            "the guest writes faster than its pages are copied: it is slowed"
        );
        let standing_then;
        (buffer, standing_then) = copy_standing(capture, *epoch, standing, running).await?;
        stood_still += *lasted + standing_then;
    }
}

/// With so many passes before the pause.
pub async fn checkpoint(
    mut capture: Capture,
    buffer: EpochBuffer,
    epoch: Epoch,
    passes: usize,
    blackout: Duration,
    at_stop: AtStop,
) -> Done {
    let buffer = match copy_ahead(&mut capture, buffer, passes).await {
        Ok(buffer) => buffer,
        Err(error) => return Done::Captured(epoch, Err(error.to_string())),
    };
    reach(Step::ActiveBeforeStop);
    let taken = take(&mut capture, buffer, blackout, at_stop).await.map_err(|error| error.to_string());
    let captured = |(checkpoint, stood_still)| Captured { capture, checkpoint: Box::new(checkpoint), stood_still };
    Done::Captured(epoch, taken.map(captured))
}

/// Whether QEMU is gone, or about to be. The wait keeps the standby for a takeover, so it ends with the session.
pub async fn has_died(guest: &Guest, session_over: impl Future<Output = ()>) -> bool {
    tokio::select! {
        biased;
        exited = tokio::time::timeout(DYING_TIME_MAX, guest.exited()) => exited.is_ok(),
        () = session_over => false,
    }
}
