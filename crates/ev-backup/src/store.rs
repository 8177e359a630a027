//! Makes a backup: finds the changed parts, lets restic store the view, checks the result, and seals it.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use ev_backup::order::{Answer, Base, Cause, Failure};
use rustix::fs::{Advice, fadvise};
use serde::Deserialize;

use crate::catalog::{self, Catalog, tag};
use crate::failure::{Context, Result, fail};
use crate::manifest::{self, Manifest, Part, Stored, hash, length};
use crate::restic::Restic;
use crate::view::{RESERVED, View, index};
use crate::{changes, locks, restore, upkeep, watchdog};

/// The parts that stay in memory. restic reads two at a time. A part that was dropped too early is read again.
const PARTS_HELD: usize = 6;

pub struct Request {
    pub vm: String,
    pub unix_ms: u64,
    pub summary: String,
    pub description: String,
    pub files: BTreeMap<String, PathBuf>,
    /// The pool knows of damage in the target.
    pub has_damage: bool,
    pub pool: Option<String>,
    pub sizes: BTreeMap<String, u64>,
}

/// The last line of `restic backup --json`.
#[derive(Deserialize)]
pub struct Summary {
    /// restic 0.14 prints only the first digits.
    snapshot_id: String,
    total_bytes_processed: u64,
    data_added: u64,
}

/// Reads the parts, and enters their hashes into the manifest.
pub struct Source {
    files: BTreeMap<String, File>,
    manifest: Manifest,
    /// The part that was used last comes last.
    held: VecDeque<(String, u64, Vec<u8>)>,
    read_bytes: u64,
    failure: Option<Failure>,
}

pub fn run(restic: &Restic, request: &Request, base: Option<&Base>) -> Result<Answer> {
    match attempt(restic, request, base) {
        // restic sends no data that its index lists. Only a check takes damaged data out of the index.
        Err(Failure { cause: Cause::Damaged, text }) if request.has_damage && !Catalog::read(restic)?.has_damage() => {
            eprintln!("checking the target, because the new backup needs damaged data: {text}");
            // It fails because of the damage. The next attempt shows whether it has helped.
            let _ = upkeep::verify(restic, 100);
            attempt(restic, request, None)
        }
        outcome => outcome,
    }
}

fn attempt(restic: &Restic, request: &Request, base: Option<&Base>) -> Result<Answer> {
    if let Some(base) = base {
        let incremental = Manifest::load(restic, &base.id).and_then(|old| {
            let mut source = Source::open(request, old.stamp.wrapping_add(1))?;
            source.inherit(base, old)?;
            store(restic, request, source, &format!("--parent={}", base.id))
        });
        match incremental {
            Err(Failure { cause: Cause::Damaged | Cause::Other, text }) => {
                eprintln!("reading everything, because a backup of only the changes has failed: {text}");
            }
            outcome => return outcome,
        }
    }
    store(restic, request, Source::open(request, 1)?, "--force")
}

fn store(restic: &Restic, request: &Request, source: Source, parent: &str) -> Result<Answer> {
    watchdog::expect(source.unread_bytes());
    let shared = Arc::new(Mutex::new(source));
    let view = View::new(&Source::lock(&shared).manifest, shared.clone());
    let (folder, mut config) = (restic.folder("disks")?, fuser::Config::default());
    config.mount_options.push(fuser::MountOption::RO);
    let session = fuser::Session::new(view, &folder, &config).and_then(fuser::Session::spawn);
    let session = session.context("show the disks to restic, which needs /dev/fuse (`modprobe fuse`)")?;
    let outcome = back_up(restic, &folder, &[parent, "--ignore-inode", &tag(catalog::DISKS, &request.vm)]);
    drop(session);
    let mut source = Source::lock(&shared);
    let disks = source.failure.take().map_or(outcome, Err)?;
    if source.unread_bytes() > 0 || disks.total_bytes_processed != View::bytes(&source.manifest) {
        return fail(Cause::Other, "restic has left out parts of the disks, so the backup is not valid");
    }
    let catalog = Catalog::read(restic)?;
    let found: Vec<_> = catalog.tagged(catalog::DISKS).filter(|id| id.starts_with(&disks.snapshot_id)).collect();
    let [id] = found[..] else {
        return fail(Cause::Damaged, "the target does not list the backup that it has received");
    };
    if catalog.has_damage() {
        restore::read_back(restic, id, &source.manifest).or_else(|Failure { cause, text }| {
            fail(cause, format!("the target has damage that could not be repaired. Use a new target: {text}"))
        })?;
    } else if request.has_damage {
        restore::read_back(restic, id, &source.manifest)?;
    }
    let number = catalog.next_number(&request.vm);
    let sent_bytes = disks.data_added + seal(restic, request, (id, number), &source.manifest)?.data_added;
    let can_be_base = source.manifest.files.iter().any(|(name, stored)| {
        stored.parts.keys().any(|number| changes::shares_blocks(&source.files[name], stored.range(*number)))
    });
    Ok(Answer::Stored { id: id.to_owned(), read_bytes: source.read_bytes, sent_bytes, can_be_base })
}

fn seal(restic: &Restic, request: &Request, (id, number): (&str, u64), manifest: &Manifest) -> Result<Summary> {
    let folder = restic.folder("seal")?;
    let json = serde_json::to_vec(manifest).context("encode the manifest")?;
    fs::write(folder.join(manifest::NAME), json).context("write the manifest")?;
    let (vm, time) = (tag("vm", &request.vm), tag("unix-ms", &request.unix_ms.to_string()));
    let (number, summary) = (tag("number", &number.to_string()), tag("summary", &request.summary));
    let pool = tag("pool", request.pool.as_deref().unwrap_or_default());
    back_up(restic, &folder, &["--force", &tag(catalog::SEALS, id), &vm, &number, &time, &summary, &pool])
}

