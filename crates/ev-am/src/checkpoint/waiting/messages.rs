//! What the standby does with each message of the active side.

use ev_checkpoint::LaneMessage;
use ev_core::checkpoint::StandbyEvent;
use ev_wire::lease::boot_time;

use super::{Begun, Driver};
use crate::checkpoint::prepare;

const STORAGE_HANGS: &str = "a disk of the standby's host does not answer: check it";

impl Driver {
    pub(super) async fn on_message(&mut self, message: LaneMessage) {
        match message {
            // To wait for the earlier preparation here would leave `Clock` unanswered, and the new session would expire.
            LaneMessage::Begin { .. } if let Some(begun) = &mut self.begun => begun.replaced_by = Some(message),
            LaneMessage::Begin { session, disks, shape, qemu, machine, devices, accelerator } => {
                tracing::info!(%session, "the active side begins a session");
                self.let_go().await;
                match (self.spec.make_spec)() {
                    Ok(guest) => {
                        let own = self.spec.qemu.clone();
                        let preparing = tokio::spawn(async move {
                            prepare::fits(&own, &guest, &qemu, &machine).await?;
                            prepare::prepare(&own, &guest, shape, accelerator.as_deref()).await
                        });
                        self.begun = Some(Begun { session, disks, devices, preparing, replaced_by: None });
                    }
                    Err(why) => self.refuse(session, why),
                }
            }
            LaneMessage::Stopped { session, epoch, reading } => {
                if let Some(held) = self.held.as_mut().filter(|held| held.session == session) {
                    held.stopped.insert(epoch, reading);
                    let decided = held.decided.0;
                    held.stopped.retain(|epoch, _| *epoch >= decided);
                }
            }
            LaneMessage::Frames { session, epoch, frames } => {
                if let Some(held) = self.held.as_mut().filter(|held| held.session == session) {
                    held.frames.note(epoch, frames);
                }
            }
            LaneMessage::Clock { session, reading } => {
                if let Some(held) = self.held.as_mut().filter(|held| held.session == session) {
                    held.clock.heard(reading, boot_time());
                    if !held.hears_alive {
                        // An old note is ignored.
                        let _ = self.spec.heard.as_ref().map(|file| file.note(boot_time()));
                    }
                } else if let Some(lane) = &self.lane {
                    lane.send(LaneMessage::Preparing { session });
                }
                // The only reason for which the engine gives up on a reading.
                let before = std::mem::replace(&mut self.why, STORAGE_HANGS.to_owned());
                let decided = self.engine.decided();
                self.tell(StandbyEvent::Clock { session, reading });
                if self.engine.decided() == decided {
                    self.why = before;
                }
            }
            LaneMessage::Alive { session } => {
                if let Some(held) = self.held.as_mut().filter(|held| held.session == session) {
                    held.hears_alive = true;
                    self.spec.alive.send_replace(());
                    let _ = self.spec.heard.as_ref().map(|file| file.note_quick(boot_time()));
                }
            }
            LaneMessage::Load { session, epoch } => self.tell(StandbyEvent::Load { session, epoch }),
            LaneMessage::Stranded { session, sent, arrived } => {
                if let Some(held) = self.held.as_mut().filter(|held| held.session == session) {
                    held.stranded.add(&sent, &arrived);
                }
            }
            LaneMessage::End { session } => tracing::info!(%session, "the active side has ended the session"),
            message @ (LaneMessage::Confirm { .. }
            | LaneMessage::Refuse { .. }
            | LaneMessage::Preparing { .. }
            | LaneMessage::CanClose { .. }
            | LaneMessage::FlushesAtTakeover { .. }
            | LaneMessage::Loaded { .. }) => {
                tracing::warn!(?message, "the active side said what only a standby says");
            }
        }
    }
}
