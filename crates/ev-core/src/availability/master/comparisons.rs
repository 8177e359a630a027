//! Puts the outcomes of comparisons of both replicas of a disk into the pool state.

use super::view::View;
use crate::pool::{Command, Compared};

/// Records each comparison that an active host's Availability Manager has ended. Proposed until the state has it, which counts it once.
pub(super) fn settle(view: View<'_>, unix_ms: u64, out: &mut Vec<Command>) {
    for vm in view.state.vms.values() {
        let report = vm.authority.active.and_then(|active| view.reports.last(vm.id, active));
        for disk in report.iter().flat_map(|(_, report)| &report.disks) {
            let Some(outcome) = disk.comparison.as_ref().and_then(Compared::of) else { continue };
            if view.state.compared.get(&disk.disk).is_none_or(|last| !last.supersedes(&outcome, unix_ms)) {
                out.push(Command::DiskCompared { vm: vm.id, disk: disk.disk, outcome });
            }
        }
    }
}
