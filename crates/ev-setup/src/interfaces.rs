//! Reads and changes this machine's interfaces with the programs of iproute2. All functions block.

use std::io;
use std::net::IpAddr;
use std::process::Command;

use ipnet::IpNet;
use serde::Deserialize;

/// A network interface other than the loopback interface.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interface {
    pub index: u32,
    pub name: String,
    pub kind: Kind,
    pub state: State,
    /// The lasting addresses, IPv4 first. IPv6 link-local addresses are left out.
    pub addresses: Vec<IpNet>,
    pub has_default_route: bool,
    /// The first address comes from DHCP or from a router, so it can change.
    pub is_dynamic: bool,
    /// The bridge, bond or VLAN that is built on this interface.
    pub used_by: Option<String>,
    /// It is a bond or a VLAN.
    pub is_stacked: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Kind {
    /// A wired adapter, a bond or a VLAN.
    #[default]
    Wired,
    Bridge,
    Other,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum State {
    Off,
    NoCarrier,
    #[default]
    Carrier,
}

impl Interface {
    /// This address with its prefix, if the interface has it.
    #[must_use]
    pub fn network_of(&self, address: IpAddr) -> Option<IpNet> {
        self.addresses.iter().copied().find(|own| own.addr() == address)
    }

    /// Whether the interface is wired, and no other interface is built on it.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.kind == Kind::Wired && self.used_by.is_none()
    }

    /// Whether the system does not use the interface. Only such an interface may be changed.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.is_plain() && self.addresses.is_empty() && !self.has_default_route
    }
}

