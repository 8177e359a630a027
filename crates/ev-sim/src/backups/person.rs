//! What the person and the schedules ask for.

use std::collections::BTreeSet;

use ev_core::authority::AuthorityChange;
use ev_core::ids::{DiskId, SnapshotId};
use ev_core::pool::{BackupChange, BackupId, BackupWork, Command, Consent, JobKind, Outcome};
use ev_core::vm::Desired;

use super::world::{TARGET, World};
use crate::availability::world::VM;

impl World {
    pub fn request(&mut self) {
        let known: Vec<BackupId> = self.state.backups.keys().cloned().collect();
        match (self.rng.within(0..20), self.pick(&known)) {
            (0..4, _) => drop(self.run_guest()),
            (4..9, _) | (9..16, None) => {
                let kind = JobKind::Backup { target: TARGET.to_owned(), schedule: None, no_freeze: false };
                self.apply(Command::Job { vm: VM, kind, begin: None });
            }
            (9..13, Some(id)) => self.restore_over(id),
            (13, Some(id)) => {
                let force = self.rng.per_mille(200);
                if let Outcome::Job(_) = self.begin(BackupWork::Delete { id: id.clone(), force }) {
                    self.named.insert(id);
                }
            }
            (14, Some(_)) => {
                let own: Vec<BackupId> = known.into_iter().filter(|id| self.state.backups[id].run.is_some()).collect();
                self.named.extend(own.clone());
                self.begin_expiry(own);
            }
            (15, Some(_)) => {
                let percent = if self.rng.per_mille(500) { 100 } else { 0 };
                self.begin(BackupWork::Verify { percent });
            }
            (16..18, _) => {
                let open: Vec<u64> = self.state.open_jobs().map(|(number, _)| number).collect();
                self.pick(&open).into_iter().for_each(|number| self.must(Command::JobCancel { number }));
            }
            // The pool then knows as little as after a fire.
            (18, Some(_)) if self.running.is_empty() && self.state.open_jobs().next().is_none() => {
                self.state.backups.clear();
                self.state.backup_targets.clear();
                self.add_target(true);
            }
            (19, Some(_)) if self.rng.per_mille(300) => self.exchange_disk(),
            _ => {}
        }
    }

    pub fn begin(&mut self, work: BackupWork) -> Outcome {
        self.change(BackupChange::Begin { work })
    }

    fn restore_over(&mut self, id: BackupId) {
        self.repair_replicas();
        let online: Vec<_> = self.online().into_iter().collect();
        let (host, snapshot) = (self.pick(&online).expect("a host is up"), SnapshotId(self.uuid()));
        let other_disks = BTreeSet::from_iter(self.rng.per_mille(300).then(|| self.disk()));
        let consent = Consent { gives_up_present: self.rng.per_mille(200), other_disks };
        self.begin(BackupWork::Over { id, host, vm: VM, snapshot, consent });
    }

    /// Another disk with other data gets the number of the old one.
    fn exchange_disk(&mut self) {
        if self.vm().reverting.is_some()
            || self.state.open_jobs().any(|(_, job)| matches!(job.kind, JobKind::Backup { .. }))
        {
            return;
        }
        self.repair_replicas();
        let (old, new) = (self.disk(), DiskId(self.uuid()));
        let vm = self.state.vms.get_mut(&VM).expect("it is never deleted");
        let good = vm.authority.good.remove(&old).expect("each disk has a record");
        (vm.config.disks[0].id, vm.authority.generation) = (new, vm.authority.generation.next());
        vm.authority.good.insert(new, good);
        self.write();
    }

    fn write(&mut self) {
        self.guest_has[0] = self.number();
        self.good_hosts().into_iter().for_each(|host| self.host(host).replicas[0] = self.guest_has[0]);
    }

    /// Starts the guest, which checks its disks, writes, and shuts down. Returns whether it has run.
    pub fn run_guest(&mut self) -> bool {
        if self.rng.per_mille(300) {
            self.repair_replicas();
        }
        let is_sound = !self.has_hidden_fault && !self.has_known_fault();
        let hosts: Vec<_> = self
            .good_hosts()
            .into_iter()
            .filter(|host| is_sound || self.vm().authority.active == Some(*host))
            .collect();
        let Some(host) = self.pick(&hosts).filter(|_| self.good_hosts().is_subset(&self.online())) else {
            return false;
        };
        if let Outcome::Refused(_) = self.apply(Command::VmDesire { id: VM, desired: Desired::Running }) {
            return false;
        }
        let started = self.change_record(AuthorityChange::Start { host, clean: self.vm().authority.clean });
        assert!(!matches!(started, Outcome::Refused(_)), "{started:?}");
        self.check_start(host);
        if self.rng.per_mille(700) {
            self.write();
        }
        self.change_record(AuthorityChange::Ended { clean: true });
        true
    }
}
