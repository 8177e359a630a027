//! Drills: plans, begins and cancels them, and keeps their reports. `ev_core::drill` decides.

pub mod backup;
pub mod paths;
pub mod reports;
mod run;
mod view;

use std::collections::BTreeSet;

use ev_api::drill::{DrillBegin, DrillPlan, DrillTest};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::drill::{self, Managers, Promise};
use ev_core::features::FeatureLevel;
use ev_core::ids::VmId;
use ev_core::pool::{Command, DrillChange, Outcome, PoolState};
pub use run::carry_out;

use crate::errors::{internal, refuse};
use crate::host::clock::unix_ms_now;
use crate::ops::{Call, resolve};
use crate::pool::refusals::of_state;

/// Time after which a restored guest is judged, unless a person asks for another time.
const BOOT_S: u64 = 120;
/// A longer time is refused.
const BOOT_S_MAX: u64 = 3_600;

fn chosen(state: &PoolState, how: &DrillBegin) -> Result<(BTreeSet<VmId>, u64), ApiError> {
    state.check_features(FeatureLevel::DRILLS, unix_ms_now()).map_err(|refusal| of_state(&refusal))?;
    let boot_s = how.boot_s.unwrap_or(BOOT_S);
    if !(1..=BOOT_S_MAX).contains(&boot_s) {
        let message = format!("the time for a boot must be from 1 to {BOOT_S_MAX} seconds");
        return refuse(ErrorCode::Invalid, message, "for example: ev drill --boot-seconds 300");
    }
    let mut vms: BTreeSet<VmId> = state.vms.keys().copied().filter(|_| how.vms.is_empty()).collect();
    for text in how.vms.iter().map(|text| text.trim()) {
        let Some(label) = text.strip_prefix("label=") else {
            vms.insert(resolve::vm(state, text)?.id);
            continue;
        };
        let labelled: Vec<VmId> = state.vms.values().filter(|vm| vm.labels.contains(label)).map(|vm| vm.id).collect();
        if labelled.is_empty() {
            return refuse(
                ErrorCode::NotFound,
                format!("no VM has the label {label}"),
                "ev vm-show NAME shows a VM's labels",
            );
        }
        vms.extend(labelled);
    }
    Ok((vms, boot_s))
}

fn managers(call: &Call, vm: VmId) -> Managers {
    call.member.live.reports_of(vm).into_iter().map(|(host, report)| (host, report.features)).collect()
}

fn obstacle(call: &Call, promise: &Promise) -> Option<String> {
    drill::obstacle(&call.state(), promise, &promise.vm().map(|vm| managers(call, vm)).unwrap_or_default())
}

pub fn plan(call: &Call, how: &DrillBegin) -> Result<DrillPlan, ApiError> {
    let state = call.state();
    let promises = drill::promises(&state, &chosen(&state, how)?.0);
    let mut notes = drill::limits(&state, &promises);
    if promises.iter().any(|promise| matches!(promise, Promise::Takeover(_))) {
        let price = "Each takeover and each return pauses the guest. Until its memory is sent back, the VM is protected as at \
                     Level 2. If the standby can't load the guest, the old host continues it.";
        notes.insert(0, price.to_owned());
    }
    let test =
        |one: &Promise| DrillTest { promise: one.name(&state), expected: one.expected(), skipped: obstacle(call, one) };
    Ok(DrillPlan { tests: promises.iter().map(test).collect(), notes })
}

pub async fn begin(call: &Call, how: DrillBegin) -> Result<Done, ApiError> {
    let (vms, boot_s) = chosen(&call.state(), &how)?;
    Ok(Done { notes: Vec::new(), job: Some(begin_job(call, vms, boot_s).await?) })
}

/// Begins a drill of exactly these VMs, and returns the number of its job.
pub async fn begin_scheduled(call: &Call, vms: BTreeSet<VmId>) -> Result<u64, ApiError> {
    begin_job(call, vms, BOOT_S).await
}

async fn begin_job(call: &Call, vms: BTreeSet<VmId>, boot_s: u64) -> Result<u64, ApiError> {
    match call.propose(Command::Drill { change: DrillChange::Begin { vms, boot_s } }).await? {
        Outcome::Job(number) => Ok(number),
        _ => Err(internal("beginning a drill", &"the pool has made no job")),
    }
}

pub async fn cancel(call: &Call) -> Result<Done, ApiError> {
    let Some(job) = call.state().running_drill().map(|drill| drill.job) else {
        return refuse(ErrorCode::Refused, "no drill is under way", "ev drill-list shows the earlier ones");
    };
    call.propose(Command::Drill { change: DrillChange::Cancel { job } }).await?;
    Ok(Done {
        notes: vec!["the drill stops. A VM that was taken over returns to its host first".to_owned()],
        job: Some(job),
    })
}
