//! Takes a snapshot: all hosts begin their copies at one instant, and complete them while the VM runs.

use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, SnapshotId, VmId};
use ev_core::pool::{Command, PoolState, SnapshotChange, SnapshotPurpose, SnapshotStanding};
use ev_core::snapshots::{Lack, Obstacle, Plan, Wanted, plan};
use ev_core::vm::{Desired, Vm};
use futures::future::join_all;
use uuid::Uuid;

use crate::between_hosts::{NewCopies, SnapshotInstant, TakeSnapshotHere};
use crate::errors::internal;
use crate::ops::{Call, jobs, resolve};
use crate::pool::member::Member;
use crate::remote;

/// The guest's file systems come to rest, which can take over a minute, and the disks are held. Then the answer comes.
const TAKE_TIMEOUT: Duration = Duration::from_secs(125);
/// If the VM starts while its hosts are asked, their copies can differ. Then the snapshot is taken again, so often.
pub const ATTEMPTS_MAX: u32 = 3;
/// A job repeats a failed snapshot for this time. After a pool master has died, the next one may find that the VM does
/// not run on its other host yet, or that a host still works on the earlier attempt.
const REPEATED_MAX: Duration = Duration::from_secs(60);
/// Pause before the first repetition. It doubles each time, because an attempt can delay the guest's writes for a moment.
const REPEAT_PAUSE: Duration = Duration::from_secs(1);

/// Which hosts take part, by what is heard of them now.
///
/// # Errors
/// The reason that prevents a snapshot.
pub fn planned(member: &Member, state: &PoolState, vm: &Vm, wanted: Wanted) -> Result<Plan, ApiError> {
    let name = |host: HostId| state.member_name(host);
    // A host that is out of service runs no Availability Managers.
    let takes_part = |host| member.is_online(host) && !state.is_at_rest(host);
    plan(vm, wanted, takes_part).map_err(|obstacle| {
        let (message, hint) = match obstacle {
            Obstacle::NotAHost(host) => (
                format!("{} has no replica on {}", vm.name, name(host)),
                format!("ev vm-show {} names its hosts", vm.name),
            ),
            Obstacle::Away(host) => {
                let hint = "start that host again, or repair the network to it";
                (format!("{} {}", name(host), Lack::Away), hint.to_owned())
            }
            Obstacle::OutOfDate(host) => (
                format!("{} {}", name(host), Lack::OutOfDate),
                format!(
                    "wait until it is up to date (ev vm-sync {} --wait). To keep its older state, add --force",
                    vm.name
                ),
            ),
            Obstacle::NoneUpToDate => (
                format!("no host that answers has an up-to-date replica of each disk of {}", vm.name),
                "ev disk-show shows the replicas".to_owned(),
            ),
        };
        ApiError::new(ErrorCode::Refused, message).hint(hint)
    })
}

/// What to tell the person who has asked: which hosts get no copy.
pub fn notes(state: &PoolState, plan: &Plan) -> Vec<String> {
    let hosts: Vec<String> = plan.hosts.iter().map(|host| state.member_name(*host)).collect();
    let note = |(host, lack): &(HostId, Lack)| {
        format!("{} {lack}, so the snapshot is only on {} for now", state.member_name(*host), hosts.join(" and "))
    };
    plan.left_out.iter().map(note).collect()
}

/// The pool master's part of a job. The hosts report when their copies are complete.
///
/// # Errors
/// No snapshot was taken: why. No host keeps a part of it.
pub async fn carry_out(call: &Call, vm: VmId, name: &str, wanted: Wanted, job: u64) -> Result<(), ApiError> {
    let (begun, mut pause) = (Instant::now(), REPEAT_PAUSE);
    loop {
        let error = match take_now(call, vm, (name, SnapshotPurpose::Person), wanted, Some(job)).await {
            Ok(_) => return Ok(()),
            // Meanwhile, an earlier pool master has still taken the snapshot.
            Err(_) if jobs::is_begun(call, job) => return Ok(()),
            Err(error) => error,
        };
        if !may_pass(error.error) || begun.elapsed() >= REPEATED_MAX {
            remove_unfinished(call, vm, name).await;
            return Err(with_command(call, vm, error));
        }
        tracing::info!(snapshot = name, why = %error.message, "no snapshot was taken; will retry in {} s", pause.as_secs());
        tokio::time::sleep(pause).await;
        pause *= 2;
    }
}

/// Whether a repeated attempt can succeed without any action by a person.
fn may_pass(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::Refused
            | ErrorCode::Conflict
            | ErrorCode::Unreachable
            | ErrorCode::TimedOut
            | ErrorCode::NoMaster
            | ErrorCode::Internal
    )
}

