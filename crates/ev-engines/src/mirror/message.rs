//! What the engines are told and what they ask for: operations, link messages, actions.

use ev_types::ids::{Generation, HostId};
use ev_types::report::Difference;

use super::acknowledge::{Proof, Required};
use super::extent::Extent;
use super::history::ReplicaInfo;
use super::room::Room;
use super::snapshot::{SnapshotMark, SnapshotRefusal};
use crate::checkpoint::{Epoch, Session};

/// Names an operation from its beginning to its end, here and on the link. The caller numbers the guest's operations, rising,
/// below [`OpId::BESIDE`]; the engine numbers its own from [`OpId::OWN`] on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId(pub u64);

impl OpId {
    /// First number of the engine's own operations.
    pub const OWN: u64 = 1 << 63;
    /// First number under which a replica keeps what it has staged: numbers of another process of the coordinator may be the same as
    /// those under which it came.
    pub const STAGED: u64 = 1 << 62;
    /// First number of what a caller does on a replica beside the engine.
    pub const BESIDE: u64 = 1 << 61;

    /// Whether a replica keeps staged data under it.
    #[must_use]
    pub fn is_staged(self) -> bool {
        (Self::STAGED..Self::OWN).contains(&self.0)
    }

    /// Whether an engine does not know it.
    #[must_use]
    pub fn is_beside(self) -> bool {
        (Self::BESIDE..Self::STAGED).contains(&self.0)
    }
}

/// When a write has to be on stable storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// At the next flush.
    AtFlush,
    /// Before it is acknowledged (FUA).
    BeforeReply,
}

/// What is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteKind {
    /// Bytes that the caller keeps under the operation's number until it is acknowledged or forgotten.
    Data,
    /// Zeroes; the space may be given back.
    Zeroes,
    /// Zeroes, with the space kept allocated.
    ZeroesAllocated,
    /// Whatever; reads as zeroes on both replicas, so that they stay the same.
    Trim,
}

/// A write of the guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Write {
    pub extent: Extent,
    pub kind: WriteKind,
    pub durability: Durability,
}

/// BLAKE3 of a block.
pub type BlockHash = [u8; 32];

/// How an operation on a replica ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// The storage failed.
    Failed,
    /// The replica's state does not allow it.
    NotNow,
}

/// Where blocks are read from when they are hashed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// The page cache, for blocks that it holds.
    Cache,
    /// The storage itself, past the page cache. Only this finds blocks that have changed on the disk.
    Storage,
}

/// Which of the two maps of regions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RegionMap {
    /// Regions that may have been written since both replicas were last flushed.
    WriteIntent,
    /// Regions that the partner's replica lacks.
    OutOfSync,
}

/// How much a copy looks at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyKind {
    /// The regions that the logs name.
    Delta,
    /// All of the disk: there is no common history.
    Full,
}

/// Whether a replica has a session of checkpoints on. Then it takes no writes but those of the session, before a copy begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Epochs {
    None,
    Held,
}

/// What a side says of itself when a link comes up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hello {
    pub host: HostId,
    /// The same number means that the replica still has every write that it confirmed under this number, flushed or not. It
    /// survives a restart of the process, but no reboot of the host and no failure of its storage.
    pub instance: u64,
    /// Newest record that the sender has acted on.
    pub generation: Generation,
    pub replica: ReplicaInfo,
    pub epochs: Epochs,
}

/// Messages of the link, without the data, which travels under the operation's number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    Hello(Hello),
    /// Part of the sender's map: `words` from word `first_word` on.
    Regions {
        map: RegionMap,
        first_word: u64,
        words: Vec<u64>,
        last: bool,
    },
    KeepAlive,
    /// The sender's replica has this room from now on. Said after the hello if it is not enough.
    Room(Room),

    Write {
        op: OpId,
        write: Write,
    },
    Flush {
        op: OpId,
    },
    /// Everything before it belongs to this epoch or an earlier one. From the first one of a session on, writes and flushes are
    /// staged until they are told to be applied.
    EpochEnd {
        session: Session,
        epoch: Epoch,
    },
    /// The last epoch is decided, and no write has followed it. The replica answers when it has written all epochs, and stages no more.
    CatchUp {
        op: OpId,
    },
    /// The receiver's replica, as it is with everything that came before and nothing that comes later, is a part of this snapshot. No write is under way
    /// then. It has no answer.
    Snapshot(SnapshotMark),
    Read {
        op: OpId,
        extent: Extent,
    },
    Ack {
        op: OpId,
        outcome: Outcome,
    },
    ReadData {
        op: OpId,
    },

    /// From now on the receiver's replica alone is good: it began history `current` and counts from `bitmap_base`.
    History {
        op: OpId,
        current: Generation,
        bitmap_base: Generation,
    },
    CopyBegin {
        op: OpId,
        kind: CopyKind,
        current: Generation,
    },
    HashRequest {
        op: OpId,
        extent: Extent,
        from: ReadFrom,
    },
    Hashes {
        op: OpId,
        hashes: Vec<BlockHash>,
    },
    CopyData {
        op: OpId,
        extent: Extent,
    },
    CopyEnd {
        op: OpId,
        current: Generation,
    },
}

