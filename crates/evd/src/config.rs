//! `evd.toml`: what a host's daemon must know before it belongs to a pool. Everything else lives in the pool state.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use ev_core::pool::NAME_BYTES_MAX;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::host::uids;

/// Where the configuration is looked for when `--config` is not given.
pub const DEFAULT_PATH: &str = "/etc/evenkeel/evd.toml";
/// How the names of bridges begin that Evenkeel chooses.
pub const BRIDGE_PREFIX: &str = "evbr-";
/// HTTPS API.
pub const API_PORT: u16 = 7411;
/// Raft, reports of AMs, library files (mutual TLS).
pub const PEER_PORT: u16 = 7412;
/// Heartbeats (UDP).
pub const HEARTBEAT_PORT: u16 = 7413;
/// Questions by SNMP (UDP).
pub const SNMP_PORT: u16 = 161;
/// The AMs of VM number n listen for each other on this plus n.
pub const LINK_PORT_BASE: u16 = 7500;
/// Most private links of a host.
pub const PRIVATE_ADDRESSES_MAX: usize = ev_setup::PRIVATE_LINKS_MAX;
/// The lowest and highest number that `first_user_id` and the numbers after it can be: below are accounts of the system and of people, and above
/// are numbers that some programs take for negative ones.
const USER_ID_MIN: u32 = 65_536;
const USER_ID_MAX: u32 = i32::MAX.unsigned_abs();

/// The file's content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The host's name in the pool; the machine's host name if absent.
    #[serde(default = "machine_name")]
    #[cfg_attr(test, schemars(extend("default" = null)))]
    pub name: String,
    /// Address on the management network: API, consensus, heartbeats; also the last path for mirror traffic.
    pub management_address: IpAddr,
    /// Addresses on the private links to the other hosts, the preferred one first.
    #[serde(default)]
    pub private_addresses: Vec<IpAddr>,
    /// Interfaces that `evd` switches on and gives one of the private addresses, such as `eno3 = "10.0.1.1/24"`.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    pub private_interfaces: BTreeMap<String, IpNet>,
    /// TCP port of the API and the console.
    #[serde(default = "api_port")]
    pub api_port: u16,
    /// TCP port for other members of the pool.
    #[serde(default = "peer_port")]
    pub peer_port: u16,
    /// UDP port for heartbeats.
    #[serde(default = "heartbeat_port")]
    pub heartbeat_port: u16,
    /// UDP port for questions by SNMP.
    #[serde(default = "snmp_port")]
    pub snmp_port: u16,
    /// The Availability Managers of VM number n connect with each other on this TCP port plus n.
    #[serde(default = "link_port_base")]
    pub link_port_base: u16,
    /// Durable state: identity, pool state, replicas, library.
    #[serde(default = "state_dir")]
    pub state_dir: PathBuf,
    /// Sockets and pid files; gone after a reboot.
    #[serde(default = "run_dir")]
    pub run_dir: PathBuf,
    /// The QEMU program.
    #[serde(default = "qemu")]
    pub qemu: PathBuf,
    /// The account that guests run as if this host may not use the numbers from `first_user_id` on.
    #[serde(default = "qemu_user")]
    pub qemu_user: String,
    /// The first of the user numbers that are for Evenkeel alone.
    #[serde(default = "first_user_id")]
    pub first_user_id: u32,
    /// The control group below which each VM's QEMU gets one with limits; that of `evenkeel-guests.service` if absent.
    #[serde(default)]
    pub control_group: Option<PathBuf>,
    /// Data folder of QEMU (`-L`), if not the one it was built with.
    #[serde(default)]
    pub qemu_data_dir: Option<PathBuf>,
    /// The program of the Availability Manager; next to `evd` if absent.
    #[serde(default)]
    pub am_program: Option<PathBuf>,
    /// Sensors that raise no alert, with their names as `ev host-list` shows them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored_sensors: Vec<String>,
    /// How this host carries each pool network.
    #[serde(default)]
    pub networks: BTreeMap<String, NetworkConfig>,
}

/// How this host carries one pool network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NetworkConfig {
    /// Name of the Linux bridge; the pool's name for it if absent.
    #[serde(default)]
    pub bridge: Option<String>,
    /// Interface to the world outside that is put into the bridge.
    #[serde(default)]
    pub uplink: Option<String>,
}

fn machine_name() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname")
        .map_or_else(|_| "host".to_owned(), |name| name.trim().to_owned())
}
fn api_port() -> u16 {
    API_PORT
}
fn peer_port() -> u16 {
    PEER_PORT
}
fn heartbeat_port() -> u16 {
    HEARTBEAT_PORT
}
fn snmp_port() -> u16 {
    SNMP_PORT
}
fn link_port_base() -> u16 {
    LINK_PORT_BASE
}
fn state_dir() -> PathBuf {
    PathBuf::from("/var/lib/evenkeel")
}
fn run_dir() -> PathBuf {
    PathBuf::from("/run/evenkeel")
}
fn qemu() -> PathBuf {
    PathBuf::from("/usr/bin/qemu-system-x86_64")
}
fn qemu_user() -> String {
    "evenkeel".to_owned()
}
fn first_user_id() -> u32 {
    uids::FIRST
}

