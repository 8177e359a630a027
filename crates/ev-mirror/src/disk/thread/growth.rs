//! Makes the disk larger while it is used.
//!
//! Other threads extend the replica and replace the metadata, because storage can take seconds, or hang. The engine keeps all that is under way. The link
//! ends, and the next one comes when the partner has the same size. It continues where the last one ended, without a copy.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ev_failpoint::{Step, reach};

use super::super::grow::{self, GrowError};
use super::Thread;
use super::engine::Told;
use crate::metadata::{MetadataFile, UpdateError};

/// After a failure, the replica is used with its old size for this time.
const RETRY: Duration = Duration::from_secs(10);

pub struct Growth {
    /// The size in the newest record.
    wanted_bytes: u64,
    stage: Stage,
    /// The size that new clients get. The handle reads it.
    served_bytes: Arc<AtomicU64>,
}

enum Stage {
    Idle { until: Instant },
    Extending { size_bytes: u64, thread: JoinHandle<Result<(), GrowError>> },
    Extended { size_bytes: u64 },
    Replacing { size_bytes: u64, outcome: Receiver<(MetadataFile, Result<(), UpdateError>)> },
}

impl Growth {
    pub fn new(size_bytes: u64, wanted_bytes: u64, served_bytes: Arc<AtomicU64>) -> Self {
        served_bytes.store(size_bytes, Ordering::Relaxed);
        Self { wanted_bytes, stage: Stage::Idle { until: Instant::now() }, served_bytes }
    }

    pub fn want(&mut self, size_bytes: u64) {
        self.wanted_bytes = self.wanted_bytes.max(size_bytes);
    }
}

impl Thread {
    /// Takes the next step. To be called in each round.
    pub fn tend_growth(&mut self) -> io::Result<()> {
        if self.metadata.are_suspended() {
            self.rest.stir();
            self.take_metadata_back()?;
        }
        if self.growth.wanted_bytes <= self.spec.size_bytes || self.ending {
            return Ok(());
        }
        self.rest.stir();
        if self.engine.local().is_failed() {
            // The guest uses the partner's replica, and needs a link to it. These files grow when they are opened again.
            self.take_size(self.growth.wanted_bytes);
            return Ok(());
        }
        let next = match std::mem::replace(&mut self.growth.stage, Stage::Idle { until: Instant::now() }) {
            Stage::Idle { until } if Instant::now() >= until => self.begin_to_extend(),
            Stage::Extending { size_bytes, thread } if thread.is_finished() => match thread.join() {
                Ok(extended) => extended.map(|()| Stage::Extended { size_bytes }).map_err(|error| error.to_string()),
                Err(_) => Err("the thread that makes the replica larger has ended".to_owned()),
            },
            other => Ok(other),
        };
        let next = match next {
            Ok(Stage::Extended { size_bytes }) if !self.metadata.are_under_way() => self.lend_metadata(size_bytes),
            other => other,
        };
        self.enter(next);
        Ok(())
    }

    fn enter(&mut self, next: Result<Stage, String>) {
        self.growth.stage = next.unwrap_or_else(|why| {
            self.trouble(why);
            Stage::Idle { until: Instant::now() + RETRY }
        });
    }

    fn begin_to_extend(&self) -> Result<Stage, String> {
        let (spec, size_bytes) = (self.spec.clone(), self.growth.wanted_bytes);
        let thread = in_thread(move || grow::extend(&spec, size_bytes))?;
        Ok(Stage::Extending { size_bytes, thread })
    }

    /// The engine's writes to the metadata wait meanwhile. If the storage hangs, their time runs out as usual.
    fn lend_metadata(&mut self, size_bytes: u64) -> Result<Stage, String> {
        let mut metadata = self.store.lend_metadata().map_err(|error| format!("the metadata can't grow: {error}"))?;
        let ((sender, outcome), wake) = (sync_channel(1), Arc::clone(&self.wake));
        let started = in_thread(move || {
            let grown = metadata.grow(size_bytes);
            // The disk's thread may have ended.
            let _ = sender.send((metadata, grown));
            let _ = rustix::io::write(&*wake, &1_u64.to_ne_bytes());
        });
        started.inspect_err(|_| self.store.take_back(None))?;
        self.metadata.suspend();
        Ok(Stage::Replacing { size_bytes, outcome })
    }

    fn take_metadata_back(&mut self) -> io::Result<()> {
        let Stage::Replacing { size_bytes, outcome } = &self.growth.stage else { return Ok(()) };
        let (size_bytes, (metadata, grown)) = match outcome.try_recv() {
            Ok(outcome) => (*size_bytes, outcome),
            Err(TryRecvError::Empty) => return Ok(()),
            // Nobody knows which of the two files counts.
            Err(TryRecvError::Disconnected) => return Err(io::Error::other("the metadata's growth has broken off")),
        };
        self.store.take_back(Some(metadata));
        if self.store.size_bytes() == size_bytes {
            reach(Step::ReplicaGrown);
            if grown.is_err() {
                // Marks in the new file may not survive a power cut.
                self.tell(Told::SuperblockStored { ok: false });
            }
            if self.spec.size_bytes < size_bytes {
                self.take_size(size_bytes);
            }
        }
        self.enter(grown.map(|()| Stage::Idle { until: Instant::now() }).map_err(|error| error.to_string()));
        self.metadata.resume().into_iter().try_for_each(|action| self.perform(action))
    }

    fn take_size(&mut self, size_bytes: u64) {
        tracing::info!(disk = %self.spec.disk, size_bytes, "the disk has grown");
        self.drop_link();
        self.spec.size_bytes = size_bytes;
        self.tell(Told::Grown { size_bytes });
        // An NBD client learns the size only when it connects.
        self.turn_out_all();
        self.growth.served_bytes.store(size_bytes, Ordering::Relaxed);
    }
}

fn in_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<JoinHandle<T>, String> {
    let thread = std::thread::Builder::new().name("grow".to_owned()).spawn(work);
    thread.map_err(|error| format!("no thread makes the replica larger: {error}"))
}
