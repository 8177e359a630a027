//! Arguments of the commands for drills.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// Test takeovers, backups, receivers, private links and the quorum server, and write a report
    #[command(
        name = "drill",
        after_help = "Examples:
  ev drill --plan
  ev drill db01 label=shop

It first shows its plan, and asks. Each chosen VM at Level 3 continues on its standby, and returns.
The newest backup of each chosen VM boots without a network. The command fails if a promise is broken.
A drill that has skipped a test or has not proved a boot is incomplete. With --strict, the command then fails too."
    )]
    Run(DrillArgs),
    /// List the reports of drills
    #[command(name = "drill-list")]
    List,
    /// Show the report of a drill, or save it as a page for printing
    #[command(name = "drill-show")]
    Show {
        /// Number of the drill [default: the newest]
        number: Option<u64>,
        /// Save the report with the guests' screens in this new HTML file
        #[arg(long, value_name = "FILE")]
        page: Option<PathBuf>,
    },
}

#[derive(Debug, Args)]
pub struct DrillArgs {
    /// Names of VMs, or label=NAME [default: all VMs]
    pub vms: Vec<String>,
    /// Only show the plan
    #[arg(long)]
    pub plan: bool,
    /// Stop the drill. A VM that was taken over returns first
    #[arg(long, conflicts_with_all = ["plan", "vms", "boot_seconds"])]
    pub cancel: bool,
    /// Longest time for the boot of each backup [default: 120]
    #[arg(long, value_name = "SECONDS")]
    pub boot_seconds: Option<u64>,
    /// Also fail if the drill is incomplete
    #[arg(long, conflicts_with_all = ["plan", "cancel", "no_wait"])]
    pub strict: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Return as soon as the job has begun
    #[arg(long)]
    pub no_wait: bool,
}
