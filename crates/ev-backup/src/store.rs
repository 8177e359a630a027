//! Makes a backup: finds the changed parts, lets restic store the view, checks the result, and seals it.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ev_backup::order::{Answer, Base, Cause, Failure};
use serde::Deserialize;

use crate::catalog::{self, Catalog, Snapshot, tag};
use crate::failure::{Context, Result, fail, is_bad_file};
use crate::locks::{self, Locking};
use crate::manifest::{self, Manifest};
use crate::restic::Restic;
use crate::source::Source;
use crate::view::View;
use crate::{cache, changes, check, dates, listing, notes, repair, reserve, restore, upkeep, watchdog};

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
    /// restic warns, for example, if somebody has removed its lock.
    #[serde(skip)]
    has_warned: bool,
}

struct Job<'a> {
    restic: &'a Restic,
    request: &'a Request,
    /// From before the backup.
    catalog: Catalog,
    /// The options that the snapshot with the disks shares with its seal.
    labels: Vec<String>,
    /// The target has not returned the data of an attempt.
    has_met_damage: bool,
}

pub fn run(restic: &Restic, request: &Request, base: Option<&Base>) -> Result<Answer> {
    let catalog = listing::read(restic)?;
    let labels = labels(request, catalog.next_number(&request.vm))?;
    let mut job = Job { restic, request, catalog, labels, has_met_damage: false };
    reserve::make(restic);
    let base = base.and_then(|base| Some((base, job.find_base(base)?)));
    let had_base = base.is_some();
    let outcome = match base {
        Some((base, (parent, old))) => job.store_changes(base, &parent, old),
        None => job.store_all(),
    };
    outcome.or_else(|failure| {
        let outcome = job.try_again(failure, had_base);
        if outcome.as_ref().err().is_none_or(|failure| failure.cause == Cause::Other || is_bad_file(failure)) {
            drop_failed_attempts(restic);
        }
        outcome.map_err(repair::with_advice)
    })
}

/// `restic forget --keep-…` decides for each host name and path by the times. So it keeps or removes both snapshots together.
fn labels(request: &Request, number: u64) -> Result<Vec<String>> {
    let mut labels = vec![
        format!("--host={}", catalog::escape(&request.vm)),
        format!("--time={}", dates::for_restic(request.unix_ms)?),
        tag("vm", &request.vm),
        tag("number", &number.to_string()),
        tag("unix-ms", &request.unix_ms.to_string()),
        tag("summary", &request.summary),
    ];
    labels.extend(request.pool.iter().map(|pool| tag("pool", pool)));
    Ok(labels)
}

/// Their snapshots would look like backups that have lost their seal. If they stay, the pool deletes them later.
fn drop_failed_attempts(restic: &Restic) {
    let outcome = listing::read(restic).and_then(|catalog| match catalog.unsealed_of(&locks::RUN) {
        snapshots if snapshots.is_empty() => Ok(()),
        snapshots => locks::change(restic, Locking::AloneIfFree, &[&["forget"], &snapshots[..]].concat()),
    });
    if let Err(failure) = outcome {
        eprintln!("could not remove the snapshot of a failed attempt: {}", failure.text);
    }
}

