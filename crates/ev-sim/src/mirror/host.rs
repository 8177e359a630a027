//! One host: its storage, and the process that carries out what its engine decides.

use std::collections::BTreeMap;

use ev_core::checkpoint::{Session, Standby};
use ev_core::ids::{Generation, HostId};
use ev_core::mirror::message::MapWord;
use ev_core::mirror::{
    Action, Coordinator, Durability, Geometry, Input, LocalIo, LocalReplica, Message, OpId, Record, RegionLog,
    RegionMap, Replica, ReplicaInfo, ReplicaInput, Settings, Trouble, WriteKind,
};
use ev_core::time::Instant;

use super::disk::{Disk, Sector, sectors};
use super::protect::{GoesOn, Protector};
use super::snapshots::Filling;
use crate::rng::Rng;

/// Between the instance numbers of two new processes. Real numbers are random, and each new coordinator adds one to its number.
pub const INSTANCES_APART: u64 = 1_000_000;

/// An operation on storage that has not ended.
#[derive(Debug, Clone)]
pub enum Pending {
    Io { op: OpId, io: LocalIo, covers: u64 },
    Words(Vec<MapWord>),
    Superblock(ReplicaInfo),
}

/// The engine at work.
#[derive(Debug)]
pub enum Engine {
    None,
    Coordinator(Box<Coordinator>),
    Replica(Box<Replica>),
}

/// What the record makes of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Coordinator(Record),
    Replica { coordinator: HostId, generation: Generation },
}

impl Role {
    pub fn generation(self) -> Generation {
        match self {
            Self::Coordinator(record) => record.generation,
            Self::Replica { generation, .. } => generation,
        }
    }
}

/// A running process.
#[derive(Debug)]
pub struct Process {
    pub engine: Engine,
    /// The replica, while no engine has it.
    pub local: Option<LocalReplica>,
    pub role: Option<Role>,
    pub next_role: Option<Role>,
    pub pending: Vec<Pending>,
    pub data: BTreeMap<OpId, Vec<Sector>>,
    pub next_op: u64,
    /// What the engine asked for that concerns others.
    pub outbox: Vec<Action>,
    /// What protects the guest's memory, on the active host.
    pub protector: Option<Protector>,
    /// What holds the guest's memory, on the other one; and where it lets the guest go on from, once it is told to.
    pub standby: Standby,
    pub standby_session: Option<Session>,
    pub goes_on: Option<GoesOn>,
    /// It takes up a guest that an earlier process may have answered ahead of the partner.
    pub takes_up: bool,
    /// No earlier process has proposed the partner's replica as good under this record.
    pub unproposed: Option<ev_core::ids::Generation>,
    /// The number under which the next process may open the replica, as the run folder has it.
    pub kept_instance: Option<u64>,
    /// The instance of the partner's replica on which the guest relies, as the run folder has it.
    pub relied_on: Option<u64>,
    /// The guest had an answer from it.
    pub served: bool,
    pub fillings: Vec<Filling>,
}

#[derive(Debug)]
pub struct Host {
    pub id: HostId,
    pub disk: Disk,
    /// The size of its replica.
    pub size_bytes: u64,
    pub process: Option<Process>,
    /// What the last process left in the run folder. It does not survive a loss of power, or another mount of the file system.
    pub kept_instance: Option<u64>,
    /// The same of the partner's replica, while the guest relied on it.
    pub relied_on: Option<u64>,
    pub powered: bool,
    /// When its storage last failed, wholly or in a sector.
    pub trouble_at: u64,
    /// Until then nothing of it runs, as if its virtual CPUs got no time.
    pub frozen_until: u64,
    /// Until then nothing on its storage ends.
    pub disk_stalled_until: u64,
    /// When it last lost its power, and when the last copy that made its replica good began.
    pub lost_power_at: u64,
    pub good_since: u64,
}

