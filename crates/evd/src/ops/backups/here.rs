//! A host's part of backups and restores.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_backup::order::{Answer, Base, Cause, Failure, Order, Said, Target, Work};
use ev_core::features::FeatureLevel;
use ev_core::ids::{SnapshotId, VmId};
use ev_core::pool::{BackupAccess, BackupId, BackupTarget};
use ev_core::size::DiskSize;
use ev_core::vm::{Boot, LibraryFile, VmConfig};
use ev_storage::durable;
use ev_vm::Accelerator;

use super::description;
use super::orders::scope_of;
use crate::app::App;
use crate::between_hosts::{BackedUpVm, BackupOrder, BackupTask};
use crate::errors::internal;
use crate::ops::{Call, snapshots};
use crate::pool::host_status::storage;
use crate::pool::receivers::opened;
use crate::pool::secrets::hash;
use crate::stores::backups::{Teller, failure, run};
use crate::stores::files;
use crate::stores::library::{Library, PART_BYTES_MAX};

/// Work fails after this time without progress.
const STALL_S: u64 = 300;
/// The same while a person waits for the answer to a request.
const OPEN_STALL_S: u64 = 20;
/// A backup or a restore checks this often that running VMs still have room.
const ROOM_INTERVAL: Duration = Duration::from_secs(1);
const TAR: &str = "files.tar";
const MAILBOX: &str = "mailbox";

pub fn ask(call: &Call, order: &BackupOrder) -> Result<Said, ApiError> {
    let mut said = ask_into(call, order, call.app.backups.folder(order.scope))?;
    // A pool master of release 0.2 can't read the other causes, and would take this host for silent.
    if let Said::Failed(Failure { cause, .. }) = &mut said
        && call.state().features < FeatureLevel::SAFE_BACKUPS
        && !matches!(
            cause,
            Cause::NoRepository | Cause::WrongKey | Cause::Stalled | Cause::Full | Cause::Damaged | Cause::Busy
        )
    {
        *cause = Cause::Other;
    }
    Ok(said)
}

/// The same with the folder that gets fetched disks.
pub fn ask_into(call: &Call, order: &BackupOrder, folder: PathBuf) -> Result<Said, ApiError> {
    if matches!(order.task, BackupTask::Stop) {
        call.app.backups.stop(order.scope);
        return Ok(Said::Done(Answer::Nothing));
    }
    let key = hash(&serde_json::to_string(order).map_err(|error| internal("encoding an order", &error))?);
    Ok(call.app.backups.ask((order.scope, key), |tell| {
        let (app, pool) = (Arc::clone(&call.app), call.state().backup_author());
        let worker = Worker { app, access: order.access.clone(), repository: order.repository.clone(), pool, tell };
        Box::pin(worker.carry_out(folder, order.task.clone()))
    }))
}

/// Keeps a backup open, and returns the mailbox for questions about its files.
pub fn browse(call: &Call, target: &BackupTarget, id: &BackupId) -> Result<PathBuf, Failure> {
    let key = call
        .app
        .backups
        .key_for_browsing(&id.0)
        .ok_or_else(|| failure("other backups are being browsed: try again soon"))?;
    let folder = call.app.backups.folder(key.0);
    let said = call.app.backups.ask(key, |tell| {
        let (access, repository) = (target.access.clone(), Some(target.repository.clone()));
        Box::pin(
            Worker { app: Arc::clone(&call.app), access, repository, pool: None, tell }
                .browse(id.clone(), folder.clone()),
        )
    });
    if let Said::Failed(failure) = said { Err(failure) } else { Ok(folder.join(MAILBOX)) }
}

/// The tar file that a job has written, and its size.
pub async fn tar(app: &App, job: &str) -> Result<(File, u64), ApiError> {
    let path = app.backups.folder(scope_of(job.parse().unwrap_or_default())).join(TAR);
    blocking(move || Ok((File::open(&path)?, path.metadata()?.len()))).await.map_err(|failure| {
        ApiError::new(ErrorCode::NotFound, failure.text).hint("the files are kept for an hour: repeat ev backup-files")
    })
}

struct Worker {
    app: Arc<App>,
    access: BackupAccess,
    repository: Option<String>,
    pool: Option<String>,
    tell: Teller,
}

