//! Storage that fails and is repaired, or runs full and has room again, and what `ev-am` does about it.

use ev_core::availability::keeper::Event;
use ev_core::checkpoint::{Phase, Primary};
use ev_core::mirror::OpId;
use ev_core::report::{DiskReport, ReplicaState};

use super::disk::geometry;
use super::host::{Life, Qemu};
use super::world::{DISK, World};
use crate::mirror::host::{INSTANCES_APART, Process};

impl World {
    /// The storage of a host fails, unless the other host's did, or has no room: with both gone there is nothing to be kept.
    pub(super) fn fail_disk(&mut self, index: usize) {
        let other = &self.nodes[1 - index].storage.disk;
        if !other.failed && !other.full && !self.own_disk_failed(1 - index) {
            self.trace(|| format!("the disk of host {index} fails"));
            self.summary.failed_disks += 1;
            self.nodes[index].storage.disk.failed = true;
        }
    }

    /// The same storage works again. Files that were open on it stay failed.
    pub(super) fn repair_disk(&mut self, index: usize) {
        if self.nodes[index].storage.disk.failed {
            self.trace(|| format!("the disk of host {index} is repaired"));
            self.nodes[index].storage.repair_disk(self.now_ms);
        }
    }

    /// Both hosts' storage can be full at once: then the guest waits.
    pub(super) fn fill_disk(&mut self, index: usize) {
        self.trace(|| format!("the disk of host {index} is full"));
        self.summary.full_disks += 1;
        self.nodes[index].storage.disk.full = true;
    }

    pub(super) fn make_room(&mut self, index: usize) {
        if std::mem::take(&mut self.nodes[index].storage.disk.full) {
            self.trace(|| format!("the disk of host {index} has room"));
        }
    }

    /// The storage has hung or been full for long enough, and works again as soon as the disk has asked to drop its replica. So the first
    /// checkpoint can come before the record does.
    pub(super) fn lose_own_replica_late(&mut self) {
        if self.is_faultless {
            return;
        }
        for index in 0..2 {
            let node = &self.nodes[index];
            let (host, engine) = (node.id, node.storage.process.as_ref().and_then(Process::coordinator));
            let (Some(am), Some(engine)) = (&node.am, engine) else { continue };
            let is_filling = am.primary.as_ref().map(Primary::phase) == Some(Phase::Filling);
            if engine.ahead().is_some() {
                let record = &self.vm().authority;
                self.summary.ahead_of_last += u64::from(record.active == Some(host) && !record.holds_all_good(host));
            } else if is_filling && self.rng.per_mille(50) {
                self.keep(index, Event::ReplicaLost { disk: DISK, host });
            }
        }
    }

    /// Whether the AM's disk thread has found its storage failed.
    pub(super) fn own_disk_failed(&self, index: usize) -> bool {
        self.nodes[index].storage.process.as_ref().is_some_and(Process::is_out)
    }

    pub(super) fn disk_report(&self, index: usize) -> DiskReport {
        DiskReport::new(DISK, if self.own_disk_failed(index) { ReplicaState::Failed } else { ReplicaState::Online })
    }

    /// The guest waits while it is answered ahead of the standby: it is to continue there.
    pub(super) fn disk_is_stuck(&mut self, index: usize) {
        let host = self.nodes[1 - index].id;
        if let Some(am) = &mut self.nodes[index].am {
            am.disk_is_stuck = true;
        }
        self.later(index, Event::SwitchTo { host });
    }

    /// No replica that the record calls good works. QEMU stops the guest and asks again when the disk is back.
    pub(super) fn guest_has_an_error(&mut self, index: usize, op: OpId) {
        // Storage that can't be read is not found failed before something is written.
        if !self.own_disk_failed(index) && !self.nodes[index].storage.disk.failed {
            self.fail(&format!("host {index} fails operation {op:?}, and its storage works"));
        }
        let node = &mut self.nodes[index];
        if let Some(process) = &mut node.storage.process {
            process.data.remove(&op);
        }
        if let Some(Qemu { asked: Some((_, known)), .. }) = &mut node.qemu
            && *known == Some(op)
        {
            *known = None;
        }
    }

    /// The AM looks at its disk now and then: the keeper hears of a failure, and a repaired disk is opened again.
    pub(super) fn look_at_disk(&mut self, index: usize) {
        let broken = self.own_disk_failed(index);
        let (here, there) = (self.nodes[index].id, self.nodes[1 - index].id);
        let disk = &self.nodes[index].storage.disk;
        let (repaired, troubled) = (!disk.failed && !disk.full, disk.failed || disk.full);
        let Some(am) = &mut self.nodes[index].am else { return };
        let good = am.keeper.vm().authority.good.get(&DISK).cloned().unwrap_or_default();
        am.disk_is_stuck &= am.primary.is_some() && good.contains(&there) && (broken || troubled);
        let failed = broken || am.disk_is_stuck && am.link.is_some();
        if std::mem::replace(&mut am.own_disk_failed, failed) != failed {
            self.keep(index, Event::OwnDisks { failed });
        }
        let counts = good.contains(&here) && good.len() > 1;
        if broken && repaired && !counts && self.now_ms.is_multiple_of(500) {
            self.reopen_disk(index);
        }
    }

    fn reopen_disk(&mut self, index: usize) {
        if self.nodes[index].life != Life::Up || self.nodes[index].am.is_none() {
            return;
        }
        self.trace(|| format!("host {index} opens its disk again"));
        self.drop_disk_link(index);
        self.instances += INSTANCES_APART;
        let instance = self.instances;
        let node = &mut self.nodes[index];
        node.storage.kill_process(false, &mut self.rng);
        node.storage.start_process(geometry(), instance);
        // Answers wait for the gate in the disk thread, and end with it. The next thread uses their numbers again.
        if let Some(am) = &mut node.am {
            am.answers.clear();
        }
        if let Some(qemu) = &mut node.qemu
            && let Some((_, op)) = &mut qemu.asked
        {
            *op = None;
        }
        self.set_disk_role(index);
    }
}
