//! The VM's disks on this host: made once, opened, told their role by the record, and handed their links.

mod change;
mod cloud_init;
mod grow;
mod missing;
mod prepared;
mod restore;
mod unlinked;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ev_core::authority::{Authority, AuthorityChange};
use ev_core::ids::{DiskId, Generation, HostId};
use ev_core::report::{DiskReport, ReplicaState};
use ev_core::vm::{DiskConfig, FIRMWARE_DISK_PLACE, Vm, VmConfig};
use ev_mirror::{Disk, DiskEvent, DiskRole, DiskSpec, Gate, LinkStream, LinkTls, PutBack, Reverted};
use ev_vm::QemuUser;
use ev_wire::am::AmConfig;

use crate::config;
use crate::links::Stream;
use crate::location::Location;
use crate::set_back::{self, NotAdmitted};
use crate::storage::{self, Retries, Trial};

pub use change::Made;

/// Longest wait for the flush after a guest's end, of which a lost partner takes some seconds. Longer: the end counts as
/// unclean, and the next start copies what the write-intent log names.
pub const FLUSH_TIME_MAX: Duration = Duration::from_secs(20);

/// All disks, by their place in the VM's configuration.
pub struct Disks {
    /// For disks that the VM gets later.
    config: AmConfig,
    host: HostId,
    slots: Vec<Slot>,
    gate: Arc<Gate>,
    events: SyncSender<DiskEvent>,
    qemu_user: QemuUser,
    /// The history that the disks began when they last got the content of a snapshot.
    restored: Generation,
    prepared: prepared::Prepared,
    /// Removed disks whose files this process has deleted, or is deleting.
    deleted: BTreeSet<DiskId>,
    /// Threads that delete the files of disks at these places. They do so by name, so no new disk gets these names meanwhile.
    deleting: Vec<(BTreeSet<usize>, JoinHandle<()>)>,
}

struct Slot {
    place: usize,
    /// The running guest has it.
    is_in_guest: bool,
    location: Location,
    spec: DiskSpec,
    state: State,
    /// The AM has tried to open the replica since its storage became available. Before that, nobody knows whether the replica is lost.
    is_tried: bool,
    retries: Retries,
    trial: Trial,
    /// While it is there, a person's file or device is known to have nothing but this replica.
    witness: Option<witness::Witness>,
    opened: Option<unlinked::OpenedFile>,
}

enum State {
    Open(Arc<Disk>),
    /// The replica failed, and its storage works again. A separate thread closes the old disk, because storage that
    /// hangs can delay this. Then the AM opens the disk again.
    Closing(JoinHandle<()>),
    /// The disk is closed, and a thread restores its replica from a snapshot. Then the AM opens the disk again.
    Restoring(JoinHandle<()>),
    /// It can't be used; why, in words.
    Broken {
        fault: Fault,
        why: String,
    },
}

/// What is wrong with a disk that can't be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// There is no replica or metadata, or what there is can't be used.
    Lost,
    /// Something around it, such as a missing right: the replica may be in order.
    Around,
}

impl Disks {
    /// Opens what there is; [`Self::act`] makes what is missing.
    pub fn open(config: &AmConfig, vm: &Vm, gate: &Arc<Gate>, events: SyncSender<DiskEvent>) -> Self {
        let slots = vm.config.all_disks().map(|(place, disk)| Slot::new(config, place, disk)).collect();
        let mut disks = Self {
            config: config.clone(),
            host: config.host,
            slots,
            gate: Arc::clone(gate),
            events,
            qemu_user: config::qemu_user(config),
            restored: restore::read(config),
            prepared: prepared::Prepared::default(),
            deleted: BTreeSet::new(),
            deleting: Vec::new(),
        };
        disks.open_closed();
        disks
    }

    /// Tries to open each disk that is not open and has metadata.
    fn open_closed(&mut self) {
        let admitted = self.admit_closed();
        for slot in &mut self.slots {
            if let State::Broken { why: old, .. } = &slot.state
                && let Some(admitted) = admitted.get(slot.location.folder())
                && slot.can_be_opened(&self.config)
            {
                let state = match admitted {
                    Ok(()) => open_one(&slot.spec, &self.gate, &self.events, &self.qemu_user),
                    Err(why) => State::Broken { fault: Fault::Around, why: why.to_string() },
                };
                if let State::Broken { why, .. } = &state
                    && why != old
                {
                    tracing::error!(disk = %slot.spec.disk, error = why, "the replica on this host can't be used");
                }
                slot.opened = unlinked::OpenedFile::of(&slot.spec, &state);
                slot.witness = witness::Witness::of(&slot.spec, &state).or(slot.witness.take());
                (slot.state, slot.is_tried) = (state, true);
            }
        }
    }