impl Host {
    /// `new_instance` is used unless the replica can still be known by its old number.
    pub fn start_process(&mut self, geometry: Geometry, new_instance: u64) {
        let instance = self.kept_instance.unwrap_or(new_instance);
        let geometry = Geometry::new(self.size_bytes, geometry.region_bytes(), geometry.block_bytes());
        let log = RegionLog::new(geometry, self.disk.map(RegionMap::WriteIntent), self.disk.map(RegionMap::OutOfSync));
        let local = LocalReplica::new(self.id, instance, self.disk.superblock(), log);
        self.process = Some(Process {
            engine: Engine::None,
            local: Some(local),
            role: None,
            next_role: None,
            pending: Vec::new(),
            data: BTreeMap::new(),
            next_op: 0,
            outbox: Vec::new(),
            protector: None,
            standby: Standby::default(),
            standby_session: None,
            goes_on: None,
            takes_up: false,
            unproposed: None,
            kept_instance: self.kept_instance,
            relied_on: self.relied_on,
            served: false,
            fillings: Vec::new(),
        });
    }

    /// The process ends; what it had given to the kernel may or may not be done.
    pub fn kill_process(&mut self, power: bool, rng: &mut Rng) {
        let Some(mut process) = self.process.take() else { return };
        self.kept_instance = process.kept_instance.filter(|_| !power);
        self.relied_on = process.relied_on.filter(|_| !power);
        for pending in std::mem::take(&mut process.pending) {
            let data = process.data_of(&pending).unwrap_or_default();
            match pending {
                Pending::Io { io: LocalIo::Write(write), .. } => {
                    self.disk.write_cut_short(write.extent, &data, rng);
                }
                Pending::Io { .. } => {}
                Pending::Words(words) => self.disk.words_cut_short(&words, power, rng),
                Pending::Superblock(info) if rng.per_mille(500) => self.disk.superblock_stored(info),
                Pending::Superblock(_) => {}
            }
        }
        self.disk.settle_numbers();
    }

    /// A disk that failed works again: its file system was mounted again. To be called while no process has it open.
    pub fn repair_disk(&mut self, now: u64) {
        if std::mem::take(&mut self.disk.failed) {
            // The answer about a failed operation may still be under way.
            self.trouble_at = now;
            self.kept_instance = None;
        }
    }

    pub fn cut_power(&mut self, now: u64, rng: &mut Rng) {
        self.kill_process(true, rng);
        self.disk.power_cut(rng);
        self.kept_instance = None;
        self.powered = false;
        self.frozen_until = 0;
        self.lost_power_at = now;
    }
}

impl Process {
    pub fn coordinator(&self) -> Option<&Coordinator> {
        match &self.engine {
            Engine::Coordinator(engine) => Some(engine),
            Engine::None | Engine::Replica(_) => None,
        }
    }

    /// Tells the engine something that both kinds understand.
    pub fn tell(&mut self, now: Instant, disk: &Disk, input: Input) {
        let mut actions = Vec::new();
        match &mut self.engine {
            Engine::None => {}
            Engine::Coordinator(engine) => engine.step(now, input, &mut actions),
            Engine::Replica(engine) => {
                if let Some(input) = for_replica(input) {
                    engine.step(input, &mut actions);
                }
            }
        }
        self.take(actions, disk);
    }

    /// Tells a replica something that only it understands.
    pub fn tell_replica(&mut self, disk: &Disk, input: ReplicaInput) {
        let mut actions = Vec::new();
        if let Engine::Replica(engine) = &mut self.engine {
            engine.step(input, &mut actions);
        }
        self.take(actions, disk);
    }

    fn note_reliance(&mut self) {
        if !matches!(self.engine, Engine::None) {
            self.relied_on = self.coordinator().and_then(Coordinator::relied_on);
        }
    }

