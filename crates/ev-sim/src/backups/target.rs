//! A model of a repository, and of what `ev-backup` promises about it.

use std::collections::BTreeMap;

use ev_core::backup_jobs::{Cause, Fault};
use ev_core::ids::DiskId;
use ev_core::pool::{Backup, BackupId, Flaw, Listing};

use super::world::{Disks, TARGET};
use crate::availability::world::VM;

/// One of the two snapshot files of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum File {
    Whole,
    Missing,
    /// It is empty, or reading it fails.
    Unreadable,
}

#[derive(Debug, Clone)]
pub struct Stored {
    pub seal: File,
    pub disks: File,
    pub has_data: bool,
    pub bytes: Disks,
    /// What the guest had. `None`: a replica had a fault that nobody could know.
    pub guest_had: Option<Disks>,
    pub disk: DiskId,
    pub pool: Option<String>,
    pub number: u64,
    pub unix_ms: u64,
    /// A fault of the target has hit it. Only the pool itself can harm the other backups.
    pub is_hit: bool,
}

impl Stored {
    pub fn can_be_restored(&self) -> bool {
        self.disks == File::Whole && self.has_data
    }
}

#[derive(Debug, Default)]
pub struct Target {
    pub backups: BTreeMap<BackupId, Stored>,
    pub is_unmounted: bool,
    pub is_slow: bool,
    pub is_full: bool,
    /// The lock of a program that has died goes stale at this time.
    pub locked_until_ms: u64,
    /// A deletion then removes the lock of the other host, and the data of its running backup.
    pub hosts_have_one_name: bool,
    made: u64,
}

pub fn fault<T>(cause: Cause) -> Result<T, Fault> {
    Err(Fault { cause, text: String::new() })
}

impl Target {
    /// Adds the disks of a backup without its seal.
    pub fn begin(&mut self, stored: Stored) -> BackupId {
        self.made += 1;
        let id = BackupId(format!("{:08}", self.made));
        self.backups.insert(id.clone(), Stored { number: self.made, ..stored });
        id
    }

    /// A backup gets its seal only if its data is in the target.
    pub fn seal(&mut self, id: &BackupId) -> Result<(), Fault> {
        match self.backups.get_mut(id).filter(|stored| stored.can_be_restored()) {
            Some(stored) => stored.seal = File::Whole,
            None => return fault(Cause::Damaged),
        }
        Ok(())
    }

    pub fn lacks_seal(&self, id: &BackupId) -> bool {
        self.list().unreadable == 0 && self.backups.get(id).is_some_and(|stored| stored.seal == File::Missing)
    }

    pub fn list(&self) -> Listing {
        let mut listing = Listing::default();
        for (id, stored) in &self.backups {
            listing.unreadable += [stored.seal, stored.disks].iter().filter(|file| **file == File::Unreadable).count();
            let flaw = match (stored.seal == File::Whole, stored.disks == File::Whole) {
                (true, true) => None,
                (false, true) => Some(Flaw::NoSeal),
                (true, false) => Some(Flaw::NoDisks),
                (false, false) => continue,
            };
            let found = Backup::found(VM, "vm".to_owned(), TARGET.to_owned(), stored.unix_ms);
            listing
                .backups
                .insert(id.clone(), (Backup { number: stored.number, pool: stored.pool.clone(), ..found }, flaw));
        }
        listing
    }

    pub fn read(&self, id: &BackupId) -> Result<&Stored, Fault> {
        self.backups.get(id).filter(|stored| stored.can_be_restored()).map_or(fault(Cause::Damaged), Ok)
    }

    pub fn verify(&self, percent: u8) -> Result<(), Fault> {
        let is_whole = |stored: &Stored| stored.has_data || stored.disks != File::Whole;
        if percent < 100 || self.backups.values().all(is_whole) { Ok(()) } else { fault(Cause::Damaged) }
    }
}