    /// Whether the replicas that can be opened may be: for each folder that they lie in.
    fn admit_closed(&self) -> BTreeMap<PathBuf, Result<(), NotAdmitted>> {
        // Disks that were removed can be restored.
        let removed = self.removed();
        let mut folders: BTreeMap<&Path, Vec<&Slot>> = BTreeMap::new();
        for slot in self.slots.iter().chain(&removed).filter(|slot| slot.can_be_opened(&self.config)) {
            folders.entry(slot.location.folder()).or_default().push(slot);
        }
        let admit = |(folder, slots): (&Path, Vec<&Slot>)| {
            let wanted = slots.first().and_then(|slot| slot.location.wanted_mark(&self.config));
            let specs: Vec<&DiskSpec> = slots.iter().map(|slot| &slot.spec).collect();
            (folder.to_owned(), set_back::prepare(folder, wanted.as_deref(), &specs))
        };
        folders.into_iter().map(admit).collect()
    }

    /// Begins to close each disk whose replica failed and whose storage works again. A guest's I/O waits from then until
    /// [`Self::reopen_closed`], as it does for a new AM.
    pub fn close_failed(&mut self, now: Instant, record: &Authority) {
        for slot in &mut self.slots {
            let State::Open(disk) = &slot.state else { continue };
            // The reopened replica would not know that it lacks writes. First a record must say so.
            if record.good.get(&slot.spec.disk).is_some_and(|good| good.contains(&self.host) && good.len() > 1) {
                continue;
            }
            let report = disk.report();
            // One that was left because its storage was full is of no use before there is room.
            let failed = report.local == ReplicaState::Failed && report.missing_room.is_none();
            // A flush that is still under way holds on to the disk: next time. So does storage that has not answered everything.
            if !failed || disk.waits_for_storage() || !slot.retries.is_due(now) || Arc::strong_count(disk) > 1 {
                continue;
            }
            if slot.location.away(&self.config).is_some() {
                continue;
            }
            match slot.trial.outcome(slot.location.probe()) {
                Some(Ok(())) => {}
                Some(Err(error)) => {
                    tracing::debug!(disk = %slot.spec.disk, %error, "the storage of this replica still fails");
                    continue;
                }
                None => continue,
            }
            slot.retries.tried(now);
            tracing::info!(disk = %slot.spec.disk, "the storage of the failed replica works again: opening it anew");
            slot.close();
        }
    }

    /// Whether [`Self::close_failed`] has something new to look at.
    pub fn storage_was_tried(&self) -> bool {
        self.slots.iter().any(|slot| slot.trial.is_over())
    }

    /// Opens closed disks again, and returns their IDs. The caller must call [`Self::act`] afterwards.
    pub fn reopen_closed(&mut self) -> Vec<DiskId> {
        let mut reopened = Vec::new();
        for slot in &mut self.slots {
            if let State::Closing(thread) | State::Restoring(thread) = &slot.state
                && thread.is_finished()
            {
                slot.state = State::Broken { fault: Fault::Lost, why: "it is being opened anew".into() };
                reopened.push(slot.spec.disk);
            }
        }
        if !reopened.is_empty() {
            self.open_closed();
        }
        reopened
    }

