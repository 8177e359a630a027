//! Finds the files of one backup, and reads its manifest from the target. Without a seal, the manifest comes from restic's tree.

use std::collections::BTreeMap;
use std::io::{BufReader, Read};

use ev_backup::order::{Cause, Failure};
use serde::Deserialize;

use crate::catalog::{self, Catalog, Snapshot};
use crate::failure::{Context, Result, fail, is_bad_file};
use crate::manifest::{self, Manifest, PART_BYTES, PARTS_PER_FOLDER, Part, Stored};
use crate::restic::Restic;
use crate::view::RESERVED;
use crate::{listing, repair};

pub struct Backup {
    /// The present ID of the snapshot with the disks.
    pub disks: String,
    pub manifest: Manifest,
    /// Without a seal, the parts have no hashes in the manifest. restic still checks its own.
    pub is_sealed: bool,
}

/// Opens a backup for `work`. Each failure names the backup.
pub fn with<T>(restic: &Restic, id: &str, work: impl FnOnce(Backup) -> Result<T>) -> Result<T> {
    if !catalog::is_id(id) {
        return fail(Cause::Other, format!("{id:?} does not identify a backup. `ev backup-list` shows all"));
    }
    let outcome = listing::read(restic).and_then(|catalog| Backup::open(restic, &catalog, id)).and_then(work);
    outcome.or_else(|Failure { cause, text }| fail(cause, format!("backup {}: {text}", catalog::short(id))))
}

impl Backup {
    pub fn open(restic: &Restic, catalog: &Catalog, id: &str) -> Result<Self> {
        let (disks, seal) = catalog.find(id)?;
        let options = listing::without_cache(restic)?;
        repair::read_twice(restic, || {
            match seal.map(|seal| Manifest::load(restic, &[&options[..], &[&seal.id]].concat())) {
                Some(Ok(manifest)) => return Ok(Self { disks: disks.id.clone(), manifest, is_sealed: true }),
                Some(Err(failure)) if !is_bad_file(&failure) => return Err(failure),
                Some(Err(failure)) => eprintln!("could not read the seal of backup {id}: {}", failure.text),
                None => {}
            }
            Ok(Self { disks: disks.id.clone(), manifest: from_tree(restic, disks, &options)?, is_sealed: false })
        })
    }
}

/// A line of `restic ls --json`. The first line describes the snapshot, and has no path.
#[derive(Deserialize)]
struct Node {
    #[serde(default)]
    path: String,
    #[serde(default, rename = "type")]
    kind: String,
    #[serde(default)]
    size: u64,
}

/// What the tree has of one file.
#[derive(Default)]
struct Found {
    /// The sizes of the parts that are no holes.
    parts: BTreeMap<u64, u64>,
    holes: u64,
    /// The highest number of a part that must exist.
    last: u64,
}

impl Found {
    /// `place` is the rest of the node's path. `None`: this program writes no such node.
    fn add(&mut self, place: &[&str], node: &Node) -> Option<()> {
        let [folder, rest @ ..] = place else { return (node.kind == "dir").then_some(()) };
        let first = u64::from(folder.parse::<u32>().ok()?) * PARTS_PER_FOLDER;
        let number = first + rest.first().map_or(Some(0), |place| place.parse::<u8>().ok().map(u64::from))?;
        match (rest, node.kind.as_str()) {
            ([], "dir") => {}
            ([], "symlink") => self.holes += PARTS_PER_FOLDER,
            ([_], "symlink") => self.holes += 1,
            ([_], "file") => drop(self.parts.insert(number, node.size)),
            _ => return None,
        }
        self.last = self.last.max(number);
        Some(())
    }

    /// `None`: a part is missing or too short. The last part of a file is never a hole.
    fn complete(self) -> Option<Stored> {
        let last_bytes = self.parts.get(&self.last).filter(|bytes| **bytes <= PART_BYTES)?;
        let part = Part { stamp: 0, blake3: String::new() };
        let parts = self.parts.keys().map(|number| (*number, part.clone())).collect();
        let stored = Stored { bytes: (self.last * PART_BYTES).checked_add(*last_bytes)?, parts };
        let has_sizes = self.parts.iter().all(|(number, bytes)| stored.part_bytes(*number) == *bytes);
        (has_sizes && self.parts.keys().fold(self.holes, |count, _| count + 1) == self.last + 1).then_some(stored)
    }
}

/// restic also saves a snapshot from which it has left out files. So the tree must prove that it is complete.
fn from_tree(restic: &Restic, disks: &Snapshot, options: &[&str]) -> Result<Manifest> {
    let command = |arguments: &[&str]| {
        restic.command(&restic.cache, &[], &[&["--no-lock", "--quiet"], options, arguments].concat())
    };
    let description = restic.output(command(&["dump", &disks.id, "/vm.json"]))?;
    let found = restic.run(command(&["ls", "--json", &disks.id]), read_tree).0?;
    let files: Option<BTreeMap<_, _>> = found.into_iter().map(|(name, one)| Some((name, one.complete()?))).collect();
    let sizes = disks.sizes();
    let has_sizes = |files: &BTreeMap<String, Stored>| {
        sizes.iter().all(|(name, bytes)| files.get(name).is_some_and(|stored| stored.bytes == *bytes))
    };
    match files.filter(|files| !files.is_empty() && has_sizes(files)) {
        Some(files) => Ok(Manifest { version: manifest::VERSION, stamp: 0, description, files }),
        None => fail(Cause::Damaged, "it has no seal, and parts of its disks are missing. Use another backup"),
    }
}

fn read_tree(output: &mut dyn Read) -> Result<BTreeMap<String, Found>> {
    let mut files: BTreeMap<String, Found> = BTreeMap::new();
    for node in serde_json::Deserializer::from_reader(BufReader::new(output)).into_iter::<Node>() {
        let node = node.context("understand the answer of `restic ls`")?;
        let path: Vec<&str> = node.path.split('/').skip(1).collect();
        if let [name, place @ ..] = &path[..]
            && !RESERVED.contains(name)
            && files.entry((*name).to_owned()).or_default().add(place, &node).is_none()
        {
            return fail(Cause::Damaged, "it has no seal, and its files are not those of a backup");
        }
    }
    Ok(files)
}
