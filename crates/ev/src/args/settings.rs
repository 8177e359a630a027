//! The settings of a pool that `ev pool-set` changes.

use clap::{Args, ValueEnum};
use ev_api::pool::SecondFactorFrom;

use super::values::{interval, rate};

#[derive(Debug, Args)]
pub struct SettingsArgs {
    /// Highest speed for copying a disk or a guest's memory, in bytes per second (K, M, G); 0 for no limit
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    pub copy_rate: Option<u64>,
    /// Compare both replicas of each disk in the background this often (s, m, h, d); 0 for never
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub scrub_interval: Option<u64>,
    /// Keep the disks of deleted VMs this long (s, m, h, d); 0 to remove them at once
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub keep_deleted: Option<u64>,
    /// Number of VMs of a host that send their memory to their standbys at the same time. Others are queued
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    pub sync_at_once: Option<u32>,
    /// Longest pause of a Level 3 guest for a synchronisation or a checkpoint, in milliseconds
    /// (approximate, 20 to 1000)
    #[arg(long, value_name = "MILLISECONDS", value_parser = clap::value_parser!(u64).range(20..=1000))]
    pub blackout: Option<u64>,
    /// Time after which a VM continues without a disk that does not answer (500 to 60000). At Level 3, a third of this time
    #[arg(long, value_name = "MILLISECONDS", value_parser = clap::value_parser!(u64).range(500..=60_000))]
    pub storage_timeout: Option<u64>,
    /// Time for which a host may run its protected VMs without an answer of the pool master (2000 to 30000). VMs at Levels 1 and 2
    /// restart no earlier after a failure. It can be shortened only while no protected VM runs
    #[arg(long, value_name = "MILLISECONDS")]
    pub lease: Option<u64>,
    /// Time until a silent host counts as dead (400 to 10000). The lease must be at least twice that, and 1200 more.
    /// With 400, Level 3 waits only 100 on steady links
    #[arg(long, value_name = "MILLISECONDS")]
    pub detection: Option<u64>,
    /// Another name or address under which browsers reach the pool. Can be given several times, and replaces the earlier
    /// names; `none` removes them
    #[arg(long = "api-name", value_name = "NAME")]
    pub api_names: Vec<String>,
    /// Let people change this pool through the console of POOL, not only look at it. Can be given several times, and
    /// replaces the earlier names; `none` removes them
    #[arg(long = "trust-console-of", value_name = "POOL")]
    pub trusted_consoles: Vec<String>,
    /// Require a second factor from users with this role or a higher one. Users without a second factor must then set one up before they can do anything else
    #[arg(long, value_name = "ROLE", value_enum)]
    pub second_factor: Option<SecondFactorArg>,
    /// Keep enough memory free on each host to take over the protected VMs of another one. Unprotected VMs that need
    /// this memory do not start
    #[arg(long, value_name = "on|off")]
    pub memory_reserve: Option<Toggle>,
    /// In a pool of two hosts without a quorum server: let a host continue alone if the other one is silent and this address answers. `none` turns
    /// this off
    #[arg(long, value_name = "ADDRESS")]
    pub isolation_address: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, requires = "isolation_address")]
    pub yes: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Toggle {
    On,
    Off,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum SecondFactorArg {
    Nobody,
    Viewer,
    Operator,
    Administrator,
}

impl From<SecondFactorArg> for SecondFactorFrom {
    fn from(from: SecondFactorArg) -> Self {
        match from {
            SecondFactorArg::Nobody => Self::Nobody,
            SecondFactorArg::Viewer => Self::Viewer,
            SecondFactorArg::Operator => Self::Operator,
            SecondFactorArg::Administrator => Self::Administrator,
        }
    }
}
