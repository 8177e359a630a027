//! The commands for quorum servers.

use std::net::SocketAddr;

use clap::Subcommand;

use super::values::quorum_address;

#[derive(Debug, Subcommand)]
pub enum QuorumCommand {
    /// Add a quorum server to the pool. VMs keep running
    #[command(
        name = "quorum-add",
        after_help = "Example:\n  ev-quorumd invite                 (on the quorum server; prints an invitation)\n  ev quorum-add third INVITATION    (on a host of the pool)"
    )]
    Add {
        /// Name for the quorum server
        name: String,
        /// The line that `ev-quorumd invite` printed on the quorum server
        invitation: String,
    },
    /// Tell the pool that a quorum server has another address or port now. VMs keep running
    #[command(
        name = "quorum-set",
        after_help = "Example:
  ev quorum-set third 192.0.2.13:7512

Run the command once before you change anything. It says whether protected VMs would pause. Then
change the address or port in /etc/evenkeel/quorumd.toml on the quorum server, restart ev-quorumd,
and run the command again."
    )]
    Set {
        /// As `ev pool-show` shows it
        name: String,
        #[arg(value_name = "ADDRESS[:PORT]", value_parser = quorum_address)]
        address: SocketAddr,
    },
    /// Remove a quorum server from the pool. VMs keep running
    #[command(name = "quorum-remove")]
    Remove { name: String },
}
