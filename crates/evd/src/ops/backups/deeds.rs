//! Does the work of the engines that needs no target.

use ev_api::ApiError;
use ev_core::backup_jobs::{Answer, Deed};
use ev_core::snapshots::Wanted;
use tokio::sync::OwnedMutexGuard;

use super::driver::fault_of;
use super::orders::unexpected;
use super::{is_expired, new_vm};
use crate::between_hosts::BackedUpVm;
use crate::ops::Call;
use crate::ops::snapshots::revert::{self, OfHosts};
use crate::ops::snapshots::take_for_backup;

pub struct Deeds<'a> {
    call: &'a Call,
    /// The VM of the backup that was described last.
    pub described: Option<BackedUpVm>,
    pub notes: Vec<String>,
    turn: Option<OwnedMutexGuard<()>>,
}

fn of_hosts(answers: OfHosts) -> Answer {
    Answer::Hosts(answers.into_iter().map(|(host, answer)| (host, answer.map_err(fault_of))).collect())
}

impl<'a> Deeds<'a> {
    pub fn new(call: &'a Call) -> Self {
        Self { call, described: None, notes: Vec::new(), turn: None }
    }

    pub async fn carry_out(&mut self, deed: Deed) -> Result<Answer, ApiError> {
        let (call, old) = (self.call, self.described.as_ref().ok_or_else(unexpected));
        match deed {
            Deed::TakeTurn { target } => self.turn = Some(call.app.backups.tidying(&target).lock_owned().await),
            Deed::ChooseExpired { target, ids } => {
                let state = call.state();
                let spare = state.spare_backups(&target, &ids).into_iter();
                return Ok(Answer::Chosen(spare.filter(|id| is_expired(&state, id)).collect()));
            }
            Deed::TakeSnapshot { vm, name, host, no_freeze } => {
                let wanted = Wanted { host, force: false, no_freeze };
                return Box::pin(take_for_backup(call, vm, &name, wanted)).await.map(Answer::Snapshot);
            }
            Deed::CheckHardware { vm } => drop(new_vm::hardware(call, old?, vm, &mut Vec::new())?),
            Deed::CreateVm { vm, name, host, has_labels } => {
                self.notes.extend(new_vm::create(call, old?, (vm, name, host), has_labels).await?);
            }
            Deed::FinishVm { vm, name } => Box::pin(new_vm::finish(call, old?, (vm, &name), &mut self.notes)).await?,
            Deed::AwaitSnapshot { vm, name } => revert::completed(call, vm, &name, "the restored state").await?,
            Deed::CheckCopy { snapshot, hosts } => revert::check_copy(call, snapshot, &hosts).await?,
            Deed::KeepPresent { vm, name } => Box::pin(revert::keep_present(call, vm, &name)).await?,
            Deed::Prepare { vm, snapshot, hosts } => {
                return Ok(of_hosts(revert::prepare(call, vm, Some(snapshot), &hosts).await));
            }
            Deed::Discard { vm, hosts } => drop(revert::prepare(call, vm, None, &hosts).await),
            Deed::Replace { vm, snapshot, hosts, at } => {
                return Ok(of_hosts(revert::replace(call, vm, snapshot, at, &hosts).await));
            }
            Deed::CheckUntouched { vm, host } => revert::check_untouched(call, vm, host).await?,
        }
        Ok(Answer::Nothing)
    }
}
