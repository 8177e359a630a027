//! Measures what Level 3 would cost, with real checkpoints that are encoded and then dropped (ADR 82).
//!
//! No frame waits, and the disks know of no epochs. The task is never aborted, and abandons no pass and no pause. So when it has
//! ended, nothing of it reads the written pages any more, and a real session can begin.

mod clients;
mod model;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use ev_checkpoint::{MemoryStream, ShipNotice, Shipper};
use ev_core::checkpoint::{Action, Epoch, Event};
use ev_core::time::Instant;
use ev_net::{Direction, OutputHold, Passing};
use ev_vm::Guest;
use ev_vm::checkpoint::AtStop;
use ev_wire::am::{AmAnswer, MeasureOrder, Measured};
use ev_wire::lease::boot_time;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;

use self::clients::Clients;
use self::model::{Model, SESSION, Sample, Tally};
use super::driver::{SOON, TICK_ON, TICK_SOON, TICK_WAITING};
use super::pauses::{DiskPauses, empty_caches};
use super::timer::Timer;
use super::work::{self, Captured, Done, EPOCH_DISK_BYTES, Pending, Started, Work};
use crate::checkpoint::stats::micros;
use crate::checkpoint::{DiskHandles, QUEUE_MAX};

/// A measurement ends when nobody has asked for it for this long.
const UNASKED_TIME_MAX: Duration = Duration::from_secs(10);
/// The first checkpoints are not counted, because their buffers and caches are new.
const WARM_UP: Duration = Duration::from_secs(2);
/// If the guest has sent fewer frames, imagined ones follow, at this interval and for this time.
const FRAMES_MIN: u64 = 20;
const IMAGINED_INTERVAL: Duration = Duration::from_millis(50);
const IMAGINED_TIME: Duration = Duration::from_secs(2);
const ENCODER_ENDED: &str = "the thread that encodes checkpoints has ended";

pub struct MeasureSpec {
    pub guest: Guest,
    pub disks: DiskHandles,
    pub hold: Arc<OutputHold>,
    pub blackout: Duration,
    pub self_tests: Option<std::path::PathBuf>,
    pub order: MeasureOrder,
}

#[derive(Default)]
struct Shared {
    /// The task ends at its next step when this is set.
    outcome: OnceLock<Result<Measured, String>>,
    asked_at: Mutex<Instant>,
    /// When the guest sent the frames of the present epoch.
    frames: Mutex<Sample<Instant>>,
    first_frame: Notify,
    clients: Mutex<Clients>,
}

fn locked<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    fn note_passing(&self, Passing { direction, connection }: Passing) {
        if let Some(connection) = connection {
            locked(&self.clients).note(boot_time(), direction, connection);
        }
        if direction == Direction::FromGuest {
            self.note_frame();
        }
    }

    fn note_frame(&self) {
        let mut frames = locked(&self.frames);
        frames.add(boot_time());
        if frames.count == 1 {
            self.first_frame.notify_one();
        }
    }

    fn check_wanted(&self) -> Result<(), String> {
        let is_asked_for = boot_time().since(*locked(&self.asked_at)) < UNASKED_TIME_MAX;
        if is_asked_for && self.outcome.get().is_none() { Ok(()) } else { Err("nobody waited for it".to_owned()) }
    }
}

/// One measurement. Dropping this ends it.
pub struct Measurement {
    shared: Arc<Shared>,
    task: Option<JoinHandle<()>>,
}

impl Measurement {
    pub fn start(spec: MeasureSpec) -> Self {
        tracing::info!(order = ?spec.order, "measuring what Level 3 would cost");
        let shared = Arc::new(Shared { asked_at: Mutex::new(boot_time()), ..Shared::default() });
        let (of_task, of_pumps) = (Arc::clone(&shared), Arc::clone(&shared));
        spec.hold.watch(Some(Box::new(move |frame| of_pumps.note_passing(frame))));
        let task = tokio::spawn(async move {
            let outcome = Box::pin(measure(&spec, &of_task)).await;
            spec.hold.watch(None);
            let outcome = of_task.outcome.get_or_init(|| outcome);
            tracing::info!(?outcome, "the measurement of Level 3 is over");
        });
        Self { shared, task: Some(task) }
    }

