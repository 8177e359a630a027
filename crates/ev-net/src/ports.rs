//! Connects a host's bridges with other machines: through uplinks, VLANs of uplinks, and VXLAN tunnels to the bridges
//! of other hosts.

use std::net::IpAddr;

use rtnetlink::packet_route::link::{InfoData, InfoKind, InfoVlan, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage};
use rtnetlink::{LinkUnspec, LinkVlan, LinkVxlan};

use crate::links::{Link, Links, LinksError, allow_ipv6, link_name, not_made, quiet_ipv6, read_link};
use crate::name::NAME_BYTES_MAX;

/// Hosts receive the frames of tunnels on this UDP port.
pub const TUNNEL_PORT: u16 = 7414;
/// Length of the headers that a tunnel adds to a frame, in bytes: Ethernet, IPv6, UDP and VXLAN.
const TUNNEL_HEADERS_BYTES: u32 = 70;

/// An interface that is in a bridge, or is the end of a tunnel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundPort {
    /// Its name.
    pub name: String,
    /// The bridge that it is in. It can also be in a bond or team.
    pub bridge: Option<String>,
    /// The address of the host at the other end, if it is the end of a tunnel.
    pub remote: Option<IpAddr>,
}

/// This host's end of a tunnel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TunnelEnd<'a> {
    /// The interface's name.
    pub name: &'a str,
    /// The tunnel's number: 24 bits.
    pub id: u32,
    /// This host's address on the private link.
    pub local: IpAddr,
    /// The other host's address on the private link.
    pub remote: IpAddr,
    /// Longest frame, in bytes without the Ethernet header.
    pub mtu: u32,
}

/// The name of the interface that Evenkeel makes for a VLAN. It ends with the parent's name. If that is too long, its
/// beginning is cut off.
#[must_use]
pub fn vlan_name(parent: &str, vlan: u16) -> String {
    let start = format!("ev{vlan}-");
    let skipped = (start.len() + parent.len()).saturating_sub(NAME_BYTES_MAX);
    let end = parent.char_indices().map(|(at, _)| at).find(|at| *at >= skipped).unwrap_or(parent.len());
    start + parent.get(end..).unwrap_or_default()
}

impl Links {
    /// All interfaces that are in a bridge or are the end of a tunnel.
    ///
    /// # Errors
    /// The kernel refused.
    pub async fn ports(&self) -> Result<Vec<FoundPort>, LinksError> {
        let links = self.all().await?;
        let name = |index: u32| links.iter().find(|link| link.header.index == index).and_then(link_name);
        let port = |link: &LinkMessage| {
            let (bridge, remote) = (controller(link).and_then(name), remote(link));
            let is_port = bridge.is_some() || remote.is_some();
            is_port.then_some(FoundPort { name: link_name(link)?, bridge, remote })
        };
        Ok(links.iter().filter_map(port).collect())
    }

    /// Finds an interface in the bridge that can lead to a switch and is not `uplink`.
    ///
    /// # Errors
    /// The kernel refused.
    pub async fn other_uplink(&self, bridge: &str, uplink: &str) -> Result<Option<String>, LinksError> {
        let Some(bridge) = self.find(bridge).await? else { return Ok(None) };
        let leads_out = |link: &&LinkMessage| {
            let Link { kind, controller, .. } = read_link(link);
            // A network adapter of the machine has no kind.
            let can_lead_out = matches!(kind, None | Some(InfoKind::Bond | InfoKind::Team | InfoKind::Vlan));
            can_lead_out && controller == Some(bridge.index)
        };
        Ok(self.all().await?.iter().filter(leads_out).filter_map(link_name).find(|name| name != uplink))
    }

