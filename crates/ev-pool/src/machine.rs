//! The replicated state machine: `ev-core`'s pool state, with snapshots.
//!
//! It lives in memory. On disk are the last snapshot and the log after it, from which it is rebuilt at the start.
//!
//! An entry or a snapshot that a newer version wrote stops this state machine, and nothing else: the consensus goes on, and keeps the
//! entries. The upgraded program applies them from where this one stopped.

use std::io;
use std::sync::Arc;

use ev_core::features::FeatureLevel;
use ev_core::ids::MemberId;
use ev_core::pool::{Admission, Outcome, PoolState, Unsigned};
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::SnapshotMetaOf;
use openraft::{EntryPayload, RaftSnapshotBuilder};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::kept::{Kept, handle_of};
use crate::node::SNAPSHOT_AFTER_ENTRIES;
use crate::signed::{self, Void};
use crate::store::{Contents, OpenError, StoredSnapshot, Write, Writer, json};
use crate::types::{Applied, Entry, LogId, Proposal, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};

/// Version of a snapshot's format. History: 1 (2026) pool state as JSON.
const SNAPSHOT_VERSION: u32 = 1;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct SnapshotBody {
    version: u32,
    /// Only a program of this feature level understands all of the state.
    #[serde(default)]
    needs: FeatureLevel,
    state: PoolState,
}

/// What every version can read of a snapshot.
#[derive(Deserialize)]
struct SnapshotHead {
    version: u32,
    #[serde(default)]
    needs: FeatureLevel,
}

/// Why a snapshot was not taken over.
#[derive(Debug, thiserror::Error)]
enum SnapshotFault {
    #[error("a newer version of Evenkeel wrote the snapshot")]
    Newer,
    #[error(transparent)]
    Damaged(#[from] serde_json::Error),
}

/// The state machine of one member.
pub(crate) struct Machine {
    state: Arc<PoolState>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    kept: Kept,
    /// As it was at the last place of the log where all members make a snapshot.
    milestone: Option<Milestone>,
    /// Everyone who reads the state.
    published: watch::Sender<Arc<PoolState>>,
    /// The feature level of this program.
    supports: FeatureLevel,
    /// Set once this program is too old to follow the state: why, and what to do.
    outdated: watch::Sender<Option<String>>,
    /// The last change that nobody who may change the pool has written, in words.
    unsigned: watch::Sender<Option<String>>,
    writer: Writer,
}

/// The state after every entry of a member's log, also those of which the member does not know that they are committed.
pub(crate) struct Latest {
    pub state: PoolState,
    pub last: Option<LogId>,
    pub membership: StoredMembership,
}

impl Latest {
    pub(crate) fn into_snapshot(self) -> StoredSnapshot {
        snapshot_of(&self.state, self.last, self.membership)
    }
}

/// The state after an entry of the log.
#[derive(Clone)]
struct Milestone {
    state: Arc<PoolState>,
    last: LogId,
    membership: StoredMembership,
}

/// What others see of a state machine.
pub(crate) struct Views {
    pub state: watch::Receiver<Arc<PoolState>>,
    pub outdated: watch::Receiver<Option<String>>,
    pub unsigned: watch::Receiver<Option<String>>,
    pub kept: Kept,
}

impl Machine {
    /// Rebuild it from the last snapshot; the consensus library applies the log after it.
    pub(crate) fn new(
        contents: &mut Contents,
        writer: Writer,
        path: &std::path::Path,
        supports: FeatureLevel,
    ) -> Result<(Self, Views), OpenError> {
        let (published, state) = watch::channel(Arc::new(PoolState::default()));
        let (outdated, seen) = watch::channel(None);
        let (unsigned, refused) = watch::channel(None);
        let mut machine = Self {
            state: Arc::default(),
            last_applied: None,
            membership: StoredMembership::default(),
            kept: Kept::default(),
            milestone: None,
            published,
            supports,
            outdated,
            unsigned,
            writer,
        };
        if let Some(snapshot) = contents.snapshot.take() {
            machine.take_over(&snapshot).map_err(|fault| match fault {
                SnapshotFault::Newer => OpenError::Newer { path: path.to_owned() },
                SnapshotFault::Damaged(_) => OpenError::Damaged { path: path.to_owned(), what: "the snapshot" },
            })?;
            machine.kept.set(snapshot);
            machine.kept.set_signature(contents.snapshot_signature.take());
        }
        let kept = machine.kept.clone();
        Ok((machine, Views { state, outdated: seen, unsigned: refused, kept }))
    }

