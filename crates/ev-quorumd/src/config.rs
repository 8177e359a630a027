//! The configuration file.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use ev_setup::proposal::{self, Proposed};
use serde::Deserialize;

use crate::container;

/// Where the file is unless `--config` says otherwise.
pub const DEFAULT_PATH: &str = "/etc/evenkeel/quorumd.toml";

/// What can be set. `packaging/man/ev-quorumd.8` describes it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The address at which the hosts reach this machine; all its addresses if absent.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// TCP port for the hosts.
    #[serde(default = "default_port")]
    pub port: u16,
    /// Durable state: identities, and the state of each pool.
    #[serde(default = "default_state_dir")]
    pub state_dir: PathBuf,
    /// The name of this server in pools; the machine's host name if absent.
    #[serde(default)]
    pub name: Option<String>,
    /// After this many seconds in which all hosts of a pool are silent, the server notifies its own receivers of alerts.
    #[serde(default = "default_tell_after_s")]
    tell_after_s: u64,
    /// The socket through which the commands of `ev-quorumd` reach the running server.
    #[serde(default)]
    socket: Option<PathBuf>,
}

fn default_tell_after_s() -> u64 {
    120
}

fn default_port() -> u16 {
    7_412
}

fn default_state_dir() -> PathBuf {
    PathBuf::from("/var/lib/evenkeel-quorumd")
}

fn reachable(address: IpAddr) -> anyhow::Result<IpAddr> {
    anyhow::ensure!(
        !address.is_unspecified(),
        "address must be the one at which pools reach this machine, not {address}"
    );
    Ok(address)
}

/// The address of the interface with the default route, or of the only interface.
fn own_address() -> anyhow::Result<IpAddr> {
    anyhow::ensure!(!container::is_inside(), container::NAME_THE_ADDRESS);
    let advice = "cannot tell at which address the hosts reach this machine. Run: ev-quorumd invite --address";
    let interfaces = ev_setup::interfaces::list().with_context(|| format!("{advice} ADDRESS"))?;
    match proposal::management(&interfaces, None) {
        Some(Proposed::Sure(address)) => Ok(address),
        Some(Proposed::Guess(address)) => anyhow::bail!("{advice} {address}, or another one of `ip -brief address`"),
        None => anyhow::bail!("{advice} ADDRESS"),
    }
}

impl Config {
    /// Reads the file. Only the default file may be absent.
    pub fn load(path: &Path) -> anyhow::Result<Self> {
        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && path == Path::new(DEFAULT_PATH) => {
                String::new()
            }
            read => read.with_context(|| format!("reading the configuration {} failed", path.display()))?,
        };
        Self::parse(&text).with_context(|| format!("the configuration {} can't be used", path.display()))
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        let config: Self = toml::from_str(text)?;
        config.address.map(reachable).transpose()?;
        Ok(config)
    }

    /// Where the daemon listens.
    pub fn listen(&self) -> SocketAddr {
        // With this setting, a socket for IPv6 also accepts IPv4. A kernel without IPv6 lacks the file.
        let takes_both = std::fs::read_to_string("/proc/sys/net/ipv6/bindv6only").is_ok_and(|only| only.trim() == "0");
        let all = if takes_both { IpAddr::V6(Ipv6Addr::UNSPECIFIED) } else { IpAddr::V4(Ipv4Addr::UNSPECIFIED) };
        SocketAddr::new(self.address.unwrap_or(all), self.port)
    }

    /// The address for an invitation. A `chosen` address need not be one of this machine, as behind address translation.
    pub fn invited_address(&self, chosen: Option<IpAddr>) -> anyhow::Result<SocketAddr> {
        Ok(SocketAddr::new(chosen.or(self.address).map_or_else(own_address, reachable)?, self.port))
    }

    /// How long all hosts of a pool may be silent before people are told.
    pub fn tell_after(&self) -> Duration {
        Duration::from_secs(self.tell_after_s.max(1))
    }

    /// Where `ev-quorumd status` asks.
    pub fn socket(&self) -> PathBuf {
        self.socket.clone().unwrap_or_else(|| self.state_dir.join("admin.sock"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_settings_the_server_listens_everywhere_and_invites_to_the_chosen_address() {
        let config = Config::parse("").unwrap();
        assert!(config.listen().ip().is_unspecified());
        assert_eq!(config.invited_address(Some([192, 0, 2, 9].into())).unwrap().to_string(), "192.0.2.9:7412");
        assert!(Config::load(Path::new("/nonexistent/quorumd.toml")).is_err());
    }

    #[test]
    fn with_an_address_the_server_listens_only_there() {
        let config = Config::parse("address = '192.0.2.9'").unwrap();
        assert_eq!(config.listen(), "192.0.2.9:7412".parse().unwrap());
        assert_eq!(config.socket(), Path::new("/var/lib/evenkeel-quorumd/admin.sock"));
    }

    #[test]
    fn mistakes_are_named() {
        for (text, word) in [
            ("address = '0.0.0.0'", "not 0.0.0.0"),
            ("address = '192.0.2.9'\nprot = 1", "prot"),
            ("address = 'third'", "IP address"),
        ] {
            let error = format!("{:#}", Config::parse(text).unwrap_err());
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
