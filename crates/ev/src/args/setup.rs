//! The options of `ev setup`.

use std::net::IpAddr;

use clap::Args;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ev setup             (on the first host: makes the pool, and prints a token)
  ev setup --join      (on the second host: asks for that token)
  ev setup --yes --pool-name office --admin anna --uplink eno2 --private eno3 --quorum INVITATION
  ev setup --yes --join --token-file token --uplink eno2 --private eno3

Run it as root. It shows each change before it makes it. You can run it again at any time: it
continues an interrupted run, and says what the pool still lacks.")]
pub struct SetupArgs {
    /// Join the pool of another host. The token is asked for, or comes from --token-file or EV_TOKEN
    #[arg(long, conflicts_with_all = ["pool_name", "admin", "quorum", "wait"])]
    pub join: bool,
    /// Name of the new pool [default: pool]
    #[arg(long, value_name = "NAME")]
    pub pool_name: Option<String>,
    /// Name of this host in the pool [default: the name of the machine]
    #[arg(long)]
    pub name: Option<String>,
    /// Address of this host for people and for the other members
    #[arg(long, value_name = "ADDRESS")]
    pub management: Option<IpAddr>,
    /// Interface that carries the network of the VMs, or `none`
    #[arg(long, value_name = "INTERFACE")]
    pub uplink: Option<String>,
    /// Private link to the other host, or `none`. Repeatable, in the same order on both hosts
    #[arg(long, value_name = "INTERFACE[=ADDRESS/PREFIX]")]
    pub private: Vec<String>,
    /// The line that `ev-quorumd invite` printed on the quorum server, or `none`
    #[arg(long, value_name = "INVITATION")]
    pub quorum: Option<String>,
    /// Name for the quorum server
    #[arg(long, value_name = "NAME", default_value = "third")]
    pub quorum_name: String,
    /// Name of the first administrator, or `none` [default: admin]
    #[arg(long, value_name = "NAME")]
    pub admin: Option<String>,
    /// The UPS that feeds this host: `usb`, a name in /etc/nut/ups.conf, `existing` for the one in upsmon.conf, or `none`
    #[arg(long)]
    pub ups: Option<String>,
    /// Wait this long for the second host, to find the direct links to it [default: 3600, or 0 with --yes]
    #[arg(long, value_name = "SECONDS")]
    pub wait: Option<u64>,
    /// Continue although a clock is wrong
    #[arg(long)]
    pub ignore_clock: bool,
    /// Ask nothing: accept the proposals, and make the changes
    #[arg(long)]
    pub yes: bool,
}
