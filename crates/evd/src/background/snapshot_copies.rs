//! Fetches the copies of snapshots that this host lacks from a host that has them.
//!
//! ```text
//!   <vm>/fetching/ is filled and flushed ─► the pool state names this host ─► <vm>/snapshots/<id>/ ─► the AM reports it complete
//! ```
//! A copy that is interrupted begins again.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, SnapshotId};
use ev_core::pool::{Command, Snapshot, SnapshotChange};
use ev_storage::durable;
use ev_wire::am::{AmAnswer, AmCall};
use ev_wire::peer::{PeerRequest, PeerResponse};
use ev_wire::transport::PeerClient;
use rustix::fs::Advice;

use super::snapshots::remove;
use crate::app::App;
use crate::ops::vm::ask_am::ask_am;
use crate::pool::host_status::storage;
use crate::pool::member::Member;
use crate::stores::files;
use crate::vms::process::CALL_TIMEOUT;

/// Time between two checks for lacking copies.
const INTERVAL: Duration = Duration::from_secs(2);
/// Pause after a copy has failed, for each failure in a row, and at most.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(600);
/// From this number of failures in a row on, people are told why.
const FAILURES_WORTH_TELLING: u32 = 3;
const PART_TIMEOUT: Duration = Duration::from_secs(30);
/// Data is flushed after this amount, so that the flushes of guests do not wait for much of it.
const FLUSHED_BYTES: u64 = 16 << 20;

/// The attempts at one snapshot that have failed in a row.
struct Failed {
    times: u32,
    at: Instant,
    why: String,
}

/// Runs until the task is ended.
pub async fn fetch_lacking(app: Arc<App>, member: Arc<Member>) {
    // Its own connections: leases and votes must not wait behind the data.
    let fetcher = Fetcher { peers: PeerClient::new(&member.identity), app, member };
    let (member, mut failed) = (&fetcher.member, BTreeMap::<SnapshotId, Failed>::new());
    let mut is_swept = false;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let state = member.state();
        if !member.node.is_up_to_date() || state.is_at_rest(member.host) {
            continue;
        }
        if !std::mem::replace(&mut is_swept, true) {
            let folders: Vec<PathBuf> = state.vms_on(member.host).map(|vm| fetcher.folder(vm.id)).collect();
            // The next copy for that VM removes what is left.
            let _ = blocking(move || folders.iter().try_for_each(|folder| durable::remove_all(folder))).await;
        }
        let lacking: BTreeMap<SnapshotId, &Snapshot> = state.snapshots_lacking_on(member.host).collect();
        failed.retain(|id, _| lacking.contains_key(id));
        for (id, snapshot) in lacking {
            let waits = |known: &Failed| known.at.elapsed() < (RETRY_PAUSE * known.times).min(RETRY_PAUSE_MAX);
            // The alert about a host that is down says enough.
            let source = snapshot.hosts.iter().copied().find(|host| member.is_online(*host));
            let Some(source) = source.filter(|_| !failed.get(&id).is_some_and(waits)) else { continue };
            let times = failed.remove(&id).map_or(0, |known| known.times) + 1;
            if let Err(error) = fetcher.fetch(id, snapshot, source).await {
                let vm = state.vms.get(&snapshot.vm).map_or("", |vm| vm.name.as_str());
                let why = format!("snapshot {} of {vm}: {error:#}", snapshot.name);
                tracing::warn!(why, "could not fetch the copy of a snapshot; will retry");
                failed.insert(id, Failed { times, at: Instant::now(), why });
            }
        }
        let lasting = failed.values().find(|known| known.times >= FAILURES_WORTH_TELLING);
        member.found().snapshot_copies = lasting.map(|known| known.why.clone());
    }
}

struct Fetcher {
    app: Arc<App>,
    member: Arc<Member>,
    peers: PeerClient,
}

impl Fetcher {
    fn folder(&self, vm: ev_core::ids::VmId) -> PathBuf {
        self.app.vm_state(vm).join("fetching")
    }

    async fn fetch(&self, id: SnapshotId, snapshot: &Snapshot, source: HostId) -> anyhow::Result<()> {
        if let Ok(AmAnswer::Status(report)) = ask_am(&self.app, snapshot.vm, &AmCall::Status, CALL_TIMEOUT).await {
            // It would never report the copy, which would then be taken for lost.
            ensure!(
                report.features >= FeatureLevel::FETCHED_SNAPSHOTS,
                "its Availability Manager is older than Evenkeel: end the process ev-am --config …/{}/am.json on this host. The guest \
                 keeps running",
                snapshot.vm
            );
        }
        let (app, folder) = (Arc::clone(&self.app), self.folder(snapshot.vm));
        let (new, left) = (folder.clone(), folder.clone());
        blocking(move || {
            app.storage.check().map_err(io::Error::other)?;
            durable::remove_all(&new).and_then(|()| fs::create_dir(&new))
        })
        .await?;
        let fetched = self.fill_and_place(id, snapshot, source, folder).await;
        fetched.and(blocking(move || durable::remove_all(&left)).await)
    }