    pub fn is_under_way(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    /// True only once.
    pub fn has_just_ended(&mut self) -> bool {
        self.task.take_if(|task| task.is_finished()).is_some()
    }

    /// The measurement stays under way until its present checkpoint is complete. One that is over keeps its outcome.
    pub fn end(&self, why: &str) {
        self.shared.outcome.get_or_init(|| Err(why.to_owned()));
    }

    pub fn answer(&self) -> AmAnswer {
        *locked(&self.shared.asked_at) = boot_time();
        if self.is_under_way() {
            return AmAnswer::UnderWay;
        }
        match self.shared.outcome.get_or_init(|| Err("its task has failed".to_owned())) {
            Ok(measured) => AmAnswer::Measured(Box::new(measured.clone())),
            Err(why) => AmAnswer::Refused(format!("the measurement has ended early: {why}")),
        }
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        self.end("the guest has ended");
    }
}

async fn measure(spec: &MeasureSpec, shared: &Arc<Shared>) -> Result<Measured, String> {
    // The first pause would otherwise wait for all that the host has cached.
    let mut emptied = std::pin::pin!(empty_caches(&spec.disks));
    while tokio::time::timeout(TICK_ON, &mut emptied).await.is_err() {
        shared.check_wanted()?;
    }
    let mut run = Run::start(spec, shared).await?;
    run.period(WARM_UP, None).await?;
    let measured = run.period(Duration::from_secs(spec.order.seconds), None).await?;
    if measured.frames >= FRAMES_MIN {
        return Ok(measured);
    }
    let Measured { latency_median_us, latency_p99_us, wait_median_us, pause_median_us, lag_median_us, .. } =
        run.period(IMAGINED_TIME, Some(IMAGINED_INTERVAL)).await?;
    Ok(Measured {
        frames: 0,
        latency_median_us,
        latency_p99_us,
        wait_median_us,
        pause_median_us,
        lag_median_us,
        ..measured
    })
}

struct Run<'a> {
    spec: &'a MeasureSpec,
    shared: &'a Arc<Shared>,
    model: Model,
    work: Work,
    /// [`Self::disk_bytes`] at the last checkpoint.
    disk_bytes_before: u64,
    shipper: Shipper,
    shipped: mpsc::Receiver<(Instant, ShipNotice)>,
    timer: Timer,
}

impl<'a> Run<'a> {
    async fn start(spec: &'a MeasureSpec, shared: &'a Arc<Shared>) -> Result<Self, String> {
        // Frames are not held, so these pauses answer no flush early.
        let pauses = DiskPauses::new(spec.disks.clone(), Arc::clone(&spec.hold));
        let Done::Started(started) = work::start(spec.guest.clone(), pauses, spec.self_tests.clone()).await else {
            unreachable!("a start has no other outcome")
        };
        let Started { mut capture, processors, buffers, fastest_way, .. } = started?;
        capture.set_way(fastest_way);
        let pages = capture.tracker().memory().layout().pages();
        let (ship, mut notices) = mpsc::channel(QUEUE_MAX);
        let link = MemoryStream::discarding(spec.order.link_mbit_per_s);
        let shipper = Shipper::start(SESSION, pages, link, ship).map_err(|error| error.to_string())?;
        let (timed, shipped) = mpsc::channel(QUEUE_MAX);
        // A notice can come while the next checkpoint is taken.
        tokio::spawn(async move {
            while let Some(notice) = notices.recv().await {
                let _ = timed.send((boot_time(), notice)).await;
            }
        });
        let mut work = Work::new(SESSION, Vec::new());
        work.equip(capture, processors, buffers, fastest_way);
        let model = Model::new(boot_time(), Duration::from_micros(spec.order.round_trip_us));
        Ok(Self { spec, shared, model, work, disk_bytes_before: 0, shipper, shipped, timer: Timer::new() })
    }

