//! Compares the guest's devices with those of the record, after the guest may have released one unexpectedly.
//!
//! ```text
//!             QEMU reports a release,
//!             a change has failed, or        no change
//!             this process reattaches        is under way          QEMU has answered
//!   Compared ────────────────────────► Due ──────────────► Asked ─────────────────────► Compared
//!                                       ▲                    │
//!                                       └────────────────────┘
//!                                       a change has begun, or there is a difference
//! ```
//! The standby has the devices of the record, so Level 3 is not possible while there is a difference. A difference
//! therefore begins a change (`devices`). Either a job then removes the device from the VM, or the guest gets it back.
//! Level 3 resumes in both cases.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_vm::Guest;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::sleep;

use super::Am;
use super::devices::difference;

/// Pause before a QEMU that did not list its devices is asked again.
const ASK_PAUSE: Duration = Duration::from_secs(1);

/// Whether the guest's devices are known to be those of the record.
#[derive(Debug, Default)]
pub(super) struct DeviceList(Stage);

impl DeviceList {
    pub(super) fn make_due(&mut self) {
        self.0 = Stage::Due;
    }

    pub(super) fn note_compared(&mut self) {
        self.0 = Stage::Compared;
    }
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Compared,
    Due,
    Asked(oneshot::Receiver<BTreeSet<String>>),
}

/// Asks QEMU for the guest's devices until it answers, or until nobody waits for the list any more.
async fn ask(qemu: Guest, answer: oneshot::Sender<BTreeSet<String>>) {
    while !answer.is_closed() {
        match qemu.devices().await {
            Ok(devices) => {
                // Nobody receives the list if a change of a device has begun meanwhile.
                let _ = answer.send(devices);
                return;
            }
            Err(error) => tracing::debug!(%error, "QEMU does not list its devices; will ask again"),
        }
        sleep(ASK_PAUSE).await;
    }
}

impl Am {
    /// Continues a comparison that is due. Call this after each event.
    pub(super) fn settle_device_list(&mut self) {
        let is_changing = self.devices.are_under_way();
        self.device_list.0 = match std::mem::take(&mut self.device_list.0) {
            Stage::Compared => return,
            // A list that was requested before the change can be older than the change.
            Stage::Due | Stage::Asked(_) if is_changing => Stage::Due,
            Stage::Due => self.ask_for_devices(),
            Stage::Asked(mut list) => match list.try_recv() {
                Ok(devices) => self.compare_devices(&devices),
                Err(TryRecvError::Empty) => Stage::Asked(list),
                Err(TryRecvError::Closed) => Stage::Due,
            },
        };
    }

    fn ask_for_devices(&self) -> Stage {
        let qemu = self.part.guest().and_then(|guest| guest.qemu.clone());
        // A guest without the PCI bridge can't release devices. If this program is too old for the VM's settings, it
        // does not know which devices the record has.
        let Some(qemu) = qemu.filter(|_| self.vm().config.devices.has_bridge && !self.too_old) else {
            return Stage::Compared;
        };
        let (answer, list) = oneshot::channel();
        tokio::spawn(ask(qemu, answer));
        Stage::Asked(list)
    }

    fn compare_devices(&mut self, devices: &BTreeSet<String>) -> Stage {
        let Some(since) = self.part.guest().map(|guest| guest.task.since()) else { return Stage::Compared };
        let spec = self.present_spec();
        let Some((wish, device, part)) = difference(self.vm(), &spec, devices) else { return Stage::Compared };
        tracing::warn!(?wish, ?device, "the guest has other devices than the pool state says");
        self.devices.note_difference(wish, (device, part), since);
        // There can be a difference in another device, too. So the devices are compared again after this change.
        Stage::Due
    }
}
