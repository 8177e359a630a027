//! Waits for the locks of other programs, and removes the locks of programs that have died.
//!
//! A running restic replaces its lock every five minutes. So a lock is stale if this host has seen it for much longer. The date
//! in a lock does not count, because either clock can be wrong. Its host name does not count, because hosts can share a name.
//!
//! Instead, each run of this program gives restic a host name of its own, and notes it. A lock with a noted name is stale as soon
//! as no program of this host uses the target.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant};

use ev_backup::order::{Cause, Failure, Step};
use rustix::time::{ClockId, clock_gettime};
use serde::Deserialize;

use crate::failure::{Context, Result, fail, is_bad_file};
use crate::restic::Restic;
use crate::{listing, notes, watchdog};

/// restic's own limit for the age of a lock.
const STALE_S: i64 = 30 * 60;
/// A backup or a repair waits for a lock until that must have become stale. Then it fails.
const PATIENCE: Duration = Duration::from_secs(35 * 60);
const RETRY_S: u32 = 5;
/// The names in a lock are cut to this length. It is also Linux's limit for a host name.
const NAME_MAX_CHARS: usize = 64;
/// The characters of the real host name that stand before [`RUN`].
const REAL_NAME_MAX_CHARS: usize = 40;

/// Identifies this run of the program.
pub static RUN: LazyLock<String> = LazyLock::new(|| format!("{:016x}", RandomState::new().hash_one(Instant::now())));
static OWN_NAME: OnceLock<String> = OnceLock::new();

/// How a command locks the repository.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Locking {
    /// Beside backups. It waits for other locks.
    Shared,
    /// Alone. It waits for all locks.
    Alone,
    /// Alone. It fails with `Busy` instead of waiting.
    AloneIfFree,
}

/// Runs a command that changes the repository.
pub fn change(restic: &Restic, locking: Locking, arguments: &[&str]) -> Result<()> {
    run(restic, locking, || restic.text(arguments).map(drop))
}

/// `attempt` runs a command that locks the repository.
pub fn run<T>(restic: &Restic, locking: Locking, attempt: impl Fn() -> Result<T>) -> Result<T> {
    take_own_name(restic)?;
    let (start, mut known, mut may_repeat) = (Instant::now(), BTreeMap::new(), true);
    loop {
        let busy = match share(restic).and_then(|_shared| attempt()) {
            Err(failure) if failure.cause == Cause::Busy => failure,
            outcome => return outcome,
        };
        while let Some(holder) = holder(restic, locking, &busy, &mut known)? {
            if locking == Locking::AloneIfFree || start.elapsed() > PATIENCE {
                let cure = "If no restic and no backup is running, `restic unlock --remove-all` removes the lock";
                return fail(Cause::Busy, format!("the repository is locked by {holder}. Try again later. {cure}"));
            }
            watchdog::set_step(Step::Locked { holder });
            pause(RETRY_S);
        }
        watchdog::set_step(Step::Working);
        if !std::mem::take(&mut may_repeat) {
            if locking == Locking::AloneIfFree || start.elapsed() > PATIENCE {
                return Err(busy);
            }
            pause(1);
        }
    }
}

