//! Creates the copy of a VM, adds the states that arrive, and deletes the expired ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::custody::{Custody, Received, Role, SiteNews, expect};
use crate::ids::{HostId, SnapshotId, VmId};
use crate::pool::{PoolState, Refusal, Snapshot, SnapshotPurpose, SnapshotStanding};
use crate::sites::{Staged, Stance};
use crate::vm::{Boot, Vm, VmConfig};

/// The name of a snapshot, with its time in UTC. The round keeps names apart, whatever the clock does.
pub(super) fn name_at(word: &str, unix_ms: u64, round: u64) -> String {
    let time =
        i64::try_from(unix_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
    format!("{word}-{}-{round}", time.strftime("%Y-%m-%d-%H%M"))
}

impl PoolState {
    /// Checks that a VM could get this hardware, beside all other VMs.
    ///
    /// # Errors
    /// Why not.
    pub fn check_config_of(&self, vm: VmId, config: &VmConfig) -> Result<(), Refusal> {
        let others = self.vms.iter().filter(|(id, _)| **id != vm).map(|(id, other)| (*id, other.clone())).collect();
        Self { vms: others, networks: self.networks.clone(), ..Self::default() }.check_config(config)
    }

    pub(super) fn create_copy(
        &mut self,
        unix_ms: u64,
        source: &str,
        (id, name, host): (VmId, String, HostId),
        config: VmConfig,
        has_no_files: bool,
    ) -> Result<Custody, Refusal> {
        let partner = Some(self.source_site(source)?.pool);
        let purged = if has_no_files { self.purged.remove_entry(&id) } else { None };
        // A kernel comes with the first state.
        let created = self.create_vm(id, name, VmConfig { boot: Boot::Disk, ..config }, host);
        created.inspect_err(|_| self.purged.extend(purged))?;
        Ok(Custody { role: Role::Copy, since_unix_ms: unix_ms, partner, has_own_data: false, ..Custody::default() })
    }

    pub(super) fn receive(
        &mut self,
        vm: &Vm,
        custody: &mut Custody,
        (source, host): (&str, HostId),
        staged: &Staged,
        config: VmConfig,
    ) -> Result<(), Refusal> {
        let partner = self.source_of(vm.id).filter(|(name, _)| *name == source).map(|(_, source)| source.pool);
        expect(vm, partner.is_some() && staged.round == custody.round && custody.accepts(staged.stance))?;
        self.check_config_of(vm.id, &config)?;
        let (term, last_of) = match staged.stance {
            Stance::HandedOver { term, to } => (term, (to == self.pool_id()).then_some(term)),
            Stance::Owner { term } => (term, None),
            Stance::Copy => return expect(vm, false),
        };
        let snapshot = Snapshot {
            vm: vm.id,
            name: name_at("copy", staged.unix_ms, staged.round),
            unix_ms: staged.unix_ms,
            not_quiesced: Some("a round does not freeze the guest's file systems".to_owned()),
            config: Arc::new(config.clone()),
            hosts: BTreeSet::new(),
            unfinished: BTreeSet::from([host]),
            standing: SnapshotStanding::Taken,
            purpose: SnapshotPurpose::Person,
            is_single: true,
        };
        self.begin_snapshot(staged.snapshot, snapshot)?;
        // The source can have taken its hand-over back. Then the start must not wait for a later one.
        let is_earlier = staged.unix_ms <= custody.since_unix_ms;
        if !matches!(custody.role, Role::Awaiting { term } if is_earlier || last_of == Some(term)) {
            custody.role = Role::Copy;
        }
        (custody.term, custody.partner, custody.round) = (term, partner, custody.round + 1);
        custody.received.retain(|one| one.id != staged.snapshot && self.snapshots.contains_key(&one.id));
        custody.received.push(Received { id: staged.snapshot, last_of, is_outdated: false, is_unreadable: false });
        custody.compares_all &= custody.role.is_starting();
        if let Some(Vm { config: shown, .. }) = self.vms.get_mut(&vm.id) {
            shown.start_order = config.start_order;
            if !custody.has_own_data {
                (shown.vcpus, shown.memory_mib, shown.nics) = (config.vcpus, config.memory_mib, config.nics);
            }
        }
        Ok(())
    }

    pub(super) fn note_files(
        &self,
        custody: &mut Custody,
        id: SnapshotId,
        is_unreadable: bool,
    ) -> Result<Option<SiteNews>, Refusal> {
        let snapshot = self.snapshots.get(&id).filter(|snapshot| snapshot.is_complete());
        let (one, snapshot) =
            custody.received.iter_mut().find(|one| one.id == id).zip(snapshot).ok_or(Refusal::NoSuchSnapshot)?;
        let was_unreadable = std::mem::replace(&mut one.is_unreadable, is_unreadable);
        Ok((is_unreadable && !was_unreadable).then(|| SiteNews::Unreadable(snapshot.name.clone())))
    }

    /// The states that are older than a usable one.
    pub(crate) fn replaced_states(&self, vm: VmId) -> impl Iterator<Item = Received> {
        self.listed_states(vm).rev().map(|(one, _)| one).skip_while(|one| one.is_unreadable).skip(1)
    }

    pub(super) fn expire(&mut self, vm: &Vm, custody: &Custody, ids: &[SnapshotId]) -> Result<(), Refusal> {
        let older: BTreeSet<SnapshotId> = self.replaced_states(vm.id).map(|one| one.id).collect();
        expect(vm, custody.role == Role::Copy && ids.iter().all(|id| older.contains(id)))?;
        ids.iter().try_for_each(|id| self.check_unused(*id))?;
        for (_, snapshot) in self.snapshots.iter_mut().filter(|(id, _)| ids.contains(id)) {
            snapshot.standing = SnapshotStanding::Deleted;
        }
        Ok(())
    }
}