/// Why a configuration file can't be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {}: {source}. Run ev setup, or create the file with at least management_address in it", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{} is not a valid configuration: {source}", path.display())]
    Syntax { path: PathBuf, source: Box<toml::de::Error> },
    #[error(
        "the name {name:?} cannot be used: give a name of at most {NAME_BYTES_MAX} letters, digits, dots and hyphens"
    )]
    BadName { name: String },
    #[error(
        "management_address {0} is an address that other hosts cannot reach: give this host's own address on the management network"
    )]
    BadManagementAddress(IpAddr),
    #[error("{0} private addresses are given: at most {PRIVATE_ADDRESSES_MAX} are used. Remove some")]
    TooManyPrivateAddresses(usize),
    #[error("private_interfaces has the address {0}, but private_addresses does not: add it there")]
    UnlistedPrivateAddress(IpAddr),
    #[error("two of the ports are the same ({0}): give each its own")]
    SamePort(u16),
    #[error(
        "first_user_id {first} cannot be used: {count} numbers from there on must be free for Evenkeel. Leave it out, which means {}, or give one from {USER_ID_MIN} on",
        uids::FIRST,
        count = uids::COUNT
    )]
    BadFirstUserId { first: u32 },
    #[error("{key} is a relative path: give an absolute one")]
    RelativePath { key: &'static str },
}

impl Config {
    /// Reads and checks the file at `path`.
    ///
    /// # Errors
    /// The file can't be read, is not TOML of this shape, or has a value that can't work.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = std::fs::read_to_string(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        let config: Self = toml::from_str(&text)
            .map_err(|source| ConfigError::Syntax { path: path.to_owned(), source: Box::new(source) })?;
        config.check()?;
        Ok(config)
    }

    /// A configuration that has only an address, which is enough.
    #[must_use]
    pub fn with_defaults(management_address: IpAddr) -> Self {
        toml::from_str(&format!("management_address = '{management_address}'")).expect("everything else has a default")
    }

    fn check(&self) -> Result<(), ConfigError> {
        let name_fits = (1..=NAME_BYTES_MAX).contains(&self.name.len())
            && self.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.')
            && self.name.starts_with(|first: char| first.is_ascii_alphanumeric());
        if !name_fits {
            return Err(ConfigError::BadName { name: self.name.clone() });
        }
        if self.management_address.is_unspecified() || self.management_address.is_multicast() {
            return Err(ConfigError::BadManagementAddress(self.management_address));
        }
        if self.private_addresses.len() > PRIVATE_ADDRESSES_MAX {
            return Err(ConfigError::TooManyPrivateAddresses(self.private_addresses.len()));
        }
        let mut of_interfaces = self.private_interfaces.values().map(IpNet::addr);
        if let Some(address) = of_interfaces.find(|address| !self.private_addresses.contains(address)) {
            return Err(ConfigError::UnlistedPrivateAddress(address));
        }
        if self.api_port == self.peer_port {
            return Err(ConfigError::SamePort(self.api_port));
        }
        if !(USER_ID_MIN..=USER_ID_MAX - uids::COUNT).contains(&self.first_user_id) {
            return Err(ConfigError::BadFirstUserId { first: self.first_user_id });
        }
        if !self.state_dir.is_absolute() {
            return Err(ConfigError::RelativePath { key: "state_dir" });
        }
        if !self.run_dir.is_absolute() {
            return Err(ConfigError::RelativePath { key: "run_dir" });
        }
        Ok(())
    }

    /// Where the HTTPS API listens.
    #[must_use]
    pub fn api_address(&self) -> SocketAddr {
        SocketAddr::new(self.management_address, self.api_port)
    }

    /// Where the peer server listens.
    #[must_use]
    pub fn peer_address(&self) -> SocketAddr {
        SocketAddr::new(self.management_address, self.peer_port)
    }

    /// The administrator's local socket.
    #[must_use]
    pub fn local_socket(&self) -> PathBuf {
        self.run_dir.join("evd.sock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Config, String> {
        let config: Config = toml::from_str(text).map_err(|error| error.to_string())?;
        config.check().map_err(|error| error.to_string())?;
        Ok(config)
    }

    #[test]
    fn an_address_is_enough() {
        let config = parse("management_address = '10.0.0.1'").unwrap();
        assert_eq!(config.api_address().to_string(), "10.0.0.1:7411");
        assert_eq!(config.state_dir, Path::new("/var/lib/evenkeel"));
    }

    #[test]
    fn networks_and_links_are_read() {
        let config = parse(
            "name = 'a'\nmanagement_address = '10.0.0.1'\nprivate_addresses = ['10.1.0.1', '10.2.0.1']\n\
             [networks.vm]\nbridge = 'br-vm'\nuplink = 'eth3'\n",
        )
        .unwrap();
        assert_eq!(config.private_addresses.len(), 2);
        assert_eq!(config.networks["vm"].bridge.as_deref(), Some("br-vm"));
    }

    #[test]
    fn what_cannot_work_is_refused() {
        for (text, part) in [
            ("", "management_address"),
            ("management_address = 'x'", "management_address"),
            ("management_address = '0.0.0.0'\nname = 'a'", "cannot reach"),
            ("management_address = '10.0.0.1'\nname = 'a b'", "cannot be used"),
            ("management_address = '10.0.0.1'\nname = 'a'\nspeed = 1", "unknown field"),
            ("management_address = '10.0.0.1'\nname = 'a'\nprivate_interfaces.eno3 = '10.1.0.1/24'", "add it there"),
            ("management_address = '10.0.0.1'\nname = 'a'\napi_port = 7412", "same"),
            ("management_address = '10.0.0.1'\nname = 'a'\nstate_dir = 'x'", "absolute"),
            ("management_address = '10.0.0.1'\nname = 'a'\nfirst_user_id = 0", "first_user_id"),
            ("management_address = '10.0.0.1'\nname = 'a'\nfirst_user_id = 4294967295", "first_user_id"),
        ] {
            let message = parse(text).unwrap_err();
            assert!(message.contains(part), "{text:?}: {message}");
        }
    }
}
