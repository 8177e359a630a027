//! Imports a disk of another product as a VM with further devices, and checks what a fault has left of it.

use std::fs;
use std::process::Command;

use ev_api::vm::VmView;
use fastrand::Rng;
use tempfile::TempDir;

use crate::checks;
use crate::site::Site;

const DISK_BYTES: usize = 32 << 20;
const FORMATS: [&str; 4] = ["qcow2", "vmdk", "vhdx", "vdi"];
const DEVICES: [&str; 3] = ["--uefi --secure-boot --tpm", "--windows --disk-bus ide", "--watchdog"];

/// The files of one import.
pub struct Import {
    _folder: TempDir,
    content: Vec<u8>,
}

impl Import {
    /// Also returns the command, without `ev`.
    pub fn prepare(name: &str, rng: &mut Rng) -> (String, Self) {
        let (folder, mut content) = (tempfile::tempdir().expect("a temporary folder"), vec![0; DISK_BYTES]);
        rng.fork().fill(&mut content);
        let (format, devices) = (rng.choice(FORMATS).expect("some"), rng.choice(DEVICES).expect("some"));
        let [raw, image, settings] = ["raw", format, "yaml"].map(|ending| folder.path().join(format!("disk.{ending}")));
        fs::write(&raw, &content)
            .and_then(|()| fs::write(&settings, "#cloud-config\nhostname: soak\n"))
            .expect("it is ours");
        let converted =
            Command::new("qemu-img").args(["convert", "-f", "raw", "-O", format]).args([&raw, &image]).status();
        assert!(converted.expect("qemu-img is installed").success());
        let line =
            format!("vm-import {name} {} --memory 256M {devices} --cloud-init {}", image.display(), settings.display());
        (line, Self { _folder: folder, content })
    }

    /// A VM that is listed has its whole disk.
    pub fn check(&self, site: &Site<'_>, vm: &VmView) {
        let path = checks::folder(site, &vm.hosts[0], vm).join("disk-0.raw");
        assert!(
            fs::read(&path).is_ok_and(|found| found == self.content),
            "{} is not the imported disk",
            path.display()
        );
    }
}
