//! The commands for other pools that the console shows.

use std::net::SocketAddr;

use clap::Subcommand;

use super::api_address;

#[derive(Debug, Subcommand)]
pub enum OtherPoolCommand {
    /// Let the console show another pool
    #[command(
        name = "other-pool-add",
        after_help = "Example:
  ev other-pool-add plant 192.0.2.21 192.0.2.22 --fingerprint FINGERPRINT

`ev pool-show` on a host of the other pool prints its fingerprint. Name all hosts of that pool, so that
the console finds it while one of them is down. People sign in there with the names that they have there."
    )]
    Add {
        /// What to call it here
        name: String,
        /// API addresses of its hosts
        #[arg(required = true, value_name = "ADDRESS[:PORT]", value_parser = address)]
        addresses: Vec<SocketAddr>,
        /// How the other pool is recognised
        #[arg(long)]
        fingerprint: String,
    },
    /// List the other pools that the console shows
    #[command(name = "other-pool-list")]
    List,
    /// Remove another pool from the console
    #[command(name = "other-pool-remove")]
    Remove {
        /// As `ev other-pool-list` shows it
        name: String,
    },
}

pub(super) fn address(text: &str) -> Result<SocketAddr, String> {
    api_address(text).ok_or_else(|| "give an IP address, with :PORT if it is not the usual one".to_owned())
}
