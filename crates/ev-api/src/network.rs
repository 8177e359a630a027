//! Networks of VMs, and how hosts are connected with them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A network to be added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkAdd {
    pub name: String,
    /// Name of the Linux bridge on every host; derived from the name if absent.
    #[serde(default)]
    pub bridge: Option<String>,
    #[serde(default)]
    pub settings: NetworkSettings,
}

/// How hosts connect a network with the world outside.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkSettings {
    /// The interface that each host puts into the bridge, unless `uplinks` names another one for it. Absent: the one that the host's `evd.toml` names,
    /// or none.
    #[serde(default)]
    pub uplink: Option<String>,
    /// The interfaces of single hosts, by the host's name.
    #[serde(default)]
    pub uplinks: BTreeMap<String, String>,
    /// The VLAN that the network's frames belong to on the uplinks: 1 to 4094. Absent: none.
    #[serde(default)]
    pub vlan: Option<u16>,
    /// The longest frame in bytes, without its Ethernet header. Absent: 1500.
    #[serde(default)]
    pub mtu: Option<u32>,
    /// An address that answers through each uplink that works. Absent: an uplink works if it has a carrier.
    #[serde(default)]
    pub probe: Option<Ipv4Addr>,
}

/// Which frames of guests a network drops.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkFilter {
    /// Whether it drops frames with another hardware address than that of the guest's adapter, or with a forged IP address.
    pub on: bool,
    /// The IP addresses of VMs, by the VM's name. Such a VM may use no others, and other VMs may not use these. A request changes only the VMs
    /// that it names.
    #[serde(default)]
    pub addresses: BTreeMap<String, Vec<IpAddr>>,
}

/// A network of VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkView {
    pub uuid: Uuid,
    pub name: String,
    pub bridge: String,
    #[serde(default)]
    pub settings: NetworkSettings,
    #[serde(default)]
    pub filter: NetworkFilter,
    /// How each host is connected with it.
    #[serde(default)]
    pub hosts: Vec<HostUplinkView>,
}

/// How a host is connected with a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostUplinkView {
    pub host: String,
    pub state: UplinkState,
    /// The interface that leads out.
    pub uplink: Option<String>,
    /// The host that carries the frames of this one.
    pub through: Option<String>,
    /// What is wrong, and what to do.
    pub trouble: Option<String>,
}

/// Whether a host's VMs reach a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum UplinkState {
    /// Over the host's own uplink.
    Works,
    /// The uplink has failed, and another host carries the frames.
    Detour,
    /// They don't.
    Down,
    /// The host has no uplink for it, so its VMs reach only each other.
    NoUplink,
    /// The host has not said it lately, or in words of a newer version.
    #[serde(other)]
    Unknown,
}
