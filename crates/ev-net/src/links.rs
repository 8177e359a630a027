//! Sets up the host's bridges, and puts uplinks and TAP devices into them. `ports` adds VLANs and tunnels.

use std::io;
use std::net::{IpAddr, UdpSocket};

use ev_types::ids::MacAddress;
use ev_types::troubles::NO_INTERFACE;
use futures::TryStreamExt;
use rtnetlink::packet_core::ErrorMessage;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressScope};
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkInfo, LinkMessage};
use rtnetlink::{Handle, LinkBridge, LinkMessageBuilder, LinkUnspec};

use crate::dump;
use crate::name::is_name;
use crate::tap::Tap;

/// Why an interface could not be set up.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum LinksError {
    #[error("could not open a netlink socket: {0}; run this program as root")]
    Socket(io::Error),
    #[error("{NO_INTERFACE} {name}; `ip link` lists those that exist")]
    NoSuchLink { name: String },
    #[error("the interface {name} is no bridge; choose another name, or remove the interface (ip link del {name})")]
    NotABridge { name: String },
    #[error(
        "{uplink} carries this host's own address {address}, so it was not put into the bridge {bridge}. Otherwise the \
         host could no longer be reached at this address. In the system's network configuration, make a bridge \
         {bridge} with this address, and add {uplink} to its ports"
    )]
    UplinkHasAddress { uplink: String, address: IpAddr, bridge: String },
    #[error(
        "this host does not have its own address {address} now, so {uplink} was not put into the bridge {bridge}. The \
         system could be about to give {uplink} this address. `ip address` shows the present addresses"
    )]
    OwnAddressMissing { uplink: String, address: IpAddr, bridge: String },
    #[error(
        "{bridge} carries this host's own address {address}, so only the system's network configuration can change its \
         ports. Add {uplink} to its ports there, or choose another bridge"
    )]
    BridgeHasAddress { uplink: String, address: IpAddr, bridge: String },
    #[error(
        "the bridge {bridge} already has the port {port}. If {uplink} leads to the same network, frames would loop \
         without end. Name {port} as the uplink, or take {port} out of {bridge} (ip link set {port} nomaster)"
    )]
    BridgeHasUplink { uplink: String, port: String, bridge: String },
    #[error(
        "{uplink} is a part of {controller}, so it was not put into the bridge {bridge}. Name {controller} as the \
         uplink, or take {uplink} out of {controller} (ip link set {uplink} nomaster)"
    )]
    UplinkTaken { uplink: String, controller: String, bridge: String },
    #[error(
        "{name} belongs to another interface, such as a bridge, so the kernel can't keep it out of bridges. Take it \
         out first (ip link set {name} nomaster)"
    )]
    InUse { name: String },
    #[error(
        "another interface already exists for VLAN {vlan} of {parent} (`ip -d link` shows it). Remove that interface, \
         or name it as the uplink, without a VLAN"
    )]
    VlanTaken { parent: String, vlan: u16 },
    #[error(
        "{local} and {remote} are not both IPv4 or both IPv6 addresses. Give both hosts the same kind of address on \
         this private link"
    )]
    MixedAddresses { local: IpAddr, remote: IpAddr },
    #[error("{name:?} is no name for a network interface: 1 to 15 bytes, no slash, colon, percent sign or space")]
    BadName { name: String },
    #[error(
        "this machine's kernel can't make {makes}, because the module {module} is missing. Load the module \
         (modprobe {module}), or install a kernel that has it"
    )]
    NoModule { makes: &'static str, module: &'static str },
    #[error("could not {action} {name}: {source}; `ip -d link show` lists all interfaces")]
    Kernel { action: Action, name: String, source: io::Error },
}

/// A request to the kernel that has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Action {
    LookAt,
    Create,
    Configure,
    Remove,
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::LookAt => "read",
            Self::Create => "create",
            Self::Configure => "configure",
            Self::Remove => "remove",
        })
    }
}

/// The properties of an interface that are needed here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Link {
    pub index: u32,
    pub mtu: u32,
    pub kind: Option<InfoKind>,
    pub controller: Option<u32>,
}

/// A netlink connection to the kernel. It changes the interfaces in the network namespace of the thread that opened it,
/// and needs a tokio runtime.
#[derive(Debug, Clone)]
pub struct Links {
    pub(crate) handle: Handle,
}

