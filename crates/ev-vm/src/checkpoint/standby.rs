//! A second QEMU that waits, without using any processor time, to continue a guest from a checkpoint.
//!
//! ```text
//!   prepare ──────► waiting ──────────────► loading ─────────────► running
//!    started with    │ memory is written     │ device state sent    QEMU says "completed", cont
//!    -S -incoming    │ from outside          │
//!    defer, listens  └── dropped, killed     └── refused: QEMU ends, its log says why
//! ```

use std::io;
use std::time::{Duration, Instant};

use ev_failpoint::{Step, reach};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::timeout;

use super::stream::{IncomingStream, StateError, incoming_stream};
use crate::accelerator::Accelerator;
use crate::guest::{Guest, StartError};
use crate::process::Exit;
use crate::qemu::Qemu;
use crate::qmp::{Event, EventKind, Qmp, QmpError};
use crate::ram::{GuestMemory, TrackError};
use crate::socket::connect_to_qemu;
use crate::spec::{GuestSpec, INCOMING_SOCKET, StartState};

/// How long the loading of a device state may take.
pub const LOAD_TIME_MAX: Duration = Duration::from_secs(10);

/// Why no QEMU waits.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum PrepareError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Track(#[from] TrackError),
    #[error(transparent)]
    Qmp(#[from] QmpError),
}

/// Why a guest could not be continued. It must not be tried again with the same QEMU.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum RestoreError {
    #[error(transparent)]
    State(#[from] StateError),
    #[error("could not send the device state to the waiting QEMU: {source}; it said: {log}")]
    Send { source: io::Error, log: String },
    #[error("QEMU did not take the device state and ended ({exit}); it said: {log}; are both hosts' QEMU the same?")]
    Ended { exit: Exit, log: String },
    #[error("QEMU did not take the device state; it said: {log}; are both hosts' QEMU the same?")]
    Refused { log: String },
    #[error("QEMU did not load the device state within {} s; it said: {log}", LOAD_TIME_MAX.as_secs())]
    TimedOut { log: String },
    #[error(transparent)]
    Qmp(#[from] QmpError),
}

/// How long a continuation took, each from its beginning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct ResumeTimes {
    pub sent: Duration,
    pub loaded: Duration,
    pub running: Duration,
}

/// A waiting QEMU.
#[derive(Debug)]
pub struct Standby {
    loader: Loader,
    memory: GuestMemory,
}

/// Loads a guest into a waiting QEMU.
#[derive(Debug, Clone)]
pub struct Loader {
    guest: Guest,
    qmp: Qmp,
    machine: String,
    variables: Option<Vec<u8>>,
}

impl Loader {
    /// See [`Standby::set_variables`].
    pub fn set_variables(&mut self, mut variables: Vec<u8>) {
        let part = u64::try_from(variables.len()).map(ev_types::vm::variables_part);
        variables.truncate(part.ok().and_then(|part| part.try_into().ok()).unwrap_or(usize::MAX));
        self.variables = Some(variables);
    }

    /// Loads the device state, and leaves the guest stopped. A QEMU can do that only once.
    ///
    /// # Errors
    /// QEMU may have ended, or must be ended.
    pub async fn load(&self, device_state: &[u8]) -> Result<ResumeTimes, RestoreError> {
        let start = Instant::now();
        let stream = incoming_stream(&self.machine, device_state, self.variables.as_deref())?;
        let sent = load(&self.guest, &self.qmp, stream).await? - start;
        Ok(ResumeTimes { sent, loaded: start.elapsed(), running: Duration::ZERO })
    }
}

impl Standby {
    /// Starts one for the guest of `spec`, whose memory must be [`crate::Memory::Tracked`]; it waits whatever the
    /// spec's start state says.
    ///
    /// # Errors
    /// QEMU does not start, or its memory can't be tracked. None is left running then.
    pub async fn prepare(qemu: &Qemu, accelerator: &Accelerator, spec: &GuestSpec) -> Result<Self, PrepareError> {
        let mut spec = spec.clone();
        spec.start = StartState::Waiting;
        let guest = Guest::start(qemu, accelerator, &spec).await?;
        let listening = async { Ok((GuestMemory::of_process(guest.pid())?, listen(&guest).await?)) };
        match listening.await {
            Ok((memory, qmp)) => {
                Ok(Self { loader: Loader { guest, qmp, machine: spec.machine_type(), variables: None }, memory })
            }
            Err(error) => {
                if let Err(kill) = guest.kill() {
                    tracing::error!(pid = guest.pid(), %kill, "could not end a half-prepared QEMU; end it by hand");
                }
                Err(error)
            }
        }
    }

