//! Whether a host can serve a guest that it gets or keeps.
//!
//! The pool master tries a takeover even so, because the guest has no other host. But the forecast does not count on it.

use super::{After, Fate, Verdict};
use crate::candidacy::{Obstacle, check_size, model_obstacle};
use crate::ids::HostId;
use crate::pool::AlertKind;
use crate::vm::{Level, Vm};

/// What a host lacks for a guest.
pub(super) enum Shortage {
    Network {
        host: String,
        network: String,
    },
    Memory(Obstacle),
    /// The guest would start again with fewer features.
    Processor(Obstacle),
}

impl Shortage {
    pub(super) fn verdict(self) -> Verdict {
        match self {
            Self::Network { host, network } => {
                let why = format!("it would run on {host}, which could not reach the network {network}");
                (Fate::Stops, why, Some(format!("the uplink of {host} works")))
            }
            Self::Memory(why) => (Fate::Stops, why.to_string(), None),
            Self::Processor(why) => (Fate::Restarts, why.to_string(), None),
        }
    }
}

impl After<'_> {
    /// The worst one. `fate` is what the pool master's decision means for the guest.
    pub(super) fn shortage(&self, vm: &Vm, host: HostId, fate: Fate) -> Option<Shortage> {
        let member = self.now.state.members.get(&host)?;
        let memory = || {
            let has_mib = *self.memory_mib.get(&host).filter(|_| fate == Fate::Restarts)?;
            check_size(vm.size_of_next_start().memory_mib, &member.name, has_mib, has_mib).err()
        };
        let arrives = fate == Fate::Continues && vm.authority.active != Some(host);
        let processor = || model_obstacle(vm, Level::System, member).filter(|_| arrives);
        let network =
            self.lost_network(vm, host).map(|network| Shortage::Network { host: member.name.clone(), network });
        network.or_else(|| memory().map(Shortage::Memory)).or_else(|| processor().map(Shortage::Processor))
    }

    /// A network of the VM to which the host has no uplink, and no other host that would carry its frames.
    fn lost_network(&self, vm: &Vm, host: HostId) -> Option<String> {
        let state = self.now.state;
        state.alerts.values().find_map(|alert| {
            let Some(AlertKind::UplinkDown { host: of, network, name, through, .. }) = &alert.kind else { return None };
            let carrier = through.as_deref().and_then(|name| state.member_named(name));
            let is_carried = carrier.is_some_and(|carrier| self.group.contains(&carrier.id));
            let is_used = vm.config.nics.iter().any(|nic| nic.network == *network);
            (*of == host && is_used && !is_carried).then(|| name.clone())
        })
    }
}