    /// Puts an interface into a bridge and switches it on. If the interface was in another bridge, it leaves that
    /// bridge.
    ///
    /// # Errors
    /// The bridge or the interface does not exist, or this process is not root.
    pub async fn put_in(&self, bridge: &str, name: &str) -> Result<(), LinksError> {
        let (bridge, link) = (self.get(bridge).await?, self.get(name).await?);
        // This stays in force while the interface is out of the bridge. Otherwise a router could give the host an
        // address there.
        quiet_ipv6(name);
        let settings = LinkUnspec::new_with_ifindex(link.index).controller(bridge.index).up();
        self.configure(settings, name).await
    }

    /// Takes an interface out of its bridge. If it does not exist or is in no bridge, nothing happens.
    ///
    /// # Errors
    /// This process is not root.
    pub async fn take_out(&self, name: &str) -> Result<(), LinksError> {
        match self.find(name).await? {
            Some(link) if link.controller.is_some() => {
                // Otherwise a router could give the host an address on this interface. An uplink with an address can't
                // be put back into a bridge.
                quiet_ipv6(name);
                self.configure(LinkUnspec::new_with_ifindex(link.index).nocontroller(), name).await
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Takes an interface out of its bridge and leaves it to the system. The host can then use it for IPv6 again.
    ///
    /// # Errors
    /// This process is not root.
    pub async fn give_back(&self, name: &str) -> Result<(), LinksError> {
        self.take_out(name).await?;
        allow_ipv6(name);
        Ok(())
    }

    /// Raises the MTU of an interface to `mtu` bytes. A larger MTU stays as it is.
    ///
    /// # Errors
    /// The interface does not exist, or does not support this MTU.
    pub async fn raise_mtu(&self, name: &str, mtu: u32) -> Result<(), LinksError> {
        let link = self.get(name).await?;
        if link.mtu >= mtu {
            return Ok(());
        }
        self.configure(LinkUnspec::new_with_ifindex(link.index).mtu(mtu), name).await
    }

    /// Whether [`Self::ensure_vlan`] can make this VLAN.
    ///
    /// # Errors
    /// The parent does not exist, or another program has made an interface for this VLAN.
    pub async fn check_vlan(&self, parent: &str, vlan: u16) -> Result<(), LinksError> {
        let (name, index) = (vlan_name(parent, vlan), self.get(parent).await?.index);
        let is_foreign = |link: &LinkMessage| {
            let is_it = parent_and_vlan(link) == (Some(index), Some(vlan));
            is_it != (link_name(link).as_ref() == Some(&name))
        };
        if self.all().await?.iter().any(is_foreign) {
            return Err(LinksError::VlanTaken { parent: parent.to_owned(), vlan });
        }
        Ok(())
    }

    /// Makes sure that there is an interface for a VLAN of `parent`, and returns its name.
    ///
    /// # Errors
    /// As [`Self::check_vlan`]. Also, if the kernel does not support VLANs, or this process is not root.
    pub async fn ensure_vlan(&self, parent: &str, vlan: u16) -> Result<String, LinksError> {
        self.check_vlan(parent, vlan).await?;
        let (name, link) = (vlan_name(parent, vlan), self.get(parent).await?);
        // While the parent is switched off, the VLAN has no carrier.
        self.configure(LinkUnspec::new_with_ifindex(link.index).up(), parent).await?;
        if self.find(&name).await?.is_none() {
            let made = self.handle.link().add(LinkVlan::new(&name, link.index, vlan).build()).execute().await;
            made.map_err(not_made(&name, "VLANs", "8021q"))?;
        }
        Ok(name)
    }

    /// Makes this host's end of a tunnel, unless it exists already. [`Self::put_in`] then puts it into a bridge.
    ///
    /// # Errors
    /// The kernel does not support VXLAN, another tunnel has the same number, or this process is not root.
    pub async fn ensure_tunnel(&self, end: &TunnelEnd<'_>) -> Result<(), LinksError> {
        let TunnelEnd { name, id, local, remote, mtu } = *end;
        if self.find(name).await?.is_some() {
            return Ok(());
        }
        // All frames go to the same host, so the tunnel need not learn addresses. The kernel splits packets that are
        // too long for the link.
        let tunnel = LinkVxlan::new(name, id).port(TUNNEL_PORT).learning(false).mtu(mtu);
        let tunnel = match (local, remote) {
            (IpAddr::V4(local), IpAddr::V4(remote)) => tunnel.local(local).remote(remote),
            (IpAddr::V6(local), IpAddr::V6(remote)) => tunnel.local6(local).remote6(remote),
            (IpAddr::V4(_) | IpAddr::V6(_), _) => return Err(LinksError::MixedAddresses { local, remote }),
        };
        let tunnel = match self.link_for_tunnel(local, mtu).await? {
            Some(link) => tunnel.dev(link),
            None => tunnel,
        };
        let added = self.handle.link().add(tunnel.build()).execute().await;
        added.map_err(not_made(name, "VXLAN tunnels", "vxlan"))?;
        quiet_ipv6(name);
        // If a port is switched on before it enters a bridge, the bridge forwards its frames at once.
        self.configure(LinkUnspec::new_with_ifindex(self.get(name).await?.index).up(), name).await
    }

    /// The interface to which a tunnel must be bound. Then its frames never use another network, even if the route of
    /// the private link is missing. `None`: the tunnel can't be bound. If the interface has a small MTU, the kernel
    /// would refuse full frames in a bound tunnel instead of splitting them.
    async fn link_for_tunnel(&self, local: IpAddr, mtu: u32) -> Result<Option<u32>, LinksError> {
        let addresses = self.addresses().await?;
        let Some((name, _)) = addresses.iter().find(|(_, address)| *address == local) else { return Ok(None) };
        let link = self.get(name).await?;
        // A tunnel that is bound to a bridge can't be a port of that bridge.
        let can_be_bound = link.mtu >= mtu.saturating_add(TUNNEL_HEADERS_BYTES) && link.kind != Some(InfoKind::Bridge);
        Ok(can_be_bound.then_some(link.index))
    }
}

fn controller(link: &LinkMessage) -> Option<u32> {
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Controller(index) => Some(*index),
        _ => None,
    })
}

fn infos(link: &LinkMessage) -> impl Iterator<Item = &LinkInfo> {
    link.attributes.iter().flat_map(|attribute| match attribute {
        LinkAttribute::LinkInfo(infos) => infos.as_slice(),
        _ => &[],
    })
}

fn remote(link: &LinkMessage) -> Option<IpAddr> {
    infos(link).find_map(|info| match info {
        LinkInfo::Data(InfoData::Vxlan(infos)) => infos.iter().find_map(|info| match info {
            InfoVxlan::Group(address) => Some(IpAddr::V4(*address)),
            InfoVxlan::Group6(address) => Some(IpAddr::V6(*address)),
            _ => None,
        }),
        _ => None,
    })
}

fn parent_and_vlan(link: &LinkMessage) -> (Option<u32>, Option<u16>) {
    let parent = link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Link(index) => Some(*index),
        _ => None,
    });
    let vlan = infos(link).find_map(|info| match info {
        LinkInfo::Data(InfoData::Vlan(infos)) => infos.iter().find_map(|info| match info {
            InfoVlan::Id(vlan) => Some(*vlan),
            _ => None,
        }),
        _ => None,
    });
    (parent, vlan)
}

#[cfg(test)]
mod tests {
    use super::vlan_name;
    use crate::name::is_name;

    #[test]
    fn the_name_of_a_vlan_is_short_enough_and_ends_with_the_name_of_its_parent() {
        assert_eq!(vlan_name("eno2", 120), "ev120-eno2");
        assert_eq!(vlan_name("enp129s0f0np0", 4094), "ev4094-9s0f0np0");
        for parent in ["fünfzehn-bytes", "a", "enp129s0f0np0"] {
            assert!(is_name(&vlan_name(parent, 1)), "{parent}");
        }
    }
}
