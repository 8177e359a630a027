//! The commands for standby sites.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use ev_api::typed::{interval, link_rate};

use super::Wait;
use super::other_pools::address;

#[derive(Debug, Subcommand)]
pub enum SiteCommand {
    /// Show the standby sites, and the age of each copy
    #[command(name = "standby-list")]
    List,
    /// Make the token with which a standby site reads VMs of this pool
    #[command(
        name = "standby-token",
        after_help = "Example:
  ev standby-token depot --label shop

The token can only take and read the snapshots for that site. A new token replaces the site's earlier one."
    )]
    Token {
        /// A name for the standby site
        name: String,
        #[command(flatten)]
        choice: ChoiceArgs,
    },
    /// Keep copies of another pool's VMs in this pool
    #[command(
        name = "standby-add",
        after_help = "Example:
  ev standby-add office 192.0.2.11 192.0.2.12 --label shop --every 5m --limit 20Mbit

Run it on the standby site. It asks for the token that `ev standby-token` has printed on the other site.
By default, it copies all VMs that the token can read, every 5 minutes. Without any --keep option, it keeps
the 3 newest, 24 hourly and 7 daily states."
    )]
    Add {
        /// A name for the other pool
        name: String,
        /// API addresses of its hosts
        #[arg(required = true, value_name = "ADDRESS[:PORT]", value_parser = address)]
        addresses: Vec<SocketAddr>,
        #[command(flatten)]
        settings: Box<SourceArgs>,
    },
    /// Change how copies are kept; settings that you leave out stay as they are
    #[command(name = "standby-set")]
    Set {
        /// The other pool, as `ev standby-list` shows it
        name: String,
        /// New API addresses of its hosts
        #[arg(value_name = "ADDRESS[:PORT]", value_parser = address)]
        addresses: Vec<SocketAddr>,
        #[command(flatten)]
        settings: Box<SourceArgs>,
    },
    /// Shut VMs down, so that the standby site can start them without loss
    #[command(name = "standby-hand-over")]
    HandOver {
        /// The VMs
        #[arg(value_name = "VM", required_unless_present = "all")]
        vms: Vec<String>,
        /// All VMs of which the standby site keeps copies
        #[arg(long, conflicts_with = "vms")]
        all: bool,
        /// The standby site, if there are several
        #[arg(long, value_name = "SITE")]
        to: Option<String>,
        /// Do not ask
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Start VMs from their copies on this site
    #[command(
        name = "standby-start",
        after_help = "Examples:
  ev standby-start --all --wait
  ev standby-start --all --other-site-is-off --wait

The first form follows `ev standby-hand-over` on the other site, and loses nothing. The second is for a disaster."
    )]
    Start(StartArgs),
    /// Leave a VM to the other site when both claim it, and keep its data here
    #[command(name = "standby-yield")]
    Yield {
        /// The VM, which must be off
        vm: String,
    },
    /// Stop fetching changes from another pool, and keep the copies
    #[command(name = "standby-remove")]
    Remove {
        /// The other pool, as `ev standby-list` shows it
        name: String,
    },
    /// Revoke the token of a standby site
    #[command(name = "standby-revoke")]
    Revoke {
        /// The standby site, as `ev standby-list` shows it
        name: String,
    },
}

#[derive(Debug, Args)]
pub struct ChoiceArgs {
    /// For this VM, repeatable
    #[arg(long, conflicts_with_all = ["label", "all"], value_delimiter = ',')]
    pub vm: Vec<String>,
    /// For all VMs with this label, also future ones
    #[arg(long, conflicts_with = "all")]
    pub label: Option<String>,
    /// For all VMs, also future ones
    #[arg(long)]
    pub all: bool,
}

#[derive(Debug, Args)]
pub struct SourceArgs {
    /// A file with the other pool's token; - for standard input
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    #[command(flatten)]
    pub choice: ChoiceArgs,
    /// Time between two rounds (s, m, h)
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub every: Option<u64>,
    /// Highest speed on the link, such as 20Mbit, or 2M for bytes per second; 0 for no limit
    #[arg(long, value_name = "SPEED", value_parser = link_rate)]
    pub limit: Option<u64>,
    /// Use this pool's network HERE for the other pool's network THERE, repeatable
    #[arg(long, value_name = "THERE=HERE", value_parser = pair, value_delimiter = ',')]
    pub network: Vec<(String, String)>,
    /// Begin each first copy with the VM's newest backup in this target
    #[arg(long, value_name = "TARGET")]
    pub from_backups: Option<String>,
    #[command(flatten)]
    pub keep: super::schedules::KeepArgs,
}

#[derive(Debug, Args)]
pub struct StartArgs {
    /// The VMs
    #[arg(value_name = "VM", required_unless_present = "all")]
    pub vms: Vec<String>,
    /// All copies
    #[arg(long, conflicts_with = "vms")]
    pub all: bool,
    /// With --all: only the copies from this site
    #[arg(long, value_name = "SITE", conflicts_with = "vms")]
    pub from: Option<String>,
    /// You have made sure that the other site does not run these VMs. Their last changes will be missing
    #[arg(long)]
    pub other_site_is_off: bool,
    /// Start one VM from this older state, as `ev snapshot-list` shows it
    #[arg(long, value_name = "NAME", requires = "other_site_is_off")]
    pub snapshot: Option<String>,
    /// Continue a start although no snapshot can keep the data that the VM last had on this site
    #[arg(long)]
    pub give_up_present: bool,
    /// First compare all data with the other site, and fetch what differs. The VMs stay off meanwhile
    #[arg(long, conflicts_with_all = ["other_site_is_off", "give_up_present"])]
    pub compare: bool,
    /// Do not ask
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (there, here) = text.split_once('=').ok_or("give two names, such as plant=vm")?;
    Ok((there.to_owned(), here.to_owned()))
}
