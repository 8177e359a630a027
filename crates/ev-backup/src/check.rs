//! Runs `restic check`, and finds out from its messages which files are bad.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};

use ev_backup::order::{Cause, Failure};
use serde::Deserialize;

use crate::failure::{Result, fail, is_bad_file, is_read_error, pause_s, unloaded_file};
use crate::locks::{self, Locking};
use crate::restic::Restic;
use crate::{cache, watchdog};

/// After this number of readings without two that agree, the check fails without a verdict.
const READINGS_MAX: usize = 5;
/// restic prints this line when it has compared its index with the packs in the target.
const AFTER_PACKS: &str = "check snapshots, trees and blobs";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The pack has another size than the index says.
    WrongSize,
    /// The pack's content is not the one that its name is the hash of.
    Changed,
    UnreadablePack,
}

/// What a failed check has found.
pub struct Report {
    pub failure: Failure,
    /// By their names. restic 0.14 prints only the first digits of some.
    pub packs: BTreeMap<String, Fault>,
    pub has_bad_snapshots: bool,
    /// Something else than a snapshot file is bad.
    pub has_other_errors: bool,
    /// The check has looked at all that it should. Otherwise more damage can show after a repair.
    pub is_complete: bool,
}

impl Report {
    fn new(failure: Failure, messages: &str) -> Self {
        let is_about_snapshot = |line: &str| line.contains("<snapshot/") || line.contains("load snapshot ");
        let is_summary = |line: &str| {
            ["Fatal: repository contains errors", "The repository is damaged"]
                .iter()
                .any(|start| line.starts_with(start))
        };
        let is_complete = messages.contains("repository contains errors") && !messages.contains("index is damaged");
        let last = messages.lines().last().unwrap_or_default();
        let errors = messages.lines().filter(|line| !line.is_empty() && (pause_s(line).is_none() || *line == last));
        let (of_snapshots, others): (Vec<_>, Vec<_>) =
            errors.filter(|line| !is_summary(line)).partition(|line| is_about_snapshot(line));
        let (has_bad_snapshots, has_other_errors) = (!of_snapshots.is_empty(), !others.is_empty());
        let mut packs = BTreeMap::new();
        for (name, fault) in others.into_iter().filter_map(bad_pack) {
            // The messages name one pack with different numbers of digits.
            packs.retain(|known: &String, _| !known.starts_with(&name) && !name.starts_with(known));
            packs.insert(name, fault);
        }
        Self { failure, packs, has_bad_snapshots, has_other_errors, is_complete }
    }

    pub fn is_only_about_snapshots(&self) -> bool {
        self.has_bad_snapshots && !self.has_other_errors
    }

    fn needs_data(&self) -> bool {
        self.packs.values().any(|fault| *fault != Fault::WrongSize)
    }
}

fn bad_pack(line: &str) -> Option<(String, Fault)> {
    let of_pack = |words: &str| line.strip_prefix("pack ").filter(|rest| rest.contains(words));
    let (rest, fault) = if let Some(("data", name)) = unloaded_file(line).filter(|_| is_read_error(line)) {
        (name, Fault::UnreadablePack)
    } else if let Some(rest) = of_pack(": unexpected file size") {
        (rest, Fault::WrongSize)
    } else {
        (of_pack(" contains ").or(line.strip_prefix("Pack ID does not match, want "))?, Fault::Changed)
    };
    Some((rest.chars().take_while(char::is_ascii_hexdigit).collect::<String>(), fault)).filter(|(id, _)| id.len() >= 8)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    /// The structure and this percentage of the data. It takes no lock, so that backups continue.
    Share(u8),
    /// The structure, while no other program changes the target.
    Locked,
}

fn run_check(restic: &Restic, options: &[&str]) -> (Result<()>, String) {
    restic.run(restic.command(&restic.cache, &[], &[&["check", "--quiet"], options].concat()), |_| Ok(()))
}

