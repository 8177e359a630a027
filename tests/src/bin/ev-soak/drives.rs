//! Two drives of one host swap their names while it is off. Each is the only copy of a VM that exists for this round.

use std::fs;
use std::path::PathBuf;

use ev_api::vm::{DeletedVmView, VmView};
use ev_tests::{LoopDevice, eventually};

use crate::site::{LIMIT, Site};

const VMS: [&str; 2] = ["left", "right"];
const BYTES: usize = 8 << 20;

pub struct Drives {
    devices: [LoopDevice; 2],
    folder: PathBuf,
}

/// The first letter of the VM's name, again and again.
fn content(vm: &str) -> Vec<u8> {
    vec![vm.as_bytes()[0]; BYTES]
}

impl Drives {
    pub fn add(site: &Site<'_>, host: &str, round: u64) -> Self {
        let folder = site.lab.outside(&format!("drives-{round}"));
        let devices =
            VMS.map(|vm| LoopDevice::new(&folder.join(format!("{vm}.img")), BYTES.try_into().expect("small")));
        let drives = Self { devices, folder };
        drives.name(VMS);
        for vm in VMS {
            let path = drives.folder.join(vm);
            fs::write(&path, content(vm)).expect("the device works");
            let disk = format!("{host}:{}", path.display());
            site.pool.ok("h1", &["vm-create", vm, "--memory", "64", "--host", host, "--existing-disk", &disk]);
        }
        drives
    }

    fn name(&self, names: [&str; 2]) {
        for (device, name) in self.devices.iter().zip(names) {
            let _ = fs::remove_file(self.folder.join(name));
            std::os::unix::fs::symlink(&device.0, self.folder.join(name)).expect("the folder is ours");
        }
    }

    pub fn swap(&self) {
        self.name([VMS[1], VMS[0]]);
    }

    /// The pool finds each drive without a person, and has written to neither.
    pub fn check_and_remove(self, site: &Site<'_>) {
        for (vm, device) in VMS.into_iter().zip(&self.devices) {
            eventually(&format!("the drive of {vm} to be found"), LIMIT, || {
                let shown = site.ask::<serde_json::Value>(&["disk-show", vm]).to_string();
                if shown.contains(&format!("\"{}\"", device.0)) { Ok(()) } else { Err(shown) }
            });
            site.insist(&["vm-delete", vm, "--yes"], || {
                site.ask::<Vec<VmView>>(&["vm-list"]).iter().any(|one| one.name == vm)
            });
            let is_kept = || site.ask::<Vec<DeletedVmView>>(&["vm-list", "--deleted"]).iter().any(|one| one.name == vm);
            site.insist(&["vm-purge", vm, "--yes"], is_kept);
        }
        for (vm, device) in VMS.into_iter().zip(&self.devices) {
            assert!(fs::read(&device.0).expect("the device works") == content(vm), "the drive of {vm} was changed");
        }
    }
}
