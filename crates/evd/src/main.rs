//! `evd`: the control plane of one host.

mod answers;
mod app;
mod background;
mod between_hosts;
mod between_sites;
mod check;
mod config;
mod desk;
mod diagnose;
mod errors;
mod feed;
mod history;
mod host;
mod http;
mod ops;
mod pool;
mod remote;
mod start;
mod stores;
mod uplinks;
mod vms;

use std::path::PathBuf;

use anyhow::Context;
use clap::Parser;

/// The control plane of one Evenkeel host.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Configuration file
    #[arg(long, default_value = config::DEFAULT_PATH)]
    config: PathBuf,
    /// Let this host vote again although its copy of the pool's state may be old, and end. Changes that only lost machines have are lost.
    /// Switch those hosts off first: one that is only cut off may still run its VMs
    #[arg(long)]
    trust_this_copy: bool,
    /// Print as JSON what this machine lacks to be a host, and end. `ev check` shows it to people
    #[arg(long)]
    check: bool,
    /// Write what helps a supporter to standard output, with logs of this many seconds, and end. `ev diagnose` makes a file of it
    #[arg(long, value_name = "SECONDS")]
    diagnose: Option<u64>,
    /// Put uplinks that have failed back into their bridges, so that other hosts no longer carry their frames, and end.
    /// The removal of the package does this
    #[arg(long)]
    end_detours: bool,
}

/// Threads of the runtime: the control plane waits much and computes little.
const THREADS: usize = 2;

fn main() -> anyhow::Result<()> {
    // A guest that a drill boots can have a TPM.
    if let [_, first, rest @ ..] = &std::env::args_os().collect::<Vec<_>>()[..]
        && first == ev_vm::tpm::KEEPER_ARGUMENT
    {
        return Ok(ev_vm::tpm::keep(rest)?);
    }
    let arguments = Arguments::parse();
    die_of_panics();
    // What this process and its children write is for root alone.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    if arguments.check {
        return check::run(&arguments.config);
    }
    if let Some(past_s) = arguments.diagnose {
        return diagnose::run(&arguments.config, past_s);
    }
    let _log = ev_log::start(ev_pool::DEFAULT_LOG_FILTER, std::io::stderr());
    ev_priority::raise(ev_priority::Rank::Pool);
    let config = config::Config::load(&arguments.config)?;
    if arguments.trust_this_copy {
        let folder = pool::papers::PapersFolder::new(&config.state_dir);
        return ev_pool::trust(folder.path()).context("this host belongs to no pool");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(THREADS).enable_all().build()?;
    if arguments.end_detours {
        return runtime
            .block_on(uplinks::end_detours(&config.run_dir))
            .context("could not end the detours of this host");
    }
    runtime.block_on(async { uplinks::private_links::start(&config) })?;
    runtime.block_on(start::run(config))
}

/// A part of the daemon that broke an own assumption must not leave the rest half alive: the process ends, and is
/// started anew by its supervisor. VMs run on meanwhile.
fn die_of_panics() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use clap::CommandFactory;

    use crate::Arguments;
    use crate::config::{Config, NetworkConfig};

    fn fields(config: &impl serde::Serialize) -> Vec<String> {
        let value = serde_json::to_value(config).unwrap();
        value.as_object().unwrap().keys().cloned().collect()
    }

    #[test]
    fn the_reference_has_each_setting_of_the_configuration_file() {
        let own = ev_testkit::table_of_settings(schemars::schema_for!(Config).as_value(), "");
        let networks = ev_testkit::table_of_settings(schemars::schema_for!(NetworkConfig).as_value(), "networks.NAME.");
        let table = format!("| setting | default | meaning |\n|---|---|---|\n{own}{networks}");
        ev_testkit::assert_reference("reference/settings.md", "evd.toml", &table);
    }

    #[test]
    fn the_man_page_has_each_option_and_each_setting() {
        let page: BTreeSet<&str> = include_str!("../../../packaging/man/evd.8").split_whitespace().collect();
        let command = Arguments::command();
        let options = command.get_arguments().filter_map(|option| Some(format!("-{}", option.get_long()?)));
        let example =
            Config::load(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/evd.toml"))).unwrap();
        let settings = [fields(&example), fields(&NetworkConfig::default())].concat();
        let missing: Vec<String> = options.chain(settings).filter(|name| !page.contains(name.as_str())).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
