//! Asks the Availability Manager of a VM on this host.

use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::VmId;
use ev_core::pool::Member as PoolMember;
use ev_core::vm::Vm;
use ev_wire::am::{AmAnswer, AmCall};

use crate::app::App;
use crate::errors::{internal, refuse};
use crate::pool::member::Member;
use crate::stores::files;
use crate::vms::process;

/// # Errors
/// It does not answer, or it refuses.
pub async fn ask_am(app: &App, vm: VmId, call: &AmCall, timeout: Duration) -> Result<AmAnswer, ApiError> {
    let answer = process::call(&files::am_socket(&app.vm_run(vm)), call, timeout).await;
    match answer.map_err(|error| internal("asking the VM's Availability Manager", &error))? {
        AmAnswer::Refused(why) => Err(ApiError::new(ErrorCode::Refused, why)),
        answer => Ok(answer),
    }
}

/// Refuses a request that the VM's Availability Manager on a host does not know, because it was started before Evenkeel was upgraded there.
///
/// # Errors
/// It is older than the feature level that the request needs.
pub fn check_manager(member: &Member, vm: &Vm, host: &PoolMember, needs: FeatureLevel) -> Result<(), ApiError> {
    if member.live.reports_of(vm.id).get(&host.id).is_none_or(|report| report.features >= needs) {
        return Ok(());
    }
    refuse(
        ErrorCode::Refused,
        format!("the Availability Manager of {} on {} is older than Evenkeel there", vm.name, host.name),
        format!(
            "end the process ev-am --config …/{}/am.json on that host: evd starts the installed version, and the guest keeps running",
            vm.id
        ),
    )
}

/// The answer was one to another question.
#[must_use]
pub fn wrong_answer() -> ApiError {
    ApiError::new(ErrorCode::Internal, "the VM's Availability Manager gave an unexpected answer")
        .hint("are all programs on that host of one version?")
}
