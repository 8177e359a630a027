//! `cargo xtask bench`: numbers, each printed as a table, or as one JSON object with `--output json`.

mod backup;
mod busy_pool;
mod checkpoint;
mod console;
mod delta_copy;
mod export;
mod failover;
mod guest;
mod imports;
mod lab;
mod limit;
mod mirror;
mod moves;
mod peers;
mod servers;
mod snapshot;
mod standby;
mod watched;

use std::sync::OnceLock;

use anyhow::{Context, Result};
use clap::{Subcommand, ValueEnum};
use serde_json::{Map, Value};

use crate::programs::Build;

/// What is measured.
#[derive(Debug, Subcommand)]
pub enum Bench {
    /// From a host's death to the guest's first instruction on the other host
    Failover {
        /// How often a host is killed
        #[arg(long, default_value_t = 20)]
        runs: u32,
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// For how long a client has no answer when its VM moves to the other host
    Move {
        /// How often the VM moves
        #[arg(long, default_value_t = 10)]
        runs: u32,
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// What Level 3 costs: pauses, latency, processors at rest; and for how long a host's death is seen
    Checkpoint {
        /// How often a host is killed
        #[arg(long, default_value_t = 20)]
        kills: u32,
        /// Measure only what tells two versions apart, in a few minutes: pauses, a database's work, latency
        #[arg(long, conflicts_with = "kills")]
        quick: bool,
        /// Count faults and calls under KVM instead. An emulated machine serves if this one's KVM can't boot Linux
        #[arg(long, conflicts_with_all = ["kills", "quick"])]
        kvm: bool,
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Level 3 beside QEMU's COLO, with the same guest and client: delays, flushed writes, pauses, and a host's death
    Peers {
        /// How often both are measured; the median is told
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
        rounds: u32,
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Disk, memory and network inside a guest at Level 2, beside the same guest on plain QEMU
    Guest {
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// A mirrored disk beside QEMU's own means: one copy, and two by the quorum driver
    Mirror {
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
        /// Only these peers
        #[arg(long, value_enum)]
        peer: Vec<mirror::PeerKind>,
        /// Only these cases, by name
        #[arg(long)]
        case: Vec<String>,
        /// How often each case runs on each peer; the median is told
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
        rounds: u32,
        /// Run each case three times, to tell two versions apart in a few minutes
        #[arg(long, conflicts_with = "rounds")]
        quick: bool,
    },
    /// What live data costs in a pool where everything changes, how late it is, and how soon a person hears of a dead host
    Api {
        #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u8).range(2..=15))]
        hosts: u8,
        #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=1000))]
        vms: u32,
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Whether the console keeps its budgets in a pool where everything changes, and after it was open for a day
    Console {
        #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u8).range(2..=15))]
        hosts: u8,
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
        vms: u32,
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// What it costs to watch a pool: processor time of its daemons, and what guests on the same machine lose
    Watched {
        /// How often each case runs with and without it
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
        rounds: u32,
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// For how long a snapshot holds the guest's writes, how much slower they are while it is completed, and how fast it is exported
    Snapshot {
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// The time and memory of an import, beside `qemu-img convert`
    Import {
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// The time, reading and memory of a backup after 1 % of a disk has changed, beside restic on the raw file
    Backup {
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// A database's copy on a standby site, beside rsync: bytes, age, the guest's speed, and the time for a start
    Standby {
        /// Seconds between two rounds
        #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(30..=300))]
        every: u64,
        /// Compare the round with this number with round 10 instead. Each takes at least three seconds
        #[arg(long, conflicts_with = "every", value_parser = clap::value_parser!(u64).range(10..))]
        rounds: Option<u64>,
        /// The writes of these rounds are scattered over this much of the disk
        #[arg(long, default_value_t = 256, requires = "rounds", value_parser = clap::value_parser!(u64).range(1..=256))]
        area_mib: u64,
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// What the partner's return costs after it was away: only what changed meanwhile
    DeltaCopy {
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
        /// Size of the disk, in GiB
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1024))]
        size_gib: u64,
        /// How much of it holds data, in GiB, spread over all of it
        #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=1024))]
        filled_gib: u64,
        /// How much changes while the partner is away, in MiB; one absence for each
        #[arg(long, default_values_t = [10, 100, 400], value_delimiter = ',')]
        changed_mib: Vec<u64>,
    },
}

/// How results are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    Table,
    Json,
}

/// Reads the JSON object in the last line that a measuring program has printed.
fn figures(text: &str) -> Result<Map<String, Value>> {
    let line = text.lines().rfind(|line| line.starts_with('{')).unwrap_or(text);
    serde_json::from_str(line).context("reading what was measured")
}

fn print(figures: &Map<String, Value>, output: Output) {
    match output {
        Output::Json => println!("{}", Value::Object(figures.clone())),
        Output::Table => figures.iter().for_each(|(name, value)| println!("{name:<40} {value}")),
    }
}

/// The middle value, or the mean of both middle ones. The list must not be empty.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    if values.len() % 2 == 1 { values[middle] } else { f64::midpoint(values[middle - 1], values[middle]) }
}

/// The build that this process measures.
static BUILD: OnceLock<Build> = OnceLock::new();

fn build() -> Build {
    BUILD.get().copied().unwrap_or(Build::Release)
}

pub fn run(bench: &Bench, build: Build) -> Result<()> {
    BUILD.get_or_init(|| build);
    match bench {
        Bench::Failover { runs, output } => failover::run(*runs, *output),
        Bench::Move { runs, output } => moves::run(*runs, *output),
        Bench::Peers { rounds, output } => peers::run(*rounds, *output),
        Bench::Guest { output } => guest::run(*output),
        Bench::Checkpoint { kvm: true, output, .. } => checkpoint::count_under_kvm(*output),
        Bench::Checkpoint { quick: true, output, .. } => checkpoint::run(&checkpoint::Extent::QUICK, *output),
        Bench::Checkpoint { kills, output, .. } => checkpoint::run(&checkpoint::Extent::full(*kills), *output),
        Bench::Mirror { output, peer, case, rounds, quick } => {
            mirror::run(*output, peer, case, if *quick { mirror::QUICK_ROUNDS } else { *rounds })
        }
        Bench::Import { output } => imports::run(*output),
        Bench::Backup { output } => backup::run(*output),
        Bench::Standby { every, rounds, area_mib, output } => standby::run(*every, *rounds, *area_mib, *output),
        Bench::Snapshot { output } => snapshot::run(*output),
        Bench::Watched { rounds, output } => watched::run(*rounds, *output),
        Bench::Api { hosts, vms, output } => busy_pool::measure(
            "load::ten_readers_see_each_change_within_a_second_and_cost_little",
            *hosts,
            *vms,
            *output,
        )
        .map(drop),
        Bench::Console { hosts, vms, output } => console::run(*hosts, *vms, *output),
        Bench::DeltaCopy { output, size_gib, filled_gib, changed_mib } => {
            delta_copy::run(*output, *size_gib, *filled_gib, changed_mib)
        }
    }
}
