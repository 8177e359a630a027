//! Upgrades of the pool: shows versions and the plan, and begins and stops the job. `ev_core::upgrade` decides.

use std::collections::{BTreeMap, BTreeSet};

use ev_api::upgrade::{HostUpgrade, PackageChange, UpgradeBegin, UpgradePlan, VersionsView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, VmId};
use ev_core::pool::{Command, Member as PoolMember, Outcome, PoolState, UpgradeChange};
use ev_core::upgrade::{self, Offer, Package, Software, Turn, release_of};
use futures::future::try_join_all;

use super::maintenance::{Known, leaving_vm};
use crate::between_hosts::ListPackagesHere;
use crate::errors::refuse;
use crate::host::clock::unix_ms_now;
use crate::host::packages;
use crate::ops::Call;
use crate::pool::member::Member;
use crate::pool::refusals::of_state;
use crate::remote;

/// More VMs with old code are only counted.
const NAMED_MAX: usize = 4;

/// What each member runs.
pub fn versions(member: &Member, state: &PoolState) -> Vec<VersionsView> {
    let view = |one: &PoolMember| {
        let own = member.live.status_of(one.id).and_then(|status| status.software);
        VersionsView {
            member: one.name.clone(),
            evenkeel: own.as_ref().map(|own| own.release.as_str()).or(release_of(state, one.id)).map(str::to_owned),
            qemu: Some(one.qemu_version.clone()).filter(|version| !version.is_empty()),
            old_code: own.as_ref().map(|own| old_code(state, own)).unwrap_or_default(),
            updates: own.as_ref().and_then(|own| own.updates).map(|found| ev_api::upgrade::UpdatesView {
                count: found.count,
                is_incomplete: found.is_incomplete,
                looked: crate::host::clock::timestamp(found.unix_ms),
            }),
            linux: own.map(|own| own.linux),
        }
    };
    state.members.values().map(view).collect()
}

fn old_code(state: &PoolState, own: &Software) -> Vec<String> {
    let of = |program: &str, vms: &BTreeSet<VmId>| {
        let names: BTreeSet<&str> = vms.iter().filter_map(|vm| Some(state.vms.get(vm)?.name.as_str())).collect();
        match names.len() {
            0 => None,
            1..=NAMED_MAX => Some(format!("{program} of {}", Vec::from_iter(names).join(", "))),
            count => Some(format!("{program} of {count} VMs")),
        }
    };
    let system = own.needs_reboot.then(|| "the system, until a reboot".to_owned());
    [system, of("QEMU", &own.old_qemus), of("Availability Manager", &own.old_managers)].into_iter().flatten().collect()
}

pub async fn offer_here(update: bool) -> Result<Offer, ApiError> {
    packages::offer(update).await.or_else(|error| {
        refuse(
            ErrorCode::Refused,
            format!("apt can't plan the upgrade: {error:#}"),
            "see more on that host: apt --simulate full-upgrade",
        )
    })
}

async fn ask(call: &Call, host: &PoolMember, update: bool) -> Result<(HostId, (Software, Offer)), ApiError> {
    let Some(status) = call.member.live.status_of(host.id) else {
        let text = format!("{} does not answer, so the pool can't be upgraded", host.name);
        return refuse(ErrorCode::Refused, text, "start it, or look at it again in a few seconds (ev host-list)");
    };
    let Some(software) = status.software else {
        let text = format!("{} has not reported its versions yet, so the pool can't be upgraded", host.name);
        return refuse(ErrorCode::Refused, text, "try again in a few seconds");
    };
    let is_here = host.id == call.member.host;
    let offer = if is_here {
        offer_here(update).await
    } else {
        remote::ask(&call.member, host, ListPackagesHere { update }).await
    };
    let offer = offer.map_err(|error| ApiError { message: format!("{}: {}", host.name, error.message), ..error })?;
    Ok((host.id, (software, offer)))
}

/// The plan, and the change that begins it. With `update`, apt fetches its lists, and the links are tested.
async fn look(call: &Call, how: UpgradeBegin, update: bool) -> Result<(UpgradePlan, Option<UpgradeChange>), ApiError> {
    let state = call.state();
    state.check_features(FeatureLevel::UPGRADES, unix_ms_now()).map_err(|refusal| of_state(&refusal))?;
    if let Some(running) = state.running_upgrade() {
        return Ok((UpgradePlan { job: Some(running.job), ..UpgradePlan::default() }, None));
    }
    let hosts = BTreeMap::from_iter(try_join_all(state.hosts().map(|host| ask(call, host, update))).await?);
    let mut known = Known::of(&call.member).await;
    if update {
        for host in state.hosts() {
            known.test_links(&call.member, host).await;
        }
    }
    let found = upgrade::plan(known.situation(), &hosts, how.allow_restarts);
    let (interrupts, upgrade::Plan { turns, obstacles, notes }) = (found.interrupts(), found);
    let view = |turn: &Turn| {
        let (host, (software, offer)) = (state.member_name(turn.host), &hosts[&turn.host]);
        let packages =
            offer.packages.iter().cloned().map(|Package { name, from, to }| PackageChange { name, from, to });
        let vms = turn.vms.iter().filter_map(|(vm, way)| leaving_vm(&state, &host, *vm, way)).collect();
        HostUpgrade { host, packages: packages.collect(), old_code: old_code(&state, software), vms }
    };
    let plan = UpgradePlan {
        hosts: turns.iter().map(view).collect(),
        obstacles,
        notes,
        unknown: hosts
            .iter()
            .filter(|(_, (_, offer))| offer.is_incomplete)
            .map(|(host, _)| state.member_name(*host))
            .collect(),
        continues: state.upgrade.is_some(),
        job: None,
    };
    let change = UpgradeChange::Begin { hosts: turns.iter().map(|turn| turn.host).collect(), interrupts };
    let has_work = plan.continues || !turns.is_empty();
    Ok((plan, has_work.then_some(change)))
}

pub async fn plan(call: &Call, how: UpgradeBegin) -> Result<UpgradePlan, ApiError> {
    Ok(look(call, how, true).await?.0)
}

pub async fn begin(call: &Call, how: UpgradeBegin) -> Result<Done, ApiError> {
    let (plan, change) = look(call, how, false).await?;
    if !plan.obstacles.is_empty() {
        return Err(ApiError::new(
            ErrorCode::Refused,
            format!("the pool can't be upgraded: {}", plan.obstacles.join("; ")),
        ));
    }
    let Some(change) = change else {
        let note = if plan.job.is_some() { "an upgrade is under way already" } else { "no host knows of an update" };
        return Ok(Done { notes: vec![note.to_owned()], job: plan.job });
    };
    let outcome = call.propose(Command::Upgrade { change }).await?;
    Ok(Done { notes: Vec::new(), job: if let Outcome::Job(number) = outcome { Some(number) } else { None } })
}

pub async fn stop(call: &Call) -> Result<Done, ApiError> {
    let state = call.state();
    let Some(running) = state.running_upgrade() else {
        return refuse(ErrorCode::Refused, "no upgrade is under way", "ev job-list shows how the last one ended");
    };
    call.propose(upgrade::stop(&state, running, "the upgrade was cancelled")).await?;
    let note = "a move, an installation or a reboot that has begun runs to its end";
    let end = call.state().jobs.get(&running.job).and_then(|job| Some(job.end.as_ref()?.text.clone()));
    Ok(Done::noting(end.into_iter().chain([note.to_owned()]).collect()))
}
