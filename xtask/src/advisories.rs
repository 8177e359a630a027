//! Asks the databases of advisories whether a dependency has a known vulnerability.

use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::run::{cargo, workspace};
use crate::setup;

#[derive(Debug, Clone, Copy)]
pub enum Registry {
    Crates,
    Npm,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    Clean,
    Vulnerable,
    Unreachable,
}

pub fn ask(registry: Registry) -> Result<Answer> {
    match registry {
        Registry::Crates => {
            setup::install_tool("cargo-deny", "cargo-deny")?;
            let deny = |words: [&str; 2]| cargo().arg("deny").args(words).status().map(|status| status.success());
            if !deny(["fetch", "db"])? {
                return Ok(Answer::Unreachable);
            }
            Ok(if deny(["check", "advisories"])? { Answer::Clean } else { Answer::Vulnerable })
        }
        Registry::Npm => {
            // In its offline mode, npm asks nobody and finds nothing.
            let mut npm = Command::new("npm");
            npm.args(["audit", "--json", "--offline=false"]).current_dir(workspace().join("console"));
            let said = String::from_utf8(npm.output().context("starting npm")?.stdout)?;
            eprintln!("{said}");
            answer_of_npm(&serde_json::from_str(&said).context("reading the answer of npm audit")?)
        }
    }
}

fn answer_of_npm(said: &Value) -> Result<Answer> {
    match said["metadata"]["vulnerabilities"]["total"].as_u64() {
        Some(0) => Ok(Answer::Clean),
        Some(_) => Ok(Answer::Vulnerable),
        // Only a failed request has this field. npm's own errors are in `error`.
        None if said["message"].is_string() => Ok(Answer::Unreachable),
        None => bail!("npm audit has failed"),
    }
}

/// Fails unless both databases answer, and know no vulnerability.
pub fn check() -> Result<()> {
    [Registry::Crates, Registry::Npm].into_iter().try_for_each(|registry| match ask(registry)? {
        Answer::Clean => Ok(()),
        Answer::Vulnerable => bail!("a dependency has a known vulnerability"),
        Answer::Unreachable => bail!("a database of advisories could not be reached"),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_count_of_zero_is_clean() {
        let found = |total: u8| json!({"metadata": {"vulnerabilities": {"total": total}}});
        let said = [found(0), found(2), json!({"message": "405"}), json!({"error": {"code": "ENOLOCK"}})];
        let expected = [Some(Answer::Clean), Some(Answer::Vulnerable), Some(Answer::Unreachable), None];
        assert_eq!(said.map(|said| answer_of_npm(&said).ok()), expected);
    }
}
