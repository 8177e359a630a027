//! Puts the findings of a drill into the words of the API.

use std::collections::BTreeMap;

use ev_api::drill::{DrillBackup, DrillCopy, DrillFinding, DrillReport, DrillVerdict, DrillVm};
use ev_core::drill::{self, ChosenVm, Findings, Happened, Promise, TestedBackup, Verdict};
use ev_core::ids::VmId;
use ev_core::pool::PoolState;
use ev_core::vm::Level;

use super::backup::Evidence;
use crate::host::clock::timestamp;
use crate::ops::Call;
use crate::ops::members::upgrade;

pub(super) fn write(
    call: &Call,
    (job, unix_ms): (u64, u64),
    findings: &Findings,
    mut evidence: BTreeMap<VmId, Evidence>,
) -> DrillReport {
    let state = call.state();
    let promises: Vec<Promise> = findings.tests.iter().map(|(promise, _)| promise.clone()).collect();
    let tests = findings.tests.iter().map(|(promise, happened)| {
        let evidence = if let Promise::Boot(vm) | Promise::BootCopy(vm) = promise { evidence.remove(vm) } else { None };
        finding(&state, promise, happened, evidence.unwrap_or_default())
    });
    let mut notes = drill::limits(&state, &promises);
    if findings.has_leftovers {
        notes.push(format!("{} could not remove the restored disks yet. It keeps trying.", call.app.config.name));
    }
    let (result, summary) = drill::read_summary(&findings.summary().1);
    DrillReport {
        number: job,
        pool: call.member.pool_name.clone(),
        by: state.author_name(&call.by),
        begun: timestamp(state.jobs.get(&job).map_or(unix_ms, |job| job.begun_unix_ms)),
        ended: timestamp(unix_ms),
        passed: result == drill::DrillResult::Passed,
        result: result.into(),
        summary,
        vms: findings.vms.iter().map(|vm| vm_line(findings, vm)).collect(),
        findings: tests.collect(),
        versions: upgrade::versions(&call.member, &state),
        notes,
        is_abridged: false,
    }
}

fn finding(state: &PoolState, promise: &Promise, happened: &Happened, evidence: Evidence) -> DrillFinding {
    let no_room = if evidence.is_cut { ". The report has no room for all its evidence: drill fewer VMs" } else { "" };
    DrillFinding {
        promise: promise.name(state),
        verdict: happened.verdict().into(),
        expected: promise.expected(),
        happened: format!("{happened}{no_room}"),
        pause_ms: happened.pause_ms(),
        screen: evidence.screen,
        serial: evidence.serial,
    }
}

/// The first of two tests that was not kept, or else the second one.
fn decisive(findings: &Findings, [first, second]: [Promise; 2]) -> Option<&Happened> {
    findings.of(&first).filter(|happened| happened.verdict() != Verdict::Kept).or_else(|| findings.of(&second))
}

fn vm_line(findings: &Findings, vm: &ChosenVm) -> DrillVm {
    let verdict = |happened: Option<&Happened>| happened.map_or(DrillVerdict::Skipped, |one| one.verdict().into());
    let is_copy = findings.of(&Promise::CloneCopy(vm.id)).is_some();
    let of_disks = Promise::of_disks(vm.id, is_copy);
    let takeover = decisive(findings, [Promise::Takeover(vm.id), Promise::Return(vm.id)]);
    let takeover_note = match (takeover, vm.level) {
        (Some(happened), _) if happened.verdict() == Verdict::Kept => {
            "the guest went to its standby and back".to_owned()
        }
        (Some(happened), _) => happened.to_string(),
        (None, _) if is_copy => "the VM is a copy from another site".to_owned(),
        (None, Some(Level::Unprotected)) => "at Level 0, no other host takes the VM over".to_owned(),
        (None, Some(level)) => format!("a drill does not restart a Level {} VM on its other host", level.number()),
        (None, None) => "the VM was deleted".to_owned(),
    };
    let backup = |TestedBackup { id, target, unix_ms }| DrillBackup { id: id.0, target, taken: timestamp(unix_ms) };
    let of_backup = decisive(findings, of_disks.clone());
    DrillVm {
        uuid: vm.id.0,
        name: vm.name.clone(),
        level: vm.level.map(Level::number),
        proved: findings.proves(vm.id),
        takeover: verdict(takeover),
        takeover_note,
        backup: vm.backup.clone().map(backup),
        copy: vm.copy.clone().map(|copy| DrillCopy { snapshot: copy.name, taken: timestamp(copy.unix_ms) }),
        restore: verdict(findings.of(&of_disks[0])),
        boot: verdict(findings.of(&of_disks[1])),
        backup_note: of_backup.map(Happened::to_string).unwrap_or_default(),
    }
}
