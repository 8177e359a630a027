//! Removes the locks of programs that have died.
//!
//! A running restic replaces its lock every five minutes. So a lock is stale if this host has seen it for much longer, or if
//! its process on this host has ended. The date in a lock does not count, because either clock can be wrong.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use ev_backup::order::Cause;
use rustix::time::{ClockId, clock_gettime};
use serde::Deserialize;

use crate::failure::{Context, Result};
use crate::restic::Restic;
use crate::{catalog, watchdog};

/// restic's own limit for the age of a lock.
const STALE_S: i64 = 30 * 60;
/// A backup or a repair waits for a lock until that must have become stale. Then it fails.
const PATIENCE: Duration = Duration::from_secs(35 * 60);
const RETRY_S: u32 = 5;

/// Runs a command that locks the repository. Only backups and repairs wait for other programs.
pub fn run(restic: &Restic, folder: &Path, arguments: &[&str]) -> Result<String> {
    let start = Instant::now();
    let attempt = || share(restic).and_then(|_shared| restic.output(restic.command(folder, &[], arguments)));
    loop {
        let busy = match attempt() {
            Err(failure) if failure.cause == Cause::Busy && start.elapsed() < PATIENCE => failure,
            outcome => return outcome,
        };
        match (remove_stale(restic)?, matches!(arguments[0], "backup" | "repair" | "rebuild-index")) {
            (true, true) => {}
            (true, false) => return attempt(),
            (false, true) => (0..RETRY_S).for_each(|_| {
                watchdog::beat();
                std::thread::sleep(Duration::from_secs(1));
            }),
            (false, false) => return Err(busy),
        }
    }
}

/// Tells this host's other programs that the target is in use, until the file is closed.
pub fn share(restic: &Restic) -> Result<File> {
    File::open(&restic.cache).and_then(|folder| folder.lock_shared().map(|()| folder)).context("lock the cache")
}

/// Keeps this host's other programs away from the target. `None`: one of them uses it.
pub fn exclude(restic: &Restic) -> Option<File> {
    File::open(&restic.cache).ok().filter(|folder| folder.try_lock().is_ok())
}

/// Removes the locks if all of them are stale, because restic can't remove a single one.
fn remove_stale(restic: &Restic) -> Result<bool> {
    let list = || -> Result<Vec<String>> {
        let text = restic.text(&["list", "locks", "--no-lock"])?;
        Ok(text.lines().filter(|line| catalog::is_id(line)).map(str::to_owned).collect())
    };
    let locks = list()?;
    let old = seen_for(restic, "locks.json", &locks, STALE_S)?;
    if !locks.iter().all(|id| old.contains(id) || has_ended_here(restic, id)) {
        return Ok(false);
    }
    let Some(_alone) = exclude(restic) else { return Ok(false) };
    // restic tests a lock's process with SIGHUP. After a reboot a guest can have that number, so restic must see no processes.
    restic.output(restic.command(&restic.cache, &["unshare", "--pid", "--kill-child"], &["unlock"]))?;
    let left = list()?;
    if !left.is_empty() && left.iter().all(|id| locks.contains(id)) {
        // These have a date in the future, or can't be read.
        restic.text(&["unlock", "--remove-all"])?;
    }
    Ok(true)
}

fn has_ended_here(restic: &Restic, id: &str) -> bool {
    #[derive(Deserialize)]
    struct Lock {
        hostname: String,
        pid: u32,
    }
    restic.json(&["cat", "lock", id]).is_ok_and(|Lock { hostname, pid }| {
        let is_here = fs::read_to_string("/proc/sys/kernel/hostname").is_ok_and(|name| name.trim() == hostname);
        let state = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        is_here && (!state.contains("(restic") || state.contains(") Z "))
    })
}

/// Notes in the file `name` when this host first saw each of `ids`, and returns those that it has known for `age_s`.
///
/// The times count from the boot. After a reboot an age comes out too low, never too high.
pub fn seen_for(restic: &Restic, name: &str, ids: &[String], age_s: i64) -> Result<Vec<String>> {
    let (path, now_s) = (restic.cache.join(name), clock_gettime(ClockId::Boottime).tv_sec);
    let known: BTreeMap<String, i64> = serde_json::from_slice(&fs::read(&path).unwrap_or_default()).unwrap_or_default();
    let seen: BTreeMap<_, _> = ids.iter().map(|id| (id, known.get(id).map_or(now_s, |at| now_s.min(*at)))).collect();
    fs::write(&path, serde_json::json!(seen).to_string()).context(format!("write {}", path.display()))?;
    Ok(seen.into_iter().filter(|(_, at_s)| *at_s <= now_s - age_s).map(|(id, _)| id.clone()).collect())
}
