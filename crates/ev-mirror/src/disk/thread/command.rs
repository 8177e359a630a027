//! The commands that the Availability Manager's handle sends to a disk's thread.

use std::sync::mpsc::SyncSender;
use std::time::Duration;

use ev_engines::checkpoint::{Epoch, Session};
use ev_engines::mirror::{Required, SnapshotMark, Standstill};
use ev_types::ids::{Generation, HostId};

use super::super::epochs::MarkError;
use super::super::link::LinkStream;
use super::super::pauses::PauseStep;
use super::super::snapshots::SnapshotError;
use super::super::spec::DiskRole;
use crate::replaced::{PutBack, PutBackError};

pub enum Command {
    Role {
        generation: Generation,
        role: DiskRole,
    },
    Link(LinkStream),
    Verify {
        right: Option<HostId>,
        bytes_per_s: Option<u64>,
    },
    /// Put back what repairs have replaced here.
    PutBack(SyncSender<Result<PutBack, PutBackError>>),
    /// The disk has this size in the newest record.
    Grow(u64),
    CopyRate(Option<u64>),
    StorageTimeout(Duration),
    /// Flush both replicas and clear the write-intent log.
    Flush(SyncSender<bool>),
    /// Flush both replicas, as a guest does.
    Sync(SyncSender<bool>),
    /// End without a flush.
    End,
    MarkEpoch {
        session: Session,
        epoch: Epoch,
        marked: SyncSender<Result<(), MarkError>>,
    },
    Pause(PauseStep),
    CatchUp(SyncSender<Result<(), MarkError>>),
    EndAhead,
    WasAhead,
    NothingProposed(Generation),
    ApplyEpoch {
        session: Session,
        epoch: Epoch,
    },
    DiscardEpochs,
    FlushEpochs(crate::disk::pauses::WhenDurable),
    /// Begin no write until `Release`. The answer comes when none is under way.
    Hold(SyncSender<Result<(), SnapshotError>>),
    Snapshot {
        mark: SnapshotMark,
        on: Required,
        during: Standstill,
        marked: SyncSender<Result<Required, SnapshotError>>,
    },
    Release,
    /// Take a snapshot of this host's replica alone, which no guest uses.
    SnapshotHere {
        mark: SnapshotMark,
        marked: SyncSender<Result<Required, SnapshotError>>,
    },
}
