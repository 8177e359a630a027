//! Does the steps of the return to a snapshot that need hosts. `ev_core::backup_jobs` decides their order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::{Generation, HostId, SnapshotId, VmId};
use ev_core::jobs::{Look, snapshot_taken};
use ev_core::pool::{Member as PoolMember, Snapshot, SnapshotPurpose, SnapshotStanding};
use ev_core::snapshots::Wanted;
use futures::future::join_all;

use super::check;
use super::take::take_now;
use crate::between_hosts::{Prepare, PrepareRestoreHere, Restore, RestoreSnapshotHere, RevertVmHere};
use crate::errors::internal;
use crate::ops::{Call, resolve};
use crate::remote;

/// Longest wait for a host that only looks at its disks, or removes files.
const ASK_TIMEOUT: Duration = Duration::from_secs(20);
/// Where files can't share blocks, the disks are copied.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Time between two checks of the snapshot of the present state.
const LOOK: Duration = Duration::from_millis(200);
/// A host that is silent for so long is not waited for.
const SILENT_MAX: Duration = Duration::from_secs(30);
/// A copy that has not grown for so long is not waited for, though its host answers: the storage there can be away. Until the job is over, the host
/// can't leave service.
const STALLED_MAX: Duration = Duration::from_secs(600);

/// How long the copies of a snapshot are waited for.
struct Patience {
    heard: Instant,
    grown: Instant,
    done_bytes: u64,
}

impl Patience {
    fn new(now: Instant) -> Self {
        Self { heard: now, grown: now, done_bytes: 0 }
    }

    /// `answers`: a host that has not completed its copy answers. `done_bytes`: of all copies.
    fn is_over(&mut self, now: Instant, answers: bool, done_bytes: u64) -> bool {
        if answers {
            self.heard = now;
        }
        if self.done_bytes != done_bytes {
            (self.grown, self.done_bytes) = (now, done_bytes);
        }
        now.duration_since(self.heard) >= SILENT_MAX || now.duration_since(self.grown) >= STALLED_MAX
    }
}

/// The result of each host.
pub type OfHosts = BTreeMap<HostId, Result<(), ApiError>>;

/// Checks that one of these hosts can read its copy of the snapshot.
pub async fn check_copy(call: &Call, id: SnapshotId, hosts: &BTreeSet<HostId>) -> Result<(), ApiError> {
    let state = call.state();
    let hosts: Vec<&PoolMember> = state.hosts().filter(|host| hosts.contains(&host.id)).collect();
    within(RESTORE_TIMEOUT, check::on_hosts(call, &state, id, &hosts)).await
}

async fn within(limit: Duration, work: impl Future<Output = Result<(), ApiError>>) -> Result<(), ApiError> {
    tokio::time::timeout(limit, work).await.map_err(|error| internal("waiting for the host", &error))?
}

/// Takes a snapshot, and waits until the hosts have completed it. An earlier pool master may have taken it already.
pub async fn keep_present(call: &Call, vm: VmId, name: &str) -> Result<(), ApiError> {
    let known = call.state().snapshot_named(vm, name).map(|(_, known)| known.standing);
    if known != Some(SnapshotStanding::Taken) {
        take_now(call, vm, (name, SnapshotPurpose::Person), Wanted::default(), None).await?;
    }
    completed(call, vm, name, "the present state").await
}

/// Waits until the hosts that answer have completed a snapshot. Messages call it `what`.
///
/// # Errors
/// No host completes it.
pub async fn completed(call: &Call, vm: VmId, name: &str, what: &str) -> Result<(), ApiError> {
    let mut patience = Patience::new(Instant::now());
    loop {
        let state = call.state();
        let vm = resolve::vm_by_id(&state, vm)?;
        let is_filled = |copy: &Snapshot| copy.unfinished.iter().any(|host| call.member.is_online(*host));
        let answers = state.snapshot_named(vm.id, name).is_some_and(|(_, copy)| is_filled(copy));
        let why = match snapshot_taken(true, vm, name, &state, &call.member.live.reports_of(vm.id)) {
            Look::Done(_) => return Ok(()),
            Look::Failed(why) => why,
            Look::UnderWay(progress) => {
                if !patience.is_over(Instant::now(), answers, progress.done_bytes) {
                    tokio::time::sleep(LOOK).await;
                    continue;
                }
                if answers { "its copies do not grow: see ev alert-list".to_owned() } else { progress.text }
            }
        };
        let message = format!("{what} of {} could not be kept: {why}", vm.name);
        return Err(ApiError::new(ErrorCode::Refused, message));
    }
}