impl Worker {
    async fn carry_out(self, folder: PathBuf, task: BackupTask) -> Result<Answer, Failure> {
        if matches!(task, BackupTask::Fetch { .. } | BackupTask::Extract { .. }) {
            let (app, folder) = (Arc::clone(&self.app), folder.clone());
            blocking(move || app.storage.check().map_err(io::Error::other).and_then(|()| durable::remove_all(&folder)))
                .await?;
        }
        match task {
            BackupTask::Plain(work) => self.run(work).await,
            BackupTask::Store { vm, snapshot, unix_ms, base, has_damage } => {
                self.store(*vm, snapshot, unix_ms, base, has_damage).await
            }
            BackupTask::CheckRoom { vm, taken_bytes, keeps_present } => {
                let home = self.app.vm_state(vm);
                let checked =
                    blocking(move || Ok(snapshots::check_room_for_backup(&home, &taken_bytes, keeps_present)));
                checked.await?.map(|()| Answer::Nothing).map_err(failure)
            }
            BackupTask::Stop => Ok(Answer::Nothing),
            BackupTask::Fetch { id } => self.fetch(&id, &folder).await.map(|()| Answer::Nothing),
            BackupTask::Place { vm, snapshot } => {
                let app = Arc::clone(&self.app);
                blocking(move || place(&app, &folder, vm, snapshot)).await.map(|()| Answer::Nothing)
            }
            BackupTask::Extract { id, file_system, paths } => {
                let (scratch, into, uid) = (folder.join("scratch"), folder.join(TAR), self.app.users.of_images());
                let (disks, has_kvm) = self.prepare_for_files(&id, &scratch).await?;
                let work =
                    Work::Extract { id: id.0, disks, file_system, paths, scratch: scratch.clone(), uid, has_kvm, into };
                let answer = self.run_with_room(work, &folder).await?;
                blocking(move || durable::remove_all(&scratch)).await.map(|()| answer)
            }
        }
    }

    async fn browse(self, id: BackupId, scratch: PathBuf) -> Result<Answer, Failure> {
        self.app.storage.check().map_err(failure)?;
        let (disks, has_kvm) = self.prepare_for_files(&id, &scratch).await?;
        let (mailbox, uid) = (scratch.join(MAILBOX), self.app.users.of_images());
        self.run_with_room(Work::Browse { id: id.0, disks, scratch: scratch.clone(), uid, has_kvm, mailbox }, &scratch)
            .await
    }

    /// Returns the names of the guest's disks, and whether KVM works.
    async fn prepare_for_files(&self, id: &BackupId, scratch: &Path) -> Result<(Vec<String>, bool), Failure> {
        let disks = self.prepare(id, scratch).await?.config.disks.iter().map(|disk| disk_name(disk.place)).collect();
        Ok((disks, matches!(self.app.qemu_facts().await, Ok((_, Accelerator::Kvm)))))
    }

    async fn run(&self, work: Work) -> Result<Answer, Failure> {
        let BackupAccess { location, key, user, secret, trust, region, proxy, is_virtual_host } = self.access.clone();
        let key = opened(&self.app, &key).map_err(failure)?;
        let secret = secret.map(|secret| opened(&self.app, &secret)).transpose().map_err(failure)?;
        let stall_s = if matches!(work, Work::Open { .. }) { OPEN_STALL_S } else { STALL_S };
        let cache = self.app.config.state_dir.join("backup-cache");
        tokio::fs::create_dir_all(&cache).await.map_err(|error| failure(format!("{}: {error}", cache.display())))?;
        let target = Target {
            location,
            key,
            user,
            secret,
            trust,
            region,
            proxy,
            is_virtual_host,
            repository: self.repository.clone(),
        };
        let order = Order { target, cache, stall_s, work };
        Box::pin(run(&order, &self.tell, self.app.control_group.as_deref())).await
    }

    async fn run_with_room(&self, work: Work, folder: &Path) -> Result<Answer, Failure> {
        let lack = async {
            loop {
                tokio::time::sleep(ROOM_INTERVAL).await;
                if let Err(lack) = check_room(folder.to_owned(), 0).await {
                    break lack;
                }
            }
        };
        tokio::select! {
            answer = self.run(work) => answer,
            lack = lack => Err(lack),
        }
    }

    async fn store(
        &self,
        mut vm: BackedUpVm,
        snapshot: SnapshotId,
        unix_ms: u64,
        base: Option<(BackupId, SnapshotId)>,
        has_damage: bool,
    ) -> Result<Answer, Failure> {
        let _turn = self.app.backups.storing(&self.access.location).lock_owned().await;
        let home = self.app.vm_state(vm.id);
        let base = base.map(|(id, old)| Base { id: id.0, files: disks(&vm.config, &files::snapshot(&home, old)) });
        let mut stored = disks(&vm.config, &files::snapshot(&home, snapshot));
        for (name, file) in boot_files(&vm.config) {
            stored.insert(name.to_owned(), self.app.library.path(&file.blake3).map_err(failure)?);
        }
        let paths = stored.clone();
        let taken = |(name, path): (String, PathBuf)| {
            path.metadata().map(|found| (name, files::taken_bytes(&found).min(found.len())))
        };
        let taken: BTreeMap<String, u64> = blocking(move || paths.into_iter().map(taken).collect()).await?;
        vm.taken_bytes = taken.values().sum();
        vm.disk_bytes = vm.config.all_disks().map(|(place, _)| (place, taken[&disk_name(place)])).collect();
        let sizes = vm.config.all_disks().map(|(place, disk)| (disk_name(place), disk.size_bytes)).collect();
        let description = serde_json::to_string_pretty(&vm).map_err(failure)?;
        let (vm, summary, pool) = (vm.id.to_string(), vm.name, self.pool.clone());
        let work = Work::Store { vm, unix_ms, summary, description, files: stored, base, has_damage, pool, sizes };
        // The pool deletes the snapshot when running VMs need its room. Open files would keep that room.
        tokio::select! {
            answer = self.run(work) => answer,
            () = removed(files::snapshot(&home, snapshot)) => Err(failure("the snapshot was deleted during the backup")),
        }
    }