    /// Brings back the older state of each replica that the record does not call good; when the oldest was kept. Each one that
    /// could be brought back has an older state from then on, which only a record can make good.
    pub async fn revert(&mut self, record: &Authority) -> Result<Option<u64>, String> {
        let host = self.host;
        let lacks = |slot: &&mut Slot| record.good.get(&slot.spec.disk).is_none_or(|good| !good.contains(&host));
        let mut oldest: Option<u64> = None;
        let mut failed = Ok(());
        self.check_unused()?;
        self.check_not_restored()?;
        for slot in self.slots.iter_mut().filter(lacks) {
            let why = "its older state is being brought back".to_owned();
            let open = std::mem::replace(&mut slot.state, State::Broken { fault: Fault::Around, why });
            let spec = slot.spec.clone();
            let work = tokio::task::spawn_blocking(move || {
                // Closes the files.
                drop(open);
                Disk::revert(&spec)
            });
            match work.await.map_err(|error| error.to_string()).and_then(|done| done.map_err(|error| error.to_string()))
            {
                Ok(Reverted::BeforeCopy { kept_at_unix_s }) => {
                    oldest = Some(oldest.map_or(kept_at_unix_s, |other| other.min(kept_at_unix_s)));
                }
                Ok(Reverted::AsItLay) => {}
                Err(why) => failed = Err(format!("disk {}: {why}", slot.spec.disk)),
            }
        }
        self.open_closed();
        failed.map(|()| oldest)
    }

    /// Whether all disks can be closed at once.
    fn check_unused(&self) -> Result<(), String> {
        let is_busy = |slot: &Slot| match &slot.state {
            State::Open(disk) => Arc::strong_count(disk) > 1,
            State::Closing(_) | State::Restoring(_) => true,
            State::Broken { .. } => false,
        };
        if self.slots.iter().any(is_busy) {
            return Err("the disks are being flushed or closed: try again in a few seconds".to_owned());
        }
        Ok(())
    }

    /// Makes every disk act by this record; answers with the changes of the record that are needed first.
    pub fn act(&mut self, vm: &Vm) -> Vec<AuthorityChange> {
        if self.are_going_back(vm) {
            return Vec::new();
        }
        self.have_gone_back();
        self.reopen_restored();
        // The restore has ended without them, for example while this host was cut off.
        if vm.authority.power != ev_core::authority::Power::Off && self.prepared.may_have_files() {
            self.discard_prepared();
        }
        let mut wishes = Vec::new();
        self.follow(vm);
        let has_lost_disk = missing::has_lost_disk(&self.slots, &vm.authority, self.host);
        self.note_finished_deletions();
        let is_free = |slot: &&mut Slot| !self.deleting.iter().any(|(places, _)| places.contains(&slot.place));
        for slot in self.slots.iter_mut().filter(is_free) {
            if let State::Broken { fault: Fault::Lost, why } = &mut slot.state {
                match slot.location.away(&self.config) {
                    Some(away) => (*why, slot.is_tried) = (away, false),
                    // The storage of this disk is available again. The code below opens the disk.
                    None if !slot.is_tried && slot.spec.metadata.exists() => {}
                    None => wishes.extend(missing::repair(slot, vm, &self.config, has_lost_disk)),
                }
            }
        }
        self.open_closed();
        for slot in &self.slots {
            let State::Open(disk) = &slot.state else { continue };
            let (role, clean) = role(vm, slot.spec.disk, self.host);
            if let Err(error) = disk.role(vm.authority.generation, role, clean) {
                tracing::error!(disk = %slot.spec.disk, %error, "the disk takes no orders");
            }
        }
        wishes
    }

    /// Hands a connected stream to its disk.
    pub fn link(&self, disk: DiskId, stream: Stream, peer: HostId) {
        let Some(open) = self.slots.iter().find(|slot| slot.spec.disk == disk).and_then(Slot::disk) else { return };
        let result = hand_over(open, stream, peer);
        if let Err(error) = result {
            tracing::warn!(%disk, %error, "a stream to the partner was not taken by its disk");
        }
    }

    /// Whether writes of a disk here wait for room.
    pub fn writes_wait_for_room(&self) -> bool {
        self.slots.iter().filter_map(|slot| slot.report().missing_room).any(|missing| missing.writes_wait)
    }

    pub fn reports(&self) -> Vec<DiskReport> {
        self.slots.iter().map(Slot::report).collect()
    }

    /// The guest's disks in service, for as long as they are.
    pub fn handles(&self) -> Vec<(DiskId, Weak<Disk>)> {
        let of_guest = self.slots.iter().filter(|slot| slot.is_in_guest);
        of_guest.map(|slot| (slot.spec.disk, slot.disk().map_or_else(Weak::new, Arc::downgrade))).collect()
    }