impl Links {
    /// Opens the connection.
    ///
    /// # Errors
    /// The kernel gives no netlink socket.
    pub fn open() -> Result<Self, LinksError> {
        let (connection, handle, _) = rtnetlink::new_connection().map_err(LinksError::Socket)?;
        tokio::spawn(connection);
        Ok(Self { handle })
    }

    /// Makes sure that a bridge of this name exists, is switched on, and has this MTU in bytes. Returns `true` if this
    /// call has created the bridge.
    ///
    /// # Errors
    /// Another kind of interface has the name, or this process is not root.
    pub async fn ensure_bridge(&self, name: &str, mtu: u32) -> Result<bool, LinksError> {
        let (bridge, made) = match self.find(name).await? {
            Some(link) => (link, false),
            None => {
                // Neighbour discovery of guests uses multicast. With snooping, a bridge stops forwarding multicast
                // frames to a guest if no querier asks who wants them.
                let bridge = LinkBridge::new(name).mcast_snooping(false).build();
                let made = match self.handle.link().add(bridge).execute().await {
                    // Another task has created the bridge meanwhile.
                    Err(rtnetlink::Error::NetlinkError(error)) if is_there(&error) => false,
                    added => added.map(|()| true).map_err(not_made(name, "bridges", "bridge"))?,
                };
                (self.get(name).await?, made)
            }
        };
        if bridge.kind != Some(InfoKind::Bridge) {
            return Err(LinksError::NotABridge { name: name.to_owned() });
        }
        if made {
            // Otherwise a router in the guests' network could give the host an address on this bridge. The bridge would
            // then look like one of the system, and its uplink could not be changed any more.
            quiet_ipv6(name);
        }
        // An earlier release can have made the bridge.
        let is_own = made || ip_setting(&ipv6_switch(name)).is_some_and(|value| value != 0);
        if is_own && ipv4_guards(name).next().is_some() && self.address_of(name).await?.is_none() {
            quiet_ipv4(name);
        }
        let settings = LinkUnspec::new_with_ifindex(bridge.index).mtu(mtu).up();
        self.configure(settings, name).await?;
        Ok(made)
    }

    /// Puts the host's interface `uplink` into the bridge and switches it on. If it is in the bridge already, it stays
    /// there.
    ///
    /// # Errors
    /// The bridge or the uplink does not exist, the host itself uses the uplink, the bridge has another uplink, or this
    /// process is not root.
    pub async fn attach_uplink(&self, bridge: &str, uplink: &str) -> Result<(), LinksError> {
        self.get(bridge).await?;
        self.check_uplink(bridge, uplink).await?;
        let is_in = self.get(uplink).await?.controller.is_some();
        match self.other_uplink(bridge, uplink).await? {
            Some(port) if !is_in => {
                let (uplink, bridge) = (uplink.to_owned(), bridge.to_owned());
                Err(LinksError::BridgeHasUplink { uplink, port, bridge })
            }
            Some(_) | None => self.put_in(bridge, uplink).await,
        }
    }

    /// Checks whether `uplink` can be put into the bridge. The bridge need not exist yet.
    ///
    /// # Errors
    /// The reason why the uplink can't be put into the bridge.
    pub async fn check_uplink(&self, bridge: &str, uplink: &str) -> Result<(), LinksError> {
        let link = self.get(uplink).await?;
        let controller = self.find(bridge).await?.map(|bridge| bridge.index);
        match link.controller {
            Some(present) if Some(present) == controller => return Ok(()),
            Some(present) => {
                let (uplink, bridge) = (uplink.to_owned(), bridge.to_owned());
                return Err(LinksError::UplinkTaken { uplink, controller: self.name_of(present).await?, bridge });
            }
            None => {}
        }
        match self.address_of(uplink).await? {
            Some(address) => {
                let (uplink, bridge) = (uplink.to_owned(), bridge.to_owned());
                Err(LinksError::UplinkHasAddress { uplink, address, bridge })
            }
            None => Ok(()),
        }
    }

    /// Puts a guest's TAP into the bridge, gives it the bridge's MTU, and switches it on.
    ///
    /// The TAP gets the guest's hardware address with the first byte `fe`. A bridge uses the lowest hardware address of
    /// its ports. With such a high first byte, the bridge keeps its address when guests start and stop.
    ///
    /// # Errors
    /// The bridge does not exist, or this process is not root.
    pub async fn plug(&self, tap: &Tap, bridge: &str, mac: MacAddress) -> Result<(), LinksError> {
        let bridge = self.get(bridge).await?;
        let link = self.get(tap.name()).await?;
        quiet_ipv6(tap.name());
        let mut address = mac.0;
        address[0] = 0xfe;
        let settings = LinkUnspec::new_with_ifindex(link.index).address(address.to_vec()).mtu(bridge.mtu);
        self.configure(settings, tap.name()).await?;
        let settings = LinkUnspec::new_with_ifindex(link.index).controller(bridge.index).up();
        self.configure(settings, tap.name()).await
    }

