//! With the preloaded library, QEMU saves the queues of virtio devices faster, and as the same bytes.

use ev_vm::ram::GuestMemory;
use ev_vm::{Guest, Memory, Qemu};
use serde_json::json;

use crate::support::tracked::{machines, tracked, until_said};
use crate::support::{Ending, Folders, tcg};

/// Name of a subsection, and its bytes behind the name: the version, and 1,024 queues.
const SUBSECTIONS: [(&str, usize); 2] =
    [("virtio/virtqueues", 4 + 1_024 * 16), ("virtio_pci/modern_state", 4 + 16 + 1_024 * 28)];

/// The queues of all devices, after SeaBIOS has set up those of the disk.
async fn saved_queues(qemu: &Qemu, machine: &str, has_library: bool) -> Vec<Vec<u8>> {
    let folders = Folders::new();
    let _server = folders.serve_disk_reader().await;
    let mut spec = folders.spec(machine);
    spec.memory = if has_library { tracked(spec.memory_mib) } else { Memory::Own };
    let guest = Ending(Guest::start(qemu, &tcg(), &spec).await.unwrap());
    until_said(&folders, "rr").await;
    if has_library {
        assert_eq!(GuestMemory::of_process(guest.pid()).unwrap().fast_queues(), 2, "{machine}");
    }
    let qmp = guest.qmp().await.unwrap();
    qmp.stop().await.unwrap();
    qmp.execute("xen-save-devices-state", json!({ "filename": "state", "live": false })).await.unwrap();
    let state = &std::fs::read(folders.paths.qemu_dir().join("state")).unwrap();
    let behind = |(name, bytes): (&'static str, usize)| {
        let starts = (0..state.len()).filter(move |start| state[*start..].starts_with(name.as_bytes()));
        starts.map(move |start| state[start + name.len()..][..bytes].to_vec())
    };
    SUBSECTIONS.into_iter().flat_map(behind).collect()
}

#[tokio::test]
async fn a_guests_queues_are_saved_as_qemu_alone_saves_them() {
    for (qemu, machine) in machines() {
        let alone = saved_queues(&qemu, machine, false).await;
        assert_eq!(alone.len(), 6, "two subsections for each of disk, NIC and source of random numbers");
        assert!(alone[..3].iter().any(|queues| queues[4..].iter().any(|byte| *byte != 0)), "no queue is in use");
        assert!(saved_queues(&qemu, machine, true).await == alone, "{machine}");
    }
}
