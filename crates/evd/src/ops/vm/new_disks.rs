//! Waits until a new VM's disks are made.

use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_core::ids::{Generation, VmId};
use ev_core::report::{AmReport, ReplicaState};
use ev_core::vm::Vm;

use crate::pool::member::Member;

/// How long a new VM's host may take to make its disks.
const TIMEOUT: Duration = Duration::from_secs(20);
/// A VM that is made (1) and placed on a second host (2) may lack its disks. All other changes of its record wait for them.
const NEVER_STARTED_MAX: Generation = Generation(2);
/// Between two looks at what its AM reports.
const LOOK: Duration = Duration::from_millis(50);

/// Whether the VM can start for the first time, or did so before.
pub fn are_made(member: &Member, vm: &Vm) -> bool {
    let is_made = |report: &AmReport| {
        report.disks.len() == vm.config.all_disks().count()
            && report.disks.iter().all(|disk| disk.local == ReplicaState::Online)
    };
    vm.authority.generation > NEVER_STARTED_MAX
        || vm.config.all_disks().next().is_none()
        || home_report(member, vm).as_ref().is_some_and(is_made)
}

fn home_report(member: &Member, vm: &Vm) -> Option<AmReport> {
    vm.authority.active.and_then(|home| member.live.reports_of(vm.id).remove(&home))
}

/// A VM must not start for the first time before its host has made its disks. After the first start, a missing replica counts as lost, and
/// no host makes it again.
pub async fn wait(member: &Member, id: VmId) -> Result<(), ApiError> {
    let until = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let state = member.state();
        let Some(vm) = state.vms.get(&id) else { return Ok(()) };
        if are_made(member, vm) {
            return Ok(());
        }
        if tokio::time::Instant::now() >= until {
            let why = home_report(member, vm).and_then(|report| report.disks.into_iter().find_map(|disk| disk.trouble));
            let why = why.unwrap_or_else(|| "its host sends no reports".to_owned());
            return Err(ApiError::new(ErrorCode::Refused, format!("the disks of {} are not made yet: {why}", vm.name))
                .hint("the VM was created nevertheless. Solve this problem, then start the VM: ev vm-start"));
        }
        tokio::time::sleep(LOOK).await;
    }
}
