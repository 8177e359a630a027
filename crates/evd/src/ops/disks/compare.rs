//! Comparisons of a VM's replicas, repairs that a person asks for, and putting back what a repair has replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use ev_api::vm::{Done, PutBack, Verify};
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::{DiskId, HostId, VmId};
use ev_core::pool::{JobKind, PoolState};
use ev_core::report::AmReport;
use ev_core::scrub;
use ev_core::vm::Vm;
use ev_wire::am::{AmAnswer, AmCall};
use uuid::Uuid;

use crate::app::App;
use crate::between_hosts::{CompareDisksHere, PutBlocksBackHere};
use crate::errors::{internal, refuse};
use crate::ops::vm::ask_am::{ask_am, wrong_answer};
use crate::ops::{Call, jobs, resolve};
use crate::remote;
use crate::vms::process;

/// Writing old blocks into a replica again; there are at most some hundred megabytes of them for each disk.
const PUT_BACK_TIMEOUT: Duration = Duration::from_secs(600);

pub async fn verify(call: &Call, vm: &str, verify: Verify) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    if vm.hosts.len() < 2 {
        let message = format!("{} has one replica of each disk, so there is nothing to compare", vm.name);
        return refuse(ErrorCode::Refused, message, "protect it first: ev vm-protect");
    }
    let active = resolve::active_host(&state, vm)?;
    let only = disk(vm, verify.disk)?;
    let reports = call.member.live.reports_of(vm.id);
    let (verify, note) = with_right_side(&state, vm, &reports, verify)?;
    let known_of = |disk: DiskId| {
        let told = reports.values().flat_map(|report| &report.disks).filter(|told| told.disk == disk);
        let told = told.filter_map(|told| told.comparison.as_ref()?.ended_unix_ms);
        told.chain(state.compared.get(&disk).map(|known| known.unix_ms)).collect()
    };
    let disks = vm.config.all_disks().map(|(_, disk)| disk.id).filter(|disk| only.is_none_or(|only| only == *disk));
    let kind = JobKind::CompareDisks { disks: disks.map(|disk| (disk, known_of(disk))).collect() };
    let done = remote::ask(&call.member, active, CompareDisksHere { vm: vm.id.to_string(), how: verify }).await?;
    Ok(Done { job: jobs::begin(call, vm.id, kind, None).await?, notes: note.into_iter().chain(done.notes).collect() })
}

/// Makes a repair that names no host into one that does, or into a comparison. The note says which.
fn with_right_side(
    state: &PoolState,
    vm: &Vm,
    reports: &BTreeMap<HostId, AmReport>,
    verify: Verify,
) -> Result<(Verify, Option<String>), ApiError> {
    if !verify.repair || verify.repair_from.is_some() {
        return Ok((verify, None));
    }
    let ask = format!("ev disk-verify {} --repair-from HOST", vm.name);
    let known = scrub::right_side(vm, reports).filter(|(disk, _)| verify.disk.is_none_or(|only| only == *disk));
    let (disk, repair_from) = known.map(|(disk, host)| (disk, state.member_name(host))).unzip();
    let differs =
        |disk: DiskId| state.compared.get(&disk).is_some_and(|last| last.different_bytes > last.repaired_bytes);
    let note = match disk.zip(repair_from.as_ref()) {
        Some((disk, host)) => {
            format!("only disk {disk} is repaired, with the blocks of {host}. The other host could not read some of it")
        }
        None if vm.config.all_disks().any(|(_, disk)| differs(disk.id)) => {
            let message = "the replicas differ, and Evenkeel can't choose safely which host has the right blocks";
            return refuse(
                ErrorCode::Refused,
                message,
                format!("look for storage errors on both hosts, then name it: {ask}"),
            );
        }
        None => {
            format!("the replicas are only compared. If they differ, name the host that has the right blocks: {ask}")
        }
    };
    Ok((Verify { repair: false, repair_from, disk: disk.or(verify.disk) }, Some(note)))
}

pub async fn verify_here(call: &Call, vm: Uuid, verify: Verify) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm_by_id(&state, VmId(vm))?;
    let question = match &verify.repair_from {
        Some(host) => {
            let host = resolve::host(&state, host)?;
            if !vm.hosts.contains(&host.id) {
                let message = format!("{} has no replica on {}", vm.name, host.name);
                return refuse(ErrorCode::Refused, message, "ev disk-show names the hosts of its replicas");
            }
            AmCall::Repair { disk: disk(vm, verify.disk)?, right: host.id }
        }
        None if verify.repair => {
            let message =
                "a repair needs to know which host has the right blocks; the blocks of the other host are replaced";
            return refuse(ErrorCode::Refused, message, "name it: ev disk-verify VM --repair-from HOST");
        }
        None => AmCall::Verify { repair: false, bytes_per_s: None },
    };
    let AmAnswer::Done = ask_am(&call.app, vm.id, &question, process::CALL_TIMEOUT).await? else {
        return Err(wrong_answer());
    };
    Ok(Done::default())
}

fn disk(vm: &Vm, index: Option<usize>) -> Result<Option<DiskId>, ApiError> {
    let Some(index) = index else { return Ok(None) };
    let (_, disk) = vm.config.all_disks().find(|(place, _)| *place == index).ok_or_else(|| {
        let message = format!("{} has no disk {index}", vm.name);
        ApiError::new(ErrorCode::NotFound, message).hint("ev disk-show names its disks")
    })?;
    Ok(Some(disk.id))
}

pub async fn put_back(call: &Call, vm: &str, request: PutBack) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let host = resolve::host(&state, &request.host)?;
    let report = call.member.live.reports_of(vm.id).remove(&host.id);
    if report.is_some_and(|report| report.disks.iter().all(|disk| disk.replaced_bytes == 0)) {
        let message = format!("{} keeps no blocks of {} that a repair has replaced", host.name, vm.name);
        return refuse(ErrorCode::Refused, message, "ev disk-show says which host keeps some");
    }
    let job = jobs::begin(call, vm.id, JobKind::PutBlocksBack { host: host.id }, None).await?;
    Ok(Done { notes: Vec::new(), job })
}

/// Returns what was done.
pub async fn carry_out_put_back(call: &Call, vm: VmId, host: HostId) -> Result<String, ApiError> {
    let state = call.state();
    let vm = resolve::vm_by_id(&state, vm)?;
    let host = resolve::host(&state, &state.member_name(host))?;
    let question = PutBlocksBackHere { vm: vm.id.to_string() };
    let answer = tokio::time::timeout(PUT_BACK_TIMEOUT, remote::ask(&call.member, host, question)).await;
    let done = answer.map_err(|error| internal("waiting for the host", &error))??;
    Ok(format!(
        "{}. The other replica is unchanged. To copy the blocks of {1} to it: ev disk-verify {2} --repair-from {1}",
        done.notes.join("; "),
        host.name,
        vm.name
    ))
}

pub async fn put_back_here(app: &App, vm: Uuid) -> Result<Done, ApiError> {
    let answer = ask_am(app, VmId(vm), &AmCall::PutBack, PUT_BACK_TIMEOUT).await?;
    let AmAnswer::PutBack { restored_bytes, left_bytes } = answer else { return Err(wrong_answer()) };
    let mut notes = vec![format!("restored {restored_bytes} bytes of the replica to what they were before the repair")];
    if left_bytes > 0 {
        notes.push(format!(
            "did not restore {left_bytes} bytes, because the guest has written there since. The file keeps their old \
             content"
        ));
    }
    Ok(Done::noting(notes))
}
