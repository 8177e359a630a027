//! Remembers which parts of `test --all` have ended, so that a run of hours can be stopped and continued.
//!
//! A result holds for one state of the sources. A part that has failed is not repeated, because that could pass by luck.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::run::quiet;

/// No other crate depends on the simulations.
const SIMULATIONS: &str = "crates/ev-sim";
/// The parts that build them.
const WITH_SIMULATIONS: [&str; 2] = ["decisions", "documentation"];

/// Hashes of the checkout's files, committed or not. Documents are left out.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sources {
    simulations: String,
    others: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    sources: Sources,
    /// Whether each part that has ended has passed, by its name.
    parts: BTreeMap<String, bool>,
}

#[derive(Debug)]
pub struct Progress {
    checkout: PathBuf,
    file: PathBuf,
    record: Mutex<Record>,
}

impl Progress {
    /// Forgets the earlier run.
    pub fn begin(checkout: &Path, file: PathBuf) -> Result<Self> {
        let record = Record { sources: sources(checkout)?, parts: BTreeMap::new() };
        save(&file, &record)?;
        Ok(Self { checkout: checkout.to_owned(), file, record: Mutex::new(record) })
    }

    pub fn resume(checkout: &Path, file: PathBuf) -> Result<Self> {
        let read = || Ok::<Record, anyhow::Error>(serde_json::from_slice(&fs::read(&file)?)?);
        let mut record = read().context("there is no run to continue: leave --continue out")?;
        let now = sources(checkout)?;
        ensure!(record.sources.others == now.others, "the code has changed since that run began: leave --continue out");
        if record.sources != now {
            record.parts.retain(|name, _| !WITH_SIMULATIONS.contains(&name.as_str()));
            record.sources = now;
        }
        Ok(Self { checkout: checkout.to_owned(), file, record: Mutex::new(record) })
    }

    /// Runs a part, unless it has ended before.
    pub fn once(&self, name: &str, part: impl FnOnce() -> Result<()>) -> Result<()> {
        let record = || self.record.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier = record().parts.get(name).copied();
        if let Some(has_passed) = earlier {
            ensure!(has_passed, "it has failed earlier in this run");
            eprintln!("    it has passed earlier in this run");
            return Ok(());
        }
        let outcome = part();
        let mut record = record();
        ensure!(record.sources == sources(&self.checkout)?, "the code was changed meanwhile");
        record.parts.insert(name.to_owned(), outcome.is_ok());
        outcome.and(save(&self.file, &record))
    }
}

fn save(file: &Path, record: &Record) -> Result<()> {
    let aside = file.with_extension("new");
    fs::write(&aside, serde_json::to_vec_pretty(record)?)?;
    fs::rename(aside, file).with_context(|| format!("writing {}", file.display()))
}

fn sources(checkout: &Path) -> Result<Sources> {
    let list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!docs", ":!*.md"];
    let names = quiet(Command::new("git").args(list).current_dir(checkout)).context("this needs a checkout of git")?;
    let mut names: Vec<&str> = names.split_terminator('\0').filter(|name| checkout.join(name).is_file()).collect();
    names.sort_unstable();
    let (mut simulations, mut others) = (blake3::Hasher::new(), blake3::Hasher::new());
    for name in names {
        let hash = if Path::new(name).starts_with(SIMULATIONS) { &mut simulations } else { &mut others };
        let content = fs::read(checkout.join(name)).with_context(|| format!("reading {name}"))?;
        hash.update(blake3::hash(name.as_bytes()).as_bytes()).update(blake3::hash(&content).as_bytes());
    }
    Ok(Sources { simulations: simulations.finalize().to_string(), others: others.finalize().to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_continues_with_the_parts_that_have_not_ended_until_the_code_changes() {
        let (checkout, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (checkout, file) = (checkout.path(), target.path().join("progress.json"));
        quiet(Command::new("git").arg("init").arg(checkout)).unwrap();
        assert!(Progress::resume(checkout, file.clone()).is_err());
        let first = Progress::begin(checkout, file.clone()).unwrap();
        first.once("passes", || Ok(())).unwrap();
        first.once("fails", || anyhow::bail!("it broke")).unwrap_err();

        fs::write(checkout.join("README.md"), "words").unwrap();
        let second = Progress::resume(checkout, file.clone()).unwrap();
        second.once("passes", || panic!("it runs again")).unwrap();
        second.once("fails", || Ok(())).unwrap_err();
        assert_eq!(second.once("new", || anyhow::bail!("it ran")).unwrap_err().to_string(), "it ran");

        second.once("changes", || Ok(fs::write(checkout.join("main.rs"), "code")?)).unwrap_err();
        assert!(Progress::resume(checkout, file).unwrap_err().to_string().contains("has changed"));
    }

    #[test]
    fn a_change_of_the_simulations_repeats_only_the_parts_that_build_them() {
        let (checkout, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (checkout, file) = (checkout.path(), target.path().join("progress.json"));
        quiet(Command::new("git").arg("init").arg(checkout)).unwrap();
        let first = Progress::begin(checkout, file.clone()).unwrap();
        first.once("level-3", || Ok(())).unwrap();
        first.once("decisions", || Ok(())).unwrap();

        fs::create_dir_all(checkout.join(SIMULATIONS)).unwrap();
        fs::write(checkout.join(SIMULATIONS).join("lib.rs"), "code").unwrap();
        let second = Progress::resume(checkout, file).unwrap();
        second.once("level-3", || panic!("it runs again")).unwrap();
        assert_eq!(second.once("decisions", || anyhow::bail!("it ran")).unwrap_err().to_string(), "it ran");
    }
}
