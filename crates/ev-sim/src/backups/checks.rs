//! The invariants.

use ev_core::backup_jobs::{Reason, Success};
use ev_core::ids::{HostId, SnapshotId};
use ev_core::pool::{BackupId, BackupWork, JobKind};

use super::target::File;
use super::world::{TARGET, World};

impl World {
    /// Only a fault of the target that the pool has not looked at yet excuses a good backup.
    pub fn check_good_backups(&mut self) {
        for (id, backup) in &self.state.backups {
            if !self.listed.contains(id) {
                self.listed.insert(id.clone());
            }
            if backup.is_good() {
                let stored = self.target.backups.get(id).unwrap_or_else(|| panic!("the good backup {id} was deleted"));
                assert!(stored.is_hit || (stored.can_be_restored() && stored.seal == File::Whole), "{id} is not whole");
                assert!(
                    stored.guest_had.is_none_or(|had| had == stored.bytes),
                    "{id} has other bytes than the guest had"
                );
            }
        }
    }

    /// Right after a listing, the pool's list agrees with the target.
    pub fn check_list(&self) {
        assert!(self.state.are_backups_known(), "the target was never listed");
        for (id, stored) in &self.target.backups {
            let (known, has_files) = (self.state.backups.get(id), [stored.seal, stored.disks] == [File::Whole; 2]);
            let is_good = known.is_some_and(|backup| backup.is_good());
            assert!(has_files || !is_good, "{id} is good without its files");
            assert!(!has_files || known.is_some(), "{id} is not listed");
            assert!(stored.is_hit || !has_files || is_good, "{id} is sound, but listed as {known:?}");
        }
    }

    pub fn check_deletion(&mut self, ids: &[BackupId], kept: &[BackupId]) {
        for (id, stored) in self.target.backups.iter().filter(|(id, _)| ids.contains(id) && !self.named.contains(id)) {
            let is_remains = stored.pool == self.state.backup_author() && !self.listed.contains(id);
            assert!(is_remains && stored.seal != File::Whole, "nobody has named {id}: {stored:?}");
            self.sum.remains += 1;
        }
        let forces =
            |kind: &JobKind| matches!(kind, JobKind::BackupWork { work: BackupWork::Delete { force: true, .. }, .. });
        let takes_one = ids.iter().any(|id| self.state.backups.contains_key(id));
        let is_forced = self.state.open_jobs().any(|(_, job)| forces(&job.kind));
        assert!(!takes_one || is_forced || !kept.is_empty(), "the VM loses its last good backup in {TARGET}");
    }

    /// A host is about to replace its disks.
    pub fn check_overwriting(&self, snapshot: SnapshotId, job: Option<u64>) {
        let kind = job.map(|job| &self.state.jobs[&job].kind);
        // Otherwise the person finishes an earlier return.
        let Some(JobKind::BackupWork { work: BackupWork::Over { consent, .. }, .. }) = kind else { return };
        let is_named = consent.other_disks.contains(&self.disk());
        assert!(is_named || self.instants[&snapshot].disk == self.disk(), "another disk is overwritten");
        let is_listed = |id: &SnapshotId| self.state.snapshots.get(id).is_some_and(|one| one.is_listed());
        let mut copies = self.hosts.values().flat_map(|host| &host.snapshots);
        let is_kept = copies.any(|(id, bytes)| *bytes == self.guest_has && is_listed(id));
        assert!(is_kept || consent.gives_up_present || self.is_present_given_up, "no snapshot keeps the present state");
    }

    /// `before`: the snapshot that the disks were going back to before a command.
    pub fn note_end_of_return(&mut self, before: Option<SnapshotId>) {
        let open = self.state.open_jobs().find(|(_, job)| job.kind.reverts_to() == self.vm().reverting);
        if let Some(JobKind::BackupWork { work: BackupWork::Over { consent, .. }, .. }) = open.map(|(_, job)| &job.kind)
        {
            self.is_present_given_up |= consent.gives_up_present && self.vm().reverting.is_some();
        }
        let Some(snapshot) = before.filter(|_| self.vm().reverting.is_none()) else { return };
        if self.state.open_jobs().any(|(_, job)| job.kind.reverts_to() == Some(snapshot) && job.is_begun) {
            self.guest_has = *self.hosts.values().find_map(|host| host.snapshots.get(&snapshot)).expect("a copy");
        } else {
            self.sum.abandoned += 1;
        }
        self.is_present_given_up = false;
        for host in self.good_hosts() {
            self.host(host).has_marker = false;
            self.check_start(host);
        }
    }

    pub fn check_start(&self, host: HostId) {
        assert_eq!(self.hosts[&host].replicas, self.guest_has, "{host} has other data than the guest expects");
    }

    /// A job may leave a VM that can't start only if no host could start it with whole data. Its message then names the cure.
    pub fn check_end(&self, job: Option<u64>, end: &Result<Success, Reason>) {
        let snapshot = job.and_then(|job| self.state.jobs[&job].kind.reverts_to());
        if snapshot.is_some() && snapshot == self.vm().reverting {
            assert!(matches!(end, Err(Reason::Unfinished { .. })), "the VM can't start after {end:?}");
            let may_finish = |host: &HostId| self.state.snapshots[&snapshot.expect("it is some")].may_be_on(*host);
            let untouched = (&self.good_hosts() & &self.online())
                .into_iter()
                .find(|host| !self.hosts[host].has_marker && !may_finish(host));
            assert_eq!(untouched, None, "this host could start the VM");
        }
    }
}
