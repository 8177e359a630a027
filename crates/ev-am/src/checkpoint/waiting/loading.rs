//! Loads the guest into the QEMU that waits: before the commit if the guest moves, and after it at a takeover.

use ev_checkpoint::LaneMessage;
use ev_core::checkpoint::{Epoch, Session};
use ev_failpoint::{Step, reach};
use ev_vm::checkpoint::ResumeTimes;
use ev_wire::lease::boot_time;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};

use super::{Driver, Held, Inner, TakenOver};
use crate::checkpoint::lane::decode_frames;

/// Frames beyond this are dropped, and TCP sends them again.
const STRANDED_BYTES_MAX: usize = 1 << 20;

/// Begins when it is first awaited. A QEMU loads only once, so a takeover shares the loading that a move has begun.
pub type Loading = Shared<BoxFuture<'static, Result<ResumeTimes, String>>>;

/// The frames of [`LaneMessage::Stranded`].
#[derive(Default)]
pub(super) struct Stranded {
    sent: Vec<Box<[u8]>>,
    arrived: Vec<Box<[u8]>>,
    bytes: usize,
}

impl Stranded {
    pub(super) fn add(&mut self, sent: &[String], arrived: &[String]) {
        self.bytes += sent.iter().chain(arrived).map(String::len).sum::<usize>();
        if self.bytes <= STRANDED_BYTES_MAX {
            self.sent.extend(decode_frames(sent));
            self.arrived.extend(decode_frames(arrived));
        }
    }
}

impl Driver {
    /// Memory and disks must hold exactly this epoch.
    fn loading(&mut self, epoch: Epoch) -> Option<Loading> {
        let held = self.held.as_mut()?;
        if held.loading.is_some() {
            return held.loading.clone();
        }
        let told = held.stopped.get(&epoch).and_then(|reading| held.clock.here(*reading));
        let stopped_at = told.unwrap_or_else(|| boot_time().before(held.decided.1.elapsed()));
        if let Err(error) = held.qemu.memory().set_checkpoint_time(stopped_at) {
            tracing::warn!(%error, "the guest's clock will be late by the age of its checkpoint");
        }
        let state = held.image.lock().expect("the image's lock is held by code that does not panic").state().to_vec();
        let (mut loader, firmware_disk) = (held.qemu.loader(), self.spec.firmware_disk.clone());
        let load = async move {
            if let Some(path) = firmware_disk {
                let variables = tokio::fs::read(&path).await;
                loader.set_variables(variables.map_err(|error| format!("cannot read {}: {error}", path.display()))?);
            }
            loader.load(&state).await.map_err(|error| error.to_string())
        };
        held.loading = Some(load.boxed().shared());
        held.loading.clone()
    }

    pub(super) fn load(&mut self, epoch: Epoch) {
        reach(Step::StandbyLoading);
        let (Some(loading), Some(held)) = (self.loading(epoch), &self.held) else { return };
        let (session, inner) = (held.session, self.inner.clone());
        tokio::spawn(async move {
            let _ = inner.send(Inner::Loaded(session, loading.await.map(drop))).await;
        });
    }

    pub(super) fn loaded(&mut self, session: Session, loaded: Result<(), String>) {
        if self.held.as_ref().is_none_or(|held| held.session != session) {
            return;
        }
        if let Err(why) = loaded {
            return self.fail(&format!("the new host could not load the guest: {why}"));
        }
        reach(Step::StandbyLoaded);
        // A standby that has failed meanwhile has said so first, and the active side ignores this.
        if let Some(lane) = &self.lane {
            lane.send(LaneMessage::Loaded { session });
        }
    }

    pub(super) fn go_on(&mut self, epoch: Epoch) {
        let (Some(outcome), Some(loading), Some(held)) = (self.outcome.take(), self.loading(epoch), self.held.take())
        else {
            return;
        };
        reach(Step::TakeoverApplied);
        let Held { qemu, frames, stranded, decided: (_, since), .. } = held;
        let last_frames = [decode_frames(frames.to_repeat(epoch)), stranded.sent].concat();
        let continued = ev_net::Continued { since, last_frames, arrived: stranded.arrived };
        let flushing = std::mem::take(&mut self.flushing);
        // The AM is ending if it does not listen; the next one finds that the guest is not running.
        let _ = outcome.send(Ok(TakenOver { qemu, loading, flushing, epoch, continued }));
    }
}
