//! Models the pool around a drill: its hosts, its guests, and the people who change it.

use std::collections::{BTreeMap, BTreeSet};

use ev_core::authority::{Origin, Power};
use ev_core::drill::{Guest, OwnHost};
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, MemberId, SnapshotId, VmId};
use ev_core::pool::{
    Backup, BackupId, Command, DrillChange, JobKind, Outcome, PoolState, Snapshot, SnapshotPurpose, SnapshotStanding,
    Stamped,
};
use ev_core::sites::{Custody, CustodyChange, Received, Role, SitesChange};
use ev_core::vm::{Desired, Level, Vm};
use uuid::Uuid;

use crate::availability::first::first_state;
use crate::rng::Rng;

pub(super) const HOSTS: [HostId; 2] = [MemberId(1), MemberId(2)];
pub(super) const BOOT_S: u64 = 120;

/// What the models have really done with a VM.
#[derive(Debug, Default)]
pub(super) struct Truth {
    pub level: Option<Level>,
    /// Hosts that have continued the guest in a hand-over, in that order.
    pub continued_on: Vec<HostId>,
    pub restored: Option<BackupId>,
    /// The VM belongs to another site.
    pub is_copy: bool,
    pub cloned: Option<SnapshotId>,
    pub has_booted: bool,
    /// The drill has asked for a hand-over.
    pub was_switched: bool,
}

impl Truth {
    pub(super) fn has_disks(&self) -> bool {
        if self.is_copy { self.cloned.is_some() } else { self.restored.is_some() }
    }
}

pub(super) struct World {
    pub rng: Rng,
    pub now_ms: u64,
    pub state: PoolState,
    pub online: BTreeSet<HostId>,
    pub master: HostId,
    /// Rises when the pool master changes or restarts.
    pub term: u64,
    pub job: u64,
    pub is_cancelled: bool,
    /// Of each chosen VM.
    pub truth: BTreeMap<VmId, Truth>,
    /// Hosts that have restored disks.
    pub files: BTreeSet<HostId>,
    pub has_test_guest: bool,
    pub is_low_on_space: bool,
    pub available_mib: u64,
    pub has_old_manager: bool,
    /// A fault has happened, besides a cancellation or a restart of the pool master.
    pub is_disturbed: bool,
    /// How often an action goes wrong, and how often something happens between two ticks.
    faults_per_mille: u64,
    events_per_mille: u64,
    is_traced: bool,
}

pub(super) fn other(host: HostId) -> HostId {
    if host == HOSTS[0] { HOSTS[1] } else { HOSTS[0] }
}

impl World {
    pub(super) fn new(mut rng: Rng) -> Self {
        let mut state = first_state(Level::Component);
        state.features = FeatureLevel::SUPPORTED;
        let (_, pattern) = state.vms.pop_first().expect("a VM");
        for (host, address) in HOSTS.into_iter().zip([[10, 0, 0, 1], [10, 0, 0, 2]]) {
            state.members.get_mut(&host).expect("a host").private.push(address.into());
        }
        let mut world = Self {
            faults_per_mille: rng.within(0..3) * 60,
            events_per_mille: rng.within(0..4).pow(2) * 4,
            rng,
            now_ms: 0,
            state,
            online: HOSTS.into(),
            master: HOSTS[0],
            term: 0,
            job: 0,
            is_cancelled: false,
            truth: BTreeMap::new(),
            files: BTreeSet::new(),
            has_test_guest: false,
            is_low_on_space: false,
            available_mib: 8_192,
            has_old_manager: false,
            is_disturbed: false,
            is_traced: std::env::var_os("EVENKEEL_TRACE").is_some(),
        };
        (0..world.rng.within(1..4)).for_each(|number| world.add_vm(&pattern, number));
        let change = DrillChange::Begin { vms: world.truth.keys().copied().collect(), boot_s: BOOT_S };
        let Outcome::Job(job) = world.apply(Command::Drill { change }) else { panic!("the drill has no job") };
        world.job = job;
        world
    }