    /// Takes checkpoints for this time, and until one of them has a result. `imagined`: the interval of frames that nobody sends.
    async fn period(&mut self, time: Duration, imagined: Option<Duration>) -> Result<Measured, String> {
        self.model.tally = Tally::default();
        let (start, counters) = (boot_time(), Arc::clone(self.shipper.counters()));
        let (pages, bytes, disk_bytes) = (counters.pages(), counters.bytes(), self.disk_bytes());
        let mut imagined_at = start;
        while boot_time().since(start) < time || !self.model.tally.has_result(imagined.is_some()) {
            self.shared.check_wanted()?;
            if imagined.is_some_and(|interval| boot_time().since(imagined_at) >= interval) {
                imagined_at = boot_time();
                self.shared.note_frame();
            }
            match self.model.actions.pop_front() {
                Some(Action::Capture { epoch }) => self.checkpoint(epoch).await?,
                Some(Action::Brake) => self.brake().await?,
                // All others concern the standby, the record or held frames.
                Some(_) => {}
                None => self.wait().await?,
            }
        }
        let time = boot_time().since(start);
        let rate = |before: u64, now: u64| now.saturating_sub(before).saturating_mul(1_000_000) / micros(time).max(1);
        Ok(Measured {
            pages_per_s: rate(pages, counters.pages()),
            bytes_per_s: rate(bytes, counters.bytes()),
            disk_bytes_per_s: rate(disk_bytes, self.disk_bytes()),
            ..self.model.tally.summary(time)
        })
    }

    fn disk_bytes(&self) -> u64 {
        self.spec.disks.iter().filter_map(|(_, disk)| disk.upgrade()).map(|disk| disk.report().write_bytes).sum()
    }

    /// Waits as the driver of Level 3 does, and tells the engine the same things.
    async fn wait(&mut self) -> Result<(), String> {
        let first_frame = locked(&self.shared.frames).values.first().copied();
        let tick =
            first_frame.map_or(TICK_ON, |at| if boot_time().since(at) < SOON { TICK_SOON } else { TICK_WAITING });
        tokio::select! {
            notice = self.shipped.recv() => match notice {
                Some((at, ShipNotice::Sent { buffer, .. })) => {
                    self.work.take_buffer_back(*buffer);
                    self.model.sent(at);
                }
                Some((_, ShipNotice::Failed { why, .. })) => return Err(why),
                _ => return Err(ENCODER_ENDED.to_owned()),
            },
            () = self.shared.first_frame.notified() => {}
            () = self.timer.sleep(tick) => {}
        }
        let has_frames = locked(&self.shared.frames).count > 0;
        let output_waits = has_frames || self.disk_bytes().saturating_sub(self.disk_bytes_before) >= EPOCH_DISK_BYTES;
        let rests = self.work.processors_rest();
        let would_rest = locked(&self.shared.clients).would_rest(boot_time(), rests);
        let waiting = locked(&self.shared.clients).would_wait(has_frames);
        self.model.tell(boot_time(), Event::Clients { waiting });
        self.model.tick(boot_time(), output_waits, would_rest);
        Ok(())
    }

    async fn checkpoint(&mut self, epoch: Epoch) -> Result<(), String> {
        self.work.want(Pending::Checkpoint(epoch));
        let (_, capture, buffer) = self.work.next().expect("there is a buffer for each unconfirmed checkpoint");
        self.disk_bytes_before = self.disk_bytes();
        let passes = self.work.passes_ahead(capture.tracker());
        let frames = Arc::new(Mutex::new(Sample::<Instant>::default()));
        let (of_epoch, shared) = (Arc::clone(&frames), Arc::clone(self.shared));
        let at_stop: AtStop = Arc::new(move || {
            *locked(&of_epoch) = std::mem::take(&mut *locked(&shared.frames));
            locked(&shared.clients).end_epoch(boot_time());
            Ok(())
        });
        let done = work::checkpoint(capture, buffer, epoch, passes, self.spec.blackout, at_stop).await;
        let Done::Captured(_, captured) = done else { unreachable!("a checkpoint has no other outcome") };
        let Captured { capture, checkpoint, stood_still } = captured?;
        let pages = checkpoint.epoch.pages.copies();
        self.work.captured(capture, pages);
        let frames = std::mem::take(&mut *locked(&frames));
        self.model.tally.stood_still += stood_still;
        self.model.tell(boot_time(), Event::Wrote { pages: u32::try_from(pages).unwrap_or(u32::MAX) });
        self.model.captured(boot_time(), epoch, checkpoint.times.running, frames);
        self.shipper.epoch(epoch, Box::new(checkpoint.epoch)).map_err(|_| ENCODER_ENDED.to_owned())
    }

    async fn brake(&mut self) -> Result<(), String> {
        let capture = self.work.lend_capture().expect("each step gives the capture back");
        let Done::Braked(capture, time) = work::brake(capture, self.spec.blackout).await else {
            unreachable!("a brake has no other outcome")
        };
        self.work.take_capture_back(capture);
        self.model.tally.stood_still += time?;
        self.model.tell(boot_time(), Event::Braked);
        Ok(())
    }
}
