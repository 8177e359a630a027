//! The hosts' work with the target.

use ev_core::backup_jobs::{Answer, Cause, Fault, Reply, Task};
use ev_core::ids::{HostId, SnapshotId};
use ev_core::jobs::Progress;
use ev_core::pool::BackupId;

use super::target::{File, Stored, fault};
use super::world::{Instant, TICK_MS, World};
use crate::availability::world::VM;

#[derive(Debug)]
pub struct Work {
    task: Task,
    due_ms: u64,
    /// The backup that has no seal yet.
    unsealed: Option<BackupId>,
    end: Option<Result<Answer, Fault>>,
}

impl World {
    /// Begins a task, or says how far it is. A failure is reported once.
    pub fn ask(&mut self, (host, scope, task): &(HostId, u64, Task)) -> Reply {
        if self.hosts[host].is_down {
            return Reply::Silent;
        }
        let known = self.host(*host).tasks.remove(scope).filter(|work| work.task == *task);
        let work =
            known.unwrap_or_else(|| Work { task: task.clone(), due_ms: self.due_ms(), unsealed: None, end: None });
        let reply = match &work.end {
            None => Reply::Working(Progress::default()),
            Some(Ok(answer)) => Reply::Done(answer.clone()),
            Some(Err(fault)) => return Reply::Failed(fault.clone()),
        };
        self.host(*host).tasks.insert(*scope, work);
        reply
    }

    fn due_ms(&mut self) -> u64 {
        self.now_ms + self.rng.within(if self.target.is_slow { 4..16 } else { 0..2 }) * TICK_MS
    }

    pub fn has_running_task(&self) -> bool {
        self.hosts.values().flat_map(|host| host.tasks.values()).any(|work| work.end.is_none())
    }

    pub fn run_tasks(&mut self) {
        for host in self.online() {
            let is_due = |work: &Work| work.end.is_none() && work.due_ms <= self.now_ms;
            let due: Vec<u64> =
                self.hosts[&host].tasks.iter().filter(|(_, work)| is_due(work)).map(|(scope, _)| *scope).collect();
            for scope in due {
                let mut work = self.host(host).tasks.remove(&scope).expect("it was just seen");
                work.end = self.work_on(host, scope, &mut work).transpose();
                self.host(host).tasks.insert(scope, work);
            }
        }
    }

    /// `None`: the task continues.
    fn work_on(&mut self, host: HostId, scope: u64, work: &mut Work) -> Result<Option<Answer>, Fault> {
        let is_local = matches!(work.task, Task::CheckRoom { .. } | Task::Place { .. });
        if self.target.is_unmounted && !is_local {
            return fault(Cause::Absent);
        }
        match &work.task {
            Task::Probe | Task::Extract { .. } => {}
            Task::List => return Ok(Some(Answer::Listed(self.target.list()))),
            Task::Store { snapshot, base, .. } => {
                let Some(id) = work.unsealed.clone() else {
                    (work.unsealed, work.due_ms) = (Some(self.send(host, *snapshot, base.as_ref())?), self.due_ms());
                    return Ok(None);
                };
                self.target.seal(&id)?;
                return Ok(Some(Answer::Stored { id, read_bytes: 0, sent_bytes: 0, can_be_base: true }));
            }
            Task::Describe { id } => {
                let mut config = Box::new(self.vm().config.clone());
                config.disks[0].id = self.target.read(id)?.disk;
                return Ok(Some(Answer::Described { vm: VM, config }));
            }
            Task::CheckRoom { .. } if self.hosts[&host].lacks_room => return fault(Cause::Other),
            Task::CheckRoom { .. } | Task::Place { snapshot: None, .. } => {}
            Task::Fetch { id } => {
                let Stored { bytes, guest_had, disk, .. } = *self.target.read(id)?;
                self.host(host).fetched.insert(scope, (bytes, Instant { guest_had, disk }));
            }
            Task::Place { snapshot: Some(snapshot), .. } if self.hosts[&host].snapshots.contains_key(snapshot) => {}
            Task::Place { snapshot: Some(snapshot), .. } => {
                let Some((bytes, instant)) = self.host(host).fetched.remove(&scope) else { return fault(Cause::Other) };
                self.host(host).snapshots.insert(*snapshot, bytes);
                self.instants.insert(*snapshot, instant);
            }
            Task::Forget { ids, kept, remains } => {
                let unsealed = remains.iter().filter(|id| self.target.lacks_seal(id));
                self.forget(host, &ids.iter().chain(unsealed).cloned().collect::<Vec<_>>(), kept)?;
            }
            Task::Verify { percent } => self.target.verify(*percent)?,
        }
        Ok(Some(Answer::Nothing))
    }

    /// A disk that is the same in this host's two snapshots gets the bytes that the base has in the target.
    fn send(
        &mut self,
        host: HostId,
        snapshot: SnapshotId,
        base: Option<&(BackupId, SnapshotId)>,
    ) -> Result<BackupId, Fault> {
        if self.now_ms < self.target.locked_until_ms {
            return fault(Cause::Busy);
        }
        let copies = &self.hosts[&host].snapshots;
        let Some(mut bytes) = copies.get(&snapshot).copied().filter(|_| !self.target.is_full) else {
            return fault(Cause::Other);
        };
        if let Some((old, stored)) = base.and_then(|(id, old)| copies.get(old).zip(self.target.read(id).ok())) {
            (0..2)
                .filter(|disk| old[*disk] == copies[&snapshot][*disk])
                .for_each(|disk| bytes[disk] = stored.bytes[disk]);
        }
        let (Instant { guest_had, disk }, pool) = (self.instants[&snapshot], self.state.backup_author());
        let unix_ms = self.state.snapshots.get(&snapshot).map_or(0, |taken| taken.unix_ms);
        let (seal, disks) = (File::Missing, File::Whole);
        Ok(self.target.begin(Stored {
            seal,
            disks,
            has_data: true,
            bytes,
            guest_had,
            disk,
            pool,
            number: 0,
            unix_ms,
            is_hit: false,
        }))
    }

    fn forget(&mut self, host: HostId, ids: &[BackupId], kept: &[BackupId]) -> Result<(), Fault> {
        let unsealed = |other: &HostId| {
            self.hosts[other].tasks.values().filter(|work| work.end.is_none()).filter_map(|work| work.unsealed.clone())
        };
        let running: Vec<(HostId, BackupId)> =
            self.hosts.keys().flat_map(|other| unsealed(other).map(|id| (*other, id))).collect();
        let is_respected = |(other, _): &(HostId, BackupId)| *other == host || !self.target.hosts_have_one_name;
        if self.now_ms < self.target.locked_until_ms || running.iter().any(is_respected) {
            return fault(Cause::Busy);
        }
        kept.iter().try_for_each(|id| self.target.read(id).map(drop))?;
        self.check_deletion(ids, kept);
        self.target.backups.retain(|id, _| !ids.contains(id));
        for (_, id) in running {
            self.target.backups.entry(id).and_modify(|stored| stored.has_data = false);
        }
        Ok(())
    }
}
