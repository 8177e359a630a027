//! Reads this host's uplinks from the pool state and `evd.toml`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ev_core::ids::{HostId, NetworkId};
use ev_core::pool::{MTU_DEFAULT, PoolState};

use crate::config::BRIDGE_PREFIX;
use crate::config::Config;

/// How this host connects one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The network's name, for messages.
    pub name: String,
    pub bridge: String,
    /// The interface in the settings. If there is a VLAN, this is its parent.
    pub interface: String,
    pub vlan: Option<u16>,
    pub mtu: u32,
    pub probe: Option<Ipv4Addr>,
}

impl Plan {
    /// The interface that goes into the bridge.
    #[must_use]
    pub fn uplink(&self) -> String {
        self.vlan.map_or_else(|| self.interface.clone(), |vlan| ev_net::ports::vlan_name(&self.interface, vlan))
    }
}

/// The networks for which this host has an uplink. An uplink that was set with `ev` replaces the one in `evd.toml`.
#[must_use]
pub fn plans(config: &Config, me: HostId, state: &PoolState) -> BTreeMap<NetworkId, Plan> {
    let plan = |network: &ev_core::pool::Network| {
        let settings = &network.settings;
        let in_file = || config.networks.get(&network.name)?.uplink.as_deref();
        let interface = settings.uplink_of(me).or_else(in_file)?.to_owned();
        let (name, bridge) = (network.name.clone(), network.bridge.clone());
        let plan = Plan { name, bridge, interface, vlan: settings.vlan, mtu: settings.mtu(), probe: settings.probe };
        Some((network.id, plan))
    };
    state.networks.values().filter_map(plan).collect()
}

/// The interfaces that this host puts into bridges that Evenkeel has made.
#[must_use]
pub fn in_own_bridges(config: &Config, me: HostId, state: &PoolState) -> Vec<String> {
    plans(config, me, state).values().filter(|plan| is_own_bridge(&plan.bridge)).map(Plan::uplink).collect()
}

/// The MTU of a bridge, in bytes.
#[must_use]
pub fn mtu_of(state: &PoolState, bridge: &str) -> u32 {
    let network = state.networks.values().find(|network| network.bridge == bridge);
    network.map_or(MTU_DEFAULT, |network| network.settings.mtu())
}

/// Whether Evenkeel has made this bridge, and can remove it. Other bridges can belong to the system.
#[must_use]
pub fn is_own_bridge(name: &str) -> bool {
    name.starts_with(BRIDGE_PREFIX)
}

#[cfg(test)]
mod tests {
    use ev_core::ids::MemberId;
    use ev_core::pool::{Network, NetworkSettings};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn an_uplink_that_was_set_by_command_replaces_the_one_in_the_file() {
        let mut config = Config::with_defaults("192.0.2.1".parse().unwrap());
        config.networks = toml::from_str("[vm]\nuplink = 'eno2'\n[gone]\nuplink = 'eno4'").unwrap();
        let id = NetworkId(Uuid::from_u128(1));
        let (name, bridge) = ("vm".to_owned(), "evbr-vm".to_owned());
        let mut state = PoolState::default();
        let mut look = |settings| {
            let network = Network { id, name: name.clone(), bridge: bridge.clone(), settings };
            state.networks.insert(id, network);
            plans(&config, MemberId(1), &state).remove(&id).unwrap()
        };
        assert_eq!(look(NetworkSettings::default()).uplink(), "eno2");
        let by_command = NetworkSettings { uplink: Some("eno3".to_owned()), vlan: Some(120), ..Default::default() };
        let plan = look(by_command);
        assert_eq!((plan.uplink().as_str(), plan.mtu), ("ev120-eno3", 1500));
    }
}
