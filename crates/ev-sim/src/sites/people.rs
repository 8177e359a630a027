//! People give orders on both sites at any time, also wrong ones.

use ev_core::pool::{Command, SnapshotChange};
use ev_core::sites::{CustodyChange, conflicts_with};
use ev_core::vm::Desired;

use super::world::{OTHER, World};
use crate::availability::world::VM;

impl World {
    pub fn let_people_act(&mut self) {
        let site = self.pick();
        match self.rng.within(0..1_000) {
            0..20 => _ = self.change_vm(site, CustodyChange::Leave { site: OTHER.into() }),
            20..120 if self.is_linked() => {
                let stance = self.sites[1 - site].state.stance(VM);
                self.change_vm(site, CustodyChange::Await { stance });
            }
            120..130 => _ = self.commit(site, Command::VmDesire { id: VM, desired: Desired::Running }),
            130 => self.give_way(site),
            131..135 if self.may_declare => _ = self.seize(site),
            135..145 if conflicts_with(&self.sites[site].state, OTHER, VM) => self.give_way(site),
            145..150 if !self.owns(site) => self.try_to_revert(site),
            150..155 if !self.may_declare => _ = self.change_vm(site, CustodyChange::CompareAll),
            _ => {}
        }
    }

    fn try_to_revert(&mut self, site: usize) {
        let state = &self.sites[site].state;
        let Some((oldest, _)) = state.received_states(VM).next().filter(|_| !state.role_of(VM).is_starting()) else {
            return;
        };
        let change = SnapshotChange::Revert { off_at: state.vms[&VM].authority.generation };
        assert!(!self.commit(site, Command::Snapshot { id: oldest.id, change }), "the disks of a copy go back");
    }

    fn give_way(&mut self, site: usize) {
        self.commit(site, Command::VmDesire { id: VM, desired: Desired::Shutdown });
        self.run_guest(site);
        self.change_vm(site, CustodyChange::Yield);
    }

    /// Returns whether the site has accepted it.
    fn seize(&mut self, site: usize) -> bool {
        self.is_declared = true;
        let from = self.sites[site].state.newest_received(VM).map(|(newest, _)| newest.id);
        let is_accepted = self.change_vm(site, CustodyChange::Seize { from });
        self.sum.seized += u64::from(is_accepted);
        is_accepted
    }

    /// Ends a conflict, or a time without any owner. Returns the site that keeps the VM.
    pub fn choose_owner(&mut self) -> usize {
        let owner = match (self.owns(0), self.owns(1)) {
            (true, true) => {
                assert!(
                    self.sites.iter().all(|site| conflicts_with(&site.state, OTHER, VM)),
                    "a site misses the conflict"
                );
                self.sum.conflicts += 1;
                self.pick()
            }
            // Each state of the first site may be damaged.
            (false, false) => (0..2).find(|site| self.seize(*site)).expect("no site can start the VM"),
            (_, is_second) => usize::from(is_second),
        };
        if self.is_declared {
            self.give_way(1 - owner);
        }
        owner
    }
}
