//! Reads the snapshots of a repository. Each file that exists is either read or named as unreadable.
//!
//! `restic snapshots` only warns if it can't read a file or the whole folder, and it repeats some requests for 15 minutes.
//! So after any warning its answer is compared with the names of the files, and the missing files are read one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufReader, Read};
use std::sync::OnceLock;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use ev_backup::order::{Cause, Step};

use crate::catalog::{Catalog, Snapshot, is_id};
use crate::failure::{Context, Result, cause_of, explain, fail, is_bad_file, is_read_error, unloaded_file};
use crate::restic::Restic;
use crate::{cache, watchdog};

/// For tiny files, the distance to the server decides the speed. Each kind of target takes its own option.
const CONNECTIONS: [&str; 4] =
    ["-olocal.connections=32", "-orest.connections=32", "-os3.connections=32", "-osftp.connections=32"];
/// With more index files than this, most of them are tiny. To read many large ones at once would take too much memory.
const LARGE_INDEX_FILES_MAX: usize = 500;
/// The files that one command line names.
const NAMED_MAX: usize = 2000;
/// Each file that the target can't read costs one call of restic. With more of them, the listing fails.
const SKIPPED_MAX: usize = 100;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// The names of the target's files of one kind, such as `packs`. They never come from the cache.
pub fn names(restic: &Restic, kind: &str) -> Result<BTreeSet<String>> {
    Ok(restic.text(&["list", kind, "--no-lock"])?.lines().filter(|line| is_id(line)).map(str::to_owned).collect())
}

/// The options with which restic reads all from the target. Each such call reads the whole index again.
///
/// A target that is never pruned has two index files for each backup.
pub fn without_cache(restic: &Restic) -> Result<Vec<&'static str>> {
    static HAS_TINY_FILES: OnceLock<bool> = OnceLock::new();
    if HAS_TINY_FILES.get().is_none() {
        let _ = HAS_TINY_FILES.set(names(restic, "index")?.len() > LARGE_INDEX_FILES_MAX);
    }
    let connections = CONNECTIONS.into_iter().filter(|_| HAS_TINY_FILES.get() == Some(&true));
    Ok(connections.chain(["--no-cache"]).collect())
}

/// Needs one call of restic if this host has listed the target before, and all files are sound.
pub fn read(restic: &Restic) -> Result<Catalog> {
    if cache::snapshots(&restic.cache).is_empty() {
        return survey(restic, false);
    }
    let mut reading = Reading::new(restic);
    let first = reading.load(&[])?;
    if first.as_ref().is_some_and(|messages| messages.trim().is_empty()) {
        return Ok(Catalog::new(reading.found.into_values(), BTreeMap::new()));
    }
    let all = names(restic, "snapshots")?;
    with_progress(restic, &all, || reading.finish(&all, first.is_none()))
}

/// Reports its progress. With `is_proof`, each file comes from the target.
pub fn survey(restic: &Restic, is_proof: bool) -> Result<Catalog> {
    let all = names(restic, "snapshots")?;
    cache::drop_snapshots(restic, |_| is_proof);
    let mut reading = Reading::new(restic);
    with_progress(restic, &all, || {
        let first = reading.load(&[])?;
        reading.finish(&all, first.is_none())
    })
}

/// restic prints nothing until it has read all files, but it puts each file into its cache at once.
fn with_progress<T>(restic: &Restic, all: &BTreeSet<String>, work: impl FnOnce() -> T) -> T {
    let ((stop, stopped), folder) = (mpsc::channel::<()>(), &restic.cache);
    let count = |number: usize| number.try_into().expect("a length has at most 64 bits");
    let outcome = std::thread::scope(|scope| {
        scope.spawn(move || {
            while stopped.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let done = count(cache::snapshots(folder).intersection(all).count());
                watchdog::set_step(Step::Listing { done, total: count(all.len()) });
            }
        });
        let _stop = stop;
        work()
    });
    watchdog::set_step(Step::Working);
    outcome
}

struct Reading<'a> {
    restic: &'a Restic,
    found: BTreeMap<String, Snapshot>,
    /// The first digits of the files at which restic had to be interrupted.
    skipped: BTreeMap<String, Cause>,
}

