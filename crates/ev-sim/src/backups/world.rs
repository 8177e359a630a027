//! Two hosts with one VM, the pool state, and a target.

use std::collections::{BTreeMap, BTreeSet};

use ev_core::authority::AuthorityChange;
use ev_core::features::FeatureLevel;
use ev_core::ids::{DiskId, HostId, MemberId, SnapshotId};
use ev_core::pool::{BackupAccess, BackupChange, BackupId, Command, Outcome, PoolState, Sealed, Stamped};
use ev_core::vm::{Desired, Level, Vm};
use uuid::Uuid;

use super::master::Running;
use super::run::Summary;
use super::target::Target;
use super::tasks::Work;
use crate::availability::first::first_state;
use crate::availability::world::VM;
use crate::rng::Rng;

pub const TARGET: &str = "nas";
pub const HOSTS: [HostId; 2] = [MemberId(1), MemberId(2)];
pub const TICK_MS: u64 = 2_000;

/// The content of two disks.
pub type Disks = [u64; 2];

#[derive(Debug, Default)]
pub struct Host {
    pub is_down: bool,
    pub replicas: Disks,
    pub snapshots: BTreeMap<SnapshotId, Disks>,
    pub prepared: Option<SnapshotId>,
    /// It has begun to replace its disks.
    pub has_marker: bool,
    pub lacks_room: bool,
    /// By the scope of the order.
    pub tasks: BTreeMap<u64, Work>,
    pub fetched: BTreeMap<u64, (Disks, Instant)>,
}

/// What a snapshot holds.
#[derive(Debug, Clone, Copy)]
pub struct Instant {
    /// `None`: a replica had a fault that nobody could know.
    pub guest_had: Option<Disks>,
    pub disk: DiskId,
}

pub struct World {
    pub rng: Rng,
    pub now_ms: u64,
    pub state: PoolState,
    pub master: HostId,
    pub hosts: BTreeMap<HostId, Host>,
    pub target: Target,
    pub running: Vec<Running>,
    /// What the guest must find at its next start.
    pub guest_has: Disks,
    /// The standby's replica has a wrong block, and no comparison has found it yet.
    pub has_hidden_fault: bool,
    /// An unfinished restore has begun to overwrite the present state, as the person has allowed.
    pub is_present_given_up: bool,
    pub instants: BTreeMap<SnapshotId, Instant>,
    /// The backups that the person or a schedule has asked to delete.
    pub named: BTreeSet<BackupId>,
    /// The backups that the pool has ever listed.
    pub listed: BTreeSet<BackupId>,
    pub has_faults: bool,
    pub sum: Summary,
    numbers: u64,
    traces: bool,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut world = Self {
            rng: Rng::new(seed),
            now_ms: 0,
            state: first_state(Level::Component),
            master: HOSTS[0],
            hosts: HOSTS.map(|host| (host, Host::default())).into(),
            target: Target::default(),
            running: Vec::new(),
            guest_has: [0; 2],
            has_hidden_fault: false,
            is_present_given_up: false,
            instants: BTreeMap::new(),
            named: BTreeSet::new(),
            listed: BTreeSet::new(),
            has_faults: true,
            sum: Summary::default(),
            numbers: 1_000_000,
            traces: std::env::var_os("EVENKEEL_TRACE").is_some(),
        };
        for id in 1..=3 {
            world.must(Command::MemberSupports { id: MemberId(id), level: FeatureLevel::SUPPORTED });
        }
        world.now_ms = 2 * 3_600_000;
        world.must(Command::VmDesire { id: VM, desired: Desired::Shutdown });
        world.add_target(false);
        world.target.hosts_have_one_name = world.rng.per_mille(300);
        world
    }

    pub fn add_target(&mut self, exists: bool) {
        let access = BackupAccess::new("/mnt/nas".to_owned(), Sealed(String::new()));
        self.change(BackupChange::Add { access, repository: "one".to_owned(), is_key_stored: exists });
    }

    pub fn trace(&self, what: std::fmt::Arguments<'_>) {
        if self.traces {
            eprintln!("{:>9} {what}", self.now_ms);
        }
    }

    /// A number that nothing has had before.
    pub fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub fn uuid(&mut self) -> Uuid {
        Uuid::from_u128(self.number().into())
    }

    pub fn vm(&self) -> &Vm {
        &self.state.vms[&VM]
    }

    pub fn disk(&self) -> DiskId {
        self.vm().config.disks[0].id
    }

    pub fn host(&mut self, host: HostId) -> &mut Host {
        self.hosts.get_mut(&host).expect("a host of the pool")
    }

    pub fn online(&self) -> BTreeSet<HostId> {
        self.hosts.iter().filter(|(_, host)| !host.is_down).map(|(id, _)| *id).collect()
    }

    pub fn good_hosts(&self) -> BTreeSet<HostId> {
        HOSTS.into_iter().filter(|host| self.vm().authority.holds_all_good(*host)).collect()
    }

    pub fn pick<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        let count = u64::try_from(all.len()).ok().filter(|count| *count > 0)?;
        all.get(usize::try_from(self.rng.within(0..count)).ok()?).cloned()
    }

    pub fn apply(&mut self, command: Command) -> Outcome {
        self.trace(format_args!("{command:?}"));
        let outcome = self.state.apply(Stamped { unix_ms: self.now_ms, by: None, command });
        self.trace(format_args!("    {outcome:?}"));
        outcome
    }

    pub fn must(&mut self, command: Command) {
        let outcome = self.apply(command);
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    pub fn change(&mut self, change: BackupChange) -> Outcome {
        self.apply(Command::Backups { target: TARGET.to_owned(), change: Box::new(change) })
    }

    pub fn change_record(&mut self, change: AuthorityChange) -> Outcome {
        self.apply(Command::VmAuthority { id: VM, if_generation: self.vm().authority.generation, change })
    }

    pub fn is_restoring(&self) -> bool {
        self.vm().reverting.is_some() || self.state.open_jobs().any(|(_, job)| job.kind.reverts_to().is_some())
    }
}