    fn take(&mut self, actions: Vec<Action>, disk: &Disk) {
        self.note_reliance();
        for action in actions {
            match action {
                Action::Local { op, io } => self.pending.push(Pending::Io { op, io, covers: disk.flush_begins() }),
                Action::Commit(words) => self.pending.push(Pending::Words(words)),
                Action::Superblock(info) => self.pending.push(Pending::Superblock(info)),
                // At once: the next message may come under the same number.
                Action::Stage { op, staged } => {
                    if let Some(data) = self.data.remove(&op) {
                        self.data.insert(staged, data);
                    }
                }
                // At once: what comes next may write to the replica.
                Action::Snapshot(mark) => self.begin_snapshot(mark, disk),
                Action::Trouble(Trouble::LocalFailed | Trouble::LocalHangs { .. }) => {
                    self.kept_instance = None;
                    self.outbox.push(action);
                }
                Action::Acknowledge(_) | Action::Answer { .. } => {
                    self.served = true;
                    self.outbox.push(action);
                }
                other => self.outbox.push(other),
            }
        }
    }

    pub fn is_busy(&self, op: OpId) -> bool {
        self.pending.iter().any(|pending| matches!(pending, Pending::Io { op: busy, .. } if *busy == op))
    }

    /// Ends one operation on storage.
    pub fn complete(&mut self, index: usize, now: Instant, disk: &mut Disk, block_sectors: usize) {
        let pending = self.pending.swap_remove(index);
        let failed = disk.failed;
        let input = match pending {
            Pending::Words(words) => {
                if !failed {
                    disk.words_stored(&words);
                }
                Input::Committed { ok: !failed }
            }
            Pending::Superblock(info) => {
                if !failed {
                    disk.superblock_stored(info);
                }
                Input::SuperblockStored { ok: !failed }
            }
            Pending::Io { op, io: LocalIo::Flush, covers } => {
                if !failed {
                    disk.flush_ends(covers);
                }
                Input::LocalDone { op, ok: !failed }
            }
            Pending::Io { op, io: LocalIo::Read { extent }, .. } => {
                let data = disk.read(extent);
                let ok = data.is_some();
                self.data.insert(op, data.unwrap_or_default());
                Input::LocalDone { op, ok }
            }
            // Sometimes there is no room for what a repair replaces.
            Pending::Io { op, io: LocalIo::Keep { .. }, .. } => {
                Input::LocalDone { op, ok: !failed && !op.0.is_multiple_of(8) }
            }
            Pending::Io { op, io: LocalIo::Hash { extent, .. }, .. } => {
                let hashes = disk.read(extent).map(|data| data.chunks(block_sectors).map(hash).collect());
                Input::LocalHashes { op, hashes }
            }
            Pending::Io { op, io: LocalIo::Write(write), .. } => {
                if !failed {
                    let zeroes = vec![0; sectors(write.extent).len()];
                    let data = match write.kind {
                        WriteKind::Data => self.data.get(&op).expect("what is written has its data"),
                        WriteKind::Zeroes | WriteKind::ZeroesAllocated | WriteKind::Trim => &zeroes,
                    };
                    disk.write(write.extent, data, write.durability == Durability::BeforeReply);
                }
                Input::LocalDone { op, ok: !failed }
            }
        };
        self.tell(now, disk, input);
    }

    /// The record says this. The engine changes only when nothing is under way.
    pub fn take_role(&mut self, now: Instant, disk: &Disk, role: Role) -> bool {
        if self.role.or(self.next_role).is_some_and(|known| known.generation() >= role.generation()) {
            return false;
        }
        let same = match (self.role, role) {
            (Some(Role::Coordinator(_)), Role::Coordinator(_)) => self.next_role.is_none(),
            (Some(Role::Replica { coordinator: old, .. }), Role::Replica { coordinator: new, .. }) => {
                old == new && self.next_role.is_none()
            }
            _ => false,
        };
        self.role = Some(role);
        if same {
            self.hand_over(now, disk, role);
            return false;
        }
        self.next_role = Some(role);
        true
    }

    fn hand_over(&mut self, now: Instant, disk: &Disk, role: Role) {
        match role {
            Role::Coordinator(record) => self.tell(now, disk, Input::Record(record)),
            Role::Replica { generation, .. } => self.tell_replica(disk, ReplicaInput::Record { generation }),
        }
    }

