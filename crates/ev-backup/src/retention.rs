//! Proves before a deletion that it does not take the last whole backup of a VM.
//!
//! Equal parts of two backups are the same data in the target. So if a deleted backup is whole, a kept one can be damaged only in
//! its other parts. Reading those parts is enough.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use ev_backup::order::{Cause, Listed};

use crate::catalog::{self, tag};
use crate::failure::{Context, Result, fail};
use crate::manifest::{self, Manifest, PART_BYTES, PARTS_PER_FOLDER, hash, length};
use crate::restic::Restic;
use crate::{restore, watchdog};

/// One call of restic restores this number of parts into memory.
const PARTS_AT_ONCE: usize = 32;
/// After this time, the same deletion needs a new proof.
const PROOF_LASTS: Duration = Duration::from_secs(24 * 3600);

/// The name of a file, and the number of a part in it.
type Place<'a> = (&'a str, u64);

/// Reads as much of the backup `kept` as the deletion of `ids` needs. `has_damage`: the target has known damage.
pub fn prove(restic: &Restic, listed: &[Listed], kept: &str, ids: &[String], has_damage: bool) -> Result<()> {
    let Some(vm) = listed.iter().find(|backup| backup.id == kept).map(|backup| &backup.vm) else {
        return fail(Cause::Damaged, format!("the target has lost backup {kept}"));
    };
    let others = listed.iter().filter(|backup| backup.vm == *vm && backup.id != kept);
    let (deleted, staying): (Vec<&Listed>, Vec<&Listed>) = others.partition(|backup| ids.contains(&backup.id));
    // The pool repeats a deletion that the target refuses, and must not download the same data each time.
    let note = restic.cache.join(format!("proved-{}", hash(vm.as_bytes())));
    let deleted_ids: Vec<&str> = deleted.iter().map(|backup| backup.id.as_str()).collect();
    let claim = format!("{kept} {deleted_ids:?} {} {has_damage}", staying.is_empty());
    let age = fs::metadata(&note).and_then(|found| found.modified()).ok().and_then(|time| time.elapsed().ok());
    if age.is_some_and(|age| age < PROOF_LASTS) && fs::read_to_string(&note).is_ok_and(|noted| noted == claim) {
        return Ok(());
    }
    // A backup with a little damage is still better than none, so the only one that stays must be whole.
    read_enough(restic, kept, &deleted_ids, has_damage || (staying.is_empty() && !deleted.is_empty()))?;
    // Without the note, the next attempt only reads again.
    let _ = fs::write(note, claim);
    Ok(())
}

fn read_enough(restic: &Restic, kept: &str, deleted: &[&str], reads_all: bool) -> Result<()> {
    let seal = tag(catalog::SEALS, kept);
    let manifest: Manifest = restic.json(&["dump", "--no-cache", &seal, "latest", manifest::NAME])?;
    if reads_all {
        return restore::read_back(restic, kept, &manifest);
    }
    let mut places = BTreeSet::new();
    for id in deleted {
        places.extend(differing(&manifest, Manifest::load(restic, id).ok().as_ref()));
    }
    // One stream is quicker than many calls of restic.
    if places.len() * 2 > differing(&manifest, None).len() {
        return restore::read_back(restic, kept, &manifest);
    }
    let places = Vec::from_iter(places);
    watchdog::expect(places.iter().map(|_| PART_BYTES).sum());
    places.chunks(PARTS_AT_ONCE).try_for_each(|some| read(restic, kept, &manifest, some))
}

/// The parts of `kept` that `other` does not have. An unreadable backup has none.
fn differing<'a>(kept: &'a Manifest, other: Option<&Manifest>) -> Vec<Place<'a>> {
    let mut places = Vec::new();
    for (name, stored) in &kept.files {
        let hash_of_other = |number| Some(&other?.files.get(name)?.parts.get(number)?.blake3);
        let own = stored.parts.iter().filter(|(number, part)| hash_of_other(*number) != Some(&part.blake3));
        places.extend(own.map(|(number, _)| (name.as_str(), *number)));
    }
    places
}

/// restic's cache has no data of files, so these parts come from the target.
fn read(restic: &Restic, id: &str, manifest: &Manifest, places: &[Place<'_>]) -> Result<()> {
    let path =
        |(name, number): Place<'_>| format!("{name}/{:06}/{:03}", number / PARTS_PER_FOLDER, number % PARTS_PER_FOLDER);
    let folder = restic.folder("parts")?;
    let mut command = restic.command(&folder, &[], &["restore", "--no-lock", "--quiet", "--target=.", id]);
    command.args(places.iter().map(|place| format!("--include=/{}", path(*place))));
    restic.output(command)?;
    for &(name, number) in places {
        let data = fs::read(folder.join(path((name, number)))).unwrap_or_default();
        restore::check_part(name, &manifest.files[name], number, &data)?;
        watchdog::advance(length(&data));
    }
    fs::remove_dir_all(folder).context("empty a folder in memory")
}
