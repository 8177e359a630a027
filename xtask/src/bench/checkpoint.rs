//! What Level 3 costs. Pauses are measured on a guest alone (`crates/ev-vm/examples/pause.rs`), the rest in a lab
//! (`tests/src/bin/ev-checkpoints`). Release builds, as users have them.

use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

use super::Output;
use super::lab::{self, printed};
use crate::steps::heading;

/// Memory in GiB, MiB that were written once, pages written in each epoch.
pub const CASES: [(&str, &str); 3] =
    [("pause_idle", "1/256/0"), ("pause_5000", "1/256/5000"), ("pause_20000", "1/256/20000")];
/// The same dirty rate in memories of different sizes.
const SIZES_GIB: [u32; 3] = [1, 2, 4];
const DIRTY_PAGES: u32 = 5_000;

/// How much is measured.
pub struct Extent {
    /// For each median of a pause.
    checkpoints: u32,
    sizes_gib: &'static [u32],
    kills: u32,
    /// Parts of `ev-checkpoints`; all of them if none is named.
    parts: &'static [&'static str],
}

impl Extent {
    pub const QUICK: Self = Self { checkpoints: 60, sizes_gib: &[], kills: 0, parts: &["pgbench", "idle"] };

    pub fn full(kills: u32) -> Self {
        Self { checkpoints: 200, sizes_gib: &SIZES_GIB, kills, parts: &[] }
    }
}

pub fn run(extent: &Extent, output: Output) -> Result<()> {
    lab::build()?;
    super::build().example("pause")?;
    let mut measured = Map::new();
    heading("pauses");
    for (name, case) in CASES {
        let pause = pause(case, extent.checkpoints)?;
        measured.insert(format!("{name}_median_ms"), pause["median"].clone());
        measured.insert(format!("{name}_p99_ms"), pause["p99"].clone());
    }
    let mut by_memory = Vec::new();
    for gib in extent.sizes_gib {
        let pause = pause(&format!("{gib}/256/{DIRTY_PAGES}"), extent.checkpoints)?;
        by_memory.push(json!({ "gib": gib, "median_ms": pause["median"] }));
    }
    measured.insert("pause_by_memory".to_owned(), Value::Array(by_memory));
    heading(&format!("in a lab: work, latency, processors at rest, {} deaths", extent.kills));
    let text = printed(lab::program("ev-checkpoints")?.arg(extent.kills.to_string()).args(extent.parts))?;
    let in_lab: Map<String, Value> = serde_json::from_str(&text).context("reading what was measured in the lab")?;
    measured.extend(in_lab);
    match output {
        Output::Json => println!("{}", Value::Object(measured)),
        Output::Table => {
            for (name, value) in &measured {
                println!("{name:<28} {value}");
            }
        }
    }
    Ok(())
}

/// Median and p99 of a case's pauses, in milliseconds.
pub fn pause(case: &str, checkpoints: u32) -> Result<Value> {
    let count = checkpoints.to_string();
    let text =
        printed(Command::new(super::build().folder().join("examples/pause")).args(["--checkpoints", &count, case]))?;
    let line: Value = serde_json::from_str(text.trim()).context("reading what was measured of a pause")?;
    eprintln!("{line}");
    Ok(line["pause_ms"].clone())
}
