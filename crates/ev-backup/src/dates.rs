//! Converts between Unix time and restic's dates.

use crate::failure::{Context, Result};
use crate::watchdog;

fn date(of: &str, format: &str) -> Option<String> {
    let output = watchdog::command("date").args(["--utc", &format!("--date={of}"), format]).output().ok()?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned()).filter(|_| output.status.success())
}

/// Reads the time of a snapshot.
pub fn unix_ms(time: &str) -> Option<u64> {
    date(time, "+%s%3N")?.parse().ok()
}

/// The value of `restic backup --time`, in UTC.
pub fn for_restic(unix_ms: u64) -> Result<String> {
    date(&format!("@{}", unix_ms / 1000), "+%F %T").ok_or("`date` has failed").context("write the time of the backup")
}
