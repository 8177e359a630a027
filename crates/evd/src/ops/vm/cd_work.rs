//! Changes the CD of a running guest, as a job of the pool master (ADR 93).
//!
//! ```text
//!   each host has the new CD ─► the guest releases the old one ─► the pool state names the new one ─► the guest has it
//! ```
//! Each step can be repeated. The pool state names the CD for the next start before the job begins, which makes the hosts fetch it.

use std::time::Duration;

use ev_api::vm::{CdTime, Done};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::ids::{HostId, VmId};
use ev_core::pool::{DeviceWork, HardwareChange};
use ev_core::vm::{CdDrive, LibraryFile, Vm};
use ev_wire::am::{CdOrder, DeviceOrder};
use tokio::time::{Instant, sleep};

use super::{cd, device_work, hardware};
use crate::errors::refuse;
use crate::ops::{Call, resolve};

/// How long a guest may keep its tray locked after the eject button was pressed. Linux looks at the button every two seconds.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(10);
/// The job fails if a host fetches the CD more slowly.
const FETCH_BYTES_PER_S_MIN: u64 = 5_000_000;

/// Begins the job if the guest can get the CD now. Otherwise a note says why not.
pub(super) async fn begin(call: &Call, vm: &Vm, drive: CdDrive, cd: Option<LibraryFile>, when: CdTime) -> Done {
    if vm.authority.power == Power::Off || when == CdTime::NextStart {
        return Done::noting(cd::at_next_start(vm));
    }
    if cd.is_none() && vm.config.cd_in(drive).is_none() {
        return Done::default();
    }
    let later =
        |why: &str| Done::noting(cd::at_next_start(vm).iter().map(|note| format!("{note}, because {why}")).collect());
    if !vm.config.has_tray(drive) {
        return later(&format!("it was started without a drive that takes another {}", drive.holds()));
    }
    let work = DeviceWork::ChangeCd { drive, cd, is_forced: when == CdTime::Forced };
    let begun =
        async { hardware::begin(call, vm, work, hardware::check_hosts(&call.member, &call.state(), vm)?).await };
    begun.await.unwrap_or_else(|error| later(&error.message))
}

/// Returns what was done.
pub(super) async fn carry_out(
    call: &Call,
    id: VmId,
    (drive, cd): (CdDrive, Option<&LibraryFile>),
    is_forced: bool,
) -> Result<String, ApiError> {
    let state = call.state();
    let vm = resolve::vm_by_id(&state, id)?;
    let (name, kind, asking) = (&vm.name, drive.holds(), Asking { call, id, drive });
    if vm.config.cd_in(drive) != cd {
        let prepared = async {
            if let Some(cd) = cd {
                asking.until_fetched(vm, cd).await?;
            }
            let needs_consent = !is_forced && vm.config.cd_in(drive).is_some();
            if needs_consent && !asking.until_done(None, CdOrder::Release(drive), RELEASE_TIME_MAX).await? {
                let hint = "unmount the CD in the guest and try again, or eject it by force (add --force-eject to the command)";
                return refuse(ErrorCode::Refused, "the guest has locked the drive", hint);
            }
            Ok(())
        };
        prepared.await.map_err(|error| ApiError {
            message: format!("the {kind} of {name} changes only at its next start: {}", error.message),
            ..error
        })?;
        device_work::change(call, id, HardwareChange::Cd { drive, cd: cd.cloned() }).await?;
    }
    if !asking.until_done(None, CdOrder::Close(drive, cd.cloned()), device_work::TIME_MAX).await? {
        let message = format!("the {kind} of {name} has not changed yet");
        return refuse(ErrorCode::Refused, message, "its host keeps trying: see ev vm-show");
    }
    Ok(cd.map_or_else(|| format!("the {kind} of {name} is ejected"), |cd| format!("{name} has the {kind} {}", cd.name)))
}

struct Asking<'a> {
    call: &'a Call,
    id: VmId,
    drive: CdDrive,
}

impl Asking<'_> {
    async fn until_fetched(&self, vm: &Vm, cd: &LibraryFile) -> Result<(), ApiError> {
        let time = device_work::TIME_MAX + Duration::from_secs(cd.size_bytes / FETCH_BYTES_PER_S_MIN);
        for host in &vm.hosts {
            let why = match self.until_done(Some(*host), CdOrder::Find(cd.clone()), time).await {
                Ok(true) => continue,
                Ok(false) => format!("it has not fetched the file within {} s", time.as_secs()),
                Err(error) => error.message,
            };
            let message = format!("{} lacks {}: {why}", self.call.state().member_name(*host), cd.name);
            return refuse(ErrorCode::Refused, message, "check the system disk and the network of that host");
        }
        Ok(())
    }

    /// Repeats an order until it is done or needless, and returns the last answer. Without `host`, the order follows the guest.
    async fn until_done(&self, host: Option<HostId>, order: CdOrder, time: Duration) -> Result<bool, ApiError> {
        let until = Instant::now() + time;
        loop {
            let state = self.call.state();
            let vm = resolve::vm_by_id(&state, self.id)?;
            // A standby whose `evd` is silent still protects the guest. It could not with a CD that it lacks.
            let is_away = |host: HostId| {
                (!self.call.member.is_online(host) || state.is_at_rest(host)) && vm.authority.memory != Some(host)
            };
            if vm.authority.power == Power::Off || !vm.config.has_tray(self.drive) || host.is_some_and(is_away) {
                return Ok(true);
            }
            let asked = host.map_or_else(|| resolve::active_host(&state, vm).map(|active| active.id), Ok)?;
            let answer =
                device_work::order_once(self.call, &state, asked, self.id, DeviceOrder::Cd(order.clone())).await;
            if matches!(answer, Ok(true)) || Instant::now() >= until {
                return answer;
            }
            sleep(device_work::LOOK).await;
        }
    }
}
