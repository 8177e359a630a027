//! The faults of hosts, replicas and the target, and their repair.

use ev_core::authority::AuthorityChange;
use ev_core::ids::HostId;
use ev_core::pool::{BackupId, Command, Compared};

use super::target::{File, Stored};
use super::world::{HOSTS, TICK_MS, World};
use crate::availability::world::VM;

impl World {
    pub fn fault(&mut self) {
        let host = self.pick(&HOSTS).expect("there are hosts");
        let is_on = self.rng.per_mille(400);
        match self.rng.within(0..12) {
            0 if self.online().len() == 2 => self.kill(host),
            0 | 1 => self.hosts.values_mut().for_each(|host| host.is_down = false),
            2 => self.lose_master(),
            3 => self.host(host).lacks_room = is_on,
            4 => self.target.is_slow = is_on,
            5 => self.target.is_full = is_on && self.rng.per_mille(500),
            6 => self.target.is_unmounted = is_on && self.rng.per_mille(500),
            7 => self.target.locked_until_ms = self.now_ms + self.rng.within(0..15) * TICK_MS,
            8 => self.damage_backup(),
            9 => self.write_as_second_pool(is_on),
            _ => self.advance_replica_fault(),
        }
    }

    pub fn kill(&mut self, host: HostId) {
        self.trace(format_args!("{host} dies"));
        let dead = self.host(host);
        (dead.is_down, dead.prepared) = (true, None);
        dead.tasks.clear();
        if host == self.master {
            self.lose_master();
        }
    }

    fn damage_backup(&mut self) {
        let ids: Vec<BackupId> = self.target.backups.keys().cloned().collect();
        let (Some(id), kind) = (self.pick(&ids), self.rng.within(0..7)) else { return };
        self.trace(format_args!("damage {kind} hits {id}"));
        let stored = self.target.backups.get_mut(&id).expect("it was just seen");
        stored.is_hit = true;
        match kind {
            0 => stored.seal = File::Missing,
            1 => stored.seal = File::Unreadable,
            2 => stored.disks = File::Missing,
            3 => stored.disks = File::Unreadable,
            4 => (stored.seal, stored.disks) = (File::Missing, File::Missing),
            5 => (stored.seal, stored.disks) = (File::Unreadable, File::Unreadable),
            _ => stored.has_data = false,
        }
    }

    /// A rehearsal has restored the VM, and backs it up.
    fn write_as_second_pool(&mut self, is_running: bool) {
        let (bytes, pool) = ([self.number(); 2], Some("rehearsal".to_owned()));
        let (seal, disks) = (if is_running { File::Missing } else { File::Whole }, File::Whole);
        let (guest_had, disk, unix_ms) = (Some(bytes), self.disk(), self.now_ms);
        self.target.begin(Stored {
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
        });
    }

    /// A block of the standby changes silently. Next time a comparison finds it, and then a person repairs it.
    fn advance_replica_fault(&mut self) {
        let Some(standby) = self.vm().authority.standby.filter(|_| self.good_hosts().len() == 2) else { return };
        if self.has_hidden_fault {
            self.compare(0);
        } else if self.has_known_fault() {
            self.repair_replicas();
        } else if !self.is_restoring() {
            (self.host(standby).replicas[1], self.has_hidden_fault) = (u64::MAX, true);
        }
    }

    pub fn has_known_fault(&self) -> bool {
        self.state.compared.get(&self.disk()).is_some_and(|last| !last.is_repaired())
    }

    fn compare(&mut self, repaired_bytes: u64) {
        self.now_ms += 1;
        let right = self.vm().authority.active.filter(|_| repaired_bytes > 0);
        let outcome = Compared {
            unix_ms: self.now_ms,
            compared_bytes: 2,
            different_bytes: 1,
            repaired_bytes,
            right,
            ..Compared::default()
        };
        self.must(Command::DiskCompared { vm: VM, disk: self.disk(), outcome });
        self.has_hidden_fault = false;
    }

    pub fn repair_replicas(&mut self) {
        if self.has_hidden_fault || self.has_known_fault() {
            self.good_hosts().into_iter().for_each(|host| self.host(host).replicas = self.guest_has);
            self.compare(1);
        }
    }

    /// A replica that is out of date gets a copy.
    pub fn copy_replicas(&mut self) {
        let good = self.good_hosts();
        if let Some(from) =
            good.first().filter(|_| good.len() == 1 && self.online().len() == 2 && self.vm().reverting.is_none())
        {
            let (to, replicas) =
                (HOSTS.into_iter().find(|host| host != from).expect("two hosts"), self.hosts[from].replicas);
            (self.host(to).replicas, self.host(to).has_marker) = (replicas, false);
            self.change_record(AuthorityChange::ReplicaGood { disk: self.disk(), host: to });
        }
    }

    pub fn end_faults(&mut self) {
        self.has_faults = false;
        self.hosts.values_mut().for_each(|host| (host.is_down, host.lacks_room) = (false, false));
        (self.target.is_slow, self.target.is_full, self.target.is_unmounted) = (false, false, false);
    }
}
