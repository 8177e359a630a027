//! What the capture's thread does: passes, and the pause. One owner, no lock; it blocks.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_failpoint::{Step, reach, takes};

use super::calls::Calls;
use super::capture::{
    Afterwards, AroundPause, AtStop, CaptureError, Checkpoint, EpochBuffer, NotTaken, PAUSE_TIME_MAX, PauseTimes,
};
use super::commands::Commands;
use super::control::{Control, PauseWay, Stop};
use super::ide;
use super::stream::check_state;
use crate::qmp::QmpError;
use crate::ram::{FaultCount, Found, PartlyDone, PassError, PassReport, RamTracker, Writes};

/// So long written pages are looked for before QEMU saves its devices, while all of it sleeps; the rest of a large memory is looked
/// through meanwhile.
const LOOK_FIRST_MAX: Duration = Duration::from_micros(600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Completeness {
    /// All written pages were handed out, or are still noted by the kernel.
    Whole,
    /// A pass or checkpoint did not come to its end.
    Lost,
}

#[derive(Debug)]
pub(super) struct Checkpointer {
    commands: Commands,
    /// `None`: this QEMU takes no direct calls.
    calls: Option<Calls>,
    way: PauseWay,
    tracker: Arc<RamTracker>,
    completeness: Completeness,
    /// QEMU's page faults right before the last thing that was done, which was a pass over the whole memory.
    before_pass: Option<FaultCount>,
    around: Option<Box<dyn AroundPause>>,
    /// A test compares the guest's memory with the standby's: see [`Step::ActiveLeavesGuestStopped`].
    stays_stopped: bool,
}

/// What a pause found, beside what it put into the buffer.
struct Taken {
    pause_pages: u32,
    looked: bool,
    times: PauseTimes,
    stopped_at: Instant,
}

/// What is asked of a pause.
struct Order<'a> {
    copying_max: Option<Duration>,
    at_stop: &'a AtStop,
    afterwards: Afterwards,
    before_pass: Option<FaultCount>,
}

fn scan_error(source: io::Error) -> PassError {
    PassError::Scan { source }
}

impl Checkpointer {
    pub(super) fn new(commands: Commands, calls: Option<Calls>, tracker: Arc<RamTracker>) -> Self {
        Self {
            commands,
            calls,
            way: PauseWay::Qmp,
            tracker,
            completeness: Completeness::Whole,
            before_pass: None,
            around: None,
            stays_stopped: false,
        }
    }

    /// Releases all that a later capture needs, except a connection that must stay open until this returns.
    pub(super) fn into_commands(self) -> Commands {
        self.commands
    }

    pub(super) fn set_way(&mut self, way: PauseWay) {
        self.way = way;
    }

    fn control(&mut self) -> &mut dyn Control {
        match (&mut self.calls, self.way) {
            (Some(calls), PauseWay::Direct) => calls,
            _ => &mut self.commands,
        }
    }

    /// Ends what the last pause has left open, and prepares the next one. The caller may have its checkpoint already.
    pub(super) fn be_ready(&mut self) -> Result<(), QmpError> {
        self.calls.iter_mut().try_for_each(Calls::be_ready)?;
        self.commands.forget()?;
        self.control().be_ready()
    }

    pub(super) fn set_around(&mut self, around: Box<dyn AroundPause>) {
        self.around = Some(around);
    }

    /// Runs `pause`, which must call [`Self::stop`].
    fn announced<T>(&mut self, pause: impl FnOnce(&mut Self) -> T) -> T {
        if self.stays_stopped {
            loop {
                std::thread::park();
            }
        }
        self.around.iter_mut().for_each(|around| around.before());
        let outcome = pause(self);
        self.around.iter_mut().for_each(|around| around.after());
        outcome
    }

