//! Takes what is to be written, without ever making a request wait.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use jiff::Timestamp;

use crate::failures::{Failures, MERGED_FOR};
use crate::file::Writer;
use crate::{DONE, Deed};

/// Most deeds that wait to be written. The trail says how many more there were.
const WAITING_MAX: usize = 4_096;
/// A power failure can cost the records of this time.
const SYNC_EVERY: Duration = Duration::from_secs(1);
/// Between two attempts to open a trail that can't be used.
const AGAIN: Duration = Duration::from_secs(10);

/// The newest line.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Mark {
    pub number: u64,
    pub hash: String,
}

#[derive(Debug, Default)]
struct Shared {
    mark: Mark,
    /// Why nothing can be written, if so.
    trouble: Option<String>,
    lost: u64,
}

/// One per host. It ends when it is dropped, after all has been written.
pub struct Trail {
    folder: PathBuf,
    deeds: SyncSender<Deed>,
    shared: Arc<Mutex<Shared>>,
}

impl Trail {
    /// `copies` gets each deed that was written, with its number, as long as it has room.
    ///
    /// # Errors
    /// The system starts no thread.
    pub fn start(folder: &Path, copies: Option<SyncSender<(u64, Deed)>>) -> io::Result<Self> {
        let (deeds, waiting) = sync_channel(WAITING_MAX);
        let shared = Arc::default();
        let task = Task {
            folder: folder.to_owned(),
            writer: None,
            shared: Arc::clone(&shared),
            failures: Failures::default(),
            copies,
        };
        std::thread::Builder::new().name("audit".to_owned()).spawn(move || task.run(&waiting))?;
        Ok(Self { folder: folder.to_owned(), deeds, shared })
    }

    pub fn note(&self, deed: Deed) {
        match self.deeds.try_send(deed.cut()) {
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => lock(&self.shared).lost += 1,
        }
    }

    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The newest line that a power failure can't take away.
    #[must_use]
    pub fn mark(&self) -> Mark {
        lock(&self.shared).mark.clone()
    }

    /// Why nothing can be written, if so.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        lock(&self.shared).trouble.clone()
    }
}

fn lock(shared: &Mutex<Shared>) -> std::sync::MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Task {
    folder: PathBuf,
    writer: Option<Writer>,
    shared: Arc<Mutex<Shared>>,
    failures: Failures,
    copies: Option<SyncSender<(u64, Deed)>>,
}

impl Task {
    fn run(mut self, waiting: &Receiver<Deed>) {
        let mut synced = Instant::now();
        loop {
            match waiting.recv_timeout(SYNC_EVERY) {
                Ok(deed) if deed.outcome != DONE => self.failed(deed),
                Ok(deed) => self.write(deed),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return self.write_merged(Duration::ZERO),
            }
            self.write_merged(MERGED_FOR);
            if synced.elapsed() >= SYNC_EVERY {
                self.sync();
                synced = Instant::now();
            }
        }
    }

    fn sync(&self) {
        let Some(writer) = &self.writer else { return };
        if writer.number != lock(&self.shared).mark.number && writer.sync().is_ok() {
            lock(&self.shared).mark = Mark { number: writer.number, hash: writer.hash.clone() };
        }
    }

    fn failed(&mut self, deed: Deed) {
        if let Some(deed) = self.failures.note(Instant::now(), deed) {
            self.write(deed);
        }
    }

    fn write_merged(&mut self, after: Duration) {
        for deed in self.failures.due(Instant::now(), after) {
            self.write(deed);
        }
    }

    /// Tries again until the disk takes it. What comes meanwhile waits, up to a limit.
    fn write(&mut self, deed: Deed) {
        let lost = std::mem::take(&mut lock(&self.shared).lost);
        let missing = (lost > 0).then(|| Deed {
            time: Timestamp::now(),
            by: String::new(),
            from: None,
            action: "Missing".to_owned(),
            object: String::new(),
            outcome: format!("{lost} records could not be written"),
            refused: false,
            more: None,
        });
        for deed in missing.into_iter().chain([deed]) {
            while let Err(error) = self.append(&deed) {
                let text = format!("the audit trail in {} can't be written: {error}", self.folder.display());
                if lock(&self.shared).trouble.replace(text.clone()).is_none() {
                    tracing::error!("{text}. Requests are carried out all the same");
                }
                // To open it again takes a while when it is large.
                if error.kind() != io::ErrorKind::StorageFull {
                    self.writer = None;
                }
                std::thread::sleep(AGAIN);
                // The daemon ends.
                if Arc::strong_count(&self.shared) == 1 {
                    return;
                }
            }
        }
    }

    fn append(&mut self, deed: &Deed) -> io::Result<()> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none => none.insert(Writer::open(&self.folder)?),
        };
        writer.append(deed.clone())?;
        if let Some(copies) = &self.copies {
            // The trail never waits for its copy.
            let _ = copies.try_send((writer.number, deed.clone()));
        }
        lock(&self.shared).trouble = None;
        Ok(())
    }
}
