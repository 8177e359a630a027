//! Answers the requests of a standby site.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ev_api::ApiError;
use ev_changes::{Offered, Part, SizedPath};
use ev_core::access::{Caller, Needs};
use ev_core::ids::{SnapshotId, VmId};
use ev_core::pool::{Author, Refusal, SnapshotPurpose, token_id};
use ev_core::sites::{self, Catalog, Described, Offer, OfferWanted, Report, SiteRefusal, SitesChange};
use ev_core::snapshots::Wanted;
use futures::future::join_all;
use tokio::io::DuplexStream;
use tokio::sync::Semaphore;

use super::{boot_files, change, failed, measure_on, refused};
use crate::between_sites::{Measured, read_message, write_message};
use crate::errors::lacking;
use crate::host::clock::unix_ms_now;
use crate::ops::{Call, resolve, snapshots};
use crate::remote;
use crate::stores::receiving;

/// A snapshot delays the guest's writes for a moment, so a token gets at most one of each VM in this time.
const SNAPSHOT_PAUSE_MS: u64 = 2_000;
/// Between two signs that an answer is being prepared, and between two checks of the reader's right.
const INTERVAL: Duration = Duration::from_secs(2);
/// A stream ends if its reader is silent for this time.
const SILENCE_MAX: Duration = Duration::from_secs(300);
const QUESTION_BYTES_MAX: usize = 64 << 10;
const BUFFER_BYTES: usize = 256 << 10;

/// The open streams of this host; one more is refused.
static STREAMS: Semaphore = Semaphore::const_new(64);
/// The answers that this host prepares at once. Others wait, so that the guests keep the processors and the storage.
static ANSWERS: Semaphore = Semaphore::const_new(2);

/// The last report of each standby site, with its time. Reports are too frequent for the pool state.
static HEARD: Mutex<BTreeMap<String, (u64, Arc<Report>)>> = Mutex::new(BTreeMap::new());

pub(super) fn heard(site: &str) -> Option<(u64, Arc<Report>)> {
    HEARD.lock().unwrap_or_else(PoisonError::into_inner).get(site).cloned()
}

/// The caller's name, while its token is valid.
fn site(call: &Call) -> Result<&str, ApiError> {
    let is_valid = |site: &str| {
        call.state().standby_site(site).is_ok_and(|known| call.by == Author::Token(token_id(&known.token_hash)))
    };
    match &call.caller {
        Caller::StandbySite(site) if is_valid(site) => Ok(site),
        _ => Err(lacking(Needs::StandbySite)),
    }
}

pub fn catalog(call: &Call) -> Result<Catalog, ApiError> {
    sites::catalog(&call.state(), site(call)?).map_err(refused)
}

pub async fn measure(call: &Call) -> Result<BTreeMap<VmId, Measured>, ApiError> {
    let state = &call.state();
    let asked = catalog(call)?.vms.into_keys().map(|id| async move {
        let record = &state.vms.get(&id)?.authority;
        let host = state.hosts().find(|host| record.holds_all_good(host.id) && call.member.is_online(host.id))?;
        Some((id, measure_on(call, host, id).await.ok()?))
    });
    Ok(join_all(asked).await.into_iter().flatten().collect())
}

pub async fn note(call: &Call, mut report: Report) -> Result<(), ApiError> {
    let (site, known) = (site(call)?.to_owned(), catalog(call)?.vms);
    report.vms.retain(|vm, _| known.contains_key(vm));
    if sites::report_is_news(call.state().standby_site(&site).map_err(refused)?, &report) {
        change(&call.unfinished(), SitesChange::Reported { site: site.clone(), report: report.clone() }).await?;
    }
    HEARD.lock().unwrap_or_else(PoisonError::into_inner).insert(site, (unix_ms_now(), Arc::new(report)));
    Ok(())
}

pub async fn offer(call: &Call, wanted: OfferWanted) -> Result<Offer, ApiError> {
    let (call, is_online) = (&call.unfinished(), |host| call.member.is_online(host));
    let plan = sites::plan_offer(&call.state(), site(call)?, &wanted, is_online).map_err(refused)?;
    let snapshot = if let Some(id) = plan.continues {
        id
    } else {
        wait_for_turn(call, wanted.vm).await?;
        // Windows would take a freeze for a full backup.
        let how = Wanted { no_freeze: true, ..Wanted::default() };
        snapshots::take_own(call, wanted.vm, (&plan.name, SnapshotPurpose::Standby), how).await?
    };
    let state = call.state();
    let vm = resolve::vm_by_id(&state, wanted.vm)?;
    if state.stance(vm.id) != plan.stance {
        return Err(refused(SiteRefusal::Overtaken(vm.name.clone())));
    }
    let (host, base) =
        sites::host_for(&state, snapshot, plan.base, is_online).ok_or_else(|| refused(Refusal::NoSuchSnapshot))?;
    let hardware = Described::of(&state, vm, &state.snapshots[&snapshot].config);
    Ok(Offer { snapshot, host, base, stance: plan.stance, hardware })
}

