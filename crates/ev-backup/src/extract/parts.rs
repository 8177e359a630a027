//! Fetches the parts of a backup's disks when they are first read, and keeps them in sparse files.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;

use super::Request;
use crate::backup::Backup;
use crate::failure::{Context, Result};
use crate::manifest::{PART_BYTES, Stored, path_of};
use crate::restic::Restic;
use crate::restore::{check_part, write_sparse};
use crate::{repair, watchdog};

/// Most parts for one run of restic. They pass through memory.
const AHEAD_MAX: usize = 32;
const KEEP: &str = "keep a part of a disk on this host";

struct Disk<'a> {
    name: &'a str,
    stored: &'a Stored,
    file: File,
    fetched: BTreeSet<u64>,
}

pub struct Parts<'a> {
    restic: &'a Restic,
    snapshot: &'a str,
    disks: Vec<Disk<'a>>,
}

impl<'a> Parts<'a> {
    pub fn new(restic: &'a Restic, backup: &'a Backup, request: &'a Request) -> Result<Self> {
        let open = |name: &'a String| {
            let stored =
                backup.manifest.files.get(name).ok_or("the backup has no such file").context(format!("read {name}"))?;
            let file = tempfile::tempfile_in(&request.scratch).context(KEEP)?;
            file.set_len(stored.bytes).context(KEEP)?;
            Ok(Disk { name, stored, file, fetched: BTreeSet::new() })
        };
        Ok(Self { restic, snapshot: &backup.disks, disks: request.disks.iter().map(open).collect::<Result<_>>()? })
    }

    pub fn sizes(&self) -> Vec<u64> {
        self.disks.iter().map(|disk| disk.stored.bytes).collect()
    }

    /// The number of fetched parts.
    pub fn count(&self) -> usize {
        self.disks.iter().map(|disk| disk.fetched.len()).sum()
    }

    pub fn read(&mut self, disk: usize, offset: u64, bytes: u32) -> Result<Vec<u8>> {
        let disk = &mut self.disks[disk];
        let end = offset.saturating_add(bytes.into()).min(disk.stored.bytes);
        for number in offset / PART_BYTES..end.div_ceil(PART_BYTES) {
            if disk.lacks(number) {
                disk.fetch_ahead(self.restic, self.snapshot, number)?;
            }
            if disk.lacks(number) {
                disk.fetch(self.restic, self.snapshot, number)?;
            }
        }
        let mut data = vec![0; usize::try_from(end.saturating_sub(offset)).context(KEEP)?];
        disk.file.read_exact_at(&mut data, offset).context(KEEP).map(|()| data)
    }
}

impl Disk<'_> {
    fn lacks(&self, number: u64) -> bool {
        self.stored.parts.contains_key(&number) && !self.fetched.contains(&number)
    }

    fn keep(&mut self, number: u64, data: &[u8]) -> Result<()> {
        write_sparse(&self.file, self.stored.range(number).start, data).context(KEEP)?;
        self.fetched.insert(number);
        watchdog::beat();
        Ok(())
    }

    fn fetch(&mut self, restic: &Restic, snapshot: &str, number: u64) -> Result<()> {
        let path = format!("/{}", path_of(self.name, number));
        let read = |output: &mut dyn Read| {
            let mut data = Vec::new();
            output.take(PART_BYTES + 1).read_to_end(&mut data).context(format!("read {path} from the backup"))?;
            check_part(self.name, self.stored, number, &data).map(|()| data)
        };
        let dump = || restic.command(&restic.cache, &[], &["dump", "--no-lock", "--quiet", snapshot, &path]);
        let data = repair::read_twice(restic, || restic.run(dump(), read).0)?;
        self.keep(number, &data)
    }

    /// Each start of restic takes a second. So after a row of parts, one run fetches as many again. Nobody has asked for
    /// those, so their damage is no failure.
    fn fetch_ahead(&mut self, restic: &Restic, snapshot: &str, first: u64) -> Result<()> {
        let row = (0..first).rev().take(AHEAD_MAX).take_while(|number| self.fetched.contains(number)).count();
        let wanted: Vec<u64> = (first..).take(row).filter(|number| self.lacks(*number)).collect();
        if wanted.len() < 2 {
            return Ok(());
        }
        let folder = restic.folder("parts")?;
        let mut command = restic.command(&folder, &[], &["restore", "--no-lock", "--quiet", "--target=.", snapshot]);
        command.args(wanted.iter().map(|number| format!("--include=/{}", path_of(self.name, *number))));
        let is_whole = restic.output(command).is_ok();
        for number in wanted.into_iter().filter(|_| is_whole) {
            let data = fs::read(folder.join(path_of(self.name, number))).unwrap_or_default();
            if check_part(self.name, self.stored, number, &data).is_ok() {
                self.keep(number, &data)?;
            }
        }
        fs::remove_dir_all(folder).context(KEEP)
    }
}
