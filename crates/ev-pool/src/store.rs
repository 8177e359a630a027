//! The file that survives: log, vote and snapshot of one member in a redb database, written by one thread.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use ev_core::pulse::PulseRecord;
use openraft::storage::IOFlushed;
use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot, watch};

use crate::kept::SnapshotSignature;
use crate::pulse::Found;
use crate::pulse_file::{self, PulseFile, Stamp};
use crate::reserve::Reserve;
use crate::types::{Entry, LogId, SnapshotMeta, TypeConfig, Vote};

/// Version of the file's format. History: 1 (2026) entries, vote and snapshot as JSON.
const FORMAT_VERSION: u32 = 1;
/// Memory for the database's pages. All reading is done at the start; so little is enough.
const CACHE_BYTES: usize = 1 << 20;
/// Most operations waiting to be written; the consensus library waits beyond that.
const QUEUE_MAX: usize = 256;
/// Most operations in one transaction.
const BATCH_MAX: usize = 64;

/// Entries by index, JSON.
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
/// Everything else by name, JSON: `format`, `vote`, `committed`, `purged`, `snapshot_meta`, `pulses`; `snapshot` and `pulses_stamp` as they are.
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");

/// Why the file can't be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("opening the pool's database {} failed: {source}", path.display())]
    Database { path: PathBuf, source: Box<redb::Error> },
    #[error("the pool's database {} is damaged: {what} can't be read", path.display())]
    Damaged { path: PathBuf, what: &'static str },
    #[error(
        "the pool's database {} is damaged and can't be put aside: {source}. Check the disk that it is on; the VMs' disks are not affected",
        path.display()
    )]
    PutAside { path: PathBuf, source: io::Error },
    #[error(
        "the pool's database {} was written by a newer version of Evenkeel: upgrade Evenkeel on this machine. Its VMs keep running",
        path.display()
    )]
    Newer { path: PathBuf },
    #[error("the pool's database {} has format {found}, this program reads {FORMAT_VERSION}: upgrade Evenkeel", path.display())]
    Format { path: PathBuf, found: u32 },
    #[error("starting a thread failed: {0}")]
    Thread(io::Error),
}

/// A snapshot as kept.
#[derive(Debug, Clone)]
pub(crate) struct StoredSnapshot {
    pub meta: SnapshotMeta,
    pub data: Vec<u8>,
}

impl OpenError {
    /// Whether the file's contents are to blame, and not the machine or this program's version.
    fn is_damage(&self) -> bool {
        match self {
            Self::Damaged { .. } => true,
            Self::Database { source, .. } => match source.as_ref() {
                redb::Error::Corrupted(_) => true,
                redb::Error::Io(error) => error.kind() == io::ErrorKind::InvalidData,
                _ => false,
            },
            Self::PutAside { .. } | Self::Newer { .. } | Self::Format { .. } | Self::Thread(_) => false,
        }
    }
}

/// An open file: what it held, and the thread that writes it.
pub(crate) type Opened = (Contents, Writer, JoinHandle<()>);

/// What the file held when it was opened.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub entries: Vec<Entry>,
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub snapshot: Option<StoredSnapshot>,
    pub snapshot_signature: Option<SnapshotSignature>,
    pub pulses: PulseRecord,
}

/// Something to write. What has a `done` is durable when that is answered.
pub(crate) enum Write {
    Append {
        entries: Vec<(u64, Vec<u8>)>,
        done: IOFlushed<TypeConfig>,
    },
    Vote {
        vote: Vec<u8>,
        done: Done,
    },
    /// Nothing breaks if this is lost: it is written along with the next durable operation.
    Committed {
        committed: Vec<u8>,
    },
    TruncateFrom {
        index: u64,
        done: Done,
    },
    PurgeTo {
        index: u64,
        purged: Vec<u8>,
        done: Done,
    },
    Snapshot {
        meta: Vec<u8>,
        data: Vec<u8>,
        done: Done,
    },
    /// Of one snapshot, which its hash names.
    SnapshotSignature {
        signature: Vec<u8>,
        done: Done,
    },
    Pulses {
        pulses: Vec<u8>,
        done: Done,
    },
    /// Names this commit for the [`PulseFile`].
    Stamp(Stamp),
}

type Done = oneshot::Sender<Result<(), String>>;

/// Hands operations to the writing thread, in order.
#[derive(Clone)]
pub(crate) struct Writer {
    queue: mpsc::Sender<Write>,
    /// The first error that writing has given.
    pub failure: watch::Receiver<Option<String>>,
    /// The path of the database, once it must keep a [`Reserve`].
    reserves: Arc<OnceLock<PathBuf>>,
    writes_little: Arc<AtomicBool>,
}

impl Writer {
    /// From now on, pulses and the commit position cost no commit of their own.
    pub(crate) fn write_little(&self) {
        self.writes_little.store(true, Ordering::Relaxed);
    }