/// Stores the content of a folder as a snapshot.
pub fn back_up(restic: &Restic, folder: &Path, options: &[&str]) -> Result<Summary> {
    let text = locks::run(restic, folder, &[&["backup", "--json", "--quiet", "."], options].concat())?;
    let summary = text.lines().rev().find_map(|line| serde_json::from_str(line).ok());
    summary.ok_or("it has no summary").context("understand the answer of `restic backup`")
}

impl Source {
    pub fn lock(shared: &Mutex<Self>) -> MutexGuard<'_, Self> {
        shared.lock().expect("the view does not panic")
    }

    /// All parts count as changed at first.
    fn open(request: &Request, stamp: u32) -> Result<Self> {
        let (mut files, mut stored) = (BTreeMap::new(), BTreeMap::new());
        for (name, path) in &request.files {
            if name.trim_matches('.').is_empty() || catalog::escape(name) != *name || RESERVED.contains(&name.as_str())
            {
                return fail(Cause::Other, format!("a file in a backup can't have the name {name:?}"));
            }
            let action = format!("read {}", path.display());
            let mut file = File::open(path).context(&action)?;
            // Reading ahead would read unchanged parts.
            let _ = fadvise(&file, 0, None, Advice::Random);
            let bytes = file.seek(SeekFrom::End(0)).context(&action)?;
            if let Some(expected) = request.sizes.get(name).filter(|expected| **expected != bytes) {
                let text = format!("{name} has {bytes} bytes on this host, but the VM's settings say {expected}");
                return fail(Cause::Other, format!("{text}. If the disk is growing, repeat the backup afterwards"));
            }
            let part = Part { stamp, blake3: if bytes == 0 { hash(&[]) } else { String::new() } };
            let numbers = changes::parts_with_data(&file, bytes).context(&action)?;
            let parts = numbers.into_iter().map(|number| (number, part.clone())).collect();
            stored.insert(name.clone(), Stored { bytes, parts });
            files.insert(name.clone(), file);
        }
        let description = request.description.clone();
        let manifest = Manifest { version: manifest::VERSION, stamp, description, files: stored };
        Ok(Self { files, manifest, held: VecDeque::new(), read_bytes: 0, failure: None })
    }

    /// Gives the unchanged parts their old stamps and hashes, and checks a sample of them.
    fn inherit(&mut self, base: &Base, old: Manifest) -> Result<()> {
        let mut unchanged = Vec::new();
        for (name, old) in &old.files {
            let old_file = base.files.get(name).and_then(|path| File::open(path).ok());
            let Some((old_file, new)) = old_file.zip(self.manifest.files.get_mut(name)) else { continue };
            for (&number, part) in &old.parts {
                let range = new.range(number);
                let is_comparable = new.parts.contains_key(&number) && range == old.range(number);
                if is_comparable && changes::is_same(&old_file, &self.files[name], &range) {
                    new.parts.insert(number, part.clone());
                    unchanged.push((name, number));
                }
                watchdog::beat();
            }
        }
        // One in a hundred, but the sample adds at most a tenth to the reading.
        let count = (unchanged.len() / 100).min(index(self.unread_bytes() / manifest::PART_BYTES) / 10).max(1);
        let random = RandomState::new();
        unchanged.sort_by_cached_key(|part| random.hash_one(part));
        unchanged.truncate(count);
        watchdog::expect(unchanged.iter().map(|(name, number)| old.files[*name].part_bytes(*number)).sum());
        unchanged.into_iter().try_for_each(|(name, number)| self.read(name, number).map(drop))
    }

    fn unread_bytes(&self) -> u64 {
        let of_file = |stored: &Stored| -> u64 {
            let unread = stored.parts.iter().filter(|(_, part)| part.blake3.is_empty());
            unread.map(|(number, _)| stored.part_bytes(*number)).sum()
        };
        self.manifest.files.values().map(of_file).sum()
    }

    fn read(&mut self, name: &str, number: u64) -> Result<Vec<u8>> {
        let stored = self.manifest.files.get_mut(name).expect("the manifest has each file");
        let (file, start) = (&self.files[name], stored.range(number).start);
        let mut data = vec![0; index(stored.part_bytes(number))];
        file.read_exact_at(&mut data, start).context(format!("read {name} at byte {start} on this host"))?;
        let _ = fadvise(file, start, length(&data).try_into().ok(), Advice::DontNeed);
        self.read_bytes += length(&data);
        watchdog::advance(length(&data));
        let (part, found) = (stored.parts.get_mut(&number).expect("the manifest has each part"), hash(&data));
        if !part.blake3.is_empty() && part.blake3 != found {
            return fail(Cause::Other, format!("{name} has changed unexpectedly after byte {start} on this host"));
        }
        part.blake3 = found;
        Ok(data)
    }

    /// The data of a part. After a failure, restic is interrupted.
    pub fn serve(&mut self, name: &str, number: u64) -> Option<&[u8]> {
        let place = self.held.iter().position(|held| held.0 == name && held.1 == number);
        let held = place.and_then(|place| self.held.remove(place));
        match held.map_or_else(|| self.read(name, number), |(.., data)| Ok(data)) {
            Ok(data) => self.held.push_back((name.to_owned(), number, data)),
            Err(failure) => {
                self.failure.get_or_insert(failure);
                watchdog::interrupt_child();
                return None;
            }
        }
        self.held.drain(..self.held.len().saturating_sub(PARTS_HELD));
        self.held.back().map(|(.., data)| data.as_slice())
    }
}
