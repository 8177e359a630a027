//! What the AM tells a disk about the guest's pauses. `ev_engines::mirror::pause` has the rules.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Instant;

use super::handle::{CommandError, Disk};
use super::thread::Command;

/// Called on the disk's thread, with whether the flushes have succeeded. It must not block.
pub type WhenDurable = Box<dyn FnOnce(bool) + Send>;

/// One step of a pause.
pub enum PauseStep {
    Settle { flush: bool, ready: SyncSender<Withheld> },
    Barrier,
    Stop,
    Resume,
    WhenDurable(WhenDurable),
}

/// Whether answers wait for [`Disk::guest_stops`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Withheld {
    Nothing,
    Answers,
}

/// A disk that is finishing the guest's requests.
#[derive(Debug)]
#[must_use]
pub struct Settling(Receiver<Withheld>);

impl Settling {
    /// Waits until no request is under way, or until `deadline`. The pause can begin in either case.
    #[must_use]
    pub fn wait(self, deadline: Instant) -> Withheld {
        self.0.recv_timeout(deadline.saturating_duration_since(Instant::now())).unwrap_or(Withheld::Answers)
    }
}

impl Disk {
    /// Prepares a pause: the disk finishes the guest's requests, and withholds their answers. With `flush` it also flushes both
    /// replicas. [`Self::guest_resumes`] must follow.
    pub fn settle(&self, flush: bool) -> Result<Settling, CommandError> {
        let (ready, answer) = sync_channel(1);
        self.send(Command::Pause(PauseStep::Settle { flush, ready }))?;
        Ok(Settling(answer))
    }

    /// Begins a flush of both replicas, for which the later writes of all disks wait. [`Self::when_durable`] tells of its end.
    pub fn flush_before_writes(&self) -> Result<(), CommandError> {
        self.send(Command::Pause(PauseStep::Barrier))
    }

    /// Sends the withheld answers, and answers flushes before they are done. The guest's frames must be held until
    /// [`Self::when_durable`] has called back.
    pub fn guest_stops(&self) -> Result<(), CommandError> {
        self.send(Command::Pause(PauseStep::Stop))
    }

    /// Answers all requests as usual again.
    pub fn guest_resumes(&self) -> Result<(), CommandError> {
        self.send(Command::Pause(PauseStep::Resume))
    }

    /// Calls back when all flushes that were answered early are done on this host.
    pub fn when_durable(&self, then: WhenDurable) -> Result<(), CommandError> {
        self.send(Command::Pause(PauseStep::WhenDurable(then)))
    }
}