    /// From the next write on, the database keeps room behind its end.
    pub(crate) fn keep_reserve(&self, database: PathBuf) {
        self.reserves.get_or_init(|| database);
    }

    /// Queue an operation.
    pub(crate) async fn send(&self, write: Write) -> io::Result<()> {
        self.queue.send(write).await.map_err(|_| stopped())
    }

    /// Queue an operation and wait until it is durable.
    pub(crate) async fn durable(&self, write: impl FnOnce(Done) -> Write) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        self.send(write(done)).await?;
        written.await.map_err(|_| stopped())?.map_err(io::Error::other)
    }
}

fn stopped() -> io::Error {
    io::Error::other("the database of the pool is closed")
}

pub(crate) fn json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("our types and the consensus library's can all be written as JSON")
}

/// Opens the file, or makes a new one if there is none or if it is damaged. A member without a state does not vote until the pool master has
/// sent it one. The damaged file is kept.
pub(crate) fn open_or_put_aside(path: &Path) -> Result<(Found, Opened), OpenError> {
    let is_there = path.exists();
    let error = match open(path) {
        Ok(opened) => return Ok((if is_there { Found::Database } else { Found::Nothing }, opened)),
        Err(error) if error.is_damage() => error,
        Err(error) => return Err(error),
    };
    let aside = (1..).map(|number| path.with_extension(format!("redb.damaged-{number}"))).find(|path| !path.exists());
    let aside = aside.expect("a folder has fewer files than there are numbers");
    std::fs::rename(path, &aside).map_err(|source| OpenError::PutAside { path: path.to_owned(), source })?;
    tracing::error!(
        "{error}. The file is now {}. This machine votes again when the pool master has sent it a new copy",
        aside.display()
    );
    Ok((Found::Damaged(aside), open(path)?))
}

/// Open or make the file, and start the thread that writes it. The thread ends, and the file is closed, when all
/// [`Writer`]s are gone.
pub(crate) fn open(path: &Path) -> Result<Opened, OpenError> {
    let database = |error: redb::Error| OpenError::Database { path: path.to_owned(), source: Box::new(error) };
    let db = create(path).map_err(database)?;
    create_tables(&db).map_err(database)?;
    let contents = read_all(&db, path)?;
    let (queue, operations) = mpsc::channel(QUEUE_MAX);
    let (failed, failure) = watch::channel(None);
    let reserves = Arc::new(OnceLock::new());
    let of_thread = Arc::clone(&reserves);
    let writes_little = Arc::new(AtomicBool::new(false));
    let deferred = Deferred {
        is_wanted: Arc::clone(&writes_little),
        database: path.to_owned(),
        file: None,
        pulses: json(&contents.pulses),
        committed: None,
    };
    let thread = std::thread::Builder::new()
        .name("pool-writer".to_owned())
        .spawn(move || write_loop(&db, operations, &failed, &of_thread, deferred))
        .map_err(OpenError::Thread)?;
    Ok((contents, Writer { queue, failure, reserves, writes_little }, thread))
}

/// Puts a snapshot in the place of the whole log and of the one before, in one step. Nobody else may have the file open.
pub(crate) fn begin_anew(path: &Path, snapshot: &StoredSnapshot) -> Result<(), OpenError> {
    let database = |error: redb::Error| OpenError::Database { path: path.to_owned(), source: Box::new(error) };
    let db = create(path).map_err(database)?;
    let last = snapshot.meta.last_log_id;
    let nobody = || oneshot::channel().0;
    // Whoever has a snapshot of a term has heard of that term.
    let vote = last.map(|last| json(&Vote::new(last.leader_id.term, last.leader_id.node_id)));
    let mut writes = vec![
        Write::Snapshot { meta: json(&snapshot.meta), data: snapshot.data.clone(), done: nobody() },
        Write::PurgeTo { index: u64::MAX, purged: json(&last), done: nobody() },
        Write::Committed { committed: json(&last) },
    ];
    writes.extend(vote.map(|vote| Write::Vote { vote, done: nobody() }));
    write_batch(&db, &writes).map_err(database)
}

/// Without the check, redb trusts a file that was altered, and can panic.
fn create(path: &Path) -> Result<Database, redb::Error> {
    Ok(Database::builder().set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true).create(path)?)
}

fn create_tables(db: &Database) -> Result<(), redb::Error> {
    let transaction = db.begin_write()?;
    {
        transaction.open_table(LOG)?;
        let mut meta = transaction.open_table(META)?;
        if meta.get("format")?.is_none() {
            meta.insert("format", json(&FORMAT_VERSION).as_slice())?;
        }
    }
    transaction.commit()?;
    Ok(())
}

