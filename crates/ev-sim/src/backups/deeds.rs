//! The pool master's work with snapshots and replicas.

use std::collections::BTreeSet;

use ev_core::backup_jobs::{Answer, Cause, Deed, Fault};
use ev_core::ids::{HostId, SnapshotId};
use ev_core::pool::{Command, Outcome, SnapshotChange, SnapshotPurpose, SnapshotStanding};

use super::target::fault;
use super::world::{Instant, World};
use crate::availability::world::VM;

impl World {
    pub fn do_deed(&mut self, job: Option<u64>, deed: Deed) -> Result<Answer, Fault> {
        let mut on_each = |hosts: BTreeSet<HostId>, work: &dyn Fn(&mut Self, HostId) -> Result<(), Fault>| {
            let on = |host| (host, if self.hosts[&host].is_down { fault(Cause::HostAway) } else { work(self, host) });
            Ok(Answer::Hosts(hosts.into_iter().map(on).collect()))
        };
        match deed {
            Deed::Prepare { snapshot, hosts, .. } => {
                return on_each(hosts, &|world, host| world.prepare(host, snapshot));
            }
            Deed::Replace { snapshot, hosts, .. } => {
                return on_each(hosts, &|world, host| world.replace(host, snapshot, job));
            }
            Deed::Discard { hosts, .. } => hosts.into_iter().for_each(|host| self.host(host).prepared = None),
            Deed::TakeTurn { .. } | Deed::CheckHardware { .. } | Deed::CreateVm { .. } | Deed::FinishVm { .. } => {}
            Deed::ChooseExpired { target, ids } => return Ok(Answer::Chosen(self.state.spare_backups(&target, &ids))),
            Deed::TakeSnapshot { name, host, .. } => {
                return self.take(name, host, SnapshotPurpose::Backup).map(Answer::Snapshot);
            }
            Deed::KeepPresent { name, .. } => drop(self.take(name, None, SnapshotPurpose::Person)?),
            Deed::AwaitSnapshot { name, .. } => {
                let Some((id, _)) = self.state.snapshot_named(VM, &name) else { return fault(Cause::Refused) };
                let holder = self.online().into_iter().find(|host| self.hosts[host].snapshots.contains_key(&id));
                let Some(host) = holder else { return fault(Cause::Refused) };
                self.change_snapshot(id, SnapshotChange::Complete { host })?;
            }
            Deed::CheckCopy { hosts, .. } if hosts.is_disjoint(&self.online()) => return fault(Cause::Refused),
            Deed::CheckUntouched { host, .. } if self.hosts[&host].is_down => return fault(Cause::HostAway),
            Deed::CheckUntouched { host, .. } if self.hosts[&host].has_marker => return fault(Cause::Refused),
            Deed::CheckCopy { .. } | Deed::CheckUntouched { .. } => {}
        }
        Ok(Answer::Nothing)
    }

    fn change_snapshot(&mut self, id: SnapshotId, change: SnapshotChange) -> Result<(), Fault> {
        match self.apply(Command::Snapshot { id, change }) {
            Outcome::Refused(_) => fault(Cause::Refused),
            _ => Ok(()),
        }
    }

    fn take(&mut self, name: String, only: Option<HostId>, purpose: SnapshotPurpose) -> Result<SnapshotId, Fault> {
        let online = self.online();
        let known = self.state.snapshot_named(VM, &name);
        if let Some((id, _)) = known.filter(|(_, known)| known.is_complete() && !known.hosts.is_disjoint(&online)) {
            return Ok(id);
        }
        let mut hosts = &self.good_hosts() & &online;
        hosts.retain(|host| only.is_none_or(|only| only == *host));
        if hosts.is_empty() || self.vm().reverting.is_some() {
            return fault(Cause::Refused);
        }
        let id = SnapshotId(self.uuid());
        self.change_snapshot(id, SnapshotChange::Begin { vm: VM, name, hosts: hosts.clone(), purpose })?;
        self.change_snapshot(id, SnapshotChange::Taken { unix_ms: self.now_ms, not_quiesced: None, off_at: None })?;
        self.instants
            .insert(id, Instant { guest_had: (!self.has_hidden_fault).then_some(self.guest_has), disk: self.disk() });
        for host in hosts {
            let replicas = self.hosts[&host].replicas;
            self.host(host).snapshots.insert(id, replicas);
            self.change_snapshot(id, SnapshotChange::Complete { host })?;
        }
        Ok(id)
    }

    fn prepare(&mut self, host: HostId, snapshot: SnapshotId) -> Result<(), Fault> {
        let host = self.host(host);
        if host.prepared != Some(snapshot) && host.lacks_room {
            return fault(Cause::Refused);
        }
        host.prepared = Some(snapshot);
        Ok(())
    }

    /// The host can die between its two disks.
    fn replace(&mut self, host: HostId, snapshot: SnapshotId, job: Option<u64>) -> Result<(), Fault> {
        self.prepare(host, snapshot)?;
        self.check_overwriting(snapshot, job);
        let dies = self.has_faults && host != self.master && self.rng.per_mille(200);
        let known = self.host(host);
        let new = known.snapshots[&snapshot];
        (known.has_marker, known.prepared, known.replicas[0]) = (true, None, new[0]);
        if dies {
            self.kill(host);
            return fault(Cause::HostAway);
        }
        known.replicas = new;
        Ok(())
    }

    /// Removes the copies of deleted snapshots, and the records of copies that were never placed.
    pub fn remove_snapshots(&mut self) {
        for host in self.online() {
            let is_lost = |id: &SnapshotId| {
                !self.hosts[&host].snapshots.contains_key(id)
                    && !self.state.open_jobs().any(|(_, job)| job.kind.uses(*id))
            };
            let here = self.state.snapshots.iter().filter(|(_, one)| one.may_be_on(host));
            let gone: Vec<_> = here
                .filter(|(id, one)| one.standing == SnapshotStanding::Deleted || is_lost(id))
                .map(|(id, _)| *id)
                .collect();
            for id in gone {
                self.host(host).snapshots.remove(&id);
                self.must(Command::Snapshot { id, change: SnapshotChange::Gone { host, why: String::new() } });
            }
            let unreported =
                self.state.snapshots.iter().filter(|(_, one)| one.unfinished.contains(&host)).map(|(id, _)| *id);
            for id in unreported.filter(|id| self.hosts[&host].snapshots.contains_key(id)).collect::<Vec<_>>() {
                self.must(Command::Snapshot { id, change: SnapshotChange::Complete { host } });
            }
        }
    }
}
