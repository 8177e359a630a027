//! Notes which networks drop frames with forged addresses, and which IP addresses belong to which VM there.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::command::Outcome;
use super::refusal::Refusal;
use super::state::PoolState;
use crate::address_filter::AddressFilter;
use crate::ids::{NetworkId, VmId};

/// Most addresses of one VM in one network.
const ADDRESSES_MAX: usize = 64;

/// The filter of one network. Its addresses are kept while it is off.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkFilter {
    pub is_on: bool,
    pub addresses: BTreeMap<VmId, BTreeSet<IpAddr>>,
}

impl PoolState {
    /// Replaces the addresses of the VMs that `change` names. Several VMs can share an address.
    pub(super) fn set_filter(&mut self, id: NetworkId, change: NetworkFilter) -> Result<Outcome, Refusal> {
        self.networks.get(&id).ok_or(Refusal::NoSuchNetwork)?;
        if change.addresses.values().any(|addresses| addresses.len() > ADDRESSES_MAX) {
            return Err(Refusal::TooMany(ADDRESSES_MAX));
        }
        let filter = self.filters.entry(id).or_default();
        filter.is_on = change.is_on;
        filter.addresses.extend(change.addresses);
        let exists = |vm: &VmId| self.vms.contains_key(vm) || self.deleted.contains_key(vm);
        filter.addresses.retain(|vm, addresses| !addresses.is_empty() && exists(vm));
        Ok(Outcome::Done)
    }

    /// What a VM may send in each network that has its filter on. The addresses of a deleted VM are free.
    #[must_use]
    pub fn filters_of(&self, vm: VmId) -> BTreeMap<NetworkId, AddressFilter> {
        let of = |filter: &NetworkFilter| {
            let others = filter.addresses.iter().filter(|(other, _)| **other != vm && self.vms.contains_key(other));
            let own = filter.addresses.get(&vm).cloned().unwrap_or_default();
            AddressFilter { own, taken: others.flat_map(|(_, addresses)| addresses).copied().collect() }
        };
        self.filters.iter().filter(|(_, filter)| filter.is_on).map(|(id, filter)| (*id, of(filter))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::Command;
    use crate::pool::fixtures::{NETWORK, create, pool, upgraded, vm_id};

    #[test]
    fn an_address_is_taken_for_other_vms_while_the_filter_is_on_and_its_vm_exists() {
        let mut state = upgraded(pool());
        state.must(create(1));
        state.must(create(2));
        let address: BTreeSet<IpAddr> = ["192.0.2.1".parse().unwrap()].into();
        let set = |is_on, addresses| Command::NetworkFilter { id: NETWORK, change: NetworkFilter { is_on, addresses } };
        state.must(set(false, [(vm_id(1), address.clone())].into()));
        assert!(state.filters_of(vm_id(2)).is_empty());
        state.must(set(true, BTreeMap::new()));
        let of = |state: &PoolState, vm| state.filters_of(vm_id(vm))[&NETWORK].clone();
        assert_eq!(of(&state, 1), AddressFilter { own: address.clone(), taken: BTreeSet::new() });
        assert_eq!(of(&state, 2), AddressFilter { own: BTreeSet::new(), taken: address });
        state.must(Command::VmDelete { id: vm_id(1) });
        assert_eq!(of(&state, 2), AddressFilter::default());
    }
}