    /// Reads the description of a backup, and makes a folder for its disks.
    async fn prepare(&self, id: &BackupId, folder: &Path) -> Result<BackedUpVm, Failure> {
        let vm = description::read(self.run(Work::Describe { id: id.to_string() }).await?)?;
        let made = folder.to_owned();
        blocking(move || fs::create_dir_all(made)).await?;
        Ok(vm)
    }

    /// Restores the disks into a folder, and the kernel and initrd into the library.
    async fn fetch(&self, id: &BackupId, folder: &Path) -> Result<(), Failure> {
        let BackedUpVm { config, taken_bytes, .. } = self.prepare(id, folder).await?;
        check_room(folder.to_owned(), taken_bytes).await?;
        let mut wanted = disks(&config, folder);
        wanted.extend(boot_files(&config).into_iter().map(|(name, _)| (name.to_owned(), folder.join(name))));
        let restored = self.run_with_room(Work::Restore { id: id.to_string(), files: wanted }, folder).await?;
        // Without its seal, only the description of a backup of release 0.2 has the sizes.
        let Answer::Described { files: sizes, .. } = restored else {
            return Err(failure("the restore names no files"));
        };
        if let Some((place, _)) =
            config.all_disks().find(|(place, disk)| sizes.get(&disk_name(*place)) != Some(&disk.size_bytes))
        {
            let text = format!("disk {place} in backup {} has another size than the VM's disk had", id.short());
            return Err(Failure { cause: Cause::Damaged, text });
        }
        for (name, file) in boot_files(&config) {
            let (library, path, blake3) = (self.app.library.clone(), folder.join(name), file.blake3.clone());
            blocking(move || move_to_library(&library, &path, &blake3)).await?;
        }
        Ok(())
    }
}

fn disk_name(place: usize) -> String {
    format!("disk-{place}")
}

fn disks(config: &VmConfig, folder: &Path) -> BTreeMap<String, PathBuf> {
    config.all_disks().map(|(place, _)| (disk_name(place), files::replica(folder, place))).collect()
}

fn boot_files(config: &VmConfig) -> Vec<(&'static str, &LibraryFile)> {
    let Boot::Kernel { kernel, initrd, .. } = &config.boot else { return Vec::new() };
    ["kernel", "initrd"].into_iter().zip(std::iter::once(kernel).chain(initrd)).collect()
}

pub fn move_to_library(library: &Library, path: &Path, blake3: &str) -> io::Result<()> {
    let (mut file, mut part) = (File::open(path)?, vec![0; PART_BYTES_MAX]);
    let mut incoming = library.receive(blake3).map_err(io::Error::other)?;
    while let length @ 1.. = file.read(&mut part)? {
        incoming.write(&part[..length]).map_err(io::Error::other)?;
    }
    incoming.finish().map_err(io::Error::other)?;
    fs::remove_file(path)
}

/// Moves a folder of fetched disks in one step. It never replaces the files of a VM or of a snapshot.
fn place(app: &App, folder: &Path, vm: VmId, snapshot: Option<SnapshotId>) -> io::Result<()> {
    let home = app.vm_state(vm);
    let to = snapshot.map_or_else(|| home.clone(), |id| files::snapshot(&home, id));
    if snapshot.is_some() {
        if to.exists() {
            return Ok(());
        }
        fs::create_dir_all(files::snapshots(&home))?;
    } else {
        File::create(files::adopted(folder))?;
        let is_known = app.member().map_err(|error| io::Error::other(error.message))?.state().has_had_vm(vm);
        // An earlier attempt has left these disks, and made no VM of them.
        if !is_known && files::adopted(&home).exists() && !files::am_config(&home).exists() {
            durable::remove_all(&home)?;
        }
    }
    durable::sync_folder(folder)?;
    fs::rename(folder, &to).map_err(|error| io::Error::other(format!("{}: {error}", to.display())))?;
    to.ancestors().skip(1).take(2).try_for_each(durable::sync_folder)
}

/// Returns when the folder no longer exists.
async fn removed(folder: PathBuf) {
    while tokio::fs::try_exists(&folder).await.unwrap_or(true) {
        tokio::time::sleep(ROOM_INTERVAL).await;
    }
}

async fn check_room(folder: PathBuf, needed_bytes: u64) -> Result<(), Failure> {
    let Some(room) = blocking(move || Ok(storage(&folder))).await? else { return Ok(()) };
    let wanted_bytes = needed_bytes.saturating_add(room.reserve_bytes());
    if room.free_bytes >= wanted_bytes {
        return Ok(());
    }
    let (wanted, free) = (DiskSize(wanted_bytes), DiskSize(room.free_bytes));
    Err(failure(format!("the restore and the running VMs need {wanted}, and {free} are free: make room on this host")))
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await.map_err(failure)?;
    done.map_err(|error| failure(format!("cannot use the files on this host: {error}")))
}
