//! Answers requests about snapshots. Long work runs on tasks of its own, so the Availability Manager's task does not wait for it.

use std::collections::BTreeSet;

use ev_core::authority::Power;
use ev_core::ids::{HostId, SnapshotId};
use ev_core::mirror::Required;
use ev_wire::am::{AmAnswer, AmCall};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use super::Am;
use crate::checkpoint::active::Active;
use crate::snapshots::{Taking, Work, take_here};

type Caller = oneshot::Sender<AmAnswer>;

impl Am {
    pub(super) fn on_snapshot_call(&mut self, call: AmCall, caller: Caller) {
        match call {
            AmCall::Snapshot { id, hosts, no_freeze } => self.take_snapshot(id, &hosts, !no_freeze, caller),
            AmCall::SnapshotDelete { id } => self.delete_snapshot(id, caller),
            AmCall::SnapshotRestore { id } => self.restore_snapshot(id, caller),
            AmCall::SnapshotPrepare { id } => self.prepare_restore(id, caller),
            _ => refuse(caller, "this request is not about a snapshot".to_owned()),
        }
    }

    fn take_snapshot(&mut self, id: SnapshotId, hosts: &BTreeSet<HostId>, freezes: bool, caller: Caller) {
        if let Some(work) = self.snapshots.taking.as_ref().filter(|work| work.is_for(id)) {
            return work.answer(caller);
        }
        match self.new_snapshot(id, hosts, freezes) {
            Ok(work) => self.snapshots.taking.insert(Work::begin(id, work)).answer(caller),
            Err(why) => refuse(caller, why),
        }
    }

    fn new_snapshot(
        &self,
        id: SnapshotId,
        hosts: &BTreeSet<HostId>,
        freezes: bool,
    ) -> Result<BoxFuture<'static, AmAnswer>, String> {
        if self.snapshots.taking.as_ref().is_some_and(Work::is_under_way) {
            return Err("another snapshot of this VM is being taken: try again in a few seconds".to_owned());
        }
        if self.snapshots.knows(id) {
            return Err("there was an attempt at this snapshot already: take a new one".to_owned());
        }
        let disks = self.disks.all_open().filter(|disks| !disks.is_empty());
        let disks = disks.ok_or("the VM has no disk, or one that can't be used on this host (see its trouble)")?;
        let (host, record) = (self.config.host, &self.vm().authority);
        let partner = self.config.partner.is_some_and(|partner| hosts.contains(&partner));
        let on = Required { local: hosts.contains(&host), partner };
        if let Some(guest) = self.part.guest() {
            let checkpoints = guest.level3.as_ref().map(Active::checkpoints);
            let (file_systems, moments) = (freezes.then(|| self.file_systems.clone()), self.snapshots.moments());
            let later_disks = self.disks.of_next_start();
            let taking = Taking { snapshot: id, on, disks, later_disks, checkpoints, file_systems, moments };
            return Ok(taking.run().boxed());
        }
        let is_out_of_date = !record.holds_all_good(host);
        // No guest uses a replica that is out of date. Its snapshot shows another moment than those of the other
        // replicas, so the pool master requests it separately.
        if record.power != Power::Off && !(is_out_of_date && on == Required { local: true, partner: false }) {
            return Err("the guest does not run on this host, or not yet: try again in a few seconds".to_owned());
        }
        let was_clean = record.clean && !is_out_of_date;
        let not_quiesced = (!was_clean).then(|| "the guest had not shut down".to_owned());
        Ok(take_here(id, disks, not_quiesced).boxed())
    }

    fn delete_snapshot(&mut self, id: SnapshotId, caller: Caller) {
        let work = self.snapshots.delete(id);
        tokio::task::spawn_blocking(move || {
            let _ = caller.send(work().map_or_else(AmAnswer::Refused, |()| AmAnswer::Done));
        });
    }

    fn prepare_restore(&mut self, id: Option<SnapshotId>, caller: Caller) {
        // The files belong to that work now. Its caller repeats both requests if it has lost the answer.
        if self.snapshots.restoring.as_ref().is_some_and(Work::is_under_way) {
            return drop(caller.send(AmAnswer::Done));
        }
        let Some(id) = id else {
            self.disks.discard_prepared();
            return drop(caller.send(AmAnswer::Done));
        };
        // `evd` may have put the copy in its place just now.
        if !self.snapshots.has(id) && !self.part.has_guest() {
            self.snapshots.look();
        }
        if !self.snapshots.has(id) {
            return refuse(caller, "this host has no complete copy of the snapshot".to_owned());
        }
        match self.disks.prepare_restore(id) {
            Ok(prepared) => {
                tokio::spawn(
                    async move { caller.send(prepared.await.map_or_else(AmAnswer::Refused, |()| AmAnswer::Done)) },
                );
            }
            Err(why) => refuse(caller, why),
        }
    }

    fn restore_snapshot(&mut self, id: SnapshotId, caller: Caller) {
        let under_way = self.snapshots.restoring.as_ref().filter(|work| work.is_under_way());
        match under_way {
            Some(work) if work.is_for(id) => work.answer(caller),
            Some(_) => {
                refuse(caller, "the disks are going back to another snapshot: wait until that has ended".to_owned())
            }
            None => match self.begin_restore(id) {
                Ok(work) => self.snapshots.restoring.insert(Work::begin(id, work)).answer(caller),
                Err(why) => refuse(caller, why),
            },
        }
    }

    fn begin_restore(&mut self, id: SnapshotId) -> Result<BoxFuture<'static, AmAnswer>, String> {
        let history = self.vm().history_of_revert().filter(|(snapshot, _)| *snapshot == id).map(|(_, history)| history);
        let history = history.ok_or("the pool does not say that the VM goes back to this snapshot")?;
        if self.vm().authority.power != Power::Off || self.part.has_guest() {
            return Err("the guest is on: end it first (ev vm-shutdown)".to_owned());
        }
        if !self.snapshots.has(id) {
            return Err("this host has no complete copy of the snapshot".to_owned());
        }
        let disks = self.disks.restore(id, history)?;
        let work = async move {
            for disk in disks {
                if let Err(why) = disk.await.unwrap_or_else(|_| Err("a disk was not restored: see the log".to_owned()))
                {
                    return AmAnswer::Refused(why);
                }
            }
            AmAnswer::Done
        };
        Ok(work.boxed())
    }
}

fn refuse(caller: Caller, why: String) {
    // The caller may have hung up.
    let _ = caller.send(AmAnswer::Refused(why));
}