fn read_all(db: &Database, path: &Path) -> Result<Contents, OpenError> {
    let database = |error: redb::Error| OpenError::Database { path: path.to_owned(), source: Box::new(error) };
    let damaged = |what| OpenError::Damaged { path: path.to_owned(), what };
    let read = || -> Result<_, redb::Error> {
        let transaction = db.begin_read()?;
        Ok((transaction.open_table(LOG)?, transaction.open_table(META)?))
    };
    let (log, meta) = read().map_err(database)?;
    let bytes = |name| -> Result<Option<Vec<u8>>, OpenError> {
        let value = meta.get(name).map_err(|error| database(error.into()))?;
        Ok(value.map(|value| value.value().to_vec()))
    };
    let format: u32 = parse(bytes("format")?).ok().flatten().ok_or_else(|| damaged("format"))?;
    if format != FORMAT_VERSION {
        return Err(OpenError::Format { path: path.to_owned(), found: format });
    }
    let mut entries = Vec::new();
    for item in log.iter().map_err(|error| database(error.into()))? {
        let (_, value) = item.map_err(|error| database(error.into()))?;
        entries.push(serde_json::from_slice(value.value()).map_err(|_| damaged("the log"))?);
    }
    let snapshot_meta = parse(bytes("snapshot_meta")?).map_err(|_| damaged("the snapshot"))?;
    let snapshot = match (snapshot_meta, bytes("snapshot")?) {
        (Some(meta), Some(data)) => Some(StoredSnapshot { meta, data }),
        (None, None) => None,
        _ => return Err(damaged("the snapshot")),
    };
    let pulses: PulseRecord = parse(bytes("pulses")?).map_err(|_| damaged("the pulses"))?.unwrap_or_default();
    let later = bytes("pulses_stamp")?.and_then(|stamp| pulse_file::read(path, &stamp));
    let later: Option<PulseRecord> = parse(later).map_err(|_| damaged("the pulses"))?;
    Ok(Contents {
        entries,
        vote: parse(bytes("vote")?).map_err(|_| damaged("the vote"))?,
        committed: parse(bytes("committed")?).map_err(|_| damaged("the commit position"))?.flatten(),
        purged: parse(bytes("purged")?).map_err(|_| damaged("the purge position"))?,
        snapshot,
        snapshot_signature: parse(bytes("snapshot_signature")?).map_err(|_| damaged("the snapshot's signature"))?,
        // An earlier release saves newer pulses without changing the stamp.
        pulses: later.filter(|later| later.own >= pulses.own).unwrap_or(pulses),
    })
}

fn parse<T: DeserializeOwned>(bytes: Option<Vec<u8>>) -> Result<Option<T>, serde_json::Error> {
    bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()
}

fn write_loop(
    db: &Database,
    mut queue: mpsc::Receiver<Write>,
    failed: &watch::Sender<Option<String>>,
    reserves: &OnceLock<PathBuf>,
    mut deferred: Deferred,
) {
    let mut reserve = None;
    while let Some(first) = queue.blocking_recv() {
        let mut batch = vec![first];
        while let Some(next) = (batch.len() < BATCH_MAX).then(|| queue.try_recv().ok()).flatten() {
            batch.push(next);
        }
        let result = deferred.write(db, &mut batch).map_err(|error| error.to_string());
        if let Some(error) = result.as_ref().err().filter(|_| failed.borrow().is_none()) {
            tracing::error!(%error, "writing the pool's database failed: free space on its disk, or repair the disk");
            failed.send_replace(Some(error.clone()));
        }
        batch.into_iter().for_each(|write| write.finish(result.clone()));
        reserve = reserve.or_else(|| Reserve::of(reserves.get()?).ok());
        reserve.iter_mut().for_each(Reserve::keep);
    }
    // Earlier releases read only the database.
    if deferred.file.is_some()
        && let Err(error) = deferred.commit(db, &mut Vec::new())
    {
        tracing::debug!(%error, "the newest pulses are only in their own file");
    }
}

/// The values that wait for the next commit, after [`Writer::write_little`].
struct Deferred {
    is_wanted: Arc<AtomicBool>,
    database: PathBuf,
    file: Option<PulseFile>,
    pulses: Vec<u8>,
    committed: Option<Vec<u8>>,
}

impl Deferred {
    fn write(&mut self, db: &Database, batch: &mut Vec<Write>) -> Result<(), redb::Error> {
        let (mut has_pulses, mut needs_commit) = (false, false);
        for write in batch.iter() {
            match write {
                Write::Committed { committed } => self.committed = Some(committed.clone()),
                Write::Pulses { pulses, .. } => (self.pulses, has_pulses) = (pulses.clone(), true),
                _ => needs_commit = true,
            }
        }
        if !self.is_wanted.load(Ordering::Relaxed) {
            return write_batch(db, batch);
        }
        self.file = self.file.take().or_else(|| PulseFile::open(&self.database).ok());
        if needs_commit || (has_pulses && !self.file.as_mut().is_some_and(|file| file.write(&self.pulses))) {
            self.commit(db, batch)?;
        }
        Ok(())
    }

