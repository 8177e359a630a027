//! Checks a fixed address. With a wrong one, nobody can reach a guest that has no password.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{Address, SeedError};
use crate::text::shown;

fn address(text: &str) -> Result<IpAddr, SeedError> {
    text.trim().parse().map_err(|_| SeedError::NoAddress(shown(text)))
}

/// The prefix can also be a mask, as Windows shows it.
fn with_prefix(text: &str) -> Result<IpNet, SeedError> {
    let (own, prefix) = text.split_once('/').unwrap_or((text, ""));
    let own = address(own)?;
    let bits = prefix.trim().parse().ok().or_else(|| ipnet::ip_mask_to_prefix(address(prefix).ok()?).ok());
    bits.filter(|bits| *bits > 0)
        .and_then(|bits| IpNet::new(own, bits).ok())
        .ok_or_else(|| SeedError::NoPrefix(shown(text)))
}

fn check_usable(one: IpAddr, network: IpNet) -> Result<(), SeedError> {
    let is_edge = one.is_ipv4() && network.prefix_len() < 31 && [network.network(), network.broadcast()].contains(&one);
    if is_edge || one.is_multicast() || one.is_loopback() || one.is_unspecified() {
        return Err(SeedError::ReservedAddress(one.to_string()));
    }
    Ok(())
}

impl Address {
    /// Reads the values as a person has typed them, and returns them as cloud-init needs them.
    ///
    /// # Errors
    /// The guest could not use one of them.
    pub fn checked(self) -> Result<Self, SeedError> {
        let own = with_prefix(&self.address)?;
        check_usable(own.addr(), own)?;
        let gateway = self.gateway.as_deref().map(address).transpose()?;
        if let Some(router) = gateway {
            check_usable(router, own)?;
            // A router can be on the same link, but outside of the network.
            if router == own.addr() || router.is_ipv4() != own.addr().is_ipv4() {
                return Err(SeedError::UnreachableRouter(router.to_string(), own.to_string()));
            }
        }
        let words = self.name_servers.iter().flat_map(|text| text.split([',', ';'])).flat_map(str::split_whitespace);
        let name_servers = words.map(|word| Ok(address(word)?.to_string())).collect::<Result<_, SeedError>>()?;
        Ok(Self {
            mac: self.mac,
            address: own.to_string(),
            gateway: gateway.map(|router| router.to_string()),
            name_servers,
        })
    }
}
