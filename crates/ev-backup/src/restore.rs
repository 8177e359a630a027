//! Reads the files of a backup from `restic dump`, and checks each part against the manifest.
//!
//! Nothing comes from this host's cache, which could hide a loss in the target.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use ev_backup::order::Cause;
use rustix::fs::{Advice, AtFlags, CWD, Mode, OFlags, fadvise, linkat};

use crate::backup::{self, Backup};
use crate::failure::{Context, Result, fail, is_bad_file};
use crate::manifest::{Manifest, PART_BYTES, PARTS_PER_FOLDER, Stored, hash, length, path_of};
use crate::restic::Restic;
use crate::{listing, repair, watchdog};

/// A block of zeros becomes a hole.
const ZEROS: [u8; 4096] = [0; 4096];
/// A file is flushed after this number of parts, so that a guest's flush never waits for more.
const UNFLUSHED_PARTS_MAX: u64 = 8;
/// The reading of a file starts again if a part fails once and then works. After this number of starts, it fails.
const STARTS_MAX: usize = 3;

/// A file that gets its name only when it is complete. So a killed program leaves nothing behind.
pub struct Unnamed {
    pub file: File,
    folder: File,
    path: PathBuf,
}

impl Unnamed {
    pub fn create(path: &Path) -> Result<Self> {
        let create = || -> io::Result<Self> {
            if path.exists() {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            let folder = File::open(path.parent().unwrap_or(path))?;
            let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
            let file = rustix::fs::openat(&folder, ".", flags, Mode::RUSR | Mode::WUSR)?.into();
            Ok(Self { file, folder, path: path.to_owned() })
        };
        create().context(format!("create {}", path.display()))
    }

    pub fn finish(self) -> Result<()> {
        let finish = || {
            flush(&self.file)?;
            let (from, name) = (format!("/proc/self/fd/{}", self.file.as_raw_fd()), self.path.file_name());
            linkat(CWD, from, &self.folder, name.unwrap_or_default(), AtFlags::SYMLINK_FOLLOW)?;
            self.folder.sync_all()
        };
        finish().context(format!("write {}", self.path.display()))
    }
}

fn flush(file: &File) -> io::Result<()> {
    file.sync_all()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

pub fn run(restic: &Restic, id: &str, files: &BTreeMap<String, PathBuf>) -> Result<Manifest> {
    backup::with(restic, id, |backup| write(restic, backup, files))
}

fn write(
    restic: &Restic,
    Backup { disks, manifest, .. }: Backup,
    files: &BTreeMap<String, PathBuf>,
) -> Result<Manifest> {
    let mut outputs = Vec::new();
    for (name, path) in files {
        let stored =
            manifest.files.get(name).ok_or("the backup has no such file").context(format!("restore {name}"))?;
        watchdog::expect(stored.data_bytes());
        outputs.push((name, stored, Unnamed::create(path)?));
    }
    for (name, stored, Unnamed { file, path, .. }) in &outputs {
        let (action, mut written) = (format!("write {}", path.display()), 0);
        file.set_len(stored.bytes).context(&action)?;
        read(restic, &disks, name, stored, |offset, data| {
            write_sparse(file, offset, data).context(&action)?;
            written += 1;
            if written % UNFLUSHED_PARTS_MAX == 0 { flush(file).context(&action) } else { Ok(()) }
        })?;
    }
    outputs.into_iter().try_for_each(|(.., output)| output.finish())?;
    Ok(manifest)
}

/// Proves that the target has all data of the snapshot `disks`.
pub fn read_back(restic: &Restic, disks: &str, manifest: &Manifest) -> Result<()> {
    watchdog::expect(manifest.files.values().map(Stored::data_bytes).sum());
    manifest.files.iter().try_for_each(|(name, stored)| read(restic, disks, name, stored, |_, _| Ok(())))
}

/// Gives each part to `take` once, with its offset. It reports damage only if a part fails twice.
fn read(
    restic: &Restic,
    disks: &str,
    name: &str,
    stored: &Stored,
    mut take: impl FnMut(u64, &[u8]) -> Result<()>,
) -> Result<()> {
    let action = format!("read {name} from the backup");
    let options = listing::without_cache(restic)?;
    let dump = |path: &str| {
        let arguments = ["dump", "--no-lock", "--quiet", disks, &format!("/{path}")];
        restic.command(&restic.cache, &[], &[&arguments[..], &options].concat())
    };
    let mut missing: BTreeSet<u64> = stored.parts.keys().copied().collect();
    for _ in 0..STARTS_MAX {
        let unpack = |output: &mut dyn Read| {
            let mut data = Vec::new();
            for entry in tar::Archive::new(output).entries().context(&action)? {
                let entry = entry.context(&action)?;
                let Some(number) = number_of(&entry.path_bytes()).filter(|one| missing.contains(one)) else { continue };
                data.clear();
                entry.take(PART_BYTES).read_to_end(&mut data).context(&action)?;
                check_part(name, stored, number, &data)?;
                take(stored.range(number).start, &data)?;
                missing.remove(&number);
                watchdog::advance(length(&data));
            }
            Ok(())
        };
        let outcome = restic.run(dump(name), unpack).0;
        // restic ends without an error if it can't read a folder.
        let Some(&number) = missing.first() else { return Ok(()) };
        outcome.or_else(|failure| if is_bad_file(&failure) { Ok(()) } else { Err(failure) })?;
        let read_part = |output: &mut dyn Read| {
            let mut data = Vec::new();
            output.take(PART_BYTES + 1).read_to_end(&mut data).context(&action)?;
            check_part(name, stored, number, &data)
        };
        repair::read_twice(restic, || restic.run(dump(&path_of(name, number)), read_part).0)?;
    }
    fail(Cause::Unreadable, format!("could not {action}: the target fails now and then. Check its storage and network"))
}

pub fn check_part(name: &str, stored: &Stored, number: u64, data: &[u8]) -> Result<()> {
    let expected = &stored.parts[&number].blake3;
    if length(data) == stored.part_bytes(number) && (expected.is_empty() || hash(data) == *expected) {
        return Ok(());
    }
    fail(Cause::Damaged, format!("part {number} of {name} in the backup has the wrong content"))
}

fn number_of(path: &[u8]) -> Option<u64> {
    let (_file, rest) = str::from_utf8(path).ok()?.trim_start_matches('/').split_once('/')?;
    let (folder, place) = rest.split_once('/')?;
    Some(u64::from(folder.parse::<u32>().ok()?) * PARTS_PER_FOLDER + u64::from(place.parse::<u8>().ok()?))
}

pub fn write_sparse(file: &File, mut offset: u64, mut data: &[u8]) -> io::Result<()> {
    while !data.is_empty() {
        let is_hole = data.starts_with(&ZEROS);
        let blocks = data.chunks(ZEROS.len()).take_while(|block| (*block == ZEROS) == is_hole);
        let (run, rest) = data.split_at(blocks.map(<[u8]>::len).sum());
        if !is_hole {
            file.write_all_at(run, offset)?;
        }
        (offset, data) = (offset + length(run), rest);
    }
    Ok(())
}
