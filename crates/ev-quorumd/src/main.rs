//! `ev-quorumd`: a vote for pools on a third machine. It runs no VMs and never is pool master.

mod admin;
mod config;
mod container;
mod daemon;
mod enlist;
mod files;
mod invitations;
mod log;
mod pools;
mod receivers;
mod watch;

use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};
use ev_receivers::NotifyWay;

use crate::config::Config;

/// A quorum server: votes in the consensus of pools, on a machine that runs no VMs.
#[derive(Debug, Parser)]
#[command(version, after_help = "Without a command it runs as a daemon.")]
struct Arguments {
    /// Configuration file
    #[arg(long, default_value = config::DEFAULT_PATH, global = true)]
    config: PathBuf,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print an invitation for `ev setup` or `ev quorum-add`. It works once, within an hour
    Invite {
        /// Address at which the hosts reach this machine [default: the configured one, or that with the default route]
        #[arg(long)]
        address: Option<std::net::IpAddr>,
    },
    /// Show the pools that this quorum server votes in
    Status {
        #[arg(long, value_enum, default_value_t = Output::Text)]
        output: Output,
    },
    /// Add a receiver, which gets a message when all hosts of a pool are silent for two minutes. The pool does not
    /// know this receiver
    #[command(
        subcommand_required = true,
        arg_required_else_help = true,
        after_help = "Example:
  ev-quorumd notify-add mail ops@example.org --smtp mail.example.org --user pool --password-file secret

Then send a test: ev-quorumd notify-test"
    )]
    NotifyAdd {
        #[command(subcommand)]
        way: NotifyWay,
    },
    /// List the receivers of this quorum server
    NotifyList,
    /// Send a test to each receiver of this quorum server, and show the answers
    NotifyTest,
    /// Remove a receiver of this quorum server
    NotifyRemove {
        /// As `notify-list` shows it
        name: String,
    },
    /// Forget a pool that can no longer remove this quorum server. Stop the daemon first
    Forget {
        /// Identity of the pool, as `status` shows it
        pool: uuid::Uuid,
    },
    /// Let this quorum server vote again after it was restored to an older state
    Trust {
        /// Identity of the pool, as `status` shows it; not needed if there is only one
        pool: Option<uuid::Uuid>,
        /// Accept that the newest changes of the pool are lost: VMs continue from older disks, and newer VMs disappear
        /// from the pool
        #[arg(long)]
        accept_loss: bool,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Output {
    Text,
    Json,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let config = Config::load(&arguments.config)?;
    if container::is_inside() {
        container::check_volume(&config.state_dir)?;
    }
    match arguments.command {
        None => daemon::run(config),
        Some(Command::Invite { address }) => {
            println!("{}", invitations::invite(&config, config.invited_address(address)?)?);
            Ok(())
        }
        Some(Command::Status { output }) => {
            let status = admin::fetch(&config)?;
            match output {
                Output::Text => print!("{}", status.as_text()),
                Output::Json => println!("{}", serde_json::to_string_pretty(&status)?),
            }
            Ok(())
        }
        Some(Command::NotifyAdd { way }) => receivers::add(&config.state_dir, way),
        Some(Command::NotifyList) => receivers::list(&config.state_dir),
        Some(Command::NotifyTest) => {
            receivers::test(&config.state_dir, config.name.as_deref().unwrap_or("the quorum server"))
        }
        Some(Command::NotifyRemove { name }) => receivers::remove(&config.state_dir, &name),
        Some(Command::Forget { pool }) => pools::forget(&config, ev_core::ids::PoolId(pool)),
        Some(Command::Trust { pool, accept_loss }) => {
            anyhow::ensure!(
                accept_loss,
                "first start the hosts that ran last: they bring this quorum server up to date automatically. If they are lost for good, the \
                 newest changes of the pool are lost with them: VMs continue from older disks, and VMs that are newer than this quorum \
                 server's copy disappear from the pool. A host that is only cut off may still run its VMs, so switch it off. If you \
                 accept that, add --accept-loss"
            );
            pools::trust(&config, pool.map(ev_core::ids::PoolId))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use clap::CommandFactory;

    use crate::Arguments;
    use crate::config::Config;

    #[test]
    fn the_man_page_has_each_option_each_command_and_each_setting() {
        let page: BTreeSet<&str> = include_str!("../../../packaging/man/ev-quorumd.8").split_whitespace().collect();
        let command = Arguments::command();
        let options = command.get_arguments().filter_map(|option| Some(format!("-{}", option.get_long()?)));
        let commands = command.get_subcommands().map(|command| command.get_name().to_owned());
        let example = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/quorumd.toml"));
        let example = serde_json::to_value(Config::load(example).unwrap()).unwrap();
        let settings = example.as_object().unwrap().keys().cloned();
        let all = options.chain(commands).chain(settings);
        let missing: Vec<String> = all.filter(|name| !page.contains(name.as_str())).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn the_reference_has_each_setting_of_the_configuration_file() {
        let rows = ev_testkit::table_of_settings(schemars::schema_for!(crate::config::Config).as_value(), "");
        let table = format!("| setting | default | meaning |\n|---|---|---|\n{rows}");
        ev_testkit::assert_reference("reference/settings.md", "quorumd.toml", &table);
    }
}