    /// Returns when the order was given. Unless the outer result is an error, the guest must be resumed, also after an inner error.
    fn stop(&mut self) -> Result<(Instant, Result<(), CaptureError>), CaptureError> {
        self.be_ready()?;
        let start = Instant::now();
        self.control().begin_stop()?;
        self.around.iter_mut().for_each(|around| around.stopping());
        match self.control().end_stop(start + PAUSE_TIME_MAX) {
            Ok(Stop::Stopped) => Ok((start, Ok(()))),
            Ok(Stop::NotRunning) => Err(CaptureError::NotRunning { state: self.commands.run_state()? }),
            Err(error) => Ok((start, Err(error.into()))),
        }
    }

    /// What was handed out reached nobody.
    pub(super) fn lost(&mut self) {
        self.completeness = Completeness::Lost;
    }

    /// Returns the page faults before the last pass, if nothing has been done since.
    fn begin(&mut self) -> Result<Option<FaultCount>, CaptureError> {
        let before_pass = self.before_pass.take();
        match std::mem::replace(&mut self.completeness, Completeness::Lost) {
            Completeness::Whole => Ok(before_pass),
            Completeness::Lost => Err(CaptureError::Incomplete),
        }
    }

    pub(super) fn precopy(&mut self, epoch: &mut EpochBuffer) -> Result<PassReport, CaptureError> {
        self.begin()?;
        let before = self.tracker.now().map_err(scan_error)?;
        let report = self.tracker.copy_written(&mut epoch.pages)?;
        self.before_pass = Some(before);
        self.completeness = Completeness::Whole;
        Ok(report)
    }

    /// The same for a part of the memory, as much as goes while the guest stands still for about `time`.
    pub(super) fn precopy_standing(
        &mut self,
        epoch: &mut EpochBuffer,
        at: &mut PartlyDone,
        time: Duration,
    ) -> Result<PassReport, CaptureError> {
        self.begin()?;
        let report = self.standing(|checkpointer| {
            Ok(checkpointer.tracker.copy_written_until(&mut epoch.pages, at, Some(Instant::now() + time))?)
        })?;
        self.completeness = Completeness::Whole;
        Ok(report)
    }

    /// Lets the guest stand still for `time`.
    pub(super) fn brake(&mut self, time: Duration) -> Result<(), CaptureError> {
        self.standing(|_| {
            std::thread::sleep(time);
            Ok(())
        })
    }