    /// Removes an interface. If it does not exist, nothing happens.
    ///
    /// # Errors
    /// This process is not root.
    pub async fn remove(&self, name: &str) -> Result<(), LinksError> {
        let Some(link) = self.find(name).await? else { return Ok(()) };
        match self.handle.link().del_ifindex(link.index).execute().await {
            Err(rtnetlink::Error::NetlinkError(error)) if is_absent(&error) => Ok(()),
            other => other.map_err(kernel(Action::Remove, name)),
        }
    }

    /// The host's own addresses, each with the name of its interface. Loopback and link-local addresses are left out.
    ///
    /// # Errors
    /// The kernel does not list the interfaces or addresses.
    pub async fn addresses(&self) -> Result<Vec<(String, IpAddr)>, LinksError> {
        let links = self.all().await?;
        let look = kernel(Action::LookAt, "the host's addresses");
        let addresses = dump::whole(|| self.handle.address().dump().execute()).await.map_err(look)?;
        let name = |index: u32| {
            let link = links.iter().find(|link| link.header.index == index)?;
            link_name(link)
        };
        let mut found = Vec::new();
        for address in addresses.iter().filter(|address| address.header.scope == AddressScope::Universe) {
            let ip = address.attributes.iter().find_map(|attribute| match attribute {
                // `Local` is the host's own address. On a point-to-point link, `Address` is that of the other end.
                AddressAttribute::Local(ip) => Some(*ip),
                AddressAttribute::Address(ip) if address.header.family == AddressFamily::Inet6 => Some(*ip),
                _ => None,
            });
            if let (Some(ip), Some(name)) = (ip, name(address.header.index)) {
                found.push((name, ip));
            }
        }
        Ok(found)
    }

    /// Checks whether Evenkeel can use `uplink` with this bridge. The bridge need not exist yet. If the host itself
    /// uses the bridge, Evenkeel must not change its ports, so the uplink must be one of them already.
    ///
    /// # Errors
    /// The host itself uses the bridge, and the uplink is not one of its ports.
    pub async fn check_bridge(&self, bridge: &str, uplink: &str) -> Result<(), LinksError> {
        let (port, controller) = (self.find(uplink).await?, self.find(bridge).await?);
        if controller.is_none() || port.and_then(|port| port.controller) == controller.map(|bridge| bridge.index) {
            return Ok(());
        }
        match self.address_of(bridge).await? {
            Some(address) => {
                let (uplink, bridge) = (uplink.to_owned(), bridge.to_owned());
                Err(LinksError::BridgeHasAddress { uplink, address, bridge })
            }
            None => Ok(()),
        }
    }

    /// An address that the host itself has on an interface. `None`: it has none there.
    ///
    /// # Errors
    /// The kernel does not list the interfaces or addresses.
    pub async fn address_of(&self, name: &str) -> Result<Option<IpAddr>, LinksError> {
        Ok(self.addresses().await?.into_iter().find(|(on, _)| on == name).map(|(_, address)| address))
    }

    pub(crate) async fn all(&self) -> Result<Vec<LinkMessage>, LinksError> {
        let look = kernel(Action::LookAt, "the host's interfaces");
        dump::whole(|| self.handle.link().dump().execute()).await.map_err(look)
    }

    async fn name_of(&self, index: u32) -> Result<String, LinksError> {
        let found = self.all().await?.iter().find(|link| link.header.index == index).and_then(link_name);
        Ok(found.unwrap_or_else(|| format!("interface {index}")))
    }

