//! What Level 3 costs. Pauses are measured on a guest alone (`crates/ev-vm/examples/pause.rs`), the rest in a lab
//! (`tests/src/bin/ev-checkpoints`). Release builds, as users have them.

use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

use super::lab::{self, printed};
use super::{Output, figures, print};
use crate::needs::Need;
use crate::steps::heading;
use crate::{kvm, setup};

/// Memory in GiB, MiB that were written once, pages written in each epoch.
pub const CASES: [(&str, &str); 3] =
    [("pause_idle", "1/256/0"), ("pause_5000", "1/256/5000"), ("pause_20000", "1/256/20000")];
/// The same dirty rate in memories of different sizes.
const SIZES_GIB: [u32; 5] = [1, 2, 4, 16, 64];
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
    if !extent.sizes_gib.is_empty() {
        measured.extend(by_disks(extent.checkpoints)?);
        measured.extend(under_kvm()?);
    }
    heading(&format!("in a lab: work, latency, processors at rest, {} deaths", extent.kills));
    measured
        .extend(figures(&printed(lab::program("ev-checkpoints")?.arg(extent.kills.to_string()).args(extent.parts))?)?);
    print(&measured, output);
    Ok(())
}

fn by_disks(checkpoints: u32) -> Result<Map<String, Value>> {
    let median = |disks: u32| -> Result<f64> {
        pause(&format!("1/256/{DIRTY_PAGES}/{disks}"), checkpoints)?["median"]
            .as_f64()
            .context("the pause has no median")
    };
    let (one, many) = (median(1)?, median(16)?);
    let figures =
        [("pause_1_disk_median_ms", one), ("pause_16_disks_median_ms", many), ("pause_16_disks_ratio", many / one)];
    Ok(figures.into_iter().map(|(name, value)| (name.to_owned(), json!(value))).collect())
}

/// The pause at 1 and at 64 GiB. Its guest needs no more than a `/dev/kvm`, and times from an emulated machine would mean little.
fn under_kvm() -> Result<Map<String, Value>> {
    if let Some(why) = Need::KvmDevice.why_not() {
        eprintln!("The pause at 64 GiB is not measured, because {why}");
        return Ok(Map::from_iter([("pause_64_gib_ratio".to_owned(), Value::Null)]));
    }
    let mut command = kvm::with_open_device(&super::build().example("kvm")?);
    figures(&printed(command.arg("pauses").env("EV_TEST_PROGRAMS", super::build().folder()))?)
}

/// Figures that an emulated machine does not distort.
pub fn count_under_kvm(output: Output) -> Result<()> {
    lab::build()?;
    setup::install_missing(&["strace"])?;
    let example = super::build().example("kvm")?;
    print(&figures(&kvm::printed(&super::build().folder(), &example, &["counts"])?)?, output);
    Ok(())
}

/// Median and p99 of a case's pauses, in milliseconds.
pub fn pause(case: &str, checkpoints: u32) -> Result<Value> {
    let (count, mut example) = (checkpoints.to_string(), Command::new(super::build().folder().join("examples/pause")));
    let text = printed(example.args(["--checkpoints", &count, case]).env("EV_TEST_PROGRAMS", super::build().folder()))?;
    let line: Value = serde_json::from_str(text.trim()).context("reading what was measured of a pause")?;
    eprintln!("{line}");
    Ok(line["pause_ms"].clone())
}