/// What is to be done on this host's replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocalIo {
    /// Into the operation's data.
    Read { extent: Extent },
    /// From the operation's data, if the kind has any.
    Write(Write),
    /// All completed writes become durable.
    Flush,
    /// The hash of each block of the extent.
    Hash { extent: Extent, from: ReadFrom },
    /// Saves, durably and beside the replica, the blocks that the extent holds now. The operation's data is about to replace them. A
    /// failure means that there was no room for them; it says nothing about the replica.
    Keep { extent: Extent },
}

/// A word of a region map as it is to be on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MapWord {
    pub map: RegionMap,
    pub word: usize,
    pub bits: u64,
}

/// Which source has the data of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Local,
    Partner,
}

/// What the disk asks for under the record of `seen`, and under no later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wish {
    /// Propose that the record no longer call this replica good.
    ReplicaLost { host: HostId, seen: Generation },
    /// Propose that the record call this replica good.
    ReplicaGood { host: HostId, seen: Generation },
    /// End the guest. The only replica that can serve it lost writes that the guest was told are done, because the partner's host
    /// lost its power or its storage failed for a while. The guest must start again, as after a power failure of its own.
    GuestEnd { seen: Generation },
}

/// Why a link is to be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    #[error("the partner did not answer within the partner timeout")]
    Silent,
    #[error("the storage of the partner's replica does not answer")]
    Hangs,
    #[error(
        "the pool has assigned another host as partner. The link is opened again when both hosts know the newest assignment"
    )]
    OtherHost,
    #[error("the partner does not know the newest assignment of the VM yet. It connects again when it does")]
    OlderRecord,
    #[error("the partner sent a message that does not fit this host's role")]
    OutOfPlace,
    #[error("a copy made no progress. The link is opened again for another attempt")]
    CopyAgain,
    #[error("the partner's disk is full. Its replica is updated when there is free space")]
    NoRoom,
    #[error("the pool has changed this host's role")]
    RoleChanged,
    #[error("checkpoints of the guest have ended. The partner's replica is updated by a copy")]
    EpochsEnded,
    #[error("the partner marked an epoch out of order. Checkpoints begin again")]
    EpochOutOfOrder,
    #[error("this host has lost the epochs that were staged on it. Checkpoints begin again after a copy")]
    EpochsLost,
}

/// What a person should know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Trouble {
    #[error(
        "reading or writing this host's replica or its metadata failed. The VM uses the other host's replica: replace the storage of this host"
    )]
    LocalFailed,
    #[error(
        "the storage of this host's replica is full. The VM uses the other host's replica. This one is updated automatically when there is free space"
    )]
    LocalFull,
    #[error(
        "this host's replica is out of date. The VM uses the other host's replica, and this one is updated automatically"
    )]
    LocalLeft,
    #[error(
        "the storage of this host's replica has not answered for {seconds} s. The VM continues with the other host's replica, or waits if that replica is out of date: check the disk of this host"
    )]
    LocalHangs { seconds: u64 },
    #[error(
        "the storage of the other host's replica has not answered for {seconds} s. The VM continues without that replica, which is updated when the storage answers again: check the disk of that host"
    )]
    PartnerHangs { seconds: u64 },
    #[error("the storage that did not answer works again")]
    StorageAnswers,
    #[error("the other host reported a storage error of its replica: replace the storage on that host")]
    PartnerFailed,
    #[error(
        "a block of this host's replica could not be read. It was read from the other host and is written here again: check the storage of this host"
    )]
    Repaired,
    #[error(
        "the copy to the other host makes no progress, because parts of this host's replica can't be read: check the storage of this host"
    )]
    CopySourceUnreadable,
    #[error(
        "this host's replica can't be updated, because parts of the other host's replica can't be read: check the storage of that host"
    )]
    PartnerUnreadable,
    #[error("this host's replica is incomplete although the pool lists it as good, so the VM can't use it")]
    NotServable,
    #[error(
        "a block of this host's replica can't be read, and the standby host's replica is older. So the guest continues on the standby host: check the storage of this host"
    )]
    ReadWaits,
}

