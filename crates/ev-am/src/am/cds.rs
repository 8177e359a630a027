//! Gives the running guest the CDs that the record names, and answers the job that changes one (ADR 93).

mod engine;

use std::time::Instant;

use ev_core::authority::Power;
use ev_core::vm::CdDrive;
use ev_vm::cds::{self, CdError, CdNames};
use ev_vm::lacks::Lack;
use ev_vm::spec::BootSource;
use ev_vm::{GuestSpec, QmpError};
use ev_wire::am::{AmAnswer, CdOrder};
use tokio::sync::oneshot::{self, error::TryRecvError};

use self::engine::{Action, Engine};
use super::Am;
use super::devices::is_without_session;

/// The CDs of one running guest.
#[derive(Default)]
pub(super) struct Cds {
    engine: Engine,
    outcome: Option<oneshot::Receiver<Result<CdNames, CdError>>>,
}

impl Cds {
    /// Why no checkpoint may be taken now, if so.
    pub(super) fn forbid_checkpoints(&self) -> Option<&str> {
        self.engine.obstacle()
    }

    pub(super) fn trouble(&self) -> Option<String> {
        self.engine
            .failure()
            .map(|why| format!("the guest's CD could not be changed: {why}. Eject it, or insert another one"))
    }

    fn hear(&mut self) {
        let outcome = match self.outcome.as_mut().map(oneshot::Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return,
            Some(Ok(outcome)) => outcome.map_err(|error| error.to_string()),
            Some(Err(TryRecvError::Closed)) => Err("the change was interrupted".to_owned()),
        };
        tracing::debug!(?outcome, "the CDs of the guest");
        self.outcome = None;
        self.engine.hear(Instant::now(), outcome);
    }
}

impl Am {
    /// Call this after each event.
    pub(super) fn settle_cds(&mut self) {
        let (vm, paths) = (self.keeper.vm(), self.guest_paths());
        if self.too_old || !CdDrive::BOTH.iter().any(|drive| vm.config.has_tray(*drive)) {
            return;
        }
        // A newer record can describe the VM's next guest.
        let Some(guest) =
            self.part.guest_mut().filter(|guest| vm.authority.power == Power::On { since: guest.task.since() })
        else {
            return;
        };
        let Some(qemu) = guest.qemu.clone() else { return };
        guest.cds.hear();
        let has_parted = guest.cds.forbid_checkpoints().is_some_and(|why| is_without_session(guest, why));
        let Some(action) = guest.cds.engine.step(Instant::now(), &cds::names(&vm.config), has_parted) else { return };
        let (config, (done, outcome)) = (vm.config.clone(), oneshot::channel());
        guest.cds.outcome = Some(outcome);
        let work = async move {
            if action == Action::Change {
                qemu.change_cds(&config, &paths).await?;
            }
            Ok(qemu.cds().await?)
        };
        tokio::spawn(async move { done.send(work.await) });
    }

    pub(super) fn on_cd(&self, order: CdOrder, answer: oneshot::Sender<AmAnswer>) {
        let (config, guest) = (&self.vm().config, self.part.guest());
        let is_settled = guest.is_some_and(|guest| guest.cds.engine.has(&cds::names(config)));
        match (order, guest.and_then(|guest| guest.qemu.clone())) {
            (CdOrder::Find(cd), _) => {
                let path = self.guest_paths().library(&cd.blake3);
                tokio::task::spawn_blocking(move || {
                    answer.send(match std::fs::metadata(path) {
                        Ok(file) if file.len() == cd.size_bytes => AmAnswer::Done,
                        Ok(file) => {
                            AmAnswer::Refused(format!("its copy has {} bytes instead of {}", file.len(), cd.size_bytes))
                        }
                        Err(error) if error.kind() == std::io::ErrorKind::NotFound => AmAnswer::UnderWay,
                        Err(error) => AmAnswer::Refused(error.to_string()),
                    })
                });
            }
            (CdOrder::Release(drive), Some(qemu)) => {
                tokio::spawn(async move { answer.send(answer_of(qemu.ask_for_cd(drive).await)) });
            }
            (CdOrder::Close(drive, cd), Some(qemu)) if is_settled && config.cd_in(drive) == cd.as_ref() => {
                tokio::spawn(async move { answer.send(answer_of(qemu.close_tray(drive).await.map(|()| true))) });
            }
            (CdOrder::Release(_) | CdOrder::Close(..), qemu) => {
                let is_starting = qemu.is_none().then(|| "the guest is starting".to_owned());
                let why = is_starting.or_else(|| guest?.cds.trouble());
                // The caller may have hung up.
                let _ = answer.send(why.map_or(AmAnswer::UnderWay, AmAnswer::Refused));
            }
        }
    }
}

/// Empties the drives whose CDs `evd` could not fetch, so that the guest can boot. It gets them when they arrive.
pub(super) fn leave_out_missing(spec: &mut GuestSpec) {
    if Lack::LibraryFile.text(&spec.paths.run_dir).is_none() {
        return;
    }
    if spec.trays.contains(&CdDrive::First) && matches!(&spec.boot, BootSource::Iso(cd) if !cd.exists()) {
        spec.boot = BootSource::Disk;
    }
    if spec.trays.contains(&CdDrive::Second) {
        spec.driver_cd.take_if(|cd| !cd.exists());
    }
}

fn answer_of(is_done: Result<bool, QmpError>) -> AmAnswer {
    match is_done {
        Ok(true) => AmAnswer::Done,
        Ok(false) => AmAnswer::UnderWay,
        Err(error) => AmAnswer::Refused(error.to_string()),
    }
}