    /// The newest state that a file can give. For a member that has nobody to ask.
    pub(crate) fn latest(
        contents: &mut Contents,
        writer: Writer,
        entries: Vec<Entry>,
        path: &std::path::Path,
        supports: FeatureLevel,
    ) -> Result<Latest, OpenError> {
        let (mut machine, views) = Self::new(contents, writer, path, supports)?;
        for entry in entries {
            if Some(entry.log_id) > machine.last_applied {
                machine.apply_one(entry);
            }
        }
        if views.outdated.borrow().is_some() {
            return Err(OpenError::Newer { path: path.to_owned() });
        }
        Ok(Latest {
            state: Arc::unwrap_or_clone(machine.state),
            last: machine.last_applied,
            membership: machine.membership,
        })
    }

    fn take_over(&mut self, snapshot: &StoredSnapshot) -> Result<(), SnapshotFault> {
        let head: SnapshotHead = serde_json::from_slice(&snapshot.data)?;
        if head.version > SNAPSHOT_VERSION || head.needs > self.supports {
            return Err(SnapshotFault::Newer);
        }
        let body: SnapshotBody = serde_json::from_slice(&snapshot.data)?;
        self.state = Arc::new(body.state);
        self.last_applied = snapshot.meta.last_log_id;
        self.membership = snapshot.meta.last_membership.clone();
        self.publish();
        Ok(())
    }

    fn apply_all(&mut self, entries: impl IntoIterator<Item = Entry>) -> Vec<Applied> {
        let applied: Vec<Applied> = entries.into_iter().map(|entry| self.apply_one(entry)).collect();
        if applied.iter().any(|one| matches!(one, Applied::Command(_))) {
            self.publish();
        }
        applied
    }

    fn apply_one(&mut self, entry: Entry) -> Applied {
        if self.outdated.borrow().is_some() {
            return Applied::NotUnderstood;
        }
        let applied = match entry.payload {
            EntryPayload::Blank => Applied::Internal,
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                Applied::Internal
            }
            EntryPayload::Normal(proposal) => match self.apply_command(&entry.log_id, proposal) {
                Applied::NotUnderstood => return Applied::NotUnderstood,
                applied => applied,
            },
        };
        self.last_applied = Some(entry.log_id);
        if entry.log_id.index > 0 && entry.log_id.index.is_multiple_of(SNAPSHOT_AFTER_ENTRIES) {
            let (state, membership) = (Arc::clone(&self.state), self.membership.clone());
            self.milestone = Some(Milestone { state, last: entry.log_id, membership });
        }
        applied
    }

    fn apply_command(&mut self, at: &LogId, proposal: Proposal) -> Applied {
        let signer = match signed::check(&self.state, at, &proposal) {
            Ok(signer) => signer,
            Err(Void::OtherTerm) => return Applied::OtherTerm,
            Err(Void::Unsigned(why)) => {
                self.refuse(at, why);
                return Applied::Unsigned;
            }
        };
        let Proposal { needs, stamped, .. } = proposal;
        let (admission, stamped) = (self.state.admit(needs, stamped.unix_ms(), self.supports), stamped.into_known());
        if admission == Admission::Stop || admission == Admission::Apply && stamped.is_none() {
            // The upgraded program applies this entry from here on, so nothing may be noted of it.
            self.stop(&format!("entry {} of the pool's log", at.index));
            return Applied::NotUnderstood;
        }
        if let Some(signer) = &signer {
            Arc::make_mut(&mut self.state).note_signer(signer);
        }
        match (admission, stamped) {
            (Admission::Apply, Some(stamped)) => Applied::Command(Arc::make_mut(&mut self.state).apply(stamped)),
            (Admission::Refuse(refusal), _) => Applied::Command(Outcome::Refused(refusal)),
            (Admission::Apply, None) | (Admission::Stop, _) => unreachable!("this program has stopped above"),
        }
    }

    fn refuse(&self, at: &LogId, why: Unsigned) {
        let master = self.state.member_name(MemberId(at.leader_id.node_id));
        let reason = format!(
            "the pool has ignored a change in the name of {master}, because {why}. Somebody else may control a quorum server of the pool: replace it \
             (ev quorum-remove, then ev quorum-add)"
        );
        tracing::error!(entry = at.index, "{reason}");
        self.unsigned.send_replace(Some(reason));
    }

    fn stop(&self, what: &str) {
        let reason = format!(
            "a newer version of Evenkeel wrote {what}, so this machine follows no more changes of the pool: upgrade Evenkeel here (its VMs keep running)"
        );
        tracing::error!("{reason}");
        self.outdated.send_replace(Some(reason));
    }

    fn publish(&self) {
        self.published.send_replace(Arc::clone(&self.state));
    }
}

fn snapshot_of(state: &PoolState, last: Option<LogId>, membership: StoredMembership) -> StoredSnapshot {
    let body = SnapshotBody { version: SNAPSHOT_VERSION, needs: state.features, state: state.clone() };
    StoredSnapshot { meta: SnapshotMeta::new(last, membership), data: json(&body) }
}

