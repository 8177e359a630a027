//! The machine's fixed address: how people write it, and the files for systemd-networkd. No I/O.

use std::fmt;
use std::net::IpAddr;

use anyhow::{Context, Result, bail, ensure};
use ipnet::IpNet;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adapter {
    pub name: String,
    pub mac: String,
    pub has_cable: bool,
}

impl fmt::Display for Adapter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({}, {})", self.name, self.mac, if self.has_cable { "cable" } else { "no cable" })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Network {
    pub adapter: Adapter,
    pub address: IpNet,
    pub gateway: Option<IpAddr>,
    pub name_servers: Vec<IpAddr>,
}

impl Network {
    /// Reads `ADDRESS/PREFIX [GATEWAY [NAME SERVER…]] [ADAPTER]`. A netmask can take the place of the prefix.
    pub fn typed(text: &str, adapters: &[Adapter]) -> Result<Self> {
        let words = text.split([' ', '\t', ',', ';']).filter(|word| !word.is_empty());
        let (names, numbers): (Vec<&str>, Vec<&str>) =
            words.partition(|word| adapters.iter().any(|adapter| is_named(adapter, word)));
        ensure!(names.len() < 2, "name only one adapter. ev setup will ask for the other ones");
        let joined = numbers.join(" ").replacen(" /", "/", 1).replacen("/ ", "/", 1).replacen(" 255.", "/255.", 1);
        let mut numbers = joined.split(' ');
        let (address, gateway) = (numbers.next().unwrap_or_default(), numbers.next());
        Self::new(address, gateway, &numbers.collect::<Vec<_>>(), choose(names.first().copied(), adapters))
    }

    /// Without name servers, the gateway is asked. A mistake in the addresses is named before one in the `adapter`.
    pub fn new(address: &str, gateway: Option<&str>, name_servers: &[&str], adapter: Result<Adapter>) -> Result<Self> {
        let address = with_prefix(address.trim())?;
        let gateway = gateway.map(machine).transpose()?;
        if let Some(gateway) = gateway {
            let is_link_local = matches!(gateway, IpAddr::V6(own) if own.is_unicast_link_local());
            ensure!(
                address.contains(&gateway) || is_link_local,
                "the gateway {gateway} is outside of {}",
                address.trunc()
            );
            ensure!(gateway != address.addr(), "the gateway can't be this machine's own address");
        }
        let mut name_servers = name_servers.iter().copied().map(machine).collect::<Result<Vec<_>>>()?;
        name_servers.extend(gateway.filter(|_| name_servers.is_empty()));
        Ok(Self { adapter: adapter?, address, gateway, name_servers })
    }

    /// The files below `/etc`. With a bridge, VMs can share the adapter. The bridge keeps the adapter's MAC address.
    pub fn files(&self, has_bridge: bool) -> Vec<(&'static str, String)> {
        let Adapter { name, mac, .. } = &self.adapter;
        let gateway = self.gateway.map(|gateway| format!("Gateway={gateway}\n")).unwrap_or_default();
        // evd can start, and listen, before the switch is up.
        let settings =
            format!("[Network]\nAddress={}\n{gateway}ConfigureWithoutCarrier=yes\nIPv6AcceptRA=no\n", self.address);
        let holder = if has_bridge { "br0" } else { name };
        let mut files = vec![
            ("systemd/network/10-management.network", format!("[Match]\nName={holder}\n\n{settings}")),
            ("resolv.conf", self.name_servers.iter().map(|server| format!("nameserver {server}\n")).collect()),
        ];
        if has_bridge {
            files.push((
                "systemd/network/10-br0.netdev",
                format!("[NetDev]\nName=br0\nKind=bridge\nMACAddress={mac}\n"),
            ));
            files.push((
                "systemd/network/10-br0-port.network",
                format!("[Match]\nName={name}\n\n[Network]\nBridge=br0\n"),
            ));
        }
        files
    }
}

fn is_named(adapter: &Adapter, word: &str) -> bool {
    adapter.name.eq_ignore_ascii_case(word) || adapter.mac.eq_ignore_ascii_case(&word.replace('-', ":"))
}

