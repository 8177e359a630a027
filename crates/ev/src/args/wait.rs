//! The options of commands whose work takes time.

use clap::Args;

/// Waiting for the end.
#[derive(Debug, Clone, Copy, Args)]
pub struct Wait {
    /// Wait until it is done, showing progress
    #[arg(long)]
    pub wait: bool,
    /// Give up waiting after this many seconds (exit code 5)
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    pub timeout: u64,
}