    pub(crate) async fn configure(
        &self,
        settings: LinkMessageBuilder<LinkUnspec>,
        name: &str,
    ) -> Result<(), LinksError> {
        self.handle.link().set(settings.build()).execute().await.map_err(kernel(Action::Configure, name))
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Link, LinksError> {
        self.find(name).await?.ok_or_else(|| LinksError::NoSuchLink { name: name.to_owned() })
    }

    pub(crate) async fn find(&self, name: &str) -> Result<Option<Link>, LinksError> {
        if !is_name(name) {
            return Err(LinksError::BadName { name: name.to_owned() });
        }
        match self.handle.link().dump().match_name(name).execute().try_next().await {
            Ok(message) => Ok(message.map(|message| read_link(&message))),
            Err(rtnetlink::Error::NetlinkError(error)) if is_absent(&error) => Ok(None),
            Err(error) => Err(kernel(Action::LookAt, name)(error)),
        }
    }
}

/// Whether the host has this address now. If the kernel does not say, the answer is `true`.
#[must_use]
pub fn has_address(address: IpAddr) -> bool {
    !UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

pub(crate) fn read_link(message: &LinkMessage) -> Link {
    let mut link = Link { index: message.header.index, mtu: 0, kind: None, controller: None };
    for attribute in &message.attributes {
        match attribute {
            LinkAttribute::Mtu(mtu) => link.mtu = *mtu,
            LinkAttribute::Controller(index) => link.controller = Some(*index),
            LinkAttribute::LinkInfo(infos) => {
                link.kind = infos.iter().find_map(|info| match info {
                    LinkInfo::Kind(kind) => Some(kind.clone()),
                    _ => None,
                });
            }
            _ => {}
        }
    }
    link
}

/// The name of the interface that a netlink message describes.
pub(crate) fn link_name(message: &LinkMessage) -> Option<String> {
    message.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::IfName(name) => Some(name.clone()),
        _ => None,
    })
}

fn is_absent(error: &ErrorMessage) -> bool {
    error.code == -libc::ENODEV
}

fn is_there(error: &ErrorMessage) -> bool {
    error.code == -libc::EEXIST
}

pub(crate) fn kernel(action: Action, name: &str) -> impl FnOnce(rtnetlink::Error) -> LinksError {
    let name = name.to_owned();
    move |error| {
        let source = match error {
            rtnetlink::Error::NetlinkError(error) => io::Error::from_raw_os_error(-error.code),
            other => io::Error::other(other.to_string()),
        };
        LinksError::Kernel { action, name, source }
    }
}

/// The error if a new interface was not made. If the kernel lacks the module for it, the error names the module.
pub(crate) fn not_made(
    name: &str,
    makes: &'static str,
    module: &'static str,
) -> impl FnOnce(rtnetlink::Error) -> LinksError {
    let name = name.to_owned();
    move |error| match error {
        rtnetlink::Error::NetlinkError(error) if error.code == -libc::EOPNOTSUPP => {
            LinksError::NoModule { makes, module }
        }
        other => kernel(Action::Create, &name)(other),
    }
}

fn ip_setting(path: &str) -> Option<u8> {
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// The settings of an interface that are still off, each with the value that keeps IPv4 away from the host.
///
/// On an interface without an address, Linux drops each packet if the reverse path is filtered at all (`__fib_validate_source`).
/// Both values do no harm if somebody gives the interface an address later.
fn ipv4_guards(name: &str) -> impl Iterator<Item = (String, &'static str)> {
    let guards = [("rp_filter", "2"), ("arp_ignore", "1")];
    let guards = guards.map(|(setting, value)| (format!("/proc/sys/net/ipv4/conf/{name}/{setting}"), value));
    guards.into_iter().filter(|(path, _)| ip_setting(path) == Some(0))
}

/// Otherwise the host would answer ARP for all its addresses on a bridge of guests, and take their packets.
fn quiet_ipv4(name: &str) {
    for (path, value) in ipv4_guards(name) {
        if let Err(error) = std::fs::write(&path, value) {
            tracing::debug!(path, %error, "could not keep IPv4 of this bridge from the host; guests may reach it");
        }
    }
}

fn ipv6_switch(name: &str) -> String {
    format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6")
}

/// Undoes [`quiet_ipv6`]: gives the interface the system's default for new interfaces.
pub(crate) fn allow_ipv6(name: &str) {
    let allowed = std::fs::read(ipv6_switch("default")).and_then(|usual| std::fs::write(ipv6_switch(name), usual));
    if let Err(error) = allowed {
        tracing::debug!(name, %error, "could not switch IPv6 on again on this interface");
    }
}

/// Switches off the host's own IPv6 on a port of a guest's bridge, so that the host gets no address there. A kernel
/// without IPv6 lacks the file for this, which is no error.
pub(crate) fn quiet_ipv6(name: &str) {
    let path = ipv6_switch(name);
    match std::fs::write(&path, "1") {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path, %error, "could not switch IPv6 off on a port of a bridge; guests may reach the host");
        }
        Ok(()) | Err(_) => {}
    }
}