    /// Stops the guest for as long as `work` takes.
    fn standing<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, CaptureError>) -> Result<T, CaptureError> {
        self.announced(|checkpointer| checkpointer.stop_for(work))
    }

    fn stop_for<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, CaptureError>) -> Result<T, CaptureError> {
        let (_, stopped) = self.stop()?;
        let done = stopped.and_then(|()| work(self));
        let running = self.control().resume();
        let done = done?;
        running?;
        Ok(done)
    }

    pub(super) fn checkpoint(
        &mut self,
        mut epoch: EpochBuffer,
        copying_max: Option<Duration>,
        at_stop: &AtStop,
        afterwards: Afterwards,
    ) -> Result<Checkpoint, NotTaken> {
        let order = |before_pass| Order { copying_max, at_stop, afterwards, before_pass };
        let taken = self.begin().and_then(|before_pass| {
            loop {
                match self.announced(|checkpointer| checkpointer.pause(&mut epoch, &order(before_pass))) {
                    Err(CaptureError::InIdeCommand) => std::thread::sleep(ide::RUN_TIME),
                    taken => return taken,
                }
            }
        });
        match taken {
            Ok(Taken { pause_pages, looked, times, stopped_at }) => {
                self.completeness = Completeness::Whole;
                Ok(Checkpoint { epoch, pause_pages, looked, times, stopped_at })
            }
            Err(error @ (CaptureError::Pass(_) | CaptureError::Incomplete)) => Err(NotTaken { error, epoch: None }),
            // Whatever else failed: each page that was written is in the buffer, or still noted by the kernel.
            Err(error) => {
                self.completeness = Completeness::Whole;
                Err(NotTaken { error, epoch: Some(Box::new(epoch)) })
            }
        }
    }

    fn pause(&mut self, epoch: &mut EpochBuffer, order: &Order<'_>) -> Result<Taken, CaptureError> {
        let (start, stopped) = self.stop()?;
        let taken = stopped.and_then(|()| self.take(epoch, order, start));
        let is_taken = matches!(taken, Ok(Some(_)));
        self.stays_stopped = is_taken && takes(Step::ActiveLeavesGuestStopped);
        let running = if self.stays_stopped || is_taken && order.afterwards == Afterwards::StaysStopped {
            self.control().stay().map(|()| Instant::now())
        } else {
            self.control().resume()
        };
        let (taken, running) = match (taken, running) {
            (Err(CaptureError::InIdeCommand), Err(error)) => return Err(error.into()),
            (taken, running) => (taken?, running?),
        };
        let stood_still = running - start;
        let mut taken = taken.ok_or(CaptureError::TooMuch { stood_still })?;
        taken.times.running = stood_still;
        // Nothing changes the file until the next pause.
        let memory = Arc::clone(self.tracker.memory());
        self.control().read_state(&memory, &mut epoch.device_state)?;
        check_state(&epoch.device_state)?;
        Ok(taken)
    }

    /// While the guest stands still. `None`: copying takes too long, and the epoch goes on.
    fn take(
        &mut self,
        epoch: &mut EpochBuffer,
        order: &Order<'_>,
        start: Instant,
    ) -> Result<Option<Taken>, CaptureError> {
        let mut times = PauseTimes { stopped: start.elapsed(), ..PauseTimes::default() };
        if !self.commands.can_be_saved()? {
            return Err(CaptureError::InIdeCommand);
        }
        let before = self.tracker.now().map_err(scan_error)?;
        let looked = self.may_have_written_since(order.before_pass)?;
        let deadline = order.copying_max.map(|time| Instant::now() + time);
        let look_first = order.copying_max.map_or(LOOK_FIRST_MAX, |time| time.min(LOOK_FIRST_MAX));
        let mut at = PartlyDone::default();
        let found = if looked { self.tracker.find_written(&mut at, look_first)? } else { Found::default() };
        let saved = self.control().begin_save(start + PAUSE_TIME_MAX);
        let copied = self.tracker.copy_found(&found, &mut epoch.pages).and_then(|pages| {
            if !looked {
                return Ok(pages);
            }
            Ok(pages + self.tracker.copy_written_until(&mut epoch.pages, &mut at, deadline)?.pages)
        });
        times.copied = start.elapsed();
        let is_whole = copied.is_ok() && (!looked || self.tracker.is_over(at));
        let mark_if = |case| if is_whole && order.afterwards == case { (order.at_stop)() } else { Ok(()) };
        let marked = mark_if(Afterwards::Runs);
        // In any case: `cont` comes by another connection, and must not overtake this.
        let saved = saved.and_then(|()| self.control().end_save());
        // A TPM can write to its disk until it is saved, and no write may follow the last epoch.
        let marked = marked.and_then(|()| mark_if(Afterwards::StaysStopped));
        times.devices_saved = start.elapsed();
        // First of all whether pages were lost.
        let mut pause_pages = copied?;
        marked.map_err(|source| CaptureError::AtStop { source })?;
        saved?;
        if !is_whole {
            return Ok(None);
        }
        reach(Step::ActiveDevicesSaved);
        if self.tracker.writes_since(before).map_err(scan_error)? == Writes::Possible {
            pause_pages += self.tracker.copy_written(&mut epoch.pages)?.pages;
        }
        self.tracker.tidy_up()?;
        times.last_pass = start.elapsed();
        Ok(Some(Taken { pause_pages, looked, times, stopped_at: start + times.stopped }))
    }

    /// If not, the pass that began at that instant found everything, and none is needed: it takes time by the memory's size.
    fn may_have_written_since(&self, before_pass: Option<FaultCount>) -> Result<bool, PassError> {
        let Some(before) = before_pass else { return Ok(true) };
        Ok(self.tracker.processors_writes_since(before).map_err(scan_error)? == Writes::Possible)
    }
}