    /// The number of a disk of the guest that is not in step on both hosts.
    pub fn out_of_step(&self) -> Option<usize> {
        let is_in_step = |slot: &&Slot| {
            let report = slot.report();
            report.local == ReplicaState::Online && report.partner == Some(ReplicaState::Online)
        };
        self.slots.iter().filter(|slot| slot.is_in_guest).find(|slot| !is_in_step(slot)).map(|slot| slot.place)
    }

    /// Whether no disk has had anything to do for a while.
    pub fn are_at_rest(&self) -> bool {
        self.slots.iter().all(|slot| slot.disk().is_some_and(|disk| disk.is_at_rest()))
    }

    pub fn ids(&self) -> Vec<DiskId> {
        self.slots.iter().map(|slot| slot.spec.disk).collect()
    }

    /// All disks, if all can be used.
    pub fn all_open(&self) -> Option<Vec<Arc<Disk>>> {
        self.slots.iter().map(|slot| slot.disk().map(Arc::clone)).collect()
    }

    /// The file with the variables of UEFI, if the VM has them on a disk.
    pub fn firmware_replica(&self) -> Option<PathBuf> {
        self.slots.iter().find(|slot| slot.place == FIRMWARE_DISK_PLACE).map(|slot| slot.spec.replica.clone())
    }

    /// The open disks that the guest gets at its next start.
    pub fn of_next_start(&self) -> Vec<Arc<Disk>> {
        self.slots.iter().filter(|slot| !slot.is_in_guest).filter_map(|slot| slot.disk().map(Arc::clone)).collect()
    }

    /// Compares both replicas of each disk, and changes neither.
    pub fn verify(&self, bytes_per_s: Option<u64>) -> Result<(), ev_mirror::CommandError> {
        self.slots.iter().filter_map(Slot::disk).try_for_each(|disk| disk.verify(None, bytes_per_s))
    }

    /// Compares both replicas of one disk or all disks, and takes the blocks of `right` where they differ.
    pub fn repair(&self, disk: Option<DiskId>, right: HostId) -> Result<(), ev_mirror::CommandError> {
        let meant = self.slots.iter().filter(|slot| disk.is_none_or(|disk| disk == slot.spec.disk));
        meant.filter_map(Slot::disk).try_for_each(|disk| disk.verify(Some(right), None))
    }

    /// Puts back what repairs have replaced on this host. Blocks, so it is done on a thread of its own.
    pub fn put_back(&self) -> impl FnOnce() -> Result<PutBack, String> + Send + 'static {
        let disks: Vec<_> =
            self.slots.iter().filter_map(|slot| Some((slot.spec.disk, Arc::clone(slot.disk()?)))).collect();
        move || {
            let mut sum = PutBack { restored_bytes: 0, left_bytes: 0 };
            let kept: Vec<_> = disks.iter().filter(|(_, disk)| disk.report().replaced_bytes > 0).collect();
            if kept.is_empty() {
                return Err(
                    "no repair has replaced blocks of this VM on this host, or the file that kept them was removed"
                        .into(),
                );
            }
            for (id, disk) in kept {
                let done = disk.put_back().map_err(|error| format!("disk {id}: {error}"))?;
                sum.restored_bytes += done.restored_bytes;
                sum.left_bytes += done.left_bytes;
            }
            Ok(sum)
        }
    }

    pub fn set_storage_timeout(&mut self, timeout: Duration) {
        for slot in &mut self.slots {
            slot.spec.storage_timeout = timeout;
            if let Some(Err(error)) = slot.disk().map(|disk| disk.set_storage_timeout(timeout)) {
                tracing::error!(%error, "the disk takes no orders");
            }
        }
    }

    pub fn set_copy_rate_limit(&mut self, bytes_per_second: Option<u64>) {
        self.config.copy_rate_limit = bytes_per_second;
        for disk in self.slots.iter().filter_map(Slot::disk) {
            if let Err(error) = disk.set_copy_rate_limit(bytes_per_second) {
                tracing::error!(%error, "the disk takes no orders");
            }
        }
    }
}

impl Slot {
    fn new(config: &AmConfig, place: usize, disk: &DiskConfig) -> Self {
        let location = Location::of(config, disk);
        let spec = location.spec(config, place, disk);
        let state = State::Broken { fault: Fault::Lost, why: "there is no replica here yet".into() };
        let is_in_guest = disk.presence.is_now();
        let (retries, trial) = (Retries::default(), Trial::default());
        Self { place, is_in_guest, location, spec, state, is_tried: false, retries, trial, witness: None, opened: None }
    }

