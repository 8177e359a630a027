//! A pause by QMP: `stop`, `xen-save-devices-state` and `cont`. Each lies ready in QEMU, but for its last byte, before it is needed.

use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::capture::{CaptureError, PAUSE_TIME_MAX};
use super::control::{Control, Stop};
use super::ide::Channels;
use super::short_state::set_length;
use super::stream::{DEVICE_STATE_BYTES_MAX, StateError};
use crate::guest::Guest;
use crate::qmp::{Awaited, CommandId, DirectQmp, EventKind, QmpError, READ_TIME, RunState, run_state};
use crate::ram::GuestMemory;

const SAVE: &str = "xen-save-devices-state";
/// How long QEMU may take to answer a new connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Commands {
    /// Stops the guest and lets it continue.
    qmp: DirectQmp,
    stop: Option<CommandId>,
    cont: Option<CommandId>,
    /// QEMU has not answered the last `cont` in time.
    is_cont_late: bool,
    /// A connection of its own, as QEMU carries out the commands of one connection in order.
    save_qmp: DirectQmp,
    save_arguments: Value,
    save: Option<CommandId>,
    saving: Option<Awaited>,
    ide: Option<Channels>,
}

fn awaited(id: CommandId, command: &'static str, deadline: Instant) -> Awaited {
    Awaited { id, command, time_max: PAUSE_TIME_MAX, deadline }
}

impl Commands {
    pub(super) fn connect(guest: &Guest, memory: &GuestMemory) -> Result<Self, QmpError> {
        let qmp = DirectQmp::connect(&guest.paths().checkpoint_qmp(), CONNECT_TIME_MAX)?;
        let mut save_qmp = DirectQmp::connect(&guest.paths().save_qmp(), CONNECT_TIME_MAX)?;
        Ok(Self {
            qmp,
            stop: None,
            cont: None,
            is_cont_late: false,
            ide: Channels::of(&mut save_qmp)?,
            save_qmp,
            save_arguments: json!({ "filename": memory.state_path(), "live": false }),
            save: None,
            saving: None,
        })
    }

    /// Drops events, and answers that came too late.
    pub(super) fn forget(&mut self) -> Result<(), QmpError> {
        self.qmp.forget()?;
        self.save_qmp.forget()
    }

    /// Whether the devices of the stopped guest can be saved without harm. If not, the guest must run a little longer.
    pub(super) fn can_be_saved(&mut self) -> Result<bool, QmpError> {
        self.ide.as_mut().map_or(Ok(true), |ide| ide.can_be_saved(&mut self.save_qmp))
    }

    pub(super) fn run_state(&mut self) -> Result<RunState, QmpError> {
        if self.stop.take().is_some() {
            self.qmp.cancel("stop")?;
        }
        let status = self.qmp.run("query-status", Value::Null, PAUSE_TIME_MAX)?;
        status.get("status").and_then(Value::as_str).map(run_state).ok_or(QmpError::Protocol)
    }

    /// Blocks until QEMU has carried out a `cont` that was late, or has ended. QEMU forgets the queued commands of a connection that
    /// is closed, so the guest would stay stopped. It answers in order, so the answer to a later command is enough.
    pub(super) fn end(self) {
        let Self { mut qmp, stop, is_cont_late, save_qmp, .. } = self;
        // A later capture needs it.
        drop(save_qmp);
        if !is_cont_late || stop.is_some_and(|_| qmp.cancel("stop").is_err()) {
            return;
        }
        let command = "query-status";
        let Ok(id) = qmp.write(command, &Value::Null) else { return };
        let mut answer = || qmp.answer(awaited(id, command, Instant::now() + PAUSE_TIME_MAX), |_| {});
        while matches!(answer(), Err(QmpError::TimedOut { .. })) {}
    }

    fn write_most_of_save(&mut self) -> Result<CommandId, QmpError> {
        self.save.take().map_or_else(|| self.save_qmp.write_most(SAVE, &self.save_arguments), Ok)
    }
}

impl Control for Commands {
    fn be_ready(&mut self) -> Result<(), QmpError> {
        self.forget()?;
        // With IDE, other commands come first.
        if self.ide.is_none() {
            self.save = Some(self.write_most_of_save()?);
        }
        if self.stop.is_none() {
            self.stop = Some(self.qmp.write_most("stop", &Value::Null)?);
            std::thread::sleep(READ_TIME);
        }
        Ok(())
    }

    fn begin_stop(&mut self) -> Result<(), QmpError> {
        // QEMU reads `cont` while it carries out `stop`.
        self.cont = Some(self.qmp.finish_and_write_most("cont")?);
        Ok(())
    }

    fn end_stop(&mut self, deadline: Instant) -> Result<Stop, QmpError> {
        let stop = self.stop.take().expect("it was made ready");
        // QEMU says so before it answers, and only if the guest ran.
        let mut heard_stop = false;
        self.qmp.answer(awaited(stop, "stop", deadline), |event| heard_stop |= event.kind == EventKind::Stop)?;
        if heard_stop { Ok(Stop::Stopped) } else { self.stay().map(|()| Stop::NotRunning) }
    }

    /// The guest must stand still: QEMU would let it continue by itself afterwards if it had to stop it for this.
    fn begin_save(&mut self, deadline: Instant) -> Result<(), QmpError> {
        let id = self.write_most_of_save()?;
        self.save_qmp.finish(SAVE)?;
        self.saving = Some(awaited(id, SAVE, deadline));
        Ok(())
    }

    fn end_save(&mut self) -> Result<(), QmpError> {
        self.save_qmp.answer(self.saving.take().expect("it was begun"), |_| {}).map(drop)
    }

    fn resume(&mut self) -> Result<Instant, QmpError> {
        let cont = self.cont.take().expect("it follows a stop");
        self.qmp.finish("cont")?;
        let running = self.qmp.answer(awaited(cont, "cont", Instant::now() + PAUSE_TIME_MAX), |_| {});
        self.is_cont_late = matches!(running, Err(QmpError::TimedOut { .. }));
        running.map(|_| Instant::now())
    }

    fn stay(&mut self) -> Result<(), QmpError> {
        self.cont.take().map_or(Ok(()), |_| self.qmp.cancel("cont"))
    }

    fn read_state(&self, memory: &GuestMemory, into: &mut Vec<u8>) -> Result<(), CaptureError> {
        let read_error = |source| CaptureError::ReadState { source };
        let length = memory.state_file().metadata().map_err(read_error)?.len();
        let bytes = usize::try_from(length).unwrap_or(usize::MAX);
        if bytes > DEVICE_STATE_BYTES_MAX {
            return Err(StateError::TooLong { bytes }.into());
        }
        set_length(into, bytes);
        memory.state_file().read_exact_at(into, 0).map_err(read_error)
    }
}
