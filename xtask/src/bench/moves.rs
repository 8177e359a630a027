//! `cargo xtask bench move`: a move beside QEMU's own migration. The measuring is `tests/src/bin/ev-moves.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};

use super::limit::Limit;
use super::{Output, lab};
use crate::steps::heading;

const BLACKOUT: Limit =
    Limit { what: "the longest time without an answer during a move", most: Duration::from_secs(1) };
const USUAL_BLACKOUT: Limit = Limit { what: "the median of these times", most: Duration::from_millis(200) };

pub fn run(runs: u32, output: Output) -> Result<()> {
    lab::build()?;
    heading(&format!("moving two VMs {runs} times each"));
    let text = lab::printed(lab::program("ev-moves")?.arg(runs.to_string()))?;
    let measured: BTreeMap<String, f64> = serde_json::from_str(text.trim()).context("reading what was measured")?;
    match output {
        Output::Json => println!("{}", text.trim()),
        Output::Table => {
            println!("{:<26} {:>20} {:>20}", "", "1 GiB at 1 Gbit/s", "small, free link");
            for (name, large) in &measured {
                if let Some(small) = measured.get(&format!("small_{name}")) {
                    println!("{name:<26} {large:>20.2} {small:>20.2}");
                }
            }
        }
    }
    for (limit, name) in [(BLACKOUT, "blackout_worst_ms"), (USUAL_BLACKOUT, "blackout_median_ms")] {
        let of_cases = measured.iter().filter(|(key, _)| key.trim_start_matches("small_") == name);
        limit.judge(Duration::from_secs_f64(of_cases.map(|(_, ms)| *ms).fold(0.0, f64::max) / 1_000.0));
    }
    Ok(())
}
