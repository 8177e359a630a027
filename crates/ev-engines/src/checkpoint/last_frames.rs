//! The frames that a standby sends again after a takeover. The old active host may have died before it let them out, and the guest
//! would wait for a timer before it repeats them itself.
//!
//! Only frames of decided epochs are sent: the guest continues from a state in which it has sent them.

use std::collections::BTreeMap;

use super::Epoch;

/// The active host lets out an epoch before it captures the one after the next. So older frames have left.
const UNCONFIRMED_MAX: u64 = 2;
/// Decided epochs, and those on their way.
const EPOCHS_MAX: usize = 4;

/// The frames of the newest epochs of one session.
#[derive(Debug, Clone)]
pub struct LastFrames<F> {
    epochs: BTreeMap<Epoch, Vec<F>>,
}

impl<F> Default for LastFrames<F> {
    fn default() -> Self {
        Self { epochs: BTreeMap::new() }
    }
}

impl<F> LastFrames<F> {
    /// The guest has sent these frames in this epoch, or in an earlier one.
    pub fn note(&mut self, epoch: Epoch, frames: Vec<F>) {
        self.epochs.insert(epoch, frames);
        while self.epochs.len() > EPOCHS_MAX {
            self.epochs.pop_first();
        }
    }

    /// What may not have left, in order, if the guest continues from the end of this epoch.
    #[must_use]
    pub fn to_repeat(self, decided: Epoch) -> Vec<F> {
        let is_due = |epoch: &Epoch| *epoch <= decided && decided.0 - epoch.0 < UNCONFIRMED_MAX;
        self.epochs.into_iter().filter(|(epoch, _)| is_due(epoch)).flat_map(|(_, frames)| frames).collect()
    }
}