    fn add_vm(&mut self, pattern: &Vm, number: u64) {
        let (id, name) = (VmId(Uuid::from_u64_pair(1, number)), format!("vm{number}"));
        if self.rng.per_mille(200) {
            self.state
                .vms
                .insert(id, Vm { id, name, level: Level::System, desired: Desired::Shutdown, ..pattern.clone() });
            self.state.sites.custody.insert(id, Custody { role: Role::Copy, ..Custody::default() });
            self.truth.insert(id, Truth { is_copy: true, ..Truth::default() });
            if !self.goes_wrong() {
                self.receive(id);
            }
            return;
        }
        let level = if self.rng.per_mille(700) { Level::System } else { Level::Component };
        let (mut vm, home) = (Vm { id, name: name.clone(), level, ..pattern.clone() }, self.any_host());
        vm.authority.power = Power::On { since: vm.authority.generation };
        (vm.authority.active, vm.authority.standby) = (Some(home), Some(other(home)));
        vm.authority.memory = (level == Level::System).then(|| other(home));
        self.state.vms.insert(id, vm);
        self.truth.insert(id, Truth { level: Some(level), ..Truth::default() });
        let backups = if self.goes_wrong() { 0 } else { 2 };
        for unix_ms in 0..backups {
            let mut backup = Backup::found(id, name.clone(), "nas".to_owned(), unix_ms);
            backup.damaged = self.goes_wrong().then(|| "a part is missing".to_owned());
            self.state.backups.insert(BackupId(format!("{name}-{unix_ms}")), backup);
        }
    }

    /// A round ends, and all older states expire if they may.
    fn receive(&mut self, vm: VmId) {
        let (Some(copy), Some(custody)) = (self.state.vms.get(&vm), self.state.sites.custody.get_mut(&vm)) else {
            return;
        };
        let id = SnapshotId(Uuid::from_u64_pair(vm.0.as_u64_pair().1, self.now_ms));
        let older = custody.received.last().map(|one| one.id);
        custody.received.push(Received { id, last_of: None, is_outdated: false, is_unreadable: false });
        let state = Snapshot {
            vm,
            name: format!("copy-{}", self.now_ms),
            unix_ms: self.now_ms,
            not_quiesced: None,
            config: copy.config.clone().into(),
            hosts: [HOSTS[0]].into(),
            unfinished: BTreeSet::new(),
            standing: SnapshotStanding::Taken,
            purpose: SnapshotPurpose::Person,
            is_single: true,
        };
        self.state.snapshots.insert(id, state);
        let change = CustodyChange::Expire { ids: older.into_iter().collect() };
        self.apply(Command::Sites(Box::new(SitesChange::Vm { id: vm, change })));
    }

    fn any_host(&mut self) -> HostId {
        MemberId(self.rng.within(1..3))
    }

    pub(super) fn trace(&self, what: &dyn std::fmt::Debug) {
        if self.is_traced {
            eprintln!("{:>9} ms {what:?}", self.now_ms);
        }
    }

    pub(super) fn goes_wrong(&mut self) -> bool {
        let goes_wrong = self.rng.per_mille(self.faults_per_mille);
        self.is_disturbed |= goes_wrong;
        goes_wrong
    }

    pub(super) fn apply(&mut self, command: Command) -> Outcome {
        self.state.apply(Stamped { unix_ms: self.now_ms, by: None, command })
    }

    pub(super) fn is_job_open(&self) -> bool {
        self.state.running_drill().is_some()
    }

    /// The test guest and the restore end with the task that has begun them. Their files stay.
    pub(super) fn stop_tests(&mut self) {
        self.has_test_guest = false;
    }

    pub(super) fn own_host(&self) -> OwnHost {
        let (available_mib, is_low_on_space) = (Some(self.available_mib), self.is_low_on_space);
        OwnHost { id: self.master, memory_mib: 16_384, available_mib, is_low_on_space }
    }

    pub(super) fn guests(&self) -> BTreeMap<VmId, Guest> {
        let level = if self.has_old_manager { FeatureLevel::FLOOR } else { FeatureLevel::SUPPORTED };
        let guest = |vm: &Vm| Guest {
            // The last report of a dead host can still be valid.
            managers: HOSTS
                .into_iter()
                .filter(|host| vm.name == "vm0" || self.online.contains(host))
                .map(|host| (host, level))
                .collect(),
            // Some hosts never report a pause.
            pause_us: (vm.authority.origin == Origin::Memory && vm.name != "vm1").then_some(40_000),
        };
        self.state.vms.values().map(|vm| (vm.id, guest(vm))).collect()
    }

