//! Reads the files of a new backup in parts, and finds the parts that are the same as in its base.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::sync::{Mutex, MutexGuard};

use ev_backup::order::{Base, Cause, Failure};
use rustix::fs::{Advice, fadvise};

use crate::failure::{Context, Result, fail};
use crate::manifest::{self, Manifest, Part, Stored, hash, length};
use crate::store::Request;
use crate::view::{RESERVED, index};
use crate::{catalog, changes, watchdog};

/// The parts that stay in memory. restic reads two at a time. A part that was dropped too early is read again.
const PARTS_HELD: usize = 6;

/// Reads the parts, and enters their hashes into the manifest.
pub struct Source {
    pub files: BTreeMap<String, File>,
    pub manifest: Manifest,
    /// The part that was used last comes last.
    held: VecDeque<(String, u64, Vec<u8>)>,
    pub read_bytes: u64,
    pub failure: Option<Failure>,
}

impl Source {
    pub fn lock(shared: &Mutex<Self>) -> MutexGuard<'_, Self> {
        shared.lock().expect("the view does not panic")
    }

    /// All parts count as changed at first.
    pub fn open(request: &Request, stamp: u32) -> Result<Self> {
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
    pub fn inherit(&mut self, base: &Base, old: Manifest) -> Result<()> {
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

    pub fn unread_bytes(&self) -> u64 {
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
