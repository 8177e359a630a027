//! Checkpoints of a guest that uses an IDE disk.

use ev_types::vm::{DiskBus, Extras};
use ev_vm::Guest;

use crate::support::checkpoints::{capture_by, taken, ways};
use crate::support::tracked::{said, tracked, until_said};
use crate::support::{DiskServer, Ending, Folders, assemble, tcg, until};

/// The part of a device state that makes QEMU repeat a command.
const REPEAT: &[u8] = b"ide_bus/error";

#[tokio::test]
async fn no_checkpoint_makes_qemu_repeat_a_command() {
    for (qemu, machine, way) in ways() {
        let folders = Folders::new();
        let (disk, mut bytes) = (folders.boot_disk(), assemble(&folders.paths.state_dir, "ide_writer.s", "0x7c00"));
        bytes.resize(1 << 20, 0);
        std::fs::write(&disk, bytes).unwrap();
        let _server = DiskServer::start(&disk, &folders.paths.nbd(0)).await;
        let mut spec = folders.spec(machine);
        spec.memory = tracked(spec.memory_mib);
        spec.extras = Extras { disk_bus: Some(DiskBus::Ide), ..Extras::default() };
        let guest = Ending(Guest::start(&qemu, &tcg(), &spec).await.unwrap());
        until_said(&folders, "ww").await;

        let mut capture = capture_by(way, &guest, 1);
        let (mut epoch, mut repeats) = (capture.buffer().unwrap(), 0);
        for _ in 0..1000 {
            epoch = taken(&mut capture, epoch).await.epoch;
            repeats += usize::from(epoch.device_state.windows(REPEAT.len()).any(|part| part == REPEAT));
            epoch.clear();
        }
        let before = said(&folders).len();
        until("the guest writes on", || said(&folders).len() > before).await;
        let wrong = said(&folders).split_once("ww").unwrap().1.matches('E').count();
        assert_eq!((repeats, wrong), (0, 0), "{machine}, {way:?}");
    }
}