    /// Whether the engine has just become that of the new role.
    pub fn change_engine(&mut self, now: Instant, disk: &Disk, settings: Settings) -> bool {
        let Some(role) = self.next_role else { return false };
        let idle = match &self.engine {
            Engine::None => true,
            Engine::Coordinator(engine) => engine.is_idle(),
            Engine::Replica(engine) => engine.is_idle(),
        };
        if !idle || !self.pending.is_empty() || !self.outbox.is_empty() {
            return false;
        }
        self.next_role = None;
        let local = match std::mem::replace(&mut self.engine, Engine::None) {
            Engine::None => self.local.take(),
            Engine::Coordinator(engine) => Some(engine.into_local()),
            Engine::Replica(engine) => Some(engine.into_local()),
        };
        let local = local.expect("an engine or the process has the replica");
        let unproposed = self.unproposed.take();
        self.data.clear();
        let takes_writes = matches!(role, Role::Replica { .. }) && !local.is_failed();
        self.kept_instance = takes_writes.then(|| local.instance());
        self.served = false;
        self.engine = match role {
            Role::Coordinator(_) => Engine::Coordinator(Box::new(Coordinator::new(local, settings, now))),
            Role::Replica { coordinator, generation } => {
                Engine::Replica(Box::new(Replica::new(local, coordinator, generation)))
            }
        };
        if let Role::Coordinator(_) = role {
            if let Some(partner) = self.relied_on {
                self.tell(now, disk, Input::ReliedOn { partner });
            }
            if self.takes_up {
                self.tell(now, disk, Input::WasAhead);
            }
            if let Some(generation) = unproposed {
                self.tell(now, disk, Input::NothingProposed(generation));
            }
            self.hand_over(now, disk, role);
        }
        self.note_reliance();
        true
    }
}

/// Equal contents have equal hashes, others different ones.
fn hash(block: &[Sector]) -> [u8; 32] {
    let mut hash = [0; 32];
    for (index, sector) in block.iter().enumerate() {
        for (byte, value) in hash[(index % 4) * 8..].iter_mut().zip(sector.to_le_bytes()) {
            *byte ^= value.rotate_left(u32::try_from(index / 4 % 8).expect("below 8"));
        }
    }
    hash
}

fn for_replica(input: Input) -> Option<ReplicaInput> {
    match input {
        Input::LocalDone { op, ok } => Some(ReplicaInput::LocalDone { op, ok }),
        Input::LocalLost => Some(ReplicaInput::LocalLost),
        Input::LocalHashes { op, hashes } => Some(ReplicaInput::LocalHashes { op, hashes }),
        Input::Committed { ok } => Some(ReplicaInput::Committed { ok }),
        Input::SuperblockStored { ok } => Some(ReplicaInput::SuperblockStored { ok }),
        Input::LinkUp => Some(ReplicaInput::LinkUp),
        Input::LinkDown => Some(ReplicaInput::LinkDown),
        Input::Received(message) => Some(ReplicaInput::Received(message)),
        Input::Room(room) => Some(ReplicaInput::Room(room)),
        Input::Grown { size_bytes } => Some(ReplicaInput::Grown { size_bytes }),
        Input::Write { .. }
        | Input::Flush { .. }
        | Input::Read { .. }
        | Input::Record(_)
        | Input::Tick
        | Input::Verify { .. }
        | Input::MarkEpoch { .. }
        | Input::CatchUp
        | Input::EndAhead
        | Input::WasAhead
        | Input::NothingProposed(_)
        | Input::ReliedOn { .. }
        | Input::Hold
        | Input::Snapshot { .. }
        | Input::Release
        | Input::Tidy => None,
    }
}

/// The operation whose data goes with a message.
pub fn data_op(message: &Message) -> Option<OpId> {
    match message {
        Message::Write { op, write } if write.kind == WriteKind::Data => Some(*op),
        Message::ReadData { op } | Message::CopyData { op, .. } => Some(*op),
        _ => None,
    }
}
