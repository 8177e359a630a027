//! Networks of VMs: added, changed and removed.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::AlertKind;
use super::command::Outcome;
use super::names::check_name;
use super::refusal::Refusal;
use super::state::PoolState;
use crate::authority::Power;
use crate::features::FeatureLevel;
use crate::ids::{HostId, NetworkId};
use crate::troubles::NO_INTERFACE;
use crate::vm::Vm;

/// Most pool networks; one more is refused.
pub const NETWORKS_MAX: usize = 64;
/// Largest frame of a network whose settings don't say it, in bytes, without its Ethernet header.
pub const MTU_DEFAULT: u32 = 1500;
/// IPv6 needs as much.
const MTU_MIN: u32 = 1280;
/// Network adapters and switches take no longer frames.
const MTU_MAX: u32 = 9216;
/// 0 and 4095 have other meanings in a frame.
const VLAN_MAX: u16 = 4094;

/// A network that guests can be plugged into; a Linux bridge of one name on every host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    pub id: NetworkId,
    pub name: String,
    pub bridge: String,
    /// Older members see nothing of it, unless it means something.
    #[serde(default, skip_serializing_if = "NetworkSettings::is_default")]
    pub settings: NetworkSettings,
}

/// How hosts connect a network with the world outside.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSettings {
    /// The interface that each host puts into the bridge, unless `uplinks` names another one for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uplink: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub uplinks: BTreeMap<HostId, String>,
    /// The VLAN that frames belong to on the uplinks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vlan: Option<u16>,
    /// `None`: [`MTU_DEFAULT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
    /// An uplink works only while this address answers through it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Ipv4Addr>,
}

impl NetworkSettings {
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The interface that a host puts into the bridge. A host's `evd.toml` can name one where this names none.
    #[must_use]
    pub fn uplink_of(&self, host: HostId) -> Option<&str> {
        self.uplinks.get(&host).or(self.uplink.as_ref()).map(String::as_str)
    }

    #[must_use]
    pub fn mtu(&self) -> u32 {
        self.mtu.unwrap_or(MTU_DEFAULT)
    }

    fn check(&self) -> Result<(), Refusal> {
        if let Some(vlan) = self.vlan.filter(|vlan| !(1..=VLAN_MAX).contains(vlan)) {
            return Err(Refusal::BadVlan(vlan));
        }
        if self.vlan.is_some() && self.uplink.is_none() && self.uplinks.is_empty() {
            return Err(Refusal::VlanWithoutUplink);
        }
        match self.mtu.filter(|mtu| !(MTU_MIN..=MTU_MAX).contains(mtu)) {
            Some(mtu) => Err(Refusal::BadMtu { mtu, min: MTU_MIN, max: MTU_MAX }),
            None => Ok(()),
        }
    }
}

impl PoolState {
    /// The name of a network, or its identity if it was removed.
    #[must_use]
    pub fn network_name(&self, id: NetworkId) -> String {
        self.networks.get(&id).map_or_else(|| id.to_string(), |network| network.name.clone())
    }

    pub(super) fn add_network(&mut self, network: Network) -> Result<Outcome, Refusal> {
        check_name(&network.name)?;
        if self.networks.values().any(|other| other.name == network.name || other.bridge == network.bridge) {
            return Err(Refusal::NameTaken(network.name));
        }
        if self.networks.len() >= NETWORKS_MAX {
            return Err(Refusal::TooMany(NETWORKS_MAX));
        }
        self.check_network_settings(network.id, &network.settings)?;
        self.networks.insert(network.id, network);
        Ok(Outcome::Done)
    }

    /// Replaces all settings of a network.
    pub(super) fn set_network(&mut self, id: NetworkId, settings: NetworkSettings) -> Result<Outcome, Refusal> {
        let network = self.networks.get(&id).ok_or(Refusal::NoSuchNetwork)?;
        self.check_network_settings(id, &settings)?;
        let runs = |vm: &&Vm| vm.authority.power != Power::Off;
        let vms: Vec<&str> = self.vms_in(id).filter(runs).map(|vm| vm.name.as_str()).collect();
        if !vms.is_empty() && self.disconnects(network, &settings) {
            return Err(Refusal::NetworkBusy { network: network.name.clone(), vms: vms.join(", ") });
        }
        if let Some(network) = self.networks.get_mut(&id) {
            network.settings = settings;
        }
        Ok(Outcome::Done)
    }

    pub(super) fn remove_network(&mut self, id: NetworkId) -> Result<Outcome, Refusal> {
        let network = self.networks.get(&id).ok_or(Refusal::NoSuchNetwork)?;
        let vms: Vec<&str> = self.vms_in(id).map(|vm| vm.name.as_str()).collect();
        if !vms.is_empty() {
            return Err(Refusal::NetworkInUse { network: network.name.clone(), vms: vms.join(", ") });
        }
        self.networks.remove(&id);
        self.filters.remove(&id);
        Ok(Outcome::Done)
    }

    fn vms_in(&self, id: NetworkId) -> impl Iterator<Item = &Vm> {
        self.vms.values().filter(move |vm| vm.config.nics.iter().any(|nic| nic.network == id))
    }

    /// Whether a network can have these settings: an interface, or a VLAN of it, can be in one bridge only.
    ///
    /// # Errors
    /// Why not.
    pub fn check_network_settings(&self, id: NetworkId, settings: &NetworkSettings) -> Result<(), Refusal> {
        settings.check()?;
        for other in self.networks.values().filter(|other| other.id != id && other.settings.vlan == settings.vlan) {
            let taken = self.hosts().find_map(|host| {
                let uplink = settings.uplink_of(host.id)?;
                (other.settings.uplink_of(host.id) == Some(uplink)).then_some(uplink)
            });
            if let Some(uplink) = taken {
                return Err(Refusal::UplinkTaken { uplink: uplink.to_owned(), network: other.name.clone() });
            }
        }
        Ok(())
    }

    /// Whether guests that run could notice a change. They notice no new uplink where there was none, or where its interface is missing.
    fn disconnects(&self, network: &Network, new: &NetworkSettings) -> bool {
        let old = &network.settings;
        let is_missing = |host: HostId| {
            let says_so = |kind: &AlertKind| {
                let AlertKind::UplinkDown { host: of, network: id, why, .. } = kind else { return false };
                (*of, *id) == (host, network.id) && why.contains(NO_INTERFACE)
            };
            self.features >= FeatureLevel::REPLACED_UPLINKS && self.alerts_where(says_so).next().is_some()
        };
        let changes = |host: HostId| {
            let (before, after) = (old.uplink_of(host), new.uplink_of(host));
            let stays = before == after || (after.is_some() && is_missing(host));
            before.is_some() && (!stays || old.vlan != new.vlan)
        };
        old.mtu() != new.mtu() || self.hosts().any(|host| changes(host.id))
    }
}
