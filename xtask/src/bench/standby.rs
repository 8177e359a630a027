//! `cargo xtask bench standby`: a standby site beside rsync. The measuring is `tests/src/bin/ev-standby`.

use anyhow::{Context, Result};
use serde_json::Value;

use super::{Output, figures, lab, print};
use crate::steps::heading;

/// The left side must not exceed the right one. Each is a figure or a number.
const LIMITS: [[&str; 2]; 8] = [
    ["sent_to_changed", "1.2"],
    ["failback_sent_to_changed", "1.2"],
    ["age_beyond_interval_s", "60"],
    ["0.95", "guest_speed_ratio"],
    ["start_s", "10"],
    ["large_start_s", "10"],
    ["round_bytes", "rsync_bytes"],
    ["round_s", "rsync_s"],
];
const LIMITS_OF_SERIES: [[&str; 2]; 1] = [["last_round_to_round_10", "2"]];

pub fn run(every_s: u64, rounds: Option<u64>, area_mib: u64, output: Output) -> Result<()> {
    lab::build()?;
    heading("copying a VM to a standby site");
    let (numbers, limits) =
        rounds.map_or((vec![every_s], &LIMITS[..]), |rounds| (vec![rounds, area_mib], &LIMITS_OF_SERIES));
    let measured = figures(&lab::printed(lab::program("ev-standby")?.args(numbers.iter().map(u64::to_string)))?)?;
    print(&measured, output);
    let value = |side: &str| {
        measured
            .get(side)
            .and_then(Value::as_f64)
            .or(side.parse().ok())
            .with_context(|| format!("{side} was not measured"))
    };
    for [left, right] in limits {
        eprintln!("Limit {}: {left} <= {right}", if value(left)? <= value(right)? { "MET" } else { "NOT MET" });
    }
    Ok(())
}
