//! Runs a test of `evd` that measures a pool in which everything changes. Here it gets more hosts and VMs, and an optimised program.

use anyhow::{Context, Result};
use serde_json::{Map, Value};

use super::Output;
use crate::run::show;
use crate::steps::heading;

/// Prints what the test has measured, and returns it.
pub fn measure(test: &str, hosts: u8, vms: u32, output: Output) -> Result<Map<String, Value>> {
    heading(&format!("{hosts} hosts, {vms} VMs"));
    let result = tempfile::NamedTempFile::new()?;
    show(super::build().cargo("build").args(["--workspace", "--bin", "ev-quorumd", "--test", "daemons"]))?;
    // What the test prints is not a part of the result.
    let mut command = super::build().cargo("test");
    command.args(["--quiet", "--workspace", "--test", "daemons", "--", "--exact", test]);
    command.env("EVENKEEL_LOAD", format!("{hosts},{vms}")).env("EVENKEEL_LOAD_RESULT", result.path());
    show(command.stdout(std::io::stderr()))?;
    let text = std::fs::read_to_string(result.path()).context("reading what was measured")?;
    let measured: Map<String, Value> = serde_json::from_str(&text).context("reading what was measured")?;
    match output {
        Output::Json => println!("{text}"),
        Output::Table => measured.iter().for_each(|(name, value)| println!("{name:<22} {value}")),
    }
    Ok(measured)
}