impl Job<'_> {
    /// This host notes the manifest of each VM's last backup, which saves the next backup one call of restic.
    fn base_note(&self) -> String {
        format!("base of {}", self.request.vm)
    }

    /// The snapshot with the base's disks, and its manifest.
    fn find_base(&self, base: &Base) -> Option<(String, Manifest)> {
        let (disks, seal) = self.catalog.find(&base.id).ok()?;
        let noted = notes::read(self.restic, &self.base_note());
        let noted = noted.and_then(|note| serde_json::from_str::<Manifest>(note.strip_prefix(&base.id)?).ok());
        let noted = noted.filter(|manifest| manifest.version == manifest::VERSION);
        Some((disks.id.clone(), noted.or_else(|| Manifest::load(self.restic, &[&seal?.id]).ok())?))
    }

    fn store_changes(&mut self, base: &Base, parent: &str, old: Manifest) -> Result<Answer> {
        let mut source = Source::open(self.request, old.stamp.wrapping_add(1))?;
        source.inherit(base, old)?;
        self.store(source, &format!("--parent={parent}"))
    }

    fn store_all(&mut self) -> Result<Answer> {
        self.store(Source::open(self.request, 1)?, "--force")
    }

    fn try_again(&mut self, mut failure: Failure, had_base: bool) -> Result<Answer> {
        if !self.has_met_damage && (is_bad_file(&failure) || (had_base && failure.cause == Cause::Other)) {
            eprintln!("reading everything, because the first attempt has failed: {}", failure.text);
            if is_bad_file(&failure) {
                repair::prepare_second_reading(self.restic, &failure);
            }
            failure = match self.store_all() {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
        }
        if !is_bad_file(&failure) {
            return Err(failure);
        }
        if !self.catalog.has_damage() {
            // restic sends no data that its index lists. Only a check takes damaged data out of the index.
            eprintln!("checking the target, because the new backup needs damaged data: {}", failure.text);
            // It fails because of the damage. The next attempt shows whether it has helped.
            let _ = upkeep::verify(self.restic, 100);
            self.catalog = listing::read(self.restic)?;
        }
        // The damaged data may only be that of the base.
        self.has_met_damage = true;
        self.store_all().or_else(|Failure { cause, text }| match cause {
            Cause::Damaged if self.catalog.has_damage() => {
                fail(cause, format!("the target has damage that could not be repaired. Use a new target: {text}"))
            }
            _ => fail(cause, text),
        })
    }

    fn back_up(&self, folder: &Path, options: &[String]) -> Result<Summary> {
        let options: Vec<&str> = options.iter().chain(&self.labels).map(String::as_str).collect();
        back_up(self.restic, folder, &options)
    }

    fn store(&mut self, source: Source, parent: &str) -> Result<Answer> {
        watchdog::expect(source.unread_bytes());
        let mut options = vec![parent.to_owned(), "--ignore-inode".to_owned()];
        options.extend([tag(catalog::DISKS, &self.request.vm), tag(catalog::RUN, &locks::RUN)]);
        for (name, stored) in &source.manifest.files {
            options.push(tag(&format!("{}{name}", catalog::SIZE), &stored.bytes.to_string()));
        }
        let shared = Arc::new(Mutex::new(source));
        let view = View::new(&Source::lock(&shared).manifest, shared.clone());
        let (folder, mut config) = (self.restic.folder("disks")?, fuser::Config::default());
        config.mount_options.push(fuser::MountOption::RO);
        let session = fuser::Session::new(view, &folder, &config).and_then(fuser::Session::spawn);
        let session = session.context("show the disks to restic, which needs /dev/fuse (`modprobe fuse`)")?;
        let outcome = self.back_up(&folder, &options);
        drop(session);
        let mut source = Source::lock(&shared);
        let disks = source.failure.take().map_or(outcome, Err)?;
        if source.unread_bytes() > 0 || disks.total_bytes_processed != View::bytes(&source.manifest) {
            return fail(Cause::Other, "restic has left out parts of the disks, so the backup is not valid");
        }
        let id = self.whole_id(&disks.snapshot_id)?;
        if !self.is_surely_there(&id, &disks)? {
            restore::read_back(self.restic, &id, &source.manifest).inspect_err(|_| self.has_met_damage = true)?;
        }
        let can_be_base = source.manifest.files.iter().any(|(name, stored)| {
            stored.parts.keys().any(|number| changes::shares_blocks(&source.files[name], stored.range(*number)))
        });
        let json = serde_json::to_string(&source.manifest).context("encode the manifest")?;
        let sent_bytes = disks.data_added + self.seal(&id, &json)?.data_added;
        if can_be_base {
            notes::write(self.restic, &self.base_note(), &format!("{id}{json}"));
        }
        Ok(Answer::Stored { id, read_bytes: source.read_bytes, sent_bytes, can_be_base })
    }

    fn whole_id(&self, start: &str) -> Result<String> {
        let cached = cache::snapshots(&self.restic.cache);
        if let [id] = &cached.iter().filter(|id| id.starts_with(start)).collect::<Vec<_>>()[..] {
            return Ok((*id).clone());
        }
        match self.restic.json::<Option<Vec<Snapshot>>>(&["snapshots", "--json", start])?.and_then(|mut all| all.pop())
        {
            Some(snapshot) => Ok(snapshot.id),
            None => fail(Cause::Other, "the target does not list the backup that it has received"),
        }
    }

    /// Whether the packs of the new snapshot are proven to exist, and no damage is known. Otherwise the data must be read back.
    ///
    /// restic has just put all data into its index, or found it there. Only a deletion beside the backup can take it out again,
    /// and that needs the backup's lock to be removed. restic notices a removed lock, except on S3.
    fn is_surely_there(&self, id: &str, disks: &Summary) -> Result<bool> {
        if self.request.has_damage || self.catalog.has_damage() || self.has_met_damage {
            return Ok(false);
        }
        let had_lock = !disks.has_warned && !self.restic.target.location.starts_with("s3:");
        Ok((had_lock || check::is_indexed(self.restic, id)?) && check::has_all_packs(self.restic)?)
    }

    fn seal(&self, id: &str, manifest: &str) -> Result<Summary> {
        let folder = self.restic.folder("seal")?;
        fs::write(folder.join(manifest::NAME), manifest).context("write the manifest")?;
        self.back_up(&folder, &["--force".to_owned(), tag(catalog::SEALS, id)])
    }
}

/// Stores the content of a folder as a snapshot.
pub fn back_up(restic: &Restic, folder: &Path, options: &[&str]) -> Result<Summary> {
    locks::run(restic, Locking::Shared, || {
        let mut command = restic.command(folder, &[], &[&["backup", "--json", "--quiet", "."], options].concat());
        command.env("TZ", "UTC");
        let (text, messages) = restic.run(command, |output| io::read_to_string(output).context("read restic's answer"));
        let summary = text?.lines().rev().find_map(|line| serde_json::from_str(line).ok());
        let summary = summary.ok_or("it has no summary").context("understand the answer of `restic backup`")?;
        Ok(Summary { has_warned: !messages.trim().is_empty(), ..summary })
    })
}
