//! The two sites, their faults, their pool masters, and the checks.

use std::collections::{BTreeMap, BTreeSet};

use ev_core::authority::{AuthorityChange, Power};
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, MemberId, PoolId, SnapshotId};
use ev_core::pool::{Command, Outcome, PoolState, Sealed, SnapshotChange, SnapshotPurpose, SnapshotStanding, Stamped};
use ev_core::schedules::Keep;
use ev_core::sites::{Choice, CustodyChange, Pulling, SitesChange, Step, next_step};
use ev_core::vm::{Desired, Level};
use uuid::Uuid;

use super::rounds::Receiver;
use crate::availability::first::first_state;
use crate::availability::world::VM;
use crate::rng::Rng;

/// Each site has this name for the other.
pub const OTHER: &str = "other";
pub const HOSTS: [HostId; 2] = [MemberId(1), MemberId(2)];
pub const KEEP: Keep = Keep { last: 2, hourly: 0, daily: 0, weekly: 0, monthly: 0 };

/// The blocks of all disks.
pub type Disks = [u64; 4];

#[derive(Debug, Clone, Copy, Default)]
pub struct Summary {
    pub rounds: u64,
    pub continued: u64,
    pub compared: u64,
    pub lossless_starts: u64,
    pub failbacks: u64,
    pub seized: u64,
    pub conflicts: u64,
}

#[derive(Default)]
pub struct Site {
    pub state: PoolState,
    pub down: BTreeSet<HostId>,
    /// The mirror within a site has its own simulation.
    pub replicas: Disks,
    /// A guest has run on the replicas since they were last replaced.
    is_written: bool,
    pub files: BTreeMap<(HostId, SnapshotId), Disks>,
    pub receivers: BTreeMap<HostId, Receiver>,
    late: Vec<Command>,
    had_state: bool,
}

pub struct World {
    pub rng: Rng,
    pub now_ms: u64,
    pub sites: [Site; 2],
    pub is_cut: bool,
    pub is_rough: bool,
    pub may_declare: bool,
    pub is_declared: bool,
    pub sum: Summary,
    instants: BTreeMap<SnapshotId, Disks>,
    last_written: Disks,
    traces: bool,
}

fn pool_of(site: usize) -> PoolId {
    PoolId(Uuid::from_u128([10, 11][site]))
}

impl World {
    pub fn new(seed: u64, sum: Summary) -> Self {
        let (sites, instants, last_written) = Default::default();
        let (rng, traces) = (Rng::new(seed), std::env::var_os("EVENKEEL_TRACE").is_some());
        let (is_cut, is_rough, is_declared, may_declare) = (false, false, false, seed.is_multiple_of(2));
        let mut world = Self {
            rng,
            now_ms: 0,
            sites,
            is_cut,
            is_rough,
            may_declare,
            is_declared,
            sum,
            instants,
            last_written,
            traces,
        };
        for site in 0..2 {
            let state = &mut world.sites[site].state;
            *state = first_state(Level::Component);
            state.features = FeatureLevel::SUPPORTED;
            state.pool.iter_mut().for_each(|pool| pool.id = pool_of(site));
            state.vms.retain(|_, _| site == 0);
            let (addresses, networks, from_backups, token_hash) = Default::default();
            let (token, vms) = (Sealed(String::new()), Choice::All);
            let pulling = Pulling {
                addresses,
                token,
                vms,
                every_s: 20,
                limit_bytes_per_s: 0,
                networks,
                keep: KEEP,
                from_backups,
            };
            assert!(world.change(site, SitesChange::Allow { site: OTHER.into(), token_hash, vms: Choice::All }));
            assert!(world.change(site, SitesChange::Pull { site: OTHER.into(), pool: pool_of(1 - site), pulling }));
        }
        Self { is_rough: true, ..world }
    }

    pub fn pick(&mut self) -> usize {
        usize::from(self.rng.per_mille(500))
    }

    pub fn fails(&mut self, per_mille: u64) -> bool {
        self.is_rough && self.rng.per_mille(per_mille)
    }

    /// Whether the caller learns that the command is committed.
    pub fn propose(&mut self, site: usize, command: Command) -> bool {
        if self.fails(40) {
            self.sites[site].late.push(command.clone());
            if self.fails(500) {
                self.commit(site, command);
            }
            return false;
        }
        self.commit(site, command)
    }