/// Lets each host make the new files of all disks. Without a snapshot, each host removes them.
pub async fn prepare(call: &Call, vm: VmId, id: Option<SnapshotId>, hosts: &BTreeSet<HostId>) -> OfHosts {
    if call.state().features < FeatureLevel::SAFE_BACKUPS {
        return hosts.iter().map(|host| (*host, Ok(()))).collect();
    }
    let limit = if id.is_some() { RESTORE_TIMEOUT } else { ASK_TIMEOUT };
    let ask = |host: PoolMember| async move {
        let question = PrepareRestoreHere { vm: vm.to_string(), what: Prepare { id } };
        within(limit, remote::ask(&call.member, &host, question)).await
    };
    on_each(call, hosts, ask).await
}

/// Lets each host give its replicas the snapshot's content.
pub async fn replace(call: &Call, vm: VmId, id: SnapshotId, at: Generation, hosts: &BTreeSet<HostId>) -> OfHosts {
    let ask = |host: PoolMember| async move {
        let question = RestoreSnapshotHere { vm: vm.to_string(), what: Restore { id, at } };
        within(RESTORE_TIMEOUT, remote::ask(&call.member, &host, question)).await
    };
    on_each(call, hosts, ask).await
}

/// A host whose replicas are all good has no older state to restore. It refuses only if it has begun to replace disks.
pub async fn check_untouched(call: &Call, vm: VmId, host: HostId) -> Result<(), ApiError> {
    let state = call.state();
    let host = resolve::host(&state, &state.member_name(host))?;
    within(ASK_TIMEOUT, async { remote::ask(&call.member, host, RevertVmHere { vm: vm.to_string() }).await.map(drop) })
        .await
}

async fn on_each<F: Future<Output = Result<(), ApiError>>>(
    call: &Call,
    hosts: &BTreeSet<HostId>,
    ask: impl Fn(PoolMember) -> F,
) -> OfHosts {
    let members: Vec<PoolMember> = call.state().hosts().filter(|host| hosts.contains(&host.id)).cloned().collect();
    let ids: Vec<HostId> = members.iter().map(|host| host.id).collect();
    let asked = members.into_iter().map(|host| {
        let (id, name, answer) = (host.id, host.name.clone(), ask(host));
        async move {
            tokio::select! {
                answer = answer => answer,
                () = silence(call, id) => Err(ApiError::new(ErrorCode::Unreachable, format!("{name} does not answer"))),
            }
        }
    });
    ids.into_iter().zip(join_all(asked).await).collect()
}

/// Returns when the host has sent no heartbeat for [`SILENT_MAX`]. Its connection can stay open for much longer.
async fn silence(call: &Call, host: HostId) {
    let mut heard = Instant::now();
    while heard.elapsed() < SILENT_MAX {
        tokio::time::sleep(LOOK).await;
        if call.member.is_online(host) {
            heard = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_waited_for_while_they_grow_and_their_hosts_answer() {
        let begin = Instant::now();
        let after = |seconds| begin + Duration::from_secs(seconds);
        let mut patience = Patience::new(begin);
        assert!(!patience.is_over(after(599), true, 0));
        assert!(!patience.is_over(after(600), true, 1));
        assert!(!patience.is_over(after(629), false, 1));
        assert!(patience.is_over(after(630), false, 1), "the host is silent");
        assert!(!patience.is_over(after(1_199), true, 1));
        assert!(patience.is_over(after(1_200), true, 1), "its storage is away");
    }
}
