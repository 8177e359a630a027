//! Secure Boot, with Debian's boot loaders.

use std::path::Path;
use std::process::Command;

use ev_types::vm::FIRMWARE_DISK_PLACE;

use crate::support::{DiskServer, Folders, heard, qemus};

/// A disk from which UEFI starts `shim`, which starts Debian's signed GRUB.
fn disk(image: &Path, shim: &str) {
    let files = ev_testkit::qemu_10().join("../../boot-loaders/usr/lib");
    let script =
        "truncate -s 32M $0; mformat -i $0 ::; mmd -i $0 ::EFI ::EFI/BOOT; mcopy -i $0 $1 ::EFI/BOOT/BOOTX64.EFI
                  mcopy -i $0 grub/x86_64-efi-signed/grubx64.efi.signed ::EFI/BOOT/grubx64.efi";
    let output = Command::new("sh").args(["-ec", script]).arg(image).arg(shim).current_dir(files).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// The variables that a VM has before its start.
#[derive(Clone, Copy, PartialEq)]
enum Variables {
    New,
    Old,
    /// A person has asked for the certificates of 2023.
    Renewed,
}

async fn boot(qemu: &ev_vm::Qemu, shim: &str, kind: Variables, sign: &str) {
    let folders = Folders::new();
    let (mut spec, variables) = folders.uefi_spec("pc-q35-7.2");
    let size_bytes = spec.firmware_disk.as_ref().unwrap().size_bytes;
    let content = match kind {
        Variables::New => ev_vm::firmware::new_disk(size_bytes, true),
        Variables::Old | Variables::Renewed => std::fs::read("/usr/share/OVMF/OVMF_VARS_4M.ms.fd"),
    };
    std::fs::write(&variables, content.unwrap()).unwrap();
    let image = folders.paths.state_dir.join("disk");
    disk(&image, shim);
    let _firmware = DiskServer::start(&variables, &folders.paths.nbd(FIRMWARE_DISK_PLACE)).await;
    let _disk = DiskServer::start(&image, &folders.paths.nbd(0)).await;
    spec.nics.clear();
    (spec.extras.secure_boot, spec.certificates_2023) = (true, kind == Variables::Renewed);
    heard(qemu, spec, sign).await;
}

/// Debian's shim with only the signature of this authority. The table of signatures ends the file, and is not signed itself.
fn shim_of(authority: &str) -> tempfile::NamedTempFile {
    let mut shim =
        std::fs::read(ev_testkit::qemu_10().join("../../boot-loaders/usr/lib/shim/shimx64.efi.signed")).unwrap();
    let number = |bytes: &[u8]| usize::try_from(u32::from_le_bytes(*bytes.first_chunk().unwrap())).unwrap();
    let directory = number(&shim[60..]) + 168;
    let table = shim.split_off(number(&shim[directory..]));
    let (first, second) = table.split_at(number(&table).next_multiple_of(8));
    let is_it = |signature: &&[u8]| String::from_utf8_lossy(signature).contains(authority);
    let chosen: Vec<_> = [first, second].into_iter().filter(is_it).collect();
    assert_eq!(chosen.len(), 1, "signatures of {authority}");
    shim[directory + 4..][..4].copy_from_slice(&u32::try_from(chosen[0].len()).unwrap().to_le_bytes());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, [&shim, chosen[0]].concat()).unwrap();
    file
}

#[tokio::test]
async fn debians_signed_boot_loader_starts_and_an_unsigned_one_does_not() {
    for qemu in qemus() {
        for (shim, sign) in [("shim/shimx64.efi.signed", "Welcome to GRUB"), ("shim/shimx64.efi", "Access Denied")] {
            boot(&qemu, shim, Variables::New, sign).await;
        }
    }
}

#[tokio::test]
async fn debians_shim_starts_with_each_signature_alone_and_an_old_vm_learns_the_new_one() {
    let (qemu, old, new) = (&qemus()[0], shim_of("UEFI CA 2011"), shim_of("UEFI CA 2023"));
    for (shim, variables, sign) in [
        (&old, Variables::New, "Welcome to GRUB"),
        (&new, Variables::New, "Welcome to GRUB"),
        (&new, Variables::Old, "Access Denied"),
        (&new, Variables::Renewed, "Welcome to GRUB"),
    ] {
        boot(qemu, shim.path().to_str().unwrap(), variables, sign).await;
    }
}