impl<'a> Reading<'a> {
    fn new(restic: &'a Restic) -> Self {
        Self { restic, found: BTreeMap::new(), skipped: BTreeMap::new() }
    }

    /// Reads the named files, or all. Returns restic's warnings, or `None` if restic has stuck at a file that is now skipped.
    fn load(&mut self, named: &[&str]) -> Result<Option<String>> {
        let run = |option: &[&str]| {
            let arguments = [&["snapshots", "--json", "--no-lock", "--quiet"], option, &CONNECTIONS, named].concat();
            self.restic.run(self.restic.command(&self.restic.cache, &[], &arguments), parse)
        };
        let (outcome, messages) = match run(&[]) {
            (_, messages) if cause_of(&messages) == Cause::HostFull => run(&["--no-cache"]),
            answer => answer,
        };
        let failure = match outcome {
            Ok(snapshots) => {
                self.found.extend(snapshots.into_iter().map(|snapshot| (snapshot.id.clone(), snapshot)));
                return Ok(Some(messages));
            }
            Err(failure) => failure,
        };
        match messages.lines().last().and_then(unloaded_file) {
            Some(("snapshot", start)) if is_bad_file(&failure) && self.skipped.len() < SKIPPED_MAX => {
                self.skipped.insert(start.to_owned(), failure.cause).map_or(Ok(None), |_| Err(failure))
            }
            _ => Err(failure),
        }
    }

    fn skipped_for(&self, name: &str) -> Option<Cause> {
        self.skipped.iter().find(|(start, _)| name.starts_with(*start)).map(|(_, cause)| *cause)
    }

    /// Reads the files that are still missing by their names. Returns those that restic has warned about instead.
    fn load_missing(&mut self, all: &BTreeSet<String>) -> Result<BTreeMap<String, Cause>> {
        let mut bad = BTreeMap::new();
        loop {
            let open = all.iter().filter(|name| !self.found.contains_key(*name) && !bad.contains_key(*name));
            let open = open.filter(|name| self.skipped_for(name).is_none());
            let named: Vec<&str> = open.take(NAMED_MAX).map(String::as_str).collect();
            if named.is_empty() {
                return Ok(bad);
            }
            let Some(messages) = self.load(&named)? else { continue };
            for name in named.into_iter().filter(|name| !self.found.contains_key(*name)) {
                bad.insert(name.to_owned(), why_missing(name, &messages)?);
            }
        }
    }

    /// `was_interrupted`: the first reading has returned no snapshots, although most of them are in the cache now.
    fn finish(mut self, all: &BTreeSet<String>, was_interrupted: bool) -> Result<Catalog> {
        if was_interrupted {
            self.load_missing(all)?;
        }
        cache::drop_snapshots(self.restic, |name| !self.found.contains_key(name));
        let mut unreadable = self.load_missing(all)?;
        let missing = all.iter().filter(|name| !self.found.contains_key(*name));
        unreadable.extend(missing.filter_map(|name| Some((name.clone(), self.skipped_for(name)?))));
        if !unreadable.is_empty() {
            // Another program may have deleted them in the meantime.
            let left = names(self.restic, "snapshots")?;
            unreadable.retain(|name, _| left.contains(name));
        }
        Ok(Catalog::new(self.found.into_values(), unreadable))
    }
}

fn parse(output: &mut dyn Read) -> Result<Vec<Snapshot>> {
    let all: Option<_> = serde_json::from_reader(BufReader::new(output)).context("understand restic's list")?;
    Ok(all.unwrap_or_default())
}

/// Fails unless the target has answered about this very file.
fn why_missing(name: &str, messages: &str) -> Result<Cause> {
    let lines: Vec<&str> = messages.lines().filter(|line| line.contains(&name[..8])).collect();
    let cause = if lines.is_empty() { cause_of(messages) } else { cause_of(&lines.join("\n")) };
    match cause {
        Cause::Damaged | Cause::Unreadable | Cause::Other if !lines.is_empty() => {
            Ok(if lines.iter().any(|line| is_read_error(line)) { Cause::Unreadable } else { Cause::Damaged })
        }
        // A file that restic has not even tried proves no damage.
        Cause::Damaged => fail(Cause::Unreadable, "could not list the target's folder `snapshots`"),
        _ => fail(cause, format!("could not list the backups: {}", explain(cause))),
    }
}
