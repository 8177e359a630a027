//! Looks into restic's cache, and empties it. restic's `doc/cache.rst` describes the folders.
//!
//! The cache can hide that the target has lost a file. restic 0.14 also keeps a damaged copy for ever.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::catalog::is_id;
use crate::restic::Restic;

/// No running restic uses a partial file that is older.
const DOWNLOAD_MAX: Duration = Duration::from_secs(24 * 3600);

/// The entries of a folder with their names. It follows no link.
pub fn entries(folder: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let all = fs::read_dir(folder).into_iter().flatten().flatten();
    all.filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_symlink()))
        .filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
}

fn all_files(cache: &Path, kind: &'static str) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let repositories = entries(cache).filter(|(name, _)| is_id(name));
    let folders = repositories.flat_map(|(_, path)| entries(&path)).filter(move |(name, _)| name == kind);
    folders.flat_map(|(_, path)| entries(&path)).flat_map(|(_, path)| entries(&path))
}

fn files(cache: &Path, kind: &'static str) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    all_files(cache, kind).filter(|(name, _)| is_id(name))
}

/// `None`: the file is not there.
pub fn age(path: &Path) -> Option<Duration> {
    Some(fs::metadata(path).ok()?.modified().ok()?.elapsed().unwrap_or_default())
}

pub fn snapshots(cache: &Path) -> BTreeSet<String> {
    files(cache, "snapshots").map(|(name, _)| name).collect()
}

/// A running restic takes the files that it misses from the target.
pub fn drop_snapshots(restic: &Restic, is_chosen: impl Fn(&String) -> bool) {
    files(&restic.cache, "snapshots").filter(|(name, _)| is_chosen(name)).for_each(remove);
}

pub fn drop_index_and_trees(restic: &Restic) {
    files(&restic.cache, "index").chain(files(&restic.cache, "data")).for_each(remove);
}

/// Removes the downloads that a killed restic has not finished.
pub fn drop_partial_files(restic: &Restic) {
    let all = ["snapshots", "index", "data"].into_iter().flat_map(|kind| all_files(&restic.cache, kind));
    all.filter(|(name, path)| !is_id(name) && age(path).is_some_and(|age| age > DOWNLOAD_MAX)).for_each(remove);
}

/// Removes the files and folders that restic leaves beside its cache.
pub fn drop_leftovers(restic: &Restic, prefix: &str) {
    entries(&restic.cache).filter(|(name, _)| name.starts_with(prefix)).for_each(remove);
}

fn remove((_, path): (String, PathBuf)) {
    let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
}