fn pause(seconds: u32) {
    for _ in 0..seconds {
        watchdog::beat();
        std::thread::sleep(Duration::from_secs(1));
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

fn note_of(host_name: &str) -> String {
    format!("lock of {host_name}")
}

fn take_own_name(restic: &Restic) -> Result<()> {
    let name = OWN_NAME.get_or_init(|| {
        let real = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let real: String = real.chars().filter(char::is_ascii_graphic).take(REAL_NAME_MAX_CHARS).collect();
        let name = format!("{real}.ev-{}", *RUN);
        notes::write(restic, &note_of(&name), "");
        name
    });
    set_host_name(name)
}

/// Only this thread and its later children get the name. Our libraries do not offer these calls.
fn set_host_name(name: &str) -> Result<()> {
    // SAFETY: the call takes only a number, and this flag leaves descriptors and memory as they are.
    let has_own = unsafe { libc::unshare(libc::CLONE_NEWUTS) } == 0;
    // SAFETY: the pointer and the length are those of `name`, which the kernel only reads during the call.
    let is_set = has_own && unsafe { libc::sethostname(name.as_ptr().cast(), name.len()) } == 0;
    if is_set { Ok(()) } else { Err(io::Error::last_os_error()).context("give restic a host name of its own") }
}

#[derive(Clone, Deserialize)]
struct Lock {
    #[serde(default)]
    exclusive: bool,
    #[serde(default)]
    hostname: String,
    #[serde(default)]
    username: String,
    #[serde(default)]
    pid: i64,
}

impl Lock {
    /// Anybody who has the key can write a lock.
    fn holder(&self) -> String {
        let plain = |text: &str| -> String {
            let shown = text.chars().filter(|one| one.is_alphanumeric() || one.is_ascii_punctuation());
            shown.take(NAME_MAX_CHARS).collect()
        };
        format!("process {} of user {} on {}", self.pid, plain(&self.username), plain(&self.hostname))
    }
}

/// Says whose lock is in the way, after it has removed stale locks. `known` keeps the locks that were read before.
fn holder(
    restic: &Restic,
    locking: Locking,
    busy: &Failure,
    known: &mut BTreeMap<String, Lock>,
) -> Result<Option<String>> {
    let mut locks = BTreeMap::new();
    for id in listing::names(restic, "locks")? {
        let lock = match known.get(&id).cloned().map_or_else(|| restic.json(&["cat", "lock", &id]), Ok) {
            Ok(lock) => Some(known.entry(id.clone()).or_insert(lock).clone()),
            Err(failure) if is_bad_file(&failure) || matches!(failure.cause, Cause::Busy | Cause::Other) => None,
            Err(failure) => return Err(failure),
        };
        locks.insert(id, lock);
    }
    if remove_stale(restic, &locks)? {
        return Ok(None);
    }
    // Each release of restic ignores other kinds of unreadable locks.
    let minds_unreadable = !busy.text.contains("already locked");
    Ok(locks.iter().find_map(|(id, lock)| match lock {
        Some(lock) => (lock.exclusive || locking != Locking::Shared).then(|| lock.holder()),
        None => minds_unreadable.then(|| format!("the unreadable file locks/{id}")),
    }))
}

/// Removes the locks if all of them are stale, because restic can't remove a single one. Returns whether it has.
fn remove_stale(restic: &Restic, locks: &BTreeMap<String, Option<Lock>>) -> Result<bool> {
    let old = seen_long_ago(restic, locks.keys())?;
    let is_own = |lock: &Lock| notes::read(restic, &note_of(&lock.hostname)).is_some();
    if locks.is_empty() || !locks.iter().all(|(id, lock)| old.contains(id) || lock.as_ref().is_some_and(is_own)) {
        return Ok(false);
    }
    let Some(_alone) = exclude(restic) else { return Ok(false) };
    // `restic unlock` spares a lock that another host takes just now. It removes old locks, and those with its own host name.
    for lock in locks.values().flatten() {
        if is_own(lock) {
            set_host_name(&lock.hostname)?;
        }
        // restic tests a lock's process with SIGHUP. After a reboot a guest can have that number, so restic must see no processes.
        let unlock = restic.command(&restic.cache, &["unshare", "--pid", "--kill-child"], &["unlock"]);
        // The next list shows whether it has worked.
        let _ = restic.output(unlock);
        take_own_name(restic)?;
    }
    let left = listing::names(restic, "locks")?;
    if !left.is_empty() && left.iter().all(|id| locks.contains_key(id)) {
        // These have a date in the future, or can't be read.
        restic.text(&["unlock", "--remove-all"])?;
    }
    Ok(true)
}

/// Notes when this host first saw each lock, and returns the locks that it has known for [`STALE_S`].
///
/// The times count from the boot. After a reboot an age comes out too low, never too high.
fn seen_long_ago<'a>(restic: &Restic, ids: impl Iterator<Item = &'a String>) -> Result<Vec<String>> {
    let (path, now_s) = (restic.cache.join("locks.json"), clock_gettime(ClockId::Boottime).tv_sec);
    let known: BTreeMap<String, i64> = serde_json::from_slice(&fs::read(&path).unwrap_or_default()).unwrap_or_default();
    let seen: BTreeMap<_, _> = ids.map(|id| (id, known.get(id).map_or(now_s, |at| now_s.min(*at)))).collect();
    // Another program of this host must never read half a file, or it would start the times again.
    let fresh = path.with_extension(&*RUN);
    let written = fs::write(&fresh, serde_json::json!(seen).to_string()).and_then(|()| fs::rename(&fresh, &path));
    written.inspect_err(|_| drop(fs::remove_file(&fresh))).context(format!("write {}", path.display()))?;
    Ok(seen.into_iter().filter(|(_, at_s)| *at_s <= now_s - STALE_S).map(|(id, _)| id.clone()).collect())
}
