//! Writes the commands that move a host's address from its interface to the bridge `br0`, at its next boot.
//!
//! The bridge gets the interface's MAC address. With another one, a DHCP server would not give it the reserved address.

use std::path::Path;
use std::{fs, io};

/// The program that configures an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Manager {
    NetworkManager,
    /// With the interface's name in netplan's files.
    Netplan(String),
    /// With the interface's file.
    Networkd(String),
    Ifupdown,
}

const NETWORK_MANAGER: &str = r#"old=$(nmcli -g GENERAL.CON-UUID device show NAME)
nmcli connection add type bridge con-name br0 ifname br0 autoconnect no bridge.stp no bridge.mac-address MAC
for key in ipv4.addresses ipv4.gateway ipv4.dns ipv4.dns-search ipv4.routes ipv4.method ipv6.addresses ipv6.gateway ipv6.dns ipv6.method; do nmcli connection modify br0 $key "$(nmcli -e no -g $key connection show "$old")"; done
nmcli connection add type ethernet con-name br0-port ifname NAME master br0 connection.autoconnect-priority 100
nmcli connection modify br0 autoconnect yes"#;

const NETPLAN: &str = r#"keys='addresses routes nameservers dhcp4 dhcp6 dhcp-identifier gateway4 gateway6'
netplan get ethernets.SOURCE | awk -v keys=" $keys " '/^[a-z]/ { split($1, key, ":"); keep = index(keys, " " key[1] " ") } keep { print "      " $0 }' >~/br0.yaml
printf 'network:\n  version: 2\n  ethernets:\n    SOURCE: {}\n  bridges:\n    br0:\n      interfaces: [SOURCE]\n      macaddress: "%s"\n      parameters: {stp: false, forward-delay: 0}\n' MAC | cat - ~/br0.yaml | install -m 600 /dev/stdin /etc/netplan/90-br0.yaml
for key in $keys; do netplan set ethernets.SOURCE.$key=null; done"#;

const NETWORKD: &str = r#"cd /etc/systemd/network
{ printf '[Match]\nName=br0\n'; awk '/^\[/ { skip = /^\[Match\]/ } !skip' SOURCE $(ls SOURCE.d/*.conf 2>/dev/null); } >00-br0.network
printf '[NetDev]\nName=br0\nKind=bridge\nMACAddress=%s\n' MAC >00-br0.netdev
printf '[Match]\nName=NAME\n[Network]\nBridge=br0\n' >00-br0-port.network
chmod 644 00-br0*"#;

const IFUPDOWN: &str = r#"command -v brctl || apt install bridge-utils
cp -a /etc/network ~/network-without-bridge
sed -i -E -e '/^(auto|allow-hotplug) /{ /\sNAME(\s|$)/{ s/^\S+/auto/; s/\sNAME(\s|$)/ br0\1/ } }' -e "s/^iface NAME( +inet .*)/iface br0\1\n  bridge_ports NAME\n  bridge_hw MAC\n  bridge_fd 0/" -e 's/^iface NAME /iface br0 /' $(grep -rlw NAME /etc/network/interfaces /etc/network/interfaces.d)"#;

impl Manager {
    /// Looks at the files of the machine whose root folder this is.
    ///
    /// # Errors
    /// A manager's file exists, but can't be read. The commands for another manager could take the host off the network.
    pub fn of(root: &Path, interface_index: u32) -> io::Result<Self> {
        let read = |folder: &str| {
            let path = root.join(format!("{folder}/{interface_index}"));
            fs::read_to_string(&path).or_else(|error| match error.kind() {
                io::ErrorKind::NotFound => Ok(String::new()),
                kind => Err(io::Error::new(kind, format!("cannot read {}: {error}", path.display()))),
            })
        };
        if read("run/NetworkManager/devices")?.lines().any(|line| line == "managed=true") {
            return Ok(Self::NetworkManager);
        }
        let link = read("run/systemd/netif/links")?;
        let Some(file) = link.lines().find_map(|line| line.strip_prefix("NETWORK_FILE=")) else {
            return Ok(Self::Ifupdown);
        };
        let name = file.strip_prefix("/run/systemd/network/10-netplan-").and_then(|name| name.strip_suffix(".network"));
        Ok(name.map_or_else(|| Self::Networkd(file.to_owned()), |name| Self::Netplan(name.to_owned())))
    }

    /// One command in each line, for root's shell.
    #[must_use]
    pub fn commands(&self, interface: &str) -> String {
        let (template, source) = match self {
            Self::NetworkManager => (NETWORK_MANAGER, ""),
            Self::Netplan(name) => (NETPLAN, name.as_str()),
            Self::Networkd(file) => (NETWORKD, file.as_str()),
            Self::Ifupdown => (IFUPDOWN, ""),
        };
        let text = template.replace(" MAC", " $(cat /sys/class/net/NAME/address)");
        text.replace("NAME", interface).replace("SOURCE", source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_cannot_be_read_does_not_mean_ifupdown() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(Manager::of(root.path(), 2).unwrap(), Manager::Ifupdown);
        fs::create_dir_all(root.path().join("run/systemd/netif/links/2")).unwrap();
        assert!(Manager::of(root.path(), 2).unwrap_err().to_string().contains("netif/links/2"));
    }
}
