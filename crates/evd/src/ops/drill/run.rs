//! Drives the engine of a drill on the pool master: tells it the facts, and carries out its actions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_core::drill::{Action, Answer, Drill, Ending, Facts, Fault, Guest, OwnHost};
use ev_core::ids::{HostId, VmId};
use ev_core::pool::{Command, DrillChange, JobKind, Outcome, PoolState};
use ev_core::schedules::is_low_on_space;
use ev_core::vm::Level;
use futures::FutureExt;
use futures::future::{BoxFuture, pending};

use super::backup::TestBed;
use super::{managers, paths, reports};
use crate::errors::{internal, refuse};
use crate::host::facts::available_mib;
use crate::ops::sites::test_disks::clone_into;
use crate::ops::{Call, backups};

/// The engine gets new facts this often.
const TICK: Duration = Duration::from_millis(200);

/// Runs all tests, and ends the job with a report.
///
/// The future has a named type, because a restore can begin jobs, and the compiler can't follow that circle.
pub fn carry_out<'a>(call: &'a Call, vms: &'a BTreeSet<VmId>, boot_s: u64) -> BoxFuture<'a, Result<(), ApiError>> {
    drive(call, vms, boot_s).boxed()
}

async fn drive(call: &Call, vms: &BTreeSet<VmId>, boot_s: u64) -> Result<(), ApiError> {
    let Some(progress) = call.state().running_drill().cloned() else { return Ok(()) };
    let (mut drill, bed) = (Drill::new(&call.state(), &progress, vms, boot_s), TestBed::default());
    let (start, mut answer) = (Instant::now(), None);
    let mut work: BoxFuture<'_, Answer> = pending().boxed();
    let ending = loop {
        match step(call, &mut drill, (vms, start), answer.take()) {
            Some(Action::End(ending)) => break ending,
            // Dropping the earlier work stops a restore or a test guest.
            Some(action) => work = act(call, (progress.job, &bed), action).boxed(),
            None => {}
        }
        if let Ok(done) = tokio::time::timeout(TICK, &mut work).await {
            (answer, work) = (Some(done), pending().boxed());
        }
    };
    drop(work);
    let evidence = bed.into_evidence();
    match ending {
        Ending::Report(findings) => Box::pin(reports::publish(call, progress.job, findings, evidence)).await,
        Ending::Interrupted(back) => {
            let back = back.map(|(promise, happened)| format!("; {}: {happened}", promise.name(&call.state())));
            let why = "the drill was interrupted, because the pool master changed or restarted";
            refuse(ErrorCode::Refused, format!("{why}{}", back.unwrap_or_default()), "run ev drill again")
        }
    }
}

fn step(
    call: &Call,
    drill: &mut Drill,
    (vms, start): (&BTreeSet<VmId>, Instant),
    answer: Option<Answer>,
) -> Option<Action> {
    let (state, id) = (call.state(), call.member.host);
    let online = state.hosts().map(|host| host.id).filter(|host| call.member.is_online(*host)).collect();
    let host = OwnHost {
        id,
        memory_mib: call.app.machine.memory_mib,
        available_mib: available_mib(),
        is_low_on_space: is_low_on_space(&state, id),
    };
    let now_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    drill.step(&Facts { state: &state, now_ms, online: &online, guests: &guests(call, &state, vms), host }, answer)
}

fn guests(call: &Call, state: &PoolState, vms: &BTreeSet<VmId>) -> BTreeMap<VmId, Guest> {
    let at_level_3 = vms.iter().filter_map(|vm| state.vms.get(vm)).filter(|vm| vm.level == Level::System);
    let guests = at_level_3.map(|vm| {
        let pause_us = vm.authority.active.and_then(|host| call.member.live.level3_of(host, vm.id)?.blackout_us);
        (vm.id, Guest { managers: managers(call, vm.id), pause_us })
    });
    guests.collect()
}

async fn act(call: &Call, (job, bed): (u64, &TestBed), action: Action) -> Answer {
    let answer = match action {
        Action::Announce { text, away } => {
            let change = DrillChange::Step { job, text, away };
            call.propose(Command::Drill { change }).await.map(|_| Answer::Done)
        }
        Action::AskQuorum(server) => Ok(paths::quorum_server(call, server).await),
        Action::MeasureLink { from, to, number } => paths::link(call, from, (to, number)).await,
        Action::TestReceiver(name) => paths::receiver(call, name).await,
        Action::Switch { vm, to, command } => switch(call, vm, to, command).await,
        Action::Restore { vm, backup } => {
            Box::pin(bed.restore(call, vm, |folder| async move { backups::restore_into(call, &backup, &folder).await }))
                .await
        }
        Action::Clone { vm, state } => Box::pin(bed.restore(call, vm, |folder| clone_into(call, state, folder))).await,
        Action::Boot { limit_s, .. } => Box::pin(bed.boot(call, limit_s)).await,
        Action::Clear => bed.clear(call).await,
        Action::End(_) => Ok(Answer::Done),
    };
    answer.unwrap_or_else(|error| Answer::Failed(Fault::Error(error.message)))
}

async fn switch(call: &Call, vm: VmId, host: HostId, command: Box<Command>) -> Result<Answer, ApiError> {
    match call.propose(Command::Job { vm, kind: JobKind::Switch { host }, begin: Some(command) }).await? {
        Outcome::Job(number) => Ok(Answer::Job(number)),
        _ => Err(internal("beginning a takeover", &"the pool has made no job")),
    }
}
