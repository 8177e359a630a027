//! Guests that are only a firmware of our own. They run on each `/dev/kvm`, also on one that can't boot Linux.

use std::os::unix::fs::PermissionsExt;

use ev_vm::ram::{GuestMemory, PAGE_BYTES, PageNumber};
use ev_vm::{Accelerator, Guest, GuestSpec, Qemu, StartState};

use super::tracked::tracked;
use super::{Ending, Folders, assemble};

/// Where `page_writer.s` has its orders.
const ORDERS: PageNumber = PageNumber(8);

/// A QEMU that finds this firmware before the usual one.
pub fn with_firmware(folders: &Folders, qemu: &Qemu, source: &str) -> Qemu {
    let data = folders.paths.library_dir.join("firmware");
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join("bios-256k.bin"), assemble(&folders.paths.state_dir, source, "0")).unwrap();
    for folder in [&data, &folders.paths.library_dir, folders.paths.library_dir.parent().unwrap()] {
        std::fs::set_permissions(folder, PermissionsExt::from_mode(0o755)).unwrap();
    }
    let mut qemu = qemu.clone();
    qemu.data_dirs.insert(0, data);
    qemu
}

pub fn without_devices(folders: &Folders, machine: &str, memory_mib: u32) -> GuestSpec {
    let (disks, nics, memory) = (Vec::new(), Vec::new(), tracked(memory_mib));
    GuestSpec { disks, nics, memory, memory_mib, ..folders.spec(machine) }
}

/// What `page_writer.s` does.
#[derive(Clone, Copy)]
pub struct Writing {
    pub pages: u32,
    /// From one written page to the next.
    pub step_pages: u32,
    /// A power of two, or 0.
    pub read_mib: u32,
}

impl Writing {
    /// The guest runs under KVM when this returns.
    pub async fn start(self, folders: &Folders, qemu: &Qemu, spec: GuestSpec) -> (Ending, GuestMemory) {
        let qemu = with_firmware(folders, qemu, "page_writer.s");
        let spec = GuestSpec { start: StartState::Stopped, ..spec };
        let guest = Ending(Guest::start(&qemu, &Accelerator::Kvm, &spec).await.unwrap());
        let memory = GuestMemory::of_process(guest.pid()).unwrap();
        let numbers = [self.pages, self.step_pages * 4_096, (self.read_mib << 20).saturating_sub(1)];
        let mut page = [0; PAGE_BYTES];
        page[..12].copy_from_slice(numbers.map(u32::to_le_bytes).as_flattened());
        memory.write(ORDERS, &page).unwrap();
        guest.qmp().await.unwrap().cont().await.unwrap();
        (guest, memory)
    }
}

/// How often `page_writer.s` has written all its pages.
pub fn rounds(memory: &GuestMemory) -> u32 {
    let mut page = [0; PAGE_BYTES];
    memory.read(ORDERS, &mut page).unwrap();
    u32::from_le_bytes(page[12..16].try_into().unwrap())
}