    async fn fill_and_place(
        &self,
        id: SnapshotId,
        snapshot: &Snapshot,
        source: HostId,
        folder: PathBuf,
    ) -> anyhow::Result<()> {
        for (place, disk) in snapshot.config.all_disks() {
            self.fetch_disk((id, place), disk.size_bytes, source, files::replica(&folder, place)).await?;
        }
        let change = SnapshotChange::Fetched { host: self.member.host };
        self.member.propose(Command::Snapshot { id, change }).await.map_err(|error| anyhow::anyhow!(error.message))?;
        // A damaged copy can be in the way. The new one is whole.
        remove(&self.app, snapshot.vm, id, true).await?;
        let (vm, member) = (self.app.vm_state(snapshot.vm), Arc::clone(&self.member));
        blocking(move || {
            let place = files::snapshot(&vm, id);
            fs::create_dir_all(files::snapshots(&vm))?;
            durable::sync_folder(&folder)?;
            fs::rename(&folder, &place)?;
            place.ancestors().skip(1).take(2).try_for_each(durable::sync_folder)?;
            // Somebody has deleted it meanwhile, and this host may have removed its files already.
            let is_deleted = !member.state().snapshots.get(&id).is_some_and(Snapshot::is_listed);
            if is_deleted { durable::remove_all(&place) } else { Ok(()) }
        })
        .await?;
        tracing::info!(snapshot = snapshot.name, "fetched the copy of a snapshot");
        Ok(())
    }

    async fn fetch_disk(
        &self,
        (snapshot, place): (SnapshotId, usize),
        size_bytes: u64,
        source: HostId,
        path: PathBuf,
    ) -> anyhow::Result<()> {
        let made = path.clone();
        let file = Arc::new(
            blocking(move || File::create_new(made).and_then(|file| file.set_len(size_bytes).map(|()| file))).await?,
        );
        let (mut addresses, mut next, mut written) = (self.addresses_of(source), 0, 0_u64);
        loop {
            let (begun, state) = (Instant::now(), self.member.state());
            ensure!(
                state.snapshots_lacking_on(self.member.host).any(|(id, _)| id == snapshot),
                "it is no longer needed"
            );
            let request = PeerRequest::SnapshotRead { snapshot, place, offset: next };
            let (offset, data, taken_bytes) = match self.ask(source, &mut addresses, request).await? {
                PeerResponse::SnapshotPart { offset, data, taken_bytes } => (offset, data, taken_bytes),
                PeerResponse::Failed(why) => bail!("{}: {why}", state.member_name(source)),
                _ => bail!("{} gave an unexpected answer", state.member_name(source)),
            };
            let (file, bytes) = (Arc::clone(&file), u64::try_from(data.len())?);
            if bytes == 0 {
                return blocking(move || flush(&file)).await;
            }
            ensure!(offset >= next && offset.saturating_add(bytes) <= size_bytes, "a part lies outside of the disk");
            let (is_due, path) = ((written + bytes) / FLUSHED_BYTES > written / FLUSHED_BYTES, path.clone());
            blocking(move || {
                check_room(&path, taken_bytes.saturating_sub(written))?;
                if data.iter().any(|byte| *byte != 0) {
                    file.write_all_at(&data, offset)?;
                }
                if is_due { flush(&file) } else { Ok(()) }
            })
            .await?;
            (next, written) = (offset + bytes, written + bytes);
            let least_us = (bytes * 1_000_000).checked_div(state.settings.copy_rate_limit_bytes).unwrap_or_default();
            tokio::time::sleep(Duration::from_micros(least_us).saturating_sub(begun.elapsed())).await;
        }
    }

    /// The last one is the best: the private links come after the management network.
    fn addresses_of(&self, host: HostId) -> Vec<SocketAddr> {
        self.member.state().members.get(&host).map(ev_pool::membership::addresses).unwrap_or_default()
    }

    /// An address that fails is not used again for this disk.
    async fn ask(
        &self,
        host: HostId,
        addresses: &mut Vec<SocketAddr>,
        request: PeerRequest,
    ) -> anyhow::Result<PeerResponse> {
        while let Some(address) = addresses.last() {
            match self.peers.call(*address, Some(host), request.clone(), PART_TIMEOUT).await {
                Ok(answer) => return Ok(answer),
                Err(error) => tracing::debug!(%error, "a part of a snapshot did not arrive on this path"),
            }
            addresses.pop();
        }
        bail!("{} does not answer on any network", self.member.state().member_name(host))
    }
}

/// A copy must not bring the storage near its reserve, which is for running VMs.
fn check_room(path: &Path, needed_bytes: u64) -> io::Result<()> {
    let is_short =
        storage(path).is_some_and(|room| room.free_bytes < needed_bytes.saturating_add(2 * room.reserve_bytes()));
    if is_short { Err(io::Error::other("the storage of this host has no room for it")) } else { Ok(()) }
}

/// The guests need the memory that the data takes in the page cache.
fn flush(file: &File) -> io::Result<()> {
    file.sync_all()?;
    Ok(rustix::fs::fadvise(file, 0, None, Advice::DontNeed)?)
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> anyhow::Result<T> {
    tokio::task::spawn_blocking(work).await?.context("cannot write the copy")
}
