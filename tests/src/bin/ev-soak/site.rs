//! The pool under test: one VM in the default folders, one on a further storage, and one on files of a person.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use ev_api::snapshot::SnapshotView;
use ev_api::vm::VmView;
use ev_tests::{Pool, Sites, TestLab, TinyImage, eventually};
use serde::de::DeserializeOwned;

use crate::guest::Guest;
use crate::pager::Pager;
use crate::standby;

pub const HOSTS: [&str; 2] = ["h1", "h2"];
/// For anything that the pool must do without a person.
pub const LIMIT: Duration = Duration::from_secs(180);
/// The VM whose disk is a file of a person.
pub const OWN: &str = "own";
const DISK_BYTES: u64 = 32 << 20;

pub struct Site<'a> {
    pub lab: &'a TestLab,
    pub pool: Pool<'a>,
    pub pager: Pager,
    pub guests: Vec<Guest>,
    /// The snapshots that nobody has deleted, by VM and name, with the counts of writes that each can have.
    pub snapshots: BTreeMap<(&'static str, String), RangeInclusive<u64>>,
    /// The same for backups, by their identities.
    pub backups: BTreeMap<String, RangeInclusive<u64>>,
    /// Acknowledged writes of all guests.
    pub written: u64,
}

impl<'a> Site<'a> {
    pub fn build(lab: &'a TestLab) -> Self {
        let guests =
            vec![Guest::new("plain", "10.10.3.31"), Guest::new("fast", "10.10.3.32"), Guest::new(OWN, "10.10.3.33")];
        let sites = Sites::create(lab);
        let pool = sites.pool;
        let site = Self {
            lab,
            pool,
            pager: Pager::add(lab, pool),
            guests,
            snapshots: BTreeMap::new(),
            backups: BTreeMap::new(),
            written: 0,
        };
        // Files are deleted as early as the rules allow.
        site.pool.ok("h1", &["pool-set", "--keep-deleted", "0"]);
        for host in HOSTS {
            site.pool.ok("h1", &["storage-add", "fast", "--path", &site.new_folder(host, "fast"), "--host", host]);
            let file = lab.further(host, "own.raw");
            File::create(&file).and_then(|file| file.set_len(DISK_BYTES)).expect("there is room");
            flush(&file);
        }
        let (first, second) = (site.own_file("h1"), site.own_file("h2"));
        site.create(0, &["--disk", "32M", "--host", "h1"], "3");
        site.create(1, &["--disk", "32M", "--host", "h2", "--storage", "fast"], "2");
        site.create(2, &["--existing-disk", &first, "--replica", &second], "2");
        site.add_backup_target();
        standby::add(sites, &site.guests);
        site
    }

    fn add_backup_target(&self) {
        let folder = self.lab.outside("backups");
        fs::create_dir_all(&folder).expect("a folder");
        let [target, key] = ["nas", "key"].map(|name| folder.join(name).display().to_string());
        fs::write(&key, self.pool.ok("h1", &["backup-target-add", "nas", &target, "--allow-local"]))
            .expect("there is room");
        self.pool.ok("h1", &["backup-key-confirm", "nas", "--key-file", &key]);
    }

    fn create(&self, guest: usize, disk: &[&str], level: &str) {
        let Guest { name, address, .. } = self.guests[guest];
        let mut words = TinyImage::find().light().create_arguments(name, "", address);
        let size = words.iter().position(|word| word == "--disk").expect("it has a disk");
        words.splice(size..size + 2, disk.iter().map(|word| (*word).to_owned())).for_each(drop);
        self.pool.ok("h1", &words);
        self.pool.ok("h1", &["vm-protect", name, "--level", level, "--wait"]);
        self.pool.ok("h1", &["vm-start", name, "--wait"]);
        self.guests[guest].boot_id(self.lab);
    }

    /// Makes a folder for a storage, as a person does before `ev storage-add`.
    pub fn new_folder(&self, host: &str, name: &str) -> String {
        let folder = self.lab.further(host, name);
        fs::create_dir(&folder).expect("a new folder");
        flush(&folder);
        folder.display().to_string()
    }

    /// `HOST:PATH` of the person's file.
    pub fn own_file(&self, host: &str) -> String {
        format!("{host}:{}", self.lab.further(host, "own.raw").display())
    }

    /// A host that has restarted with a blank drive no longer knows that the person's file is a replica. Only a person can allow a
    /// copy into it, and does so when an alert asks for that.
    pub fn allow_overwriting_if_asked(&self, host: &str) {
        if self.pool.ev("h1", &["alert-list", "--all"]).is_ok_and(|alerts| alerts.contains("--overwrite")) {
            let level = self.vm(OWN).level.to_string();
            // The next check of the pool's health repeats it.
            let _ = self.pool.ev("h1", &["vm-protect", OWN, "--level", &level, "--overwrite", &self.own_file(host)]);
        }
    }

    pub fn begin_round(&mut self) {
        for guest in &mut self.guests {
            guest.start_writing(self.lab);
        }
        self.guests.iter().for_each(Guest::writes);
    }

    /// What `ev` prints as JSON, as soon as the pool answers.
    pub fn ask<T: DeserializeOwned>(&self, words: &[&str]) -> T {
        eventually("the pool to answer", LIMIT, || self.pool.try_json("h1", words))
    }

    pub fn vm(&self, name: &str) -> VmView {
        self.ask(&["vm-show", name])
    }

    pub fn snapshots_of(&self, vm: &str) -> Vec<SnapshotView> {
        self.ask(&["snapshot-list", vm])
    }

    /// Repeats a command until it succeeds or is no longer needed.
    pub fn insist(&self, words: &[&str], is_needed: impl Fn() -> bool) {
        eventually(&format!("ev {}", words.join(" ")), LIMIT, || {
            if is_needed() { self.pool.ev("h1", words).map(drop) } else { Ok(()) }
        });
    }
}

/// The person's file or folder survives a power cut.
fn flush(path: &Path) {
    for path in path.ancestors().take(2) {
        File::open(path).and_then(|file| file.sync_all()).expect("the disk works");
    }
}
