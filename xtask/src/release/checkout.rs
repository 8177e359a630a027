//! Reads the sources of a checkout, and notices if one changes during a run.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};

use super::inputs::Inputs;
use super::results;
use crate::run::quiet;

/// Documents, files that only say when tests run, and what a run writes.
const LEFT_OUT: [&str; 10] = [
    "docs",
    "*.md",
    "LICENSE",
    "packaging/man",
    ".ci",
    ".config",
    ".github",
    ".gitignore",
    "*proptest-regressions*",
    results::FILE,
];

#[derive(Debug)]
pub struct Checkout {
    pub inputs: Inputs,
    pub not_in_git: Vec<String>,
    written: Vec<(PathBuf, SystemTime)>,
}

impl Checkout {
    /// Files count whether they are committed or not.
    pub fn read(folder: &Path) -> Result<Self> {
        let (known, new) = (sources(folder, "--cached")?, sources(folder, "--others")?);
        let (mut files, mut written) = (BTreeMap::new(), Vec::new());
        for name in known.iter().chain(&new) {
            let path = folder.join(name);
            match correct_time(&path).and_then(|()| Ok((modified(&path)?, fs::read(&path)?))) {
                Ok((time, content)) => {
                    files.insert(name.clone(), content);
                    written.push((path, time));
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error).with_context(|| format!("reading {name}")),
            }
        }
        Ok(Self { inputs: Inputs::of(&files), not_in_git: new, written })
    }

    pub fn check_unchanged(&self) -> Result<()> {
        self.written.iter().try_for_each(|(path, time)| {
            ensure!(
                modified(path).is_ok_and(|now| now == *time),
                "{} has changed during the run, so no further result is kept: run the command again",
                path.display()
            );
            Ok(())
        })
    }
}

/// `which` is an option of `git ls-files`.
fn sources(folder: &Path, which: &str) -> Result<Vec<String>> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", which, "--exclude-standard"]).current_dir(folder);
    let names = quiet(git.args(LEFT_OUT.map(|path| format!(":!{path}")))).context("this needs a checkout of git")?;
    Ok(names.split_terminator('\0').map(str::to_owned).collect())
}

/// Cargo compares times, and `mv`, `cp -p` and `tar` give a file an old one. A result would then belong to an earlier build.
fn correct_time(path: &Path) -> std::io::Result<()> {
    let metadata = fs::metadata(path)?;
    if metadata.ctime() > metadata.mtime() + 1 { File::open(path)?.set_modified(SystemTime::now()) } else { Ok(()) }
}

fn modified(path: &Path) -> std::io::Result<SystemTime> {
    fs::metadata(path)?.modified()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_and_results_may_change_during_a_run_and_code_may_not() {
        let folder = tempfile::tempdir().unwrap();
        let run = |script: &str| quiet(Command::new("sh").args(["-ec", script]).current_dir(&folder)).unwrap();
        run("git init; mkdir docs tests; touch -d 2020-01-01 main.rs README.md docs/a.webp");
        let first = Checkout::read(folder.path()).unwrap();
        let is_same =
            || Checkout::read(folder.path()).unwrap().inputs.of_check("", &[""]) == first.inputs.of_check("", &[""]);
        run(&format!("echo words | tee README.md docs/a.webp {}", results::FILE));
        assert!(is_same() && first.check_unchanged().is_ok());
        assert_eq!(first.not_in_git, ["main.rs"]);
        run("echo code >main.rs; touch -d 2021-01-01 main.rs");
        assert!(!is_same() && first.check_unchanged().unwrap_err().to_string().contains("main.rs"));
    }

    #[test]
    fn a_file_that_is_put_back_with_its_old_time_is_built_again() {
        let folder = tempfile::tempdir().unwrap();
        let script = "git init; touch new.rs; touch -d 2020-01-01 old.rs";
        quiet(Command::new("sh").args(["-ec", script]).current_dir(&folder)).unwrap();
        let time = |name| modified(&folder.path().join(name)).unwrap();
        let built = time("new.rs");
        Checkout::read(folder.path()).unwrap().check_unchanged().unwrap();
        assert!(time("old.rs") >= built && time("new.rs") == built);
    }
}
