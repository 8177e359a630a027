//! What the capture's thread does: passes, and the pause. One owner, no lock; it blocks.

use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_failpoint::{Step, reach, takes};
use serde_json::Value;

use super::capture::{
    Afterwards, AroundPause, AtStop, CaptureError, Checkpoint, EpochBuffer, NotTaken, PAUSE_TIME_MAX, PauseTimes,
};
use super::ide;
use super::saving::Saving;
use super::stream::{DEVICE_STATE_BYTES_MAX, StateError, check_state};
use crate::qmp::{Awaited, CommandId, DirectQmp, EventKind, QmpError, READ_TIME, run_state};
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
    /// Stops the guest and lets it go on.
    qmp: DirectQmp,
    /// A `stop` that QEMU has read, but for its last byte.
    ready_stop: Option<CommandId>,
    save: Saving,
    tracker: Arc<RamTracker>,
    completeness: Completeness,
    /// QEMU's page faults right before the last thing that was done, which was a pass over the whole memory.
    before_pass: Option<FaultCount>,
    around: Option<Box<dyn AroundPause>>,
    /// A test compares the guest's memory with the standby's: see [`Step::ActiveLeavesGuestStopped`].
    stays_stopped: bool,
    /// QEMU has not answered the last `cont` in time.
    is_cont_late: bool,
}

/// A connection on which QEMU still has to carry out a `cont`. QEMU forgets the queued commands of a connection that is closed, so the
/// guest would stay stopped.
#[derive(Debug)]
pub(super) struct LateCont {
    qmp: DirectQmp,
}

impl LateCont {
    /// Blocks until QEMU has carried it out, or has ended. QEMU answers in order, so the answer to a later command shows that.
    pub(super) fn wait(mut self) {
        let command = "query-status";
        let Ok(id) = self.qmp.write(command, &Value::Null) else { return };
        while matches!(self.qmp.answer(awaited_from_now(id, command), |_| {}), Err(QmpError::TimedOut { .. })) {}
    }
}

