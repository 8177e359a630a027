//! Proves that this host can load the guest, before it confirms the first checkpoint.
//!
//! The engine learns of the first checkpoint's memory only when a spare QEMU has loaded it. Until then the engine decides no
//! epoch, so the image stays as it is, and nobody can take over from it.

use ev_checkpoint::Staged;
use ev_core::checkpoint::{Epoch, Session, StandbyEvent};

use super::{Driver, Inner};

impl Driver {
    /// The image holds no checkpoint yet, so nothing is lost by applying this one before it is decided.
    pub(super) fn first_staged(&mut self, session: Session, staged: Staged) {
        let Some(held) = self.held.as_ref().filter(|held| held.session == session && held.spare.is_some()) else {
            return;
        };
        if let Err(error) = held.applier.apply(Epoch::FIRST, staged) {
            self.fail(&error.to_string());
        }
    }

    pub(super) fn first_applied(&mut self, session: Session) {
        let Some(held) = self.held.as_mut().filter(|held| held.session == session) else { return };
        let Some(spare) = held.spare.take() else { return };
        let state = held.image.lock().expect("the image's lock is held by code that does not panic").state().to_vec();
        let inner = self.inner.clone();
        tokio::spawn(async move {
            let loaded = spare.load(&state).await.map_err(|error| error.to_string());
            let _ = inner.send(Inner::Tried(session, loaded)).await;
        });
    }

    pub(super) fn first_tried(&mut self, session: Session, loaded: Result<(), String>) {
        if self.held.as_ref().is_none_or(|held| held.session != session) {
            return;
        }
        if let Err(why) = loaded {
            return self.fail(&format!("the standby could not continue the guest in a trial: {why}"));
        }
        tracing::info!(%session, "a spare QEMU has loaded the first checkpoint");
        self.tell(StandbyEvent::MemoryStaged { session, epoch: Epoch::FIRST });
        self.tell(StandbyEvent::MemoryApplied { session, epoch: Epoch::FIRST });
    }
}