/// Why an epoch can't be marked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkRefusal {
    /// The partner is not linked in step, or not both replicas count and work.
    NotInStep,
    /// One of the replicas is being brought back.
    Copying,
    /// It does not follow the last one of the session.
    OutOfOrder,
}

/// Outcome of a comparison of both replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    pub compared_bytes: u64,
    pub different_bytes: u64,
    /// Bytes on one replica that were replaced by those of the other one.
    pub repaired_bytes: u64,
    /// Where the replicas differ, or did before the repair: the first [`DIFFERENCES_MAX`](ev_types::report::DIFFERENCES_MAX) places.
    pub differences: Vec<Difference>,
    /// Whose blocks replaced those of the other replica, if a repair was asked for.
    pub right: Option<Source>,
    /// Whether it got to the end.
    pub complete: bool,
}

/// What the caller has to do. Actions are to be carried out in order, as far as they begin something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Answered by `Input::LocalDone` or `Input::LocalHashes`.
    Local {
        op: OpId,
        io: LocalIo,
    },
    /// Over the present link, in order.
    Send(Message),
    /// These words are to be durable; answered by `Input::Committed`. One at a time.
    Commit(Vec<MapWord>),
    /// The replica's state is to be durable; answered by `Input::SuperblockStored`. One at a time.
    Superblock(ReplicaInfo),
    /// The guest's write or flush is done.
    Acknowledge(Proof),
    /// The guest's read is done; the data is the operation's.
    Answer {
        op: OpId,
        source: Source,
    },
    /// The guest's operation failed: no good replica can do it.
    Fail {
        op: OpId,
    },
    /// The engine's own operation is over; its data is no longer needed.
    Forget {
        op: OpId,
    },
    CloseLink(CloseReason),
    Wish(Wish),
    Trouble(Trouble),
    /// The comparison that was asked for is over.
    Verified(Verified),
    /// The answer to a mark: whether it is sent.
    Marked(Result<(), MarkRefusal>),
    /// The answer to `Input::CatchUp`: whether both replicas have each acknowledged write, durably.
    CaughtUp {
        ok: bool,
    },
    /// The answer to `Input::Hold`: whether no write is under way and none begins.
    Held(Result<(), SnapshotRefusal>),
    /// The answer to `Input::Snapshot`: on which replicas the snapshot is marked.
    SnapshotMarked(Result<Required, SnapshotRefusal>),
    /// This host's replica is to be saved as it is now, before anything that is begun after this changes it.
    Snapshot(SnapshotMark),
    /// While writing ahead this host's replica failed, or can't be read somewhere: the guest's operations wait.
    AheadStuck {
        session: Session,
    },
    /// The data of `op`, if it has any, is kept under `staged` from now on.
    Stage {
        op: OpId,
        staged: OpId,
    },
    /// This epoch is staged whole. `flushed`: the guest asked in it that something be durable.
    EpochStaged {
        session: Session,
        epoch: Epoch,
        flushed: bool,
    },
    /// Everything up to this epoch is written, and durable as far as it was flushed.
    EpochApplied {
        session: Session,
        epoch: Epoch,
    },
    /// What was staged and not told to be applied is dropped: there was too much of it, the storage failed, or a copy begins.
    EpochsLost {
        session: Session,
    },
}

#[cfg(test)]
mod tests {
    use ev_types::troubles::{About, EMULATED, PARTNER_SILENT};

    use super::Trouble;

    #[test]
    fn each_trouble_of_a_disk_is_known_by_its_text() {
        for (trouble, about) in [
            (Trouble::LocalFailed, About::OwnStorage),
            (Trouble::LocalHangs { seconds: 3 }, About::OwnStorage),
            (Trouble::LocalFull, About::OwnReplica),
            (Trouble::LocalLeft, About::OwnReplica),
            (Trouble::NotServable, About::OwnReplica),
            (Trouble::Repaired, About::OwnBlocks),
            (Trouble::CopySourceUnreadable, About::OwnBlocks),
            (Trouble::ReadWaits, About::OwnBlocks),
            (Trouble::PartnerHangs { seconds: 3 }, About::OtherStorage),
            (Trouble::PartnerFailed, About::OtherStorage),
            (Trouble::PartnerUnreadable, About::OtherStorage),
        ] {
            assert_eq!(About::of(&format!("disk 0: {trouble}")), about, "{trouble:?}");
        }
        assert_eq!([EMULATED, PARTNER_SILENT].map(About::of), [About::Emulation, About::Link]);
    }
}
