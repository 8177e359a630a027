//! Gives the threads of the NICs the present filters of their networks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use ev_core::address_filter::AddressFilter;
use ev_core::ids::NetworkId;
use ev_core::vm::NicConfig;
use ev_net::pump::FrameFilter;

/// All clones have the same filters.
#[derive(Debug, Clone, Default)]
pub struct Filters(Arc<RwLock<BTreeMap<NetworkId, AddressFilter>>>);

impl Filters {
    pub fn new(filters: &BTreeMap<NetworkId, AddressFilter>) -> Self {
        Self(Arc::new(RwLock::new(filters.clone())))
    }

    pub fn set(&self, filters: &BTreeMap<NetworkId, AddressFilter>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).clone_from(filters);
    }

    /// The log names only the first forged frame, because a guest can send any number of them.
    pub(super) fn of_nic(&self, nic: &NicConfig) -> FrameFilter {
        let (filters, is_logged) = (Arc::clone(&self.0), AtomicBool::new(false));
        let NicConfig { network, mac, place, .. } = *nic;
        Box::new(move |frame| {
            let filters = filters.read().unwrap_or_else(PoisonError::into_inner);
            let is_allowed = filters.get(&network).is_none_or(|filter| filter.allows(mac, frame));
            if !is_allowed && !is_logged.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    nic = place,
                    "the network's filter drops frames with an address that is not the guest's own"
                );
            }
            is_allowed
        })
    }
}