    pub fn commit(&mut self, site: usize, command: Command) -> bool {
        let text = self.traces.then(|| format!("{command:?}"));
        let outcome = self.sites[site].state.apply(Stamped { unix_ms: self.now_ms, by: None, command });
        if let Some(text) = text {
            println!("{} site {site}: {text:.330}: {outcome:?}", self.now_ms);
        }
        !matches!(outcome, Outcome::Refused(_))
    }

    pub fn change(&mut self, site: usize, change: SitesChange) -> bool {
        self.propose(site, Command::Sites(Box::new(change)))
    }

    pub fn change_vm(&mut self, site: usize, change: CustodyChange) -> bool {
        self.change(site, SitesChange::Vm { id: VM, change })
    }

    pub fn is_linked(&self) -> bool {
        !self.is_cut && self.sites.iter().all(|site| site.down.len() < HOSTS.len())
    }

    pub fn owns(&self, site: usize) -> bool {
        let state = &self.sites[site].state;
        state.vms.contains_key(&VM) && state.owns(VM)
    }

    pub fn disturb(&mut self) {
        let (site, host) = (self.pick(), HOSTS[self.pick()]);
        match self.rng.within(0..200) {
            0 => self.is_cut = true,
            1..=10 => self.is_cut = false,
            11..=13 => {
                self.sites[site].down.insert(host);
                self.sites[site].receivers.entry(host).or_default().lose_power(&mut self.rng);
            }
            14..=45 => _ = self.sites[site].down.remove(&host),
            46..=49 => _ = self.sites[site].late.pop().map(|command| self.commit(site, command)),
            52 => self.damage_newest(site),
            // The storage is nearly full.
            50 | 51 => {
                let own =
                    self.sites[site].state.snapshots_of(VM).find(|(_, one)| one.purpose == SnapshotPurpose::Standby);
                if let Some((id, _)) = own {
                    self.commit(site, Command::Snapshot { id, change: SnapshotChange::Delete });
                }
            }
            _ => {}
        }
    }

    /// The host finds the files of its newest state damaged. After a disaster, only a person could choose another one.
    fn damage_newest(&mut self, site: usize) {
        let Site { state, files, .. } = &mut self.sites[site];
        let newest = state.newest_received(VM).filter(|_| !self.may_declare && state.received_states(VM).count() > 1);
        if let Some(id) = newest.map(|(one, _)| one.id) {
            files.iter_mut().filter(|((_, of), _)| *of == id).for_each(|(_, disks)| *disks = Disks::default());
            let change = CustodyChange::Inspected { id, is_unreadable: true };
            self.commit(site, Command::Sites(Box::new(SitesChange::Vm { id: VM, change })));
        }
    }

    pub fn calm_down(&mut self) {
        (self.is_rough, self.is_cut) = (false, false);
        self.sites.iter_mut().for_each(|site| site.down.clear());
    }

    pub fn step(&mut self) {
        self.now_ms += 1_000;
        let site = self.pick();
        if self.sites[site].down.len() < HOSTS.len() {
            match self.rng.within(0..8) {
                0 => self.visit(site),
                1 => self.run_guest(site),
                2 => self.settle_snapshots(site),
                3 | 4 => self.lead(site),
                _ => {}
            }
            HOSTS.into_iter().for_each(|host| self.receive(site, host));
        }
        self.check();
    }

    pub fn run_guest(&mut self, site: usize) {
        let Some(vm) = self.sites[site].state.vms.get(&VM) else { return };
        let (if_generation, host) = (vm.authority.generation, vm.authority.active.expect("it has a host"));
        let (is_on, is_wanted) = (vm.authority.power != Power::Off, vm.desired == Desired::Running);
        if is_on && self.is_rough {
            let block = 2 * self.pick() + self.pick();
            self.sites[site].replicas[block] = if self.rng.per_mille(200) { 0 } else { self.now_ms };
            (self.last_written, self.sites[site].is_written) = (self.sites[site].replicas, true);
        }
        let change =
            if is_on { AuthorityChange::Ended { clean: true } } else { AuthorityChange::Start { host, clean: true } };
        if is_on != is_wanted && self.commit(site, Command::VmAuthority { id: VM, if_generation, change }) {
            assert!(self.owns(site), "a copy has started");
            assert!(
                self.is_declared || self.sites[site].replicas == self.last_written,
                "a planned start has lost writes"
            );
        }
    }

