//! Replaces the recovery key, and finds the sound key file if another one is damaged.

use std::collections::BTreeSet;
use std::fs;

use ev_backup::order::{Cause, Failure};
use serde::Deserialize;

use crate::catalog::is_id;
use crate::failure::{Context, Result, fail};
use crate::locks::{self, Locking};
use crate::restic::Restic;
use crate::watchdog;

/// restic tries at most this number of key files.
const KEYS_MAX: usize = 20;

fn run_with(restic: &Restic, key: &str, arguments: &[&str]) -> Result<String> {
    let mut command = restic.command(&restic.cache, &[], arguments);
    command.env("RESTIC_PASSWORD", key);
    restic.output(command)
}

/// `None`: the key does not open the repository.
fn unless_wrong<T>(outcome: Result<T>) -> Result<Option<T>> {
    outcome.map(Some).or_else(|failure| if failure.cause == Cause::WrongKey { Ok(None) } else { Err(failure) })
}

/// Each step begins with a look at the target, so the work can be cut off and repeated.
pub fn replace(restic: &Restic, new: &str) -> Result<()> {
    // restic trims a key that it reads from a file.
    if new.is_empty() || new.trim() != new || new.contains(['\0', '\u{feff}']) {
        return fail(Cause::Other, "a recovery key can't be empty, and can't begin or end with a space");
    }
    if unless_wrong(run_with(restic, new, &["cat", "config", "--no-lock"]))?.is_none() {
        let file = restic.folder("keys")?.join("new");
        fs::write(&file, new).context("write the new key into memory")?;
        locks::change(restic, Locking::Shared, &["key", "add", &format!("--new-password-file={}", file.display())])?;
    }
    if new == restic.target.key {
        return Ok(());
    }
    remove_old(restic, new).or_else(|Failure { cause, text }| {
        let cure = if cause == Cause::Denied { "Run `restic key remove` on the target's server" } else { "Try again" };
        fail(cause, format!("the new key opens the repository, but the old key still works. {cure}: {text}"))
    })
}

/// Several key files can have the same key. restic removes one only with another key, so one always stays.
fn remove_old(restic: &Restic, new: &str) -> Result<()> {
    #[derive(Deserialize)]
    struct Key {
        id: String,
        current: bool,
    }
    let mut removed = BTreeSet::new();
    while removed.len() < KEYS_MAX {
        let listed = locks::run(restic, Locking::Shared, || restic.json::<Vec<Key>>(&["key", "list", "--json"]));
        let Some(keys) = unless_wrong(listed)? else { return Ok(()) };
        let old = keys.into_iter().find(|key| key.current).ok_or("restic names none").context("find the old key")?;
        if !removed.insert(old.id.clone()) {
            break;
        }
        locks::run(restic, Locking::Alone, || run_with(restic, new, &["key", "remove", &old.id]))?;
    }
    fail(Cause::Denied, "the target keeps the file of the old key")
}

/// restic gives up at the first damaged key file, unless it is told which file to try first. Returns whether a file works.
pub fn choose_sound_file(restic: &Restic) -> bool {
    let in_folder = restic.local_folder().and_then(|folder| {
        let mut list = watchdog::command("ls");
        list.arg(folder.join("keys"));
        Some(restic.output(list).ok()?.lines().filter(|name| is_id(name)).map(str::to_owned).collect())
    });
    // restic can't list the files without opening one. But it accepts the first digit of a name if that is unique.
    let names: Vec<String> = in_folder.unwrap_or_else(|| (0..16).map(|digit| format!("{digit:x}")).collect());
    names.into_iter().take(KEYS_MAX).any(|name| {
        watchdog::set_key_hint(name);
        restic.text(&["cat", "config", "--no-lock"]).is_ok()
    })
}

/// The pool would blame damage on the backup that it was reading, so the cause becomes an unreadable file.
pub fn with_advice(Failure { text, .. }: Failure) -> Failure {
    let cure =
        "`sha256sum` of a sound file there prints its name. Put back a copy, or move the file away if it is a spare";
    let text = format!("a file in the target's folder `keys` is damaged or unreadable. {cure}: {text}");
    Failure { cause: Cause::Unreadable, text }
}
