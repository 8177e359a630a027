//! Which engine decides for this disk now, and what all engines are told alike.

use std::collections::BTreeSet;

use ev_engines::mirror::{
    Action, BlockHash, Coordinator, Input, LocalReplica, Message, OpId, Record, Replica, ReplicaInput, Required, Room,
};
use ev_types::ids::{Generation, HostId};
use ev_types::report::ReplicaState;
use ev_types::time::Instant;

/// What both engines are told.
pub enum Told {
    LocalDone { op: OpId, ok: bool },
    LocalLost,
    LocalHashes { op: OpId, hashes: Option<Vec<BlockHash>> },
    Committed { ok: bool },
    SuperblockStored { ok: bool },
    LinkUp,
    LinkDown,
    Received(Message),
    Room(Room),
    Grown { size_bytes: u64 },
    Tick,
}

pub enum Engine {
    /// No record is known yet.
    Idle(Box<LocalReplica>),
    Coordinator(Box<Coordinator>),
    Replica(Box<Replica>),
}

impl Engine {
    pub fn local(&self) -> &LocalReplica {
        match self {
            Self::Idle(local) => local,
            Self::Coordinator(coordinator) => coordinator.local(),
            Self::Replica(replica) => replica.local(),
        }
    }

    /// Whether nothing of the replica is under way, so that another engine can take over.
    pub fn is_idle(&self) -> bool {
        match self {
            Self::Idle(_) => true,
            Self::Coordinator(coordinator) => coordinator.is_idle(),
            Self::Replica(replica) => replica.is_idle(),
        }
    }

    pub fn into_local(self) -> LocalReplica {
        match self {
            Self::Idle(local) => *local,
            Self::Coordinator(coordinator) => coordinator.into_local(),
            Self::Replica(replica) => replica.into_local(),
        }
    }

    pub fn tell(&mut self, now: Instant, told: Told, out: &mut Vec<Action>) {
        match self {
            Self::Idle(local) => {
                if let Told::Grown { size_bytes } = told {
                    local.grow(size_bytes);
                }
            }
            Self::Coordinator(coordinator) => coordinator.step(now, for_coordinator(told), out),
            Self::Replica(replica) => {
                if let Some(input) = for_replica(told) {
                    replica.step(input, out);
                }
            }
        }
    }

    /// For people.
    pub fn local_state(&self) -> ReplicaState {
        match self {
            Self::Idle(local) => local.state(),
            Self::Coordinator(coordinator) => coordinator.local_state(),
            Self::Replica(replica) => replica.local().state(),
        }
    }
}

fn for_coordinator(told: Told) -> Input {
    match told {
        Told::LocalDone { op, ok } => Input::LocalDone { op, ok },
        Told::LocalLost => Input::LocalLost,
        Told::LocalHashes { op, hashes } => Input::LocalHashes { op, hashes },
        Told::Committed { ok } => Input::Committed { ok },
        Told::SuperblockStored { ok } => Input::SuperblockStored { ok },
        Told::LinkUp => Input::LinkUp,
        Told::LinkDown => Input::LinkDown,
        Told::Received(message) => Input::Received(message),
        Told::Room(room) => Input::Room(room),
        Told::Grown { size_bytes } => Input::Grown { size_bytes },
        Told::Tick => Input::Tick,
    }
}

fn for_replica(told: Told) -> Option<ReplicaInput> {
    Some(match told {
        Told::LocalDone { op, ok } => ReplicaInput::LocalDone { op, ok },
        Told::LocalLost => ReplicaInput::LocalLost,
        Told::LocalHashes { op, hashes } => ReplicaInput::LocalHashes { op, hashes },
        Told::Committed { ok } => ReplicaInput::Committed { ok },
        Told::SuperblockStored { ok } => ReplicaInput::SuperblockStored { ok },
        Told::LinkUp => ReplicaInput::LinkUp,
        Told::LinkDown => ReplicaInput::LinkDown,
        Told::Received(message) => ReplicaInput::Received(message),
        Told::Room(room) => ReplicaInput::Room(room),
        Told::Grown { size_bytes } => ReplicaInput::Grown { size_bytes },
        Told::Tick => return None,
    })
}

/// The record as the coordinator on `host` needs it.
pub fn record(generation: Generation, partner: Option<HostId>, good: &BTreeSet<HostId>, host: HostId) -> Record {
    let partner_good = partner.is_some_and(|partner| good.contains(&partner));
    Record { generation, partner, good: Required { local: good.contains(&host), partner: partner_good } }
}