    pub fn take_snapshot(&mut self, site: usize, name: String, purpose: SnapshotPurpose) -> Option<SnapshotId> {
        let id = SnapshotId(Uuid::from_u64_pair(self.rng.bits(), self.now_ms));
        let hosts = &self.sites[site].state.vms.get(&VM)?.hosts - &self.sites[site].down;
        let begin = SnapshotChange::Begin { vm: VM, name, hosts: hosts.clone(), purpose };
        self.commit(site, Command::Snapshot { id, change: begin }).then_some(())?;
        let disks = self.sites[site].replicas;
        self.instants.insert(id, disks);
        self.sites[site].files.extend(hosts.into_iter().map(|host| ((host, id), disks)));
        let taken = SnapshotChange::Taken { unix_ms: self.now_ms, not_quiesced: None, off_at: None };
        self.propose(site, Command::Snapshot { id, change: taken }).then_some(())?;
        self.settle_snapshots(site);
        Some(id)
    }

    /// The hosts report their files, and remove those of deleted snapshots.
    fn settle_snapshots(&mut self, site: usize) {
        let Site { state, files, down, .. } = &mut self.sites[site];
        let mut commands = Vec::new();
        for (id, snapshot) in &state.snapshots {
            for host in HOSTS.into_iter().filter(|host| snapshot.may_be_on(*host) && !down.contains(host)) {
                if snapshot.standing == SnapshotStanding::Deleted {
                    files.remove(&(host, *id));
                }
                if !files.contains_key(&(host, *id)) && self.rng.per_mille(300) {
                    commands
                        .push(Command::Snapshot { id: *id, change: SnapshotChange::Gone { host, why: String::new() } });
                } else if files.contains_key(&(host, *id)) && snapshot.unfinished.contains(&host) {
                    commands.push(Command::Snapshot { id: *id, change: SnapshotChange::Complete { host } });
                }
            }
        }
        commands.into_iter().for_each(|command| _ = self.commit(site, command));
    }

    fn lead(&mut self, site: usize) {
        match next_step(&self.sites[site].state, VM) {
            Some(Step::Change(change)) => _ = self.change_vm(site, change),
            Some(Step::KeepOwnData { name }) => _ = self.take_snapshot(site, name, SnapshotPurpose::Person),
            Some(Step::BeginRevert { id, change, .. }) => _ = self.propose(site, Command::Snapshot { id, change }),
            Some(Step::Replace { id, host, at }) if !self.sites[site].down.contains(&host) => {
                let is_cut_off = self.fails(200);
                let Site { state, files, replicas, is_written, .. } = &mut self.sites[site];
                if std::mem::take(is_written) {
                    let mut kept =
                        state.snapshots_of(VM).filter(|(_, one)| one.is_complete() && one.name.starts_with("before"));
                    assert!(kept.any(|(id, _)| self.instants[&id] == *replicas), "a guest's data is dropped");
                    self.sum.failbacks += 1;
                }
                let count = if is_cut_off { 2 } else { replicas.len() };
                replicas[..count].copy_from_slice(&files[&(host, id)][..count]);
                if !is_cut_off && self.change_vm(site, CustodyChange::Own { id, host, at }) {
                    self.sum.lossless_starts += u64::from(!self.is_declared);
                }
            }
            Some(Step::Replace { .. }) | None => {}
        }
    }

    fn check(&mut self) {
        assert!(self.is_declared || !(self.owns(0) && self.owns(1)), "both sites may run the VM");
        for Site { state, files, had_state, .. } in &mut self.sites {
            let mut has_state = false;
            for (one, snapshot) in state.received_states(VM) {
                let is_whole = |host: &HostId| files.get(&(*host, one.id)) == self.instants.get(&one.id);
                assert!(snapshot.hosts.iter().all(is_whole), "{} differs from its snapshot", snapshot.name);
                has_state = true;
            }
            assert!(has_state || !*had_state, "the last state is gone");
            *had_state = has_state;
            let own = state.snapshots_of(VM).filter(|(_, one)| one.purpose == SnapshotPurpose::Standby);
            assert!(own.count() <= 2, "snapshots pile up on the source");
        }
    }

    pub fn check_caught_up(&self, owner: usize) {
        let standby = &self.sites[1 - owner].state;
        assert!(self.owns(owner) && !self.owns(1 - owner), "the choice has not held");
        let (newest, _) = standby.newest_received(VM).expect("the standby has a state");
        assert_eq!(self.instants[&newest.id], self.sites[owner].replicas, "the standby is behind");
        assert!(standby.listed_states(VM).count() <= KEEP.total(), "states pile up");
    }
}