/// Make a snapshot durable, then the current one.
async fn keep(writer: &Writer, kept: &Kept, snapshot: StoredSnapshot) -> io::Result<()> {
    let (meta, data) = (json(&snapshot.meta), snapshot.data.clone());
    writer.durable(|done| Write::Snapshot { meta, data, done }).await?;
    kept.set(snapshot);
    Ok(())
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = StoredSnapshot;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let (entries, responders): (Vec<Entry>, Vec<_>) = entries.try_collect().await?;
        // Whoever gets an outcome finds it in the published state.
        for (applied, responder) in self.apply_all(entries).into_iter().zip(responders) {
            if let Some(responder) = responder {
                responder.send(applied);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, is_needed: bool) -> Option<Builder> {
        let is_due = self.milestone.as_ref().is_some_and(|milestone| Some(milestone.last) > self.kept.place());
        if is_needed || is_due { Some(self.get_snapshot_builder().await) } else { None }
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let now = || {
            Some(Milestone {
                state: Arc::clone(&self.state),
                last: self.last_applied?,
                membership: self.membership.clone(),
            })
        };
        let snapshot_before = self.kept.place();
        // At the same places as the other members, so that a host can sign what a quorum server has.
        let at = self.milestone.take().filter(|milestone| Some(milestone.last) > snapshot_before).or_else(now);
        Builder { at, kept: self.kept.clone(), writer: self.writer.clone() }
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<TypeConfig>, snapshot: StoredSnapshot) -> io::Result<()> {
        match self.take_over(&snapshot) {
            Ok(()) => {}
            // It is kept for the upgraded program: the log before it is gone.
            Err(SnapshotFault::Newer) => self.stop("the pool's state"),
            Err(fault) => return Err(io::Error::new(io::ErrorKind::InvalidData, fault)),
        }
        keep(&self.writer, &self.kept, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.kept.get())
    }
}

/// Makes a snapshot of the state as it was at some place of the log.
pub(crate) struct Builder {
    /// `None`: the log is empty.
    at: Option<Milestone>,
    kept: Kept,
    writer: Writer,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = StoredSnapshot;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        // This happens when this program is too old to follow the state. What is kept must not be replaced by something older.
        let last = self.at.as_ref().map(|milestone| milestone.last);
        let kept = self.kept.get().filter(|kept| kept.meta.last_log_id >= last);
        if let Some(kept) = kept {
            return Ok(kept);
        }
        let snapshot = match self.at.take() {
            Some(Milestone { state, last, membership }) => snapshot_of(&state, Some(last), membership),
            None => snapshot_of(&PoolState::default(), None, StoredMembership::default()),
        };
        let handle = handle_of(snapshot.clone());
        keep(&self.writer, &self.kept, snapshot).await?;
        Ok(handle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store;
    use crate::types::Vote;
    use serde_json::Value;
    use serde_json::json as object;
    use tempfile::TempDir;

    const OLD: FeatureLevel = FeatureLevel(1);
    const NEW: FeatureLevel = FeatureLevel(2);

    /// An entry of the log that notes `text`, as the raw JSON that a leader sends.
    fn note(index: u64, needs: FeatureLevel, text: &str) -> Entry {
        let command = object!({"EventAdd": {"severity": "info", "object": "test", "text": text}});
        entry(index, needs, command)
    }

    fn entry(index: u64, needs: FeatureLevel, command: Value) -> Entry {
        let log_id = object!({"leader_id": {"term": 1, "node_id": 1}, "index": index});
        let stamped = object!({"unix_ms": 5, "command": command});
        let normal = object!({"if_term": null, "needs": needs, "stamped": stamped});
        serde_json::from_value(object!({"log_id": log_id, "payload": {"Normal": normal}})).unwrap()
    }

    /// A state machine over a file, and the thread that writes the file.
    struct Setting {
        folder: TempDir,
        machine: Machine,
        views: Views,
        thread: std::thread::JoinHandle<()>,
    }

    impl Setting {
        fn start(folder: TempDir, supports: FeatureLevel) -> Result<Self, OpenError> {
            let path = folder.path().join("raft.redb");
            let (mut contents, writer, thread) = store::open(&path)?;
            let (machine, views) = Machine::new(&mut contents, writer, &path, supports)?;
            Ok(Self { folder, machine, views, thread })
        }

        /// Ends this program and starts another one from the same file.
        fn restart(self, supports: FeatureLevel) -> Result<Self, OpenError> {
            let Self { folder, machine, views, thread } = self;
            drop((machine, views));
            thread.join().unwrap();
            Self::start(folder, supports)
        }

        fn notes(&self) -> Vec<String> {
            self.views.state.borrow().events.iter().map(|event| event.text.clone()).collect()
        }

        async fn snapshot(&mut self) -> StoredSnapshot {
            self.machine.get_snapshot_builder().await.build_snapshot().await.unwrap().snapshot
        }
    }

    /// A snapshot of a pool that uses the new level, at this place of the log.
    fn new_snapshot(index: u64) -> StoredSnapshot {
        let state = PoolState { features: NEW, ..PoolState::default() };
        let data = json(&SnapshotBody { version: SNAPSHOT_VERSION, needs: NEW, state });
        let meta = SnapshotMeta { last_log_id: Some(note(index, OLD, "").log_id), ..SnapshotMeta::default() };
        StoredSnapshot { meta, data }
    }

    #[tokio::test]
    async fn an_unknown_command_stops_the_old_program_and_the_upgraded_one_continues_there() {
        let mut old = Setting::start(TempDir::new().unwrap(), OLD).unwrap();
        let later = entry(2, OLD, object!({"HandOver": {"epoch": 3}}));
        assert_eq!(serde_json::from_slice::<Entry>(&json(&later)).unwrap(), later, "it is passed on as it came");
        let applied = old.machine.apply_all([note(1, OLD, "before"), later, note(3, OLD, "after")]);
        assert_eq!(applied[1..], [Applied::NotUnderstood, Applied::NotUnderstood]);
        assert_eq!(old.notes(), ["before"]);
        let reason = old.views.outdated.borrow().clone().unwrap();
        assert!(reason.contains("entry 2") && reason.contains("upgrade Evenkeel here"), "{reason}");
        // What the next program starts from ends before the unknown command, so the log is kept from there on.
        assert_eq!(old.snapshot().await.meta.last_log_id.unwrap().index, 1);
        let mut upgraded = old.restart(NEW).unwrap();
        assert_eq!(upgraded.machine.applied_state().await.unwrap().0.unwrap().index, 1);
        assert_eq!(upgraded.notes(), ["before"]);
    }

    #[tokio::test]
    async fn a_readable_command_that_needs_a_newer_program_is_refused_by_all_or_stops_the_old_one() {
        let mut old = Setting::start(TempDir::new().unwrap(), OLD).unwrap();
        let applied = old.machine.apply_all([note(1, NEW, "too early"), note(2, OLD, "fine")]);
        assert!(matches!(applied[0], Applied::Command(Outcome::Refused(_))), "the pool does not use the new level yet");
        assert_eq!(old.notes(), ["fine"]);
        Arc::make_mut(&mut old.machine.state).features = NEW;
        let applied = old.machine.apply_all([note(3, NEW, "may hold a field that is not known here")]);
        assert_eq!(applied, [Applied::NotUnderstood]);
        assert_eq!(old.notes(), ["fine"]);
    }

    #[tokio::test]
    async fn a_state_of_a_newer_version_is_kept_for_the_upgraded_program() {
        let mut old = Setting::start(TempDir::new().unwrap(), OLD).unwrap();
        old.machine.apply_all([note(1, OLD, "before")]);
        let newer = new_snapshot(9);
        old.machine.install_snapshot(&handle_of(newer.clone()).meta, newer.clone()).await.unwrap();
        assert!(old.views.outdated.borrow().is_some());
        assert_eq!(old.notes(), ["before"], "the known state stays");
        assert_eq!(old.snapshot().await.data, newer.data, "and does not replace the newer one in the file");
        let Setting { folder, machine, views, thread } = old;
        drop((machine, views));
        thread.join().unwrap();
        let path = folder.path().join("raft.redb");
        let (mut contents, writer, thread) = store::open(&path).unwrap();
        let refused = Machine::new(&mut contents, writer, &path, OLD).err().expect("the old program does not start");
        assert!(refused.to_string().contains("upgrade Evenkeel on this machine"), "{refused}");
        thread.join().unwrap();
        let upgraded = Setting::start(folder, NEW).unwrap();
        assert_eq!(upgraded.views.state.borrow().features, NEW);
    }

    #[test]
    fn what_each_release_has_stored_is_read() {
        ev_compat::check_saved_json::<Entry>("log_entry");
        ev_compat::check_saved_json::<SnapshotBody>("snapshot");
        ev_compat::check_saved_json::<SnapshotMeta>("snapshot_meta");
        ev_compat::check_saved_json::<Vote>("vote");
        for entry in ev_compat::samples::<Entry>("log_entry") {
            if let EntryPayload::Normal(proposal) = &entry.payload {
                assert!(proposal.stamped.clone().into_known().is_some(), "{entry:?}");
            }
        }
    }
}
