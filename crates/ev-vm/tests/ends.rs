//! How a guest ends itself: a reset ends its QEMU, so that a new one is started, and can be told from a shutdown.

use ev_vm::checkpoint::{Capture, Standby};
use ev_vm::{EventKind, Exit, Guest, ShutdownReason, log};
use tokio::time::timeout;

use crate::support;
use crate::support::checkpoints::taken_first;
use crate::support::tracked::{apply, copy_all, machines, tracked};
use crate::support::{DiskServer, Folders, Serial, heard, patience, qemus, tcg};

const MACHINE: &str = "pc-q35-7.2";

/// Has the guest end itself by that command of the boot sector; what QEMU said of it.
async fn ended_by(guest: &Guest, serial: &mut Serial, command: &str) -> (ShutdownReason, Exit) {
    let mut events = guest.qmp().await.unwrap().events();
    serial.send(command).await;
    let reason = async {
        loop {
            if let EventKind::Shutdown(reason) = events.recv().await.expect("QEMU says why it ends").kind {
                return reason;
            }
        }
    };
    let reason = timeout(patience(), reason).await.expect("QEMU ends");
    (reason, timeout(patience(), guest.exited()).await.unwrap())
}

#[tokio::test]
async fn a_reboot_and_a_shutdown_end_qemu_and_are_told_apart_also_afterwards() {
    for qemu in qemus() {
        for (command, reason, shut_down) in
            [("b", ShutdownReason::GuestReset, false), ("s", ShutdownReason::GuestShutdown, true)]
        {
            let folders = Folders::new();
            let _disk = DiskServer::start(&folders.boot_disk(), &folders.paths.nbd(0)).await;
            let (guest, mut serial) = heard(&qemu, folders.spec(MACHINE), "READY\n").await;
            assert_eq!(ended_by(&guest, &mut serial, command).await, (reason, Exit::Code(0)));
            assert_eq!(log::guest_shut_down(&folders.paths.log()), shut_down, "{}", guest.log_tail());
            assert_eq!(log::says_guest_shut_down(&guest.log_tail()), shut_down);
        }
    }
}

/// Its QEMU may have no firmware to boot from again.
#[tokio::test]
async fn a_guest_that_was_continued_from_a_checkpoint_ends_when_it_reboots() {
    for (qemu, machine) in machines() {
        let (first, second) = (Folders::new(), Folders::new());
        let _disk = DiskServer::start(&first.boot_disk(), &first.paths.nbd(0)).await;
        let _copy = DiskServer::start(&second.boot_disk(), &second.paths.nbd(0)).await;
        let mut spec = first.spec(machine);
        spec.memory = tracked(spec.memory_mib);
        let (guest, _serial) = heard(&qemu, spec, "READY\n").await;
        let mut waiting = second.spec(machine);
        waiting.memory = tracked(waiting.memory_mib);
        let standby = Standby::prepare(&qemu, &tcg(), &waiting).await.unwrap();
        let _ending = support::Ending(standby.guest().clone());
        let mut capture = Capture::start(&guest, 2).unwrap();
        copy_all(capture.tracker().memory(), standby.memory());
        let epoch = taken_first(&mut capture).await.epoch;
        apply(&epoch.pages, standby.memory());
        guest.kill().unwrap();
        guest.exited().await;

        let (guest, _) = standby.resume(&epoch.device_state).await.unwrap();
        let mut serial = Serial::connect(&second.paths).await;
        assert_eq!(ended_by(&guest, &mut serial, "b").await, (ShutdownReason::GuestReset, Exit::Code(0)));
    }
}
