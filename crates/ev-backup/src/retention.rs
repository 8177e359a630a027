//! Proves before a deletion that it does not take the last whole backup of a VM.
//!
//! Equal parts of two backups are the same data in the target. So if a deleted backup is whole, a kept one can be damaged only in
//! its other parts. Reading those parts is enough.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use ev_backup::order::{Failure, Flaw, Listed};

use crate::backup::Backup;
use crate::catalog::{self, Catalog};
use crate::failure::{Context, Result, fail};
use crate::manifest::{Manifest, PART_BYTES, length, path_of};
use crate::restic::Restic;
use crate::{notes, repair, restore, watchdog};

/// One call of restic restores this number of parts into memory.
const PARTS_AT_ONCE: usize = 32;
/// After this time, the same deletion needs a new proof.
const PROOF_LASTS: Duration = Duration::from_secs(24 * 3600);

/// The name of a file, and the number of a part in it.
type Place<'a> = (&'a str, u64);

/// Reads as much of the backup `kept` as the deletion of `ids` needs. `has_damage`: the target has known damage.
pub fn prove(restic: &Restic, catalog: &Catalog, kept: &str, ids: &[String], has_damage: bool) -> Result<()> {
    catalog.find(kept)?;
    let listed = catalog.backups();
    let vm = &listed.iter().find(|backup| backup.id == kept).expect("the catalog has found it").vm;
    let others = listed.iter().filter(|backup| backup.vm == *vm && backup.id != kept);
    let (deleted, staying): (Vec<&Listed>, Vec<&Listed>) = others.partition(|backup| ids.contains(&backup.id));
    let is_last = staying.iter().all(|backup| backup.flaw.is_some());
    let restorable = deleted.iter().filter(|backup| backup.flaw != Some(Flaw::NoDisks));
    let deleted: Vec<&str> = restorable.map(|backup| backup.id.as_str()).collect();
    // The pool repeats a deletion that the target refuses, and must not download the same data each time.
    let (note, claim) = (format!("proof of {vm}"), format!("{kept} {deleted:?} {is_last} {has_damage}"));
    let is_recent = notes::age(restic, &note).is_some_and(|age| age < PROOF_LASTS);
    if is_recent && notes::read(restic, &note).is_some_and(|noted| noted == claim) {
        return Ok(());
    }
    // A backup with a little damage is still better than none, so the only one that stays must be whole.
    read_enough(restic, catalog, kept, &deleted, has_damage || (is_last && !deleted.is_empty()))
        .or_else(|Failure { cause, text }| fail(cause, format!("backup {}: {text}", catalog::short(kept))))?;
    notes::write(restic, &note, &claim);
    Ok(())
}

fn read_enough(restic: &Restic, catalog: &Catalog, kept: &str, deleted: &[&str], reads_all: bool) -> Result<()> {
    let Backup { disks, manifest, is_sealed } = Backup::open(restic, catalog, kept)?;
    if reads_all || !is_sealed {
        return restore::read_back(restic, &disks, &manifest);
    }
    let mut places = BTreeSet::new();
    for id in deleted {
        let seal = catalog.find(id).ok().and_then(|(_, seal)| seal);
        places.extend(differing(&manifest, seal.and_then(|seal| Manifest::load(restic, &[&seal.id]).ok()).as_ref()));
    }
    // One stream is quicker than many calls of restic.
    if places.len() * 2 > differing(&manifest, None).len() {
        return restore::read_back(restic, &disks, &manifest);
    }
    let places = Vec::from_iter(places);
    watchdog::expect(places.iter().map(|_| PART_BYTES).sum());
    let read_some = |some| repair::read_twice(restic, || read(restic, &disks, &manifest, some));
    places.chunks(PARTS_AT_ONCE).try_for_each(read_some)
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

/// restic's cache has no data of files, so these parts come from the target. The check before has read the trees from there.
fn read(restic: &Restic, id: &str, manifest: &Manifest, places: &[Place<'_>]) -> Result<()> {
    let folder = restic.folder("parts")?;
    let mut command = restic.command(&folder, &[], &["restore", "--no-lock", "--quiet", "--target=.", id]);
    command.args(places.iter().map(|(name, number)| format!("--include=/{}", path_of(name, *number))));
    let check = |&(name, number): &Place<'_>| {
        let data = fs::read(folder.join(path_of(name, number))).unwrap_or_default();
        watchdog::advance(length(&data));
        restore::check_part(name, &manifest.files[name], number, &data)
    };
    let outcome = restic.output(command).and_then(|_| places.iter().try_for_each(check));
    fs::remove_dir_all(&folder).context("empty a folder in memory").and(outcome)
}
