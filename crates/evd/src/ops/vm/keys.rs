//! Types a text on a guest's keyboard, and presses key combinations.

mod layouts;
mod strokes;

use std::time::{Duration, Instant};

use ev_api::keys::{KeysSend, KeysSent};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::features::FeatureLevel;
use ev_core::pool::{Command, Severity};
use ev_wire::am::{DeviceOrder, InputOrder};

use super::ask_am::check_manager;
use super::device_work;
use crate::errors::refuse;
use crate::ops::{Call, resolve};

/// So many go to the guest's host at once.
const STROKES_IN_ORDER: usize = 8;
/// Typing stops after this time, before the client gives up.
const TIME_MAX: Duration = Duration::from_secs(50);

pub async fn send(call: &Call, vm: &str, request: KeysSend) -> Result<KeysSent, ApiError> {
    let (state, start) = (call.state(), Instant::now());
    let vm = resolve::vm(&state, vm)?;
    let strokes = strokes::of(&request)?;
    if vm.authority.power == Power::Off {
        return refuse(ErrorCode::Refused, format!("{} is off", vm.name), "start it: ev vm-start");
    }
    let host = resolve::active_host(&state, vm)?;
    check_manager(&call.member, vm, host, FeatureLevel::INPUT)?;
    // With this, the pool state remembers the request. If the pool master dies now, the next one does not type the text again.
    let text = "keys are sent to its keyboard".to_owned();
    call.propose(Command::EventAdd { severity: Severity::Info, object: vm.name.clone(), text, kind: None }).await?;
    for (number, part) in strokes.chunks(STROKES_IN_ORDER).enumerate() {
        let order = DeviceOrder::Input(InputOrder::Type(part.concat()));
        let why = if start.elapsed() > TIME_MAX {
            "the guest reads its keyboard too slowly".to_owned()
        } else if resolve::vm_by_id(&call.state(), vm.id)?.authority.power != vm.authority.power {
            "the guest has ended or moved".to_owned()
        } else if let Err(error) = device_work::order_once(call, &state, host.id, vm.id, order).await {
            error.message
        } else {
            continue;
        };
        let message = format!("typing stopped after about {} keys: {why}", number * STROKES_IN_ORDER);
        return refuse(ErrorCode::Refused, message, "look at the guest's screen before you try again");
    }
    Ok(KeysSent { count: strokes.len() })
}