    pub(super) fn advance(&mut self, step_ms: u64) {
        self.now_ms += step_ms;
        let vm = VmId(Uuid::from_u64_pair(1, self.rng.within(0..30)));
        self.receive(vm);
        if self.rng.per_mille(self.events_per_mille) {
            self.surprise();
        }
        if self.online.len() == 1 && self.rng.per_mille(20) {
            self.online = HOSTS.into();
        }
        if !self.online.contains(&self.master) && self.rng.per_mille(200) {
            self.master = other(self.master);
        }
        // Chance alone must not make a sound pool miss a time limit.
        let is_overdue = step_ms > 2_000;
        self.continue_switches(is_overdue);
        for vm in self.state.vms.values_mut().filter(|vm| vm.level == Level::System && vm.moving.is_none()) {
            // A closing session stands for a guest whose memory can't be sent any more.
            if vm.authority.memory.is_none()
                && !vm.authority.closing
                && self.online.len() == 2
                && (is_overdue || self.rng.per_mille(200))
            {
                vm.authority.memory = vm.authority.active.map(other);
            }
        }
    }

    fn surprise(&mut self) {
        let (kind, id) = (self.rng.within(0..14), VmId(Uuid::from_u64_pair(1, self.rng.within(0..3))));
        self.trace(&("surprise", kind, id));
        self.is_disturbed |= kind > 3;
        match (kind, self.state.vms.get_mut(&id)) {
            (0 | 1, _) => {
                let of_drills = Command::Drill { change: DrillChange::Cancel { job: self.job } };
                self.apply(if kind == 0 { of_drills } else { Command::JobCancel { number: self.job } });
                self.is_cancelled = true;
            }
            (2, _) => self.term += 1,
            (3, _) if self.online.len() == 2 => (self.master, self.term) = (other(self.master), self.term + 1),
            (4 | 5, _) if self.online.len() == 2 => self.kill_a_host(),
            (6, _) => self.is_low_on_space ^= true,
            (7, _) => self.available_mib = self.rng.within(0..1_000),
            (8, _) => self.has_old_manager ^= true,
            (9, _) => self.state.backups.retain(|_, backup| backup.vm != id),
            (10, Some(vm)) => vm.authority.memory = None,
            (11, Some(vm)) => vm.authority.closing = true,
            (12, Some(vm)) => vm.desired = Desired::Shutdown,
            (13, Some(_)) => drop(self.state.vms.remove(&id)),
            _ => {}
        }
    }

    /// The pool state still names the dead host as a standby for a while, as in a real pool.
    fn kill_a_host(&mut self) {
        let dead = self.any_host();
        self.online.remove(&dead);
        self.term += u64::from(dead == self.master);
        for vm in self.state.vms.values_mut().filter(|vm| vm.authority.active == Some(dead)) {
            vm.authority.origin = if vm.authority.memory.take().is_some() { Origin::Memory } else { Origin::Boot };
            (vm.authority.active, vm.authority.standby) = (Some(other(dead)), Some(dead));
        }
    }

    fn continue_switches(&mut self, is_overdue: bool) {
        let switches = self.state.open_jobs().filter_map(|(number, job)| match job.kind {
            JobKind::Switch { host } => Some((number, job.vm?, host)),
            _ => None,
        });
        for (number, id, to) in switches.collect::<Vec<_>>() {
            // The hand-over of a closing session hangs.
            if self.state.vms.get(&id).is_some_and(|vm| vm.authority.closing)
                || !(is_overdue || self.rng.per_mille(300))
            {
                continue;
            }
            let (fails, restarts) = (self.goes_wrong() || self.online.len() < 2, self.goes_wrong());
            let mut is_done = false;
            if let Some(vm) = self.state.vms.get_mut(&id) {
                (vm.moving, vm.authority.memory, is_done) = (None, None, !fails);
                if is_done {
                    (vm.authority.active, vm.authority.standby) = (Some(to), Some(other(to)));
                    vm.authority.origin = if restarts { Origin::Boot } else { Origin::Memory };
                    self.truth.entry(id).or_default().continued_on.extend((!restarts).then_some(to));
                }
            }
            self.trace(&("the switch is over", id, is_done, restarts));
            self.apply(Command::JobOver { number, is_done, text: "the switch is over".to_owned() });
        }
    }
}
