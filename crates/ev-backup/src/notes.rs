//! Keeps this host's notes about a target. Each note only saves time, so the work continues without it.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::cache;
use crate::manifest::hash;
use crate::restic::Restic;

/// Older notes are removed.
const AGE_MAX: Duration = Duration::from_secs(32 * 24 * 3600);

fn folder(restic: &Restic) -> PathBuf {
    restic.cache.join("notes")
}

fn path(restic: &Restic, name: &str) -> PathBuf {
    folder(restic).join(&hash(name.as_bytes())[..32])
}

pub fn write(restic: &Restic, name: &str, text: &str) {
    let _ = fs::create_dir(folder(restic));
    for (_, old) in
        cache::entries(&folder(restic)).filter(|(_, path)| cache::age(path).is_some_and(|age| age > AGE_MAX))
    {
        let _ = fs::remove_file(old);
    }
    let _ = fs::write(path(restic, name), format!("{}\n{text}", hash(text.as_bytes())));
}

/// `None`: the note is missing, incomplete or changed.
pub fn read(restic: &Restic, name: &str) -> Option<String> {
    let note = fs::read_to_string(path(restic, name)).ok()?;
    note.split_once('\n').filter(|(sum, text)| hash(text.as_bytes()) == *sum).map(|(_, text)| text.to_owned())
}

pub fn age(restic: &Restic, name: &str) -> Option<Duration> {
    cache::age(&path(restic, name))
}