async fn wait_for_turn(call: &Call, vm: VmId) -> Result<(), ApiError> {
    let wait_ms = || {
        let state = call.state();
        let own = state.snapshots.values().filter(|one| one.vm == vm && one.purpose == SnapshotPurpose::Standby);
        own.map(|one| SNAPSHOT_PAUSE_MS.saturating_sub(unix_ms_now().abs_diff(one.unix_ms))).max().unwrap_or_default()
    };
    tokio::time::sleep(Duration::from_millis(wait_ms())).await;
    if wait_ms() == 0 { Ok(()) } else { Err(failed("another round of this VM has just begun")) }
}

fn snapshots_of(key: &str) -> Result<(SnapshotId, Option<SnapshotId>), ApiError> {
    let id = |text: &str| resolve::uuid(text).map(SnapshotId);
    key.split_once('.').map_or_else(|| Ok((id(key)?, None)), |(new, base)| Ok((id(new)?, Some(id(base)?))))
}

/// The API of the host that answers a stream, if the caller may read these snapshots.
pub fn host_of(call: &Call, key: &str) -> Result<SocketAddr, ApiError> {
    let (state, site, (id, base)) = (call.state(), site(call)?, snapshots_of(key)?);
    let vm_of = |id: SnapshotId, as_base: bool| sites::may_read(&state, site, id, as_base).map(|snapshot| snapshot.vm);
    let is_allowed = vm_of(id, false).is_some_and(|vm| base.is_none_or(|base| vm_of(base, true) == Some(vm)));
    let found = sites::host_for(&state, id, base, |host| call.member.is_online(host)).filter(|_| is_allowed);
    remote::api_of(
        found.and_then(|(host, _)| state.members.get(&host)).ok_or_else(|| refused(Refusal::NoSuchSnapshot))?,
    )
}

/// Waits until the token is revoked, or the snapshots are gone.
pub async fn has_lost_right(call: Call, key: String) {
    while host_of(&call, &key).is_ok() {
        tokio::time::sleep(INTERVAL).await;
    }
}

pub fn changes_here(call: &Call, key: &str) -> Result<DuplexStream, ApiError> {
    let (state, (id, base)) = (call.state(), snapshots_of(key)?);
    let place = STREAMS.try_acquire().map_err(|_| failed("too many rounds read from this host"))?;
    let snapshot = state.snapshots.get(&id).ok_or_else(|| refused(Refusal::NoSuchSnapshot))?;
    let home = call.app.vm_state(snapshot.vm);
    let mut bases = base.map(|base| receiving::files_of(&state, &home, base)).unwrap_or_default();
    let disks = receiving::files_of(&state, &home, id).into_iter();
    let mut offered: BTreeMap<Part, Offered> =
        disks.map(|(disk, file)| (Part::Disk(disk), Offered { file, base: bases.remove(&disk) })).collect();
    for (part, file) in boot_files(&snapshot.config) {
        let file =
            SizedPath { path: call.app.library.path(&file.blake3).map_err(failed)?, size_bytes: file.size_bytes };
        offered.insert(part, Offered { file, base: None });
    }
    let (outer, inner) = tokio::io::duplex(BUFFER_BYTES);
    tokio::spawn(async move {
        let Err(error) = answer_all(inner, Arc::new(offered)).await;
        tracing::debug!(%error, "the stream to a standby site has ended");
        drop(place);
    });
    Ok(outer)
}

async fn answer_all(
    mut stream: DuplexStream,
    offered: Arc<BTreeMap<Part, Offered>>,
) -> io::Result<std::convert::Infallible> {
    loop {
        let (question, offered) =
            (read_message(&mut stream, QUESTION_BYTES_MAX, SILENCE_MAX).await?, Arc::clone(&offered));
        let mut work = std::pin::pin!(async move {
            let turn = ANSWERS.acquire().await;
            tokio::task::spawn_blocking(move || (ev_changes::answer(&offered, &question), turn).0).await
        });
        let mut answer = Vec::new();
        while answer.is_empty() {
            answer = tokio::time::timeout(INTERVAL, &mut work).await.unwrap_or(Ok(answer))?;
            tokio::time::timeout(SILENCE_MAX, write_message(&mut stream, &answer)).await??;
        }
    }
}