/// An entry of `ip -json -details address`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Listed {
    ifindex: u32,
    ifname: String,
    flags: Vec<String>,
    link_type: String,
    master: Option<String>,
    link: Option<String>,
    linkinfo: ListedKind,
    addr_info: Vec<ListedAddress>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedKind {
    info_kind: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedAddress {
    local: Option<IpAddr>,
    prefixlen: u8,
    scope: String,
    dynamic: bool,
    temporary: bool,
}

/// Runs a program and returns its output.
///
/// # Errors
/// The program is missing or fails. The error names the command.
pub fn run(program: &str, arguments: &[&str]) -> io::Result<String> {
    let failed = |why: &str| io::Error::other(format!("`{program} {}` failed: {}", arguments.join(" "), why.trim()));
    let output = Command::new(program).args(arguments).output().map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(&String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// All interfaces.
///
/// # Errors
/// `ip` is missing or fails.
pub fn list() -> io::Result<Vec<Interface>> {
    let mut routes = run("ip", &["-4", "route", "show", "default"]).unwrap_or_default();
    if routes.is_empty() {
        routes = run("ip", &["-6", "route", "show", "default"]).unwrap_or_default();
    }
    let mut all = parse(&run("ip", &["-json", "-details", "address"])?, &routes)?;
    // A technician can be connected to the link-local address of an interface that has no other one.
    let connections = run("ss", &["-Htn"]).unwrap_or_default();
    for one in all.iter_mut().filter(|one| one.is_unused() && connections.contains(&format!("%{}:", one.name))) {
        one.used_by = Some("a connection".to_owned());
    }
    Ok(all)
}

fn parse(json: &str, default_routes: &str) -> io::Result<Vec<Interface>> {
    let all: Vec<Listed> = serde_json::from_str(json)?;
    let routes: Vec<&str> = default_routes.split_whitespace().collect();
    let interface = |one: &Listed| {
        let has = |flag: &str| one.flags.iter().any(|own| own == flag);
        let is_lasting = |address: &&ListedAddress| {
            !address.temporary && (address.scope != "link" || address.local.is_some_and(|local| local.is_ipv4()))
        };
        let lasting: Vec<&ListedAddress> = one.addr_info.iter().filter(is_lasting).collect();
        let child = all.iter().find(|other| other.link.as_ref() == Some(&one.ifname));
        Interface {
            index: one.ifindex,
            name: one.ifname.clone(),
            kind: match one.linkinfo.info_kind.as_str() {
                "" | "veth" | "bond" | "vlan" if one.link_type == "ether" && !one.ifname.starts_with("wl") => {
                    Kind::Wired
                }
                "bridge" => Kind::Bridge,
                _ => Kind::Other,
            },
            state: match (has("UP"), has("LOWER_UP")) {
                (false, _) => State::Off,
                (true, false) => State::NoCarrier,
                (true, true) => State::Carrier,
            },
            addresses: lasting.iter().filter_map(|own| IpNet::new(own.local?, own.prefixlen).ok()).collect(),
            has_default_route: routes.windows(2).any(|words| words[0] == "dev" && words[1] == one.ifname),
            is_dynamic: lasting.first().is_some_and(|own| own.dynamic),
            is_stacked: matches!(one.linkinfo.info_kind.as_str(), "bond" | "vlan"),
            used_by: one.master.clone().or_else(|| child.map(|child| child.ifname.clone())),
        }
    };
    Ok(all.iter().filter(|one| one.link_type != "loopback").map(interface).collect())
}

/// The addresses of the machines that have a TCP connection with this one, such as that of an administrator.
///
/// # Errors
/// `ss` is missing or fails.
pub fn connected_machines() -> io::Result<Vec<IpAddr>> {
    Ok(run("ss", &["-Htn"])?.lines().filter_map(peer).collect())
}

fn peer(line: &str) -> Option<IpAddr> {
    let (address, _port) = line.split_whitespace().nth(4)?.rsplit_once(':')?;
    Some(address.trim_matches(['[', ']']).parse::<IpAddr>().ok()?.to_canonical())
}

/// Switches an interface on.
///
/// # Errors
/// There is no such interface, or this process is not root.
pub fn switch_on(name: &str) -> io::Result<()> {
    // A router on this link must not give the machine an address or another default route. A kernel without IPv6
    // lacks the file.
    let _ = std::fs::write(format!("/proc/sys/net/ipv6/conf/{name}/accept_ra"), "0");
    run("ip", &["link", "set", "dev", name, "up"]).map(drop)
}

/// Switches an interface on and gives it an address. Its other addresses stay.
///
/// # Errors
/// There is no such interface, or this process is not root.
pub fn give_address(name: &str, address: IpNet) -> io::Result<()> {
    switch_on(name)?;
    run("ip", &["address", "replace", &address.to_string(), "dev", name]).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interface_with_an_address_a_bridge_or_a_vlan_is_in_use() {
        let json = r#"[
            {"ifname": "lo", "link_type": "loopback"},
            {"ifname": "eno1", "link_type": "ether"},
            {"ifname": "eno1.5", "link_type": "ether", "link": "eno1", "linkinfo": {"info_kind": "vlan"},
             "addr_info": [{"local": "192.0.2.11", "prefixlen": 24, "scope": "global", "dynamic": true}]},
            {"ifname": "eno2", "link_type": "ether", "master": "br0"},
            {"ifname": "eno3", "link_type": "ether", "flags": ["UP"],
             "addr_info": [{"local": "fe80::1", "prefixlen": 64, "scope": "link"}]}]"#;
        let all = parse(json, "default via 192.0.2.1 dev eno1.5 onlink").unwrap();
        assert_eq!(all.iter().map(Interface::is_unused).collect::<Vec<_>>(), [false, false, false, true]);
        assert!(all[1].has_default_route && all[1].is_dynamic && !all[0].has_default_route);
        assert_eq!(all[3].state, State::NoCarrier);
    }

    #[test]
    fn the_other_end_of_a_connection_is_read_in_both_notations() {
        for line in ["ESTAB 0 0 192.0.2.1:22 192.0.2.7:5000", "ESTAB 0 0 [::ffff:192.0.2.1]:22 [::ffff:192.0.2.7]:5000"]
        {
            assert_eq!(peer(line), Some(IpAddr::from([192, 0, 2, 7])));
        }
    }
}
