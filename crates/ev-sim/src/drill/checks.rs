//! The invariants of a drill.

use ev_core::drill::{Action, DrillResult, Ending, Findings, read_summary};
use ev_core::forecast::ProvenBoot;
use ev_core::ids::{HostId, VmId};
use ev_core::pool::Command;
use ev_core::vm::{Desired, Level};

use super::world::{World, other};

/// Whether the models have really done all that proves a VM.
fn is_proved(world: &World, vm: VmId) -> bool {
    let truth = &world.truth[&vm];
    let went_and_returned = matches!(truth.continued_on[..], [there, back] if back == other(there));
    truth.has_disks() && truth.has_booted && (truth.level != Some(Level::System) || went_and_returned)
}

fn hand_over(world: &World, id: VmId, to: HostId, command: &Command) {
    let vm = &world.state.vms[&id];
    assert_eq!(*command, Command::VmMove { id, to }, "the old host could not continue the guest");
    assert!(world.online.len() == 2 && !world.has_old_manager, "a host is not ready for a hand-over");
    assert!(vm.authority.memory == Some(to) && !vm.authority.closing, "the standby lacks the guest's memory");
    assert!(vm.desired == Desired::Running && vm.moving.is_none(), "the VM is busy");
    let away = world.state.running_drill().and_then(|drill| drill.away);
    assert!(away.is_some_and(|(vm, _)| vm == id), "the next pool master would not bring the VM back");
    if away == Some((id, to)) {
        return;
    }
    assert!(!world.is_cancelled && !world.truth[&id].was_switched, "a takeover that nobody wants");
    for earlier in world.state.vms.values().filter(|vm| world.truth[&vm.id].was_switched) {
        assert!(earlier.authority.memory.is_some(), "the drill leaves two VMs unprotected at once");
    }
}

/// Before an action begins.
pub(super) fn action(world: &World, action: &Action) {
    match action {
        Action::Switch { vm, to, command } => hand_over(world, *vm, *to, command),
        Action::Restore { backup, .. } => {
            assert!(!world.is_cancelled && !world.is_low_on_space, "a restore that must not begin");
            assert!(backup.0.ends_with("-1"), "an older backup hides the newest one");
        }
        Action::Clone { .. } => assert!(!world.is_cancelled && !world.is_low_on_space, "a clone that must not begin"),
        Action::Boot { vm, .. } => {
            assert!(
                !world.is_cancelled && !world.is_low_on_space && world.available_mib > 512,
                "a boot that must not begin"
            );
            assert!(world.truth[vm].has_disks() && world.files.contains(&world.master), "a boot without disks");
        }
        _ => {}
    }
}

/// After a step without a new action.
pub(super) fn waiting(world: &World, work: Option<&(Action, u64)>) {
    if let Some((Action::Restore { .. } | Action::Clone { .. } | Action::Boot { .. }, _)) = work {
        assert!(!world.is_cancelled && !world.is_low_on_space, "the test of a backup has not stopped");
    }
    assert!(!world.has_test_guest || world.available_mib >= 256, "a test guest takes the last memory");
}

/// An earlier pool master removes its files outside of the drill.
pub(super) fn ending(world: &World, ending: &Ending, failed_clears: u64) {
    let says_so = !matches!(ending, Ending::Report(Findings { has_leftovers: false, .. }));
    assert!(!world.files.contains(&world.master) || (failed_clears > 0 && says_so), "restored disks are left");
    let is_away = world.truth.values().any(|truth| truth.continued_on.len() == 1);
    assert!(world.is_disturbed || !is_away, "a cancellation or a new pool master has left a VM on its standby");
}

/// After the pool has recorded the report.
pub(super) fn report(world: &World, findings: &Findings) {
    let (result, line) = read_summary(&world.state.drills.records[&world.job].summary);
    assert_eq!(line, findings.summary().1, "the event and the job have another result than the list");
    assert!(findings.vms.len() == world.truth.len(), "a chosen VM has no line");
    for vm in &findings.vms {
        let truth = &world.truth[&vm.id];
        assert!(!findings.proves(vm.id) || is_proved(world, vm.id), "{} is not proved: {findings:?}", vm.name);
        assert!(result != DrillResult::Passed || is_proved(world, vm.id), "{line}, but {} is not proved", vm.name);
        assert!(findings.proves(vm.id) || line.contains(&vm.name), "{line} does not name {}", vm.name);
        assert!(truth.restored.is_none() || truth.restored.as_ref() == vm.backup.as_ref().map(|backup| &backup.id));
        assert!(truth.cloned.is_none() || truth.cloned == vm.copy.as_ref().map(|copy| copy.id));
        assert!(
            (truth.has_booted && !truth.is_copy) || world.state.last_proven_boot(vm.id) == ProvenBoot::Never,
            "a boot without proof"
        );
    }
    let is_done = world.state.jobs[&world.job].end.as_ref().is_some_and(|end| end.is_done);
    assert!(!world.is_cancelled || (!is_done && result != DrillResult::Passed), "cancelled, but {line}");
    assert!(world.is_disturbed || world.is_cancelled || result == DrillResult::Passed, "a sound pool: {findings:?}");
}