    /// The storage can be mounted elsewhere by now. A replica that is open stays as it is.
    fn follow(&mut self, config: &AmConfig, disk: &DiskConfig) {
        self.is_in_guest = disk.presence.is_now();
        self.follow_size(disk.size_bytes);
        let location = Location::of(config, disk);
        if location == self.location || !matches!(self.state, State::Broken { .. }) {
            return;
        }
        let DiskSpec { copy_rate_limit, storage_timeout, .. } = self.spec;
        self.spec = DiskSpec { copy_rate_limit, storage_timeout, ..location.spec(config, self.place, disk) };
        (self.location, self.witness) = (location, None);
    }

    /// Whether there is a closed replica. On a storage that is away, files are those of another one.
    fn can_be_opened(&self, config: &AmConfig) -> bool {
        matches!(self.state, State::Broken { .. })
            && self.spec.metadata.exists()
            && self.location.away(config).is_none()
    }

    fn disk(&self) -> Option<&Arc<Disk>> {
        match &self.state {
            State::Open(disk) => Some(disk),
            State::Closing(_) | State::Restoring(_) | State::Broken { .. } => None,
        }
    }

    /// Gives the disk to a thread that drops it.
    fn close(&mut self) {
        let why = "it is being closed, to be opened anew: its storage works again".to_owned();
        let closing = State::Broken { fault: Fault::Around, why };
        let State::Open(disk) = std::mem::replace(&mut self.state, closing) else { return };
        self.is_tried = false;
        self.witness.iter_mut().for_each(witness::Witness::release);
        match std::thread::Builder::new().name("close".to_owned()).spawn(move || drop(disk)) {
            Ok(thread) => self.state = State::Closing(thread),
            // The disk was dropped with the thread's body.
            Err(error) => {
                tracing::error!(disk = %self.spec.disk, %error, "no thread to close the disk: check the limits on threads");
            }
        }
    }

    fn report(&self) -> DiskReport {
        match &self.state {
            State::Open(disk) => disk.report(),
            State::Closing(_) => self.failed("the failed replica is being closed, to be opened anew"),
            State::Restoring(_) => DiskReport::new(self.spec.disk, ReplicaState::Copying),
            State::Broken { why, .. } => self.failed(why),
        }
    }

    fn failed(&self, why: &str) -> DiskReport {
        DiskReport { trouble: Some(why.to_owned()), ..DiskReport::new(self.spec.disk, ReplicaState::Failed) }
    }
}

/// What a disk does under the record.
///
/// A start after an unclean end leaves only the starter's replica good, so a good partner means that the start was
/// clean. With no other good replica "unclean" is always right: it only makes the later copy look at a little more.
fn role(vm: &Vm, disk: DiskId, host: HostId) -> (DiskRole, bool) {
    let record = &vm.authority;
    let good = record.good.get(&disk).cloned().unwrap_or_default();
    match record.active {
        Some(active) if active == host => {
            let partner = vm.hosts.iter().copied().find(|other| *other != host);
            let clean = good.len() > 1;
            (DiskRole::Coordinator { partner, good }, clean)
        }
        Some(coordinator) if vm.hosts.contains(&host) => (DiskRole::Replica { coordinator }, true),
        Some(_) | None => (DiskRole::Idle, true),
    }
}

fn open_one(spec: &DiskSpec, gate: &Arc<Gate>, events: &SyncSender<DiskEvent>, qemu_user: &QemuUser) -> State {
    let disk = match Disk::open(spec.clone(), Arc::clone(gate), events.clone()) {
        Ok(disk) => disk,
        Err(error) => {
            return State::Broken { fault: storage::fault_of(&error), why: error.to_string() };
        }
    };
    if let Some(socket) = &spec.nbd_socket
        && let Err(error) = ev_vm::guest::allow_connect(socket, qemu_user)
    {
        return State::Broken { fault: Fault::Around, why: error.to_string() };
    }
    State::Open(Arc::new(disk))
}