fn awaited_from_now(id: CommandId, command: &'static str) -> Awaited {
    Awaited { id, command, time_max: PAUSE_TIME_MAX, deadline: Instant::now() + PAUSE_TIME_MAX }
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
    pub(super) fn new(qmp: DirectQmp, save: DirectQmp, tracker: Arc<RamTracker>) -> Result<Self, QmpError> {
        let save = Saving::new(save, &tracker)?;
        Ok(Self {
            qmp,
            ready_stop: None,
            save,
            tracker,
            completeness: Completeness::Whole,
            before_pass: None,
            around: None,
            stays_stopped: false,
            is_cont_late: false,
        })
    }

    /// Releases all that a later capture needs, except a connection that must stay open.
    pub(super) fn end(self) -> Option<LateCont> {
        self.is_cont_late.then_some(LateCont { qmp: self.qmp })
    }

    /// Completes a `cont` that is written but for its last byte, and waits for the answer.
    fn resume(&mut self, cont: CommandId) -> Result<(), QmpError> {
        self.qmp.finish("cont")?;
        let running = self.qmp.answer(awaited_from_now(cont, "cont"), |_| {});
        self.is_cont_late = matches!(running, Err(QmpError::TimedOut { .. }));
        running.map(drop)
    }

    pub(super) fn set_around(&mut self, around: Box<dyn AroundPause>) {
        self.around = Some(around);
    }

    /// Runs `pause`, which must call [`Self::stopping`] when it has told QEMU to stop.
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

    fn stopping(&mut self) {
        self.around.iter_mut().for_each(|around| around.stopping());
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
        self.qmp.forget()?;
        let stop = self.most_of_stop()?;
        self.qmp.finish("stop")?;
        self.stopping();
        let mut heard_stop = false;
        let stopped =
            self.qmp.answer(awaited_from_now(stop, "stop"), |event| heard_stop |= event.kind == EventKind::Stop);
        if stopped.is_ok() && !heard_stop {
            return Err(self.not_running()?);
        }
        let done = stopped.map_err(CaptureError::from).and_then(|_| work(self));
        // In any case: also a `stop` that was not answered will be carried out, and this after it.
        let cont = self.qmp.write_most("cont", &Value::Null)?;
        let running = self.resume(cont);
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
        self.qmp.forget()?;
        self.save.be_ready()?;
        // While the guest still runs; `cont` is written likewise while QEMU carries out `stop`.
        let stop = self.most_of_stop()?;
        let start = Instant::now();
        let deadline = start + PAUSE_TIME_MAX;
        let awaited = |id, command, deadline| Awaited { id, command, time_max: PAUSE_TIME_MAX, deadline };
        let cont = self.qmp.finish_and_write_most("cont")?;
        self.stopping();
        // QEMU says so before it answers, and only if the guest ran.
        let mut heard_stop = false;
        let stopped =
            self.qmp.answer(awaited(stop, "stop", deadline), |event| heard_stop |= event.kind == EventKind::Stop);
        if stopped.is_ok() && !heard_stop {
            self.qmp.cancel("cont")?;
            return Err(self.not_running()?);
        }
        let taken = match stopped {
            Ok(_) => self.take(epoch, order, start),
            Err(error) => Err(error.into()),
        };
        let taken = match taken {
            Ok(Some(taken)) if takes(Step::ActiveLeavesGuestStopped) => {
                self.stays_stopped = true;
                return Ok(taken);
            }
            Ok(Some(mut taken)) if order.afterwards == Afterwards::StaysStopped => {
                self.qmp.cancel("cont")?;
                taken.times.running = start.elapsed();
                return Ok(taken);
            }
            other => other,
        };
        // In any case: also a `stop` that was not answered will be carried out, and this after it.
        let running = self.resume(cont);
        let taken = match taken {
            Err(again @ CaptureError::InIdeCommand) => running.map_err(CaptureError::from).and(Err(again)),
            taken => taken.and_then(|taken| Ok(running.map(|()| taken)?)),
        }?;
        let stood_still = start.elapsed();
        let mut taken = taken.ok_or(CaptureError::TooMuch { stood_still })?;
        taken.times.running = stood_still;
        self.save.be_ready()?;
        self.ready_stop = Some(self.qmp.write_most("stop", &Value::Null)?);
        Ok(taken)
    }

    fn most_of_stop(&mut self) -> Result<CommandId, QmpError> {
        if let Some(ready) = self.ready_stop.take() {
            return Ok(ready);
        }
        let stop = self.qmp.write_most("stop", &Value::Null)?;
        std::thread::sleep(READ_TIME);
        Ok(stop)
    }

    /// Why there was nothing to stop.
    fn not_running(&mut self) -> Result<CaptureError, CaptureError> {
        let status = self.qmp.run("query-status", Value::Null, PAUSE_TIME_MAX)?;
        let name = status.get("status").and_then(Value::as_str).ok_or(QmpError::Protocol)?;
        Ok(CaptureError::NotRunning { state: run_state(name) })
    }

    /// While the guest stands still. `None`: copying takes too long, and the epoch goes on.
    fn take(
        &mut self,
        epoch: &mut EpochBuffer,
        order: &Order<'_>,
        start: Instant,
    ) -> Result<Option<Taken>, CaptureError> {
        let mut times = PauseTimes { stopped: start.elapsed(), ..PauseTimes::default() };
        if !self.save.is_safe()? {
            return Err(CaptureError::InIdeCommand);
        }
        let before = self.tracker.now().map_err(scan_error)?;
        let looked = self.may_have_written_since(order.before_pass)?;
        let deadline = order.copying_max.map(|time| Instant::now() + time);
        let look_first = order.copying_max.map_or(LOOK_FIRST_MAX, |time| time.min(LOOK_FIRST_MAX));
        let mut at = PartlyDone::default();
        let found = if looked { self.tracker.find_written(&mut at, look_first)? } else { Found::default() };
        let saved = self.save.begin(start + PAUSE_TIME_MAX);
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
        let saved = saved.and_then(|saved| self.save.end(saved));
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
        self.read_state(&mut epoch.device_state)?;
        times.last_pass = start.elapsed();
        Ok(Some(Taken { pause_pages, looked, times, stopped_at: start + times.stopped }))
    }

    /// If not, the pass that began at that instant found everything, and none is needed: it takes time by the memory's size.
    fn may_have_written_since(&self, before_pass: Option<FaultCount>) -> Result<bool, PassError> {
        let Some(before) = before_pass else { return Ok(true) };
        Ok(self.tracker.processors_writes_since(before).map_err(scan_error)? == Writes::Possible)
    }

    fn read_state(&self, into: &mut Vec<u8>) -> Result<(), CaptureError> {
        let read_error = |source| CaptureError::ReadState { source };
        let file = self.tracker.memory().state_file();
        let length = file.metadata().map_err(read_error)?.len();
        let bytes = usize::try_from(length).unwrap_or(usize::MAX);
        if bytes > DEVICE_STATE_BYTES_MAX {
            return Err(StateError::TooLong { bytes }.into());
        }
        into.resize(bytes, 0);
        file.read_exact_at(into, 0).map_err(read_error)?;
        Ok(check_state(into)?)
    }
}

/// How long QEMU may take to answer a new connection.
pub(super) const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);
