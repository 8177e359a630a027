//! Measures how fast a snapshot is exported, compared with `qemu-img` alone (`crates/ev-image/examples/export.rs`).

use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Map, Value};

use super::lab::printed;
use crate::steps::heading;

/// 1: as fast as `qemu-img`.
pub fn measure() -> Result<Map<String, Value>> {
    heading("exporting a disk");
    let text = printed(&mut Command::new(super::build().example("export")?))?;
    serde_json::from_str(text.trim()).context("reading what was measured of an export")
}