#[derive(Debug, thiserror::Error)]
enum HandOverError {
    #[error("the socket can't be handed over: {0}")]
    Socket(#[from] std::io::Error),
    #[error(transparent)]
    Command(#[from] ev_mirror::CommandError),
}

fn hand_over(disk: &Disk, stream: Stream, peer: HostId) -> Result<(), HandOverError> {
    let (tcp, tls) = match stream {
        Stream::Client(stream) => {
            let (tcp, tls) = stream.into_inner();
            (tcp, LinkTls::Client(Box::new(tls)))
        }
        Stream::Server(stream) => {
            let (tcp, tls) = stream.into_inner();
            (tcp, LinkTls::Server(Box::new(tls)))
        }
    };
    disk.link(LinkStream { socket: tcp.into_std()?, tls, peer })?;
    Ok(())
}

/// Flushes all disks on all good replicas; waits for the disks' threads, so it is not for an asynchronous task.
#[must_use]
pub fn flush_all(disks: &[Arc<Disk>]) -> bool {
    let flush = |disk: &Arc<Disk>| {
        disk.flush().inspect_err(|error| tracing::warn!(%error, "a disk was not flushed after the guest's end"))
    };
    disks.iter().map(flush).filter(Result::is_err).count() == 0
}

/// Troubles that the disks told, for people: the last one of each.
#[derive(Debug, Default)]
pub struct Troubles(BTreeMap<DiskId, String>);

impl Troubles {
    pub fn note(&mut self, disk: DiskId, text: String) {
        self.0.insert(disk, text);
    }

    pub fn forget(&mut self, disk: DiskId) {
        self.0.remove(&disk);
    }

    /// For people, who know the disks of a VM by their numbers.
    pub fn list(&self, config: &VmConfig) -> impl Iterator<Item = String> {
        self.0.iter().map(|(disk, text)| match config.place_of(*disk) {
            Some(FIRMWARE_DISK_PLACE) => format!("the disk with its UEFI variables: {text}"),
            Some(number) => format!("disk {number}: {text}"),
            None => format!("disk {disk}: {text}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::mpsc::sync_channel;

    use ev_core::ids::{MemberId, StorageId};
    use ev_core::replica_place::{ReplicaPlace, StorageFolder};
    use ev_mirror::Initial;
    use ev_storage::folder;
    use uuid::Uuid;

    use super::*;
    use crate::config::tests::sample;

    #[test]
    fn a_replica_whose_storage_is_mounted_late_is_opened_and_not_put_aside() {
        let outer = tempfile::tempdir().unwrap();
        let [fast, unmounted, run] = ["fast", "unmounted", "run/web01"].map(|name| outer.path().join(name));
        let storage = StorageFolder { id: StorageId(Uuid::from_u128(1)), path: fast.display().to_string() };
        for path in [&run, &folder::vms(&storage)] {
            fs::create_dir_all(path).unwrap();
        }
        fs::write(folder::identity_file(&fast), serde_json::to_vec(&storage.id).unwrap()).unwrap();
        let mut config = AmConfig { state_dir: outer.path().join("state"), run_dir: run, ..sample() };
        let mut disk = DiskConfig::new(0, DiskId(Uuid::from_u128(2)), 1 << 20);
        disk.storages.insert(config.host, ReplicaPlace::Storage(storage));
        let slot = Slot::new(&config, 0, &disk);
        slot.location.prepare(&config).unwrap();
        Disk::create(&slot.spec, Initial::Target).unwrap();
        config.vm.authority.generation = Generation(5);
        config.vm.authority.good.insert(disk.id, BTreeSet::from([MemberId(2)]));
        config.vm.config.disks.push(disk);

        fs::rename(&fast, &unmounted).unwrap();
        fs::create_dir(&fast).unwrap();
        let (events, _received) = sync_channel(1_000);
        let mut disks = Disks::open(&config, &config.vm, &Arc::new(Gate::new()), events);
        disks.act(&config.vm);
        assert_eq!(fs::read_dir(&fast).unwrap().count(), 0);
        fs::remove_dir(&fast).and_then(|()| fs::rename(&unmounted, &fast)).unwrap();
        disks.act(&config.vm);
        let names = fs::read_dir(slot.location.folder()).unwrap().map(|entry| entry.unwrap().file_name());
        let aside: Vec<_> = names.filter(|name| name.to_string_lossy().contains(".lost")).collect();
        assert!(aside.is_empty(), "{aside:?}");
    }
}