/// Has the hosts delete their files of an attempt that an earlier pool master has not finished.
async fn remove_unfinished(call: &Call, vm: VmId, name: &str) {
    let state = call.state();
    let Some((id, known)) = state.snapshot_named(vm, name) else { return };
    if known.standing == SnapshotStanding::Asked {
        // If this is not committed, the pool master deletes the attempt later.
        let _ = call.propose(Command::Snapshot { id, change: SnapshotChange::Delete }).await;
    }
}

/// Adds the command that takes a new snapshot.
fn with_command(call: &Call, vm: VmId, error: ApiError) -> ApiError {
    let state = call.state();
    let Some(vm) = state.vms.get(&vm) else { return error };
    let command = format!("to take a new snapshot: ev vm-snapshot {}", vm.name);
    let hint = match &error.hint {
        Some(hint) => format!("{hint}; {command}"),
        None => command,
    };
    error.hint(hint)
}

/// Takes a snapshot. When this returns, the VM writes again, and the hosts fill their copies. With `job`, that job is begun.
///
/// # Errors
/// No snapshot was taken: why.
pub async fn take_now(
    call: &Call,
    vm: VmId,
    (name, purpose): (&str, SnapshotPurpose),
    wanted: Wanted,
    job: Option<u64>,
) -> Result<SnapshotId, ApiError> {
    let mut attempt = 1;
    loop {
        match take_once(call, vm, (name, purpose), wanted, job).await {
            Err(error) if error.error == ErrorCode::Conflict && attempt < ATTEMPTS_MAX => attempt += 1,
            result => return result,
        }
    }
}

async fn take_once(
    call: &Call,
    vm: VmId,
    (name, purpose): (&str, SnapshotPurpose),
    wanted: Wanted,
    job: Option<u64>,
) -> Result<SnapshotId, ApiError> {
    let state = call.state();
    let vm = resolve::vm_by_id(&state, vm)?;
    let plan = planned(&call.member, &state, vm, wanted)?;
    let id = SnapshotId(Uuid::new_v4());
    let (name, hosts) = (name.to_owned(), plan.hosts.clone());
    let begin = SnapshotChange::Begin { vm: vm.id, name, hosts, purpose };
    call.propose(Command::Snapshot { id, change: begin }).await?;
    if wanted.host.is_some() && state.features >= FeatureLevel::FETCHED_SNAPSHOTS {
        call.propose(Command::Snapshot { id, change: SnapshotChange::KeepSingle }).await?;
    }
    let committed =
        match ask(call, &state, vm, &plan, NewCopies { id, hosts: plan.hosts.clone(), no_freeze: wanted.no_freeze })
            .await
        {
            Ok(change) => match job {
                Some(job) => jobs::step(call, job, Some(Command::Snapshot { id, change })).await,
                None => call.propose(Command::Snapshot { id, change }).await.map(drop),
            },
            Err(error) => Err(error),
        };
    let is_taken = || call.state().snapshots.get(&id).is_some_and(|known| known.standing == SnapshotStanding::Taken);
    match committed {
        Err(error) if !is_taken() => {
            // If this is not committed either, the pool master gives it up later.
            let _ = call.propose(Command::Snapshot { id, change: SnapshotChange::Delete }).await;
            Err(error)
        }
        _ => Ok(id),
    }
}

/// Asks the hosts, and says when the instant was. It is enough if one of them has begun its copy: the others report that they have none.
async fn ask(
    call: &Call,
    state: &PoolState,
    vm: &Vm,
    plan: &Plan,
    copies: NewCopies,
) -> Result<SnapshotChange, ApiError> {
    let copies = &copies;
    let asked = state.hosts().filter(|host| plan.asked.contains(&host.id)).map(|host| async move {
        let question = TakeSnapshotHere { vm: vm.id.to_string(), copies: copies.clone() };
        let answer = tokio::time::timeout(TAKE_TIMEOUT, remote::ask(&call.member, host, question)).await;
        answer.map_err(|error| internal("waiting for the host", &error))?
    });
    let (mut instant, mut failure) = (None, None);
    for answer in join_all(asked).await {
        match answer {
            Ok(answer) => instant = instant.or(Some(answer)),
            Err(error) => failure = Some(error),
        }
    }
    let Some(SnapshotInstant { unix_ms, not_quiesced, last_write_unix_ms }) = instant else {
        return Err(failure.unwrap_or_else(|| ApiError::new(ErrorCode::Refused, "no host was asked")));
    };
    let (unix_ms, not_quiesced) = if plan.is_out_of_date {
        let why = "the replica was out of date, and shows the state at this time".to_owned();
        (last_write_unix_ms.unwrap_or(unix_ms), Some(why))
    } else if plan.off_at.is_some() && vm.desired == Desired::ForceOff {
        // The replicas were closed in order, but the guest did not know of its end.
        (unix_ms, not_quiesced.or(Some("the guest's power was cut".to_owned())))
    } else {
        (unix_ms, not_quiesced)
    };
    Ok(SnapshotChange::Taken { unix_ms, not_quiesced, off_at: plan.off_at })
}
