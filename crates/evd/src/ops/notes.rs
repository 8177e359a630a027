//! Saves what people write about VMs, snapshots and backups.

use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{Command, NOTE_CHARACTERS_MAX, Noted};

use super::{Call, resolve};
use crate::errors::refuse;

pub async fn of_vm(call: &Call, vm: &str, text: &str) -> Result<Done, ApiError> {
    set(call, Noted::Vm(resolve::vm(&call.state(), vm)?.id), text).await
}

pub async fn of_snapshot(call: &Call, id: &str, text: &str) -> Result<Done, ApiError> {
    set(call, Noted::Snapshot(resolve::snapshot(&call.state(), id)?.0), text).await
}

pub async fn set(call: &Call, of: Noted, text: &str) -> Result<Done, ApiError> {
    let text = text.trim().replace("\r\n", "\n");
    let length = text.chars().count();
    if length > NOTE_CHARACTERS_MAX {
        return refuse(
            ErrorCode::Invalid,
            format!("the note has {length} characters"),
            format!("shorten it to {NOTE_CHARACTERS_MAX}"),
        );
    }
    call.propose(Command::Note { of, text }).await.map(|_| Done::default())
}