    fn commit(&mut self, db: &Database, batch: &mut Vec<Write>) -> Result<(), redb::Error> {
        let stamp = uuid::Uuid::new_v4().into_bytes();
        batch.extend(self.committed.take().map(|committed| Write::Committed { committed }));
        batch.extend([Write::Pulses { pulses: self.pulses.clone(), done: oneshot::channel().0 }, Write::Stamp(stamp)]);
        // After a failure, nobody knows which stamp the disk has.
        write_batch(db, batch).inspect_err(|_| self.file = None)?;
        self.file.iter_mut().for_each(|file| file.follow(stamp));
        Ok(())
    }
}

fn write_batch(db: &Database, batch: &[Write]) -> Result<(), redb::Error> {
    let mut transaction = db.begin_write()?;
    if batch.iter().all(|write| matches!(write, Write::Committed { .. })) {
        transaction
            .set_durability(Durability::None)
            .map_err(|error| redb::Error::from(redb::StorageError::from(io::Error::other(error.to_string()))))?;
    }
    batch.iter().try_for_each(|write| write.put(&transaction))?;
    transaction.commit()?;
    Ok(())
}

impl Write {
    fn put(&self, transaction: &WriteTransaction) -> Result<(), redb::Error> {
        let mut log = transaction.open_table(LOG)?;
        let mut meta = transaction.open_table(META)?;
        match self {
            Self::Append { entries, .. } => {
                for (index, entry) in entries {
                    log.insert(index, entry.as_slice())?;
                }
            }
            Self::Vote { vote, .. } => {
                meta.insert("vote", vote.as_slice())?;
            }
            Self::Committed { committed } => {
                meta.insert("committed", committed.as_slice())?;
            }
            Self::TruncateFrom { index, .. } => log.retain_in(*index.., |_, _| false)?,
            Self::PurgeTo { index, purged, .. } => {
                meta.insert("purged", purged.as_slice())?;
                log.retain_in(..=*index, |_, _| false)?;
            }
            Self::Snapshot { meta: snapshot_meta, data, .. } => {
                meta.insert("snapshot_meta", snapshot_meta.as_slice())?;
                meta.insert("snapshot", data.as_slice())?;
            }
            Self::SnapshotSignature { signature, .. } => {
                meta.insert("snapshot_signature", signature.as_slice())?;
            }
            Self::Pulses { pulses, .. } => {
                meta.insert("pulses", pulses.as_slice())?;
            }
            Self::Stamp(stamp) => {
                meta.insert("pulses_stamp", stamp.as_slice())?;
            }
        }
        Ok(())
    }

    fn finish(self, result: Result<(), String>) {
        match self {
            Self::Append { done, .. } => done.io_completed(result.map_err(io::Error::other)),
            Self::Committed { .. } | Self::Stamp(_) => {}
            Self::Vote { done, .. }
            | Self::TruncateFrom { done, .. }
            | Self::PurgeTo { done, .. }
            | Self::Snapshot { done, .. }
            | Self::SnapshotSignature { done, .. }
            | Self::Pulses { done, .. } => {
                // Nobody waits any more when the consensus task was stopped.
                let _ = done.send(result);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_database_with_one_flipped_byte_is_put_aside_or_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("raft.redb");
        let (_, writer, thread) = open(&path).unwrap();
        let vote = Vote::new(1_234_567, 1);
        writer.durable(|done| Write::Vote { vote: json(&vote), done }).await.unwrap();
        drop(writer);
        thread.join().unwrap();
        let whole = std::fs::read(&path).unwrap();
        let in_value = whole.windows(7).enumerate().filter(|(_, bytes)| *bytes == b"1234567").map(|(at, _)| at);
        let used_pages =
            (0..whole.len()).step_by(4096).filter(|at| whole[*at..].iter().take(64).any(|byte| *byte != 0));
        let in_heads = used_pages.flat_map(|at| [0, 2, 9, 13, 17, 30, 70].map(|within| at + within));
        let mut put_aside = 0;
        for at in in_value.chain(in_heads) {
            let (folder, mut damaged) = (tempfile::tempdir().unwrap(), whole.clone());
            let path = folder.path().join("raft.redb");
            damaged[at] ^= 4;
            std::fs::write(&path, damaged).unwrap();
            match open_or_put_aside(&path).unwrap_or_else(|error| panic!("byte {at}: {error}")) {
                (Found::Damaged(_), _) => put_aside += 1,
                (_, (contents, ..)) => assert_eq!(contents.vote, Some(vote), "byte {at}"),
            }
        }
        assert!(put_aside > 0);
    }
}