/// The adapter with this name or MAC address. Without a name: the only adapter, or the only one with a cable.
pub fn choose(name: Option<&str>, adapters: &[Adapter]) -> Result<Adapter> {
    let fits = |one: &&Adapter| name.map_or(one.has_cable || adapters.len() == 1, |name| is_named(one, name.trim()));
    if let [only] = adapters.iter().filter(fits).collect::<Vec<_>>()[..] {
        return Ok(only.clone());
    }
    let all = adapters.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    bail!("name the adapter that gets the address. This machine has: {all}")
}

fn machine(text: &str) -> Result<IpAddr> {
    let address: IpAddr = text.trim().parse().ok().with_context(|| format!("{text:?} is no address and no adapter"))?;
    ensure!(
        !address.is_unspecified() && !address.is_loopback() && !address.is_multicast(),
        "no machine can have {address}"
    );
    Ok(address)
}

fn with_prefix(text: &str) -> Result<IpNet> {
    ensure!(
        !text.eq_ignore_ascii_case("dhcp"),
        "members of a pool need fixed addresses. Give one that DHCP gives nobody else"
    );
    let advice = "give the address with its prefix or netmask, such as 192.0.2.11/24";
    let (address, prefix) = text.split_once('/').context(advice)?;
    let address = machine(address)?;
    let length = prefix.parse().ok().or_else(|| ipnet::ip_mask_to_prefix(prefix.parse().ok()?).ok());
    let network =
        length.filter(|length| *length > 0).and_then(|length| IpNet::new(address, length).ok()).context(advice)?;
    ensure!(
        network.prefix_len() < network.max_prefix_len(),
        "with the prefix /{}, this machine reaches no other",
        network.prefix_len()
    );
    let is_edge =
        address.is_ipv4() && network.prefix_len() < 31 && [network.network(), network.broadcast()].contains(&address);
    ensure!(!is_edge, "{address} stands for the whole network {}. Give an address inside of it", network.trunc());
    Ok(network)
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn adapters(cables: &[bool]) -> Vec<Adapter> {
        let adapter = |(has_cable, number): (&bool, u8)| Adapter {
            name: format!("eno{number}"),
            mac: format!("52:54:00:00:00:a{number}"),
            has_cable: *has_cable,
        };
        cables.iter().zip(1..).map(adapter).collect()
    }

    #[test]
    fn an_address_is_read_as_people_type_it() {
        let all = adapters(&[false, true]);
        let clean = Network::typed("192.0.2.11/24 192.0.2.1 192.0.2.1 eno2", &all).unwrap();
        for text in [
            "192.0.2.11/24 192.0.2.1",
            " 192.0.2.11 / 24,  192.0.2.1 ",
            "ENO2 192.0.2.11 255.255.255.0 192.0.2.1",
            "192.0.2.11/255.255.255.0; 192.0.2.1 52-54-00-00-00-A2",
        ] {
            assert_eq!(Network::typed(text, &all).unwrap(), clean, "{text}");
        }
        assert_eq!(Network::typed("fd00::11/64 fe80::1", &all).unwrap().address.prefix_len(), 64);
    }

    #[test]
    fn an_impossible_address_is_refused_and_no_adapter_is_guessed() {
        for (text, words) in [
            ("", "such as"),
            ("DHCP", "fixed addresses"),
            ("192.0.2.11", "prefix or netmask"),
            ("192.0.2.11/255.0.255.0", "prefix or netmask"),
            ("192.0.2.11/32", "reaches no other"),
            ("192.0.2.255/24", "whole network"),
            ("127.0.0.1/8", "no machine can have"),
            ("192.0.2.11/24 192.0.3.1", "outside of 192.0.2.0/24"),
            ("192.0.2.11/24 eth7", "no address and no adapter"),
            ("192.0.2.11/24", "eno1 (52:54:00:00:00:a1, cable), eno2"),
        ] {
            let error = Network::typed(text, &adapters(&[true, true])).unwrap_err().to_string();
            assert!(error.contains(words), "{text}: {error}");
        }
    }
}
