//! Keeps checkpoints out of the instant between an IDE command and the start of its DMA.
//!
//! If QEMU saves its devices then, it notes that the command must be repeated (`ide_bmdma_pre_save` in `hw/ide/pci.c`). It does
//! that some time after `cont` (`ide_restart_bh`), when the guest can have started the transfer itself. Then a later write is
//! confirmed and not carried out. In that instant, the drive's status has DRQ.

use std::time::Duration;

use serde_json::json;

use super::capture::PAUSE_TIME_MAX;
use crate::qmp::{DirectQmp, QmpError, port};

/// The alternate status of both channels. Reading it changes nothing.
const STATUS_PORTS: [u16; 2] = [0x3f6, 0x376];
const DRQ: u8 = 0x08;
/// So long the guest runs between two looks.
pub(super) const RUN_TIME: Duration = Duration::from_millis(1);
/// DRQ in more looks than this is that of a transfer without DMA, or of a guest that hangs.
const LOOKS_MAX: u8 = 100;

/// For each channel, in how many looks in a row it had DRQ.
#[derive(Debug, Default)]
pub(super) struct Channels([u8; 2]);

impl Channels {
    /// `None`: the machine has no IDE.
    pub(super) fn of(qmp: &mut DirectQmp) -> Result<Option<Self>, QmpError> {
        let kind = qmp.run("qom-get", json!({ "path": "/machine", "property": "type" }), PAUSE_TIME_MAX)?;
        Ok(kind.as_str().ok_or(QmpError::Protocol)?.starts_with("pc-i440fx").then(Self::default))
    }

    /// The guest must stand still.
    pub(super) fn can_be_saved(&mut self, qmp: &mut DirectQmp) -> Result<bool, QmpError> {
        let [first, second] = STATUS_PORTS.map(|port| read_port(qmp, port));
        Ok(self.note([first?, second?]))
    }

    fn note(&mut self, status: [u8; 2]) -> bool {
        for (looks, status) in self.0.iter_mut().zip(status) {
            *looks = if status & DRQ == 0 { 0 } else { looks.saturating_add(1) };
        }
        self.0.iter().all(|looks| *looks == 0 || *looks > LOOKS_MAX)
    }
}

fn read_port(qmp: &mut DirectQmp, number: u16) -> Result<u8, QmpError> {
    port::value(&qmp.run(port::COMMAND, port::question(number), PAUSE_TIME_MAX)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_that_always_has_drq_delays_only_one_checkpoint_and_hides_no_other_channel() {
        let mut channels = Channels::default();
        assert!((0..LOOKS_MAX).all(|_| !channels.note([0x50, 0x58])));
        assert!((0..300).all(|_| channels.note([0x50, 0x58])));
        assert!(!channels.note([0x58, 0x58]));
        assert!(channels.note([0x50, 0x50]));
        assert!(!channels.note([0x50, 0x58]));
    }
}
