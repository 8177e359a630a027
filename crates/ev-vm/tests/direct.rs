//! Pauses by direct calls, where they differ from those by QMP.

use ev_vm::checkpoint::{Build, PauseWay};
use ev_vm::ram::{GuestMemory, try_checkpoints};
use ev_vm::{Guest, RunState};
use serde_json::json;

use crate::support::checkpoints::{capture_by, taken, taken_first, ways};
use crate::support::tracked::{library, machines, running_tiny, tracked};
use crate::support::{DiskServer, Ending, Folders, USER, heard, tcg};

#[tokio::test(flavor = "multi_thread")]
async fn each_build_passes_the_self_test_for_itself_alone() {
    let (records, mut passed) = (tempfile::tempdir().unwrap(), Vec::new());
    for (qemu, machine) in machines() {
        let folders = Folders::new();
        let mut spec = folders.spec(machine);
        spec.disks.clear();
        spec.memory = tracked(spec.memory_mib);
        let guest = Ending(Guest::start(&qemu, &tcg(), &spec).await.unwrap());
        let build = Build::of(&guest, "tcg").unwrap();
        assert!(!build.has_passed(records.path()), "{machine} counts on {passed:?}");

        let folder = folders.paths.run_dir.join("trial");
        let tried = try_checkpoints(&qemu, &tcg(), &USER.into(), &folder, Some(&library())).await;
        passed.push(tried.unwrap().unwrap());
        passed.last().unwrap().note_passed(records.path()).unwrap();
        assert!(build.has_passed(records.path()));
        assert!(!Build::of(&guest, "kvm").unwrap().has_passed(records.path()));

        let upgraded = folders.paths.run_dir.join("libev_ramtrack.so");
        std::fs::copy(library(), &upgraded).unwrap();
        let tried = try_checkpoints(&qemu, &tcg(), &USER.into(), &folder, Some(&upgraded)).await;
        assert!(!tried.unwrap().unwrap().has_passed(records.path()), "another library");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_pause_by_qmp_flushes_the_guests_disk() {
    for (qemu, machine, way) in ways() {
        let folders = Folders::new();
        let disk = DiskServer::start(&folders.boot_disk(), &folders.paths.nbd(0)).await;
        let mut spec = folders.spec(machine);
        spec.memory = tracked(spec.memory_mib);
        let (guest, mut serial) = heard(&qemu, spec, "READY\n").await;
        let mut capture = capture_by(way, &guest, 1);
        serial.send("w").await;
        serial.expect("b").await;
        // A flush would wait for it.
        disk.freeze();
        let outcome = capture.brake(std::time::Duration::ZERO).await;
        disk.thaw();
        assert_eq!(outcome.is_ok(), way == PauseWay::Direct, "{machine}, {way:?}: {outcome:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_direct_save_leaves_out_the_unused_queues_and_the_ways_can_take_turns() {
    for (qemu, machine) in machines() {
        let folders = Folders::new();
        let guest = running_tiny(&folders, &qemu, machine, "", "ready").await;
        let mut capture = capture_by(PauseWay::Direct, &guest, 1);
        let mut epoch = taken_first(&mut capture).await.epoch;
        let saved = GuestMemory::of_process(guest.pid()).unwrap().state_file().metadata().unwrap().len();
        let whole = epoch.device_state.len();
        // A network adapter and a source of random numbers.
        assert!(whole - usize::try_from(saved).unwrap() > 2 * 1_020 * (16 + 28), "{machine}: {saved} of {whole}");
        for way in [PauseWay::Qmp, PauseWay::Direct, PauseWay::Qmp, PauseWay::Direct] {
            capture.set_way(way);
            epoch.clear();
            epoch = taken(&mut capture, epoch).await.epoch;
            assert!(epoch.device_state.len().abs_diff(whole) < 1_000, "{machine}, {way:?}");
        }

        capture.make_next_the_last();
        taken(&mut capture, epoch).await;
        drop(capture);
        let qmp = guest.qmp().await.unwrap();
        assert_eq!(qmp.status().await.unwrap(), RunState::Paused);
        qmp.execute("cont", json!({})).await.unwrap();
        taken_first(&mut capture_by(PauseWay::Direct, &guest, 1)).await;
    }
}
