//! The commands for networks of VMs.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use clap::{Args, Subcommand};
use ev_api::network::NetworkSettings;

/// Removes an uplink or a probe address.
const NONE: &str = "none";

#[derive(Debug, Subcommand)]
pub enum NetworkCommand {
    /// List the networks for VMs, and how each host is connected with them
    #[command(name = "network-list")]
    List,
    /// Show one network, and what is wrong with its uplinks
    #[command(name = "network-show")]
    Show { network: String },
    /// Add a network for VMs
    #[command(
        name = "network-add",
        after_help = "Examples:
  ev network-add dmz --uplink eno2 --vlan 120
  ev network-add backup --uplink alpha:eno3 --uplink beta:eno4 --mtu 9000

Without --uplink, the VMs of a host reach only each other, unless the host's evd.toml names an interface.
While an uplink fails, another host carries its frames over a private link."
    )]
    Add {
        name: String,
        /// Name of the Linux bridge on every host
        #[arg(long)]
        bridge: Option<String>,
        #[command(flatten)]
        settings: NetworkSettingsArgs,
    },
    /// Change how hosts are connected with a network
    #[command(
        name = "network-set",
        after_help = "Example:
  ev network-set dmz --uplink eno4

Evenkeel refuses changes that would disconnect running VMs. Shut them down first."
    )]
    Set {
        network: String,
        #[command(flatten)]
        settings: NetworkSettingsArgs,
    },
    /// Drop the frames of guests that forge a MAC or IP address
    #[command(
        name = "network-filter",
        after_help = "Example:
  ev network-filter vm on --address db01=192.0.2.10,2001:db8::10

Each guest must then use the MAC address of its network adapter. A VM with --address can use only
these IP addresses. Other VMs can use all other ones. The change applies to running VMs at once."
    )]
    Filter {
        network: String,
        #[arg(value_parser = clap::builder::BoolishValueParser::new(), action = clap::ArgAction::Set, value_name = "on|off", hide_possible_values = true)]
        on: bool,
        /// All IP addresses of a VM, or `none`. Can be given several times
        #[arg(long = "address", value_name = "VM=ADDRESS,...", value_parser = addresses)]
        addresses: Vec<(String, Vec<IpAddr>)>,
    },
    /// Remove a network that no VM uses
    #[command(name = "network-remove")]
    Remove { network: String },
}

#[derive(Debug, Args)]
pub struct NetworkSettingsArgs {
    /// Interface that leads to the network, on all hosts or on one. Can be given several times, and replaces the earlier ones; `none` removes them
    #[arg(long = "uplink", value_name = "[HOST:]INTERFACE", value_parser = uplink)]
    uplinks: Vec<Uplink>,
    /// VLAN of the network on the uplinks (1 to 4094); 0 for none
    #[arg(long)]
    vlan: Option<u16>,
    /// Longest frame in bytes. The guests, switches and private links must allow it, too
    #[arg(long, value_name = "BYTES")]
    mtu: Option<u32>,
    /// Address in the network that always answers, such as its router. An uplink that does not reach it has failed, even if it has a carrier; `none`
    /// removes the address
    #[arg(long, value_name = "ADDRESS", value_parser = probe)]
    probe: Option<Ipv4Addr>,
}

/// An interface of one host, or of all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Uplink {
    host: Option<String>,
    interface: String,
}

fn uplink(text: &str) -> Result<Uplink, String> {
    let (host, interface) = text.split_once(':').map_or((None, text), |(host, interface)| (Some(host), interface));
    if interface.is_empty() || host.is_some_and(str::is_empty) {
        return Err("give the name of an interface, such as eno2, or that of a host before it: alpha:eno2".to_owned());
    }
    Ok(Uplink { host: host.map(str::to_owned), interface: interface.to_owned() })
}

fn addresses(text: &str) -> Result<(String, Vec<IpAddr>), String> {
    let (vm, list) = text.rsplit_once('=').ok_or("give a VM and its addresses, such as db01=192.0.2.10")?;
    let words = list.split([',', ' ', ';']).filter(|word| !word.is_empty() && *word != NONE);
    // People copy an address with the prefix of its network.
    let address = |word: &str| {
        let plain = word.split_once('/').map_or(word, |(address, _)| address);
        plain.parse().map_err(|_| format!("{word:?} is not an IP address"))
    };
    Ok((vm.trim().to_owned(), words.map(address).collect::<Result<_, _>>()?))
}

fn probe(text: &str) -> Result<Ipv4Addr, String> {
    if text == NONE {
        return Ok(Ipv4Addr::UNSPECIFIED);
    }
    text.parse().map_err(|_| "give an IPv4 address, or none".to_owned())
}

impl NetworkSettingsArgs {
    /// The settings with what was given.
    pub fn change(self, mut settings: NetworkSettings) -> NetworkSettings {
        if !self.uplinks.is_empty() {
            (settings.uplink, settings.uplinks) = (None, BTreeMap::new());
        }
        for Uplink { host, interface } in self.uplinks.into_iter().filter(|uplink| uplink.interface != NONE) {
            match host {
                Some(host) => {
                    settings.uplinks.insert(host, interface);
                }
                None => settings.uplink = Some(interface),
            }
        }
        if let Some(vlan) = self.vlan {
            settings.vlan = Some(vlan).filter(|vlan| *vlan > 0);
        }
        settings.mtu = self.mtu.or(settings.mtu);
        if let Some(probe) = self.probe {
            settings.probe = Some(probe).filter(|probe| !probe.is_unspecified());
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(uplinks: &[&str], vlan: Option<u16>, address: Option<&str>) -> NetworkSettingsArgs {
        let uplinks = uplinks.iter().map(|text| uplink(text).unwrap()).collect();
        NetworkSettingsArgs { uplinks, vlan, mtu: None, probe: address.map(|text| probe(text).unwrap()) }
    }

    #[test]
    fn only_what_is_given_changes() {
        let first = args(&["eno2", "beta:eno3"], Some(120), Some("192.0.2.1")).change(NetworkSettings::default());
        assert_eq!((first.uplink.as_deref(), first.vlan), (Some("eno2"), Some(120)));
        assert_eq!(first.uplinks, BTreeMap::from([("beta".to_owned(), "eno3".to_owned())]));
        assert_eq!(args(&[], None, None).change(first.clone()), first);
        let second = args(&["eno4"], Some(0), Some("none")).change(first);
        assert_eq!((second.uplink.as_deref(), second.vlan, second.probe), (Some("eno4"), None, None));
        assert!(second.uplinks.is_empty());
        assert_eq!(args(&["none"], None, None).change(second).uplink, None);
    }

    #[test]
    fn an_uplink_without_an_interface_is_refused() {
        for bad in ["", ":", "alpha:", ":eno2"] {
            assert!(uplink(bad).is_err(), "{bad:?}");
        }
    }
}