/// One reading, with an empty cache. `None`: all is sound.
fn read(restic: &Restic, depth: Depth) -> Result<Option<Report>> {
    if let Some(_alone) = locks::exclude(restic) {
        // A killed check leaves its cache behind.
        cache::drop_leftovers(restic, "restic-check-cache-");
        cache::drop_partial_files(restic);
    }
    let run = |options: &[&str]| match run_check(restic, options) {
        (Ok(()), _) => Ok(None),
        (Err(failure), messages) if is_bad_file(&failure) => Ok(Some(Report::new(failure, &messages))),
        (Err(failure), _) => Err(failure),
    };
    let unlocked = |options: &[&str]| locks::share(restic).and_then(|_shared| run(&[&["--no-lock"], options].concat()));
    match depth {
        Depth::Share(0) => unlocked(&[]),
        Depth::Share(percent) => unlocked(&[&format!("--read-data-subset={percent}%")]),
        Depth::Locked => match locks::run(restic, Locking::Alone, || run(&[])) {
            // Nobody else can lock such a target either.
            Err(Failure { cause: Cause::Full | Cause::Denied, .. }) => unlocked(&[]),
            outcome => outcome,
        },
    }
}

/// Reads the structure once. What it reports is only a suspicion.
pub fn structure(restic: &Restic) -> Result<Option<Report>> {
    read(restic, Depth::Share(0))
}

/// Reports only damage that two readings have found.
///
/// A faulty link can spoil one reading of a good pack, and a deletion by another program looks like a loss.
pub fn confirmed(restic: &Restic, percent: u8) -> Result<Option<Report>> {
    let (all, asked) = (Depth::Share(100), Depth::Share(percent.min(100)));
    let (mut depth, mut earlier) = (asked, None::<(Depth, Report)>);
    for _ in 0..READINGS_MAX {
        let Some(mut report) = read(restic, depth)? else {
            if depth != Depth::Locked {
                return Ok(None);
            }
            (depth, earlier) = (asked, None);
            continue;
        };
        if let Some((depth_before, before)) = earlier {
            let is_repeated = |name: &String| before.packs.contains_key(name);
            let has_same_pack = report.packs.keys().any(is_repeated) && [depth_before, depth] == [all; 2];
            if has_same_pack || (depth == Depth::Locked && !report.needs_data()) {
                report.packs.retain(|name, _| is_repeated(name));
                report.is_complete &= before.is_complete;
                return Ok(Some(report));
            }
        }
        // A sample finds only some of the changed packs.
        let next = if report.needs_data() { all } else { Depth::Locked };
        (depth, earlier) = (next, Some((depth, report)));
    }
    fail(Cause::Unreadable, "the target gives different answers each time. Check its storage and its network")
}

/// Whether the target has each pack that restic's index lists, with its size. It reads no data and no trees.
pub fn has_all_packs(restic: &Restic) -> Result<bool> {
    let mut has_compared = false;
    let command = restic.command(&restic.cache, &[], &["check", "--no-lock", "--with-cache"]);
    let (outcome, messages) = restic.run(command, |output| {
        has_compared = BufReader::new(output).lines().map_while(std::io::Result::ok).any(|line| line == AFTER_PACKS);
        if has_compared {
            // The rest would read the trees of all backups. restic has no lock to remove.
            watchdog::kill_child();
        }
        Ok(())
    });
    match outcome {
        Err(failure) if !has_compared => is_bad_file(&failure).then_some(false).ok_or(failure),
        _ => Ok(!messages.lines().any(|line| line.starts_with("pack ") || line.contains("not found in index"))),
    }
}

/// Whether restic's present index lists all data of a snapshot.
pub fn is_indexed(restic: &Restic, snapshot: &str) -> Result<bool> {
    #[derive(Deserialize)]
    struct Counts {
        #[serde(default)]
        total_blob_count: u64,
    }
    match restic.json(&["stats", "--json", "--mode=raw-data", snapshot]) {
        Ok(Counts { total_blob_count }) => Ok(total_blob_count > 0),
        Err(failure) => is_bad_file(&failure).then_some(false).ok_or(failure),
    }
}