    /// Its memory, to be brought to the checkpoint's before [`Self::resume`].
    #[must_use]
    pub fn memory(&self) -> &GuestMemory {
        &self.memory
    }

    /// The QEMU that waits.
    #[must_use]
    pub fn guest(&self) -> &Guest {
        &self.loader.guest
    }

    /// (UEFI) Gives it the content of the firmware disk at the checkpoint. QEMU has read that disk once, at its start.
    pub fn set_variables(&mut self, variables: Vec<u8>) {
        self.loader.set_variables(variables);
    }

    /// Loads the device state and lets the guest run.
    ///
    /// # Errors
    /// The guest does not run; QEMU may have ended, or must be ended.
    pub async fn resume(self, device_state: &[u8]) -> Result<(Guest, ResumeTimes), RestoreError> {
        let times = self.loader.load(device_state).await?;
        self.run(times).await
    }

    /// For the first half of [`Self::resume`].
    #[must_use]
    pub fn loader(&self) -> Loader {
        self.loader.clone()
    }

    /// The second half: lets the guest run. `times` are those of [`Loader::load`].
    ///
    /// # Errors
    /// As of [`Self::resume`].
    pub async fn run(self, times: ResumeTimes) -> Result<(Guest, ResumeTimes), RestoreError> {
        let start = Instant::now();
        reach(Step::TakeoverLoaded);
        self.loader.qmp.cont().await?;
        Ok((self.loader.guest, ResumeTimes { running: times.loaded + start.elapsed(), ..times }))
    }
}

/// Lets a QEMU that was started with `-incoming defer` listen for a device state.
pub(super) async fn listen(guest: &Guest) -> Result<Qmp, QmpError> {
    let qmp = guest.qmp().await?;
    let events = json!({ "capabilities": [{ "capability": "events", "state": true }] });
    qmp.execute("migrate-set-capabilities", events).await?;
    qmp.execute("migrate-incoming", json!({ "uri": format!("unix:{INCOMING_SOCKET}") })).await?;
    Ok(qmp)
}

/// Has a QEMU that listens load a device state. Returns when the state had been sent.
pub(super) async fn load(guest: &Guest, qmp: &Qmp, stream: IncomingStream<'_>) -> Result<Instant, RestoreError> {
    let mut events = qmp.events();
    send(guest, stream).await?;
    let sent = Instant::now();
    match timeout(LOAD_TIME_MAX, loaded(&mut events)).await {
        Ok(Loaded::Completed) => Ok(sent),
        Ok(Loaded::Failed) => Err(RestoreError::Refused { log: guest.log_tail() }),
        Ok(Loaded::Closed) => Err(RestoreError::Ended { exit: guest.exited().await, log: guest.log_tail() }),
        Err(_) => Err(RestoreError::TimedOut { log: guest.log_tail() }),
    }
}

async fn send(guest: &Guest, IncomingStream { head, sections, tail }: IncomingStream<'_>) -> Result<(), RestoreError> {
    let write = async {
        let mut stream = UnixStream::from_std(connect_to_qemu(&guest.paths().incoming())?)?;
        stream.write_all(&head).await?;
        stream.write_all(sections).await?;
        stream.write_all(&tail).await?;
        stream.shutdown().await
    };
    let sent = timeout(LOAD_TIME_MAX, write).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    match sent {
        Ok(()) => Ok(()),
        // It refused what came before; its own words say more.
        Err(error) if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) => Ok(()),
        Err(source) => Err(RestoreError::Send { source, log: guest.log_tail() }),
    }
}

enum Loaded {
    Completed,
    Failed,
    Closed,
}

async fn loaded(events: &mut broadcast::Receiver<Event>) -> Loaded {
    loop {
        match events.recv().await {
            Ok(Event { kind: EventKind::Other(name), data }) if name == "MIGRATION" => {
                match data.get("status").and_then(Value::as_str) {
                    Some("completed") => return Loaded::Completed,
                    Some("failed") => return Loaded::Failed,
                    Some(_) | None => {}
                }
            }
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return Loaded::Closed,
        }
    }
}
