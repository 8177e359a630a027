//! From what a guest boots that has a disk and a CD-ROM, with both kinds of firmware.

use std::path::Path;
use std::process::Command;

use ev_types::vm::Firmware;
use ev_vm::{BootSource, Guest};

use crate::support::{DISK_BYTES, DiskServer, Ending, Folders, assemble_for, boot_sector, qemus, tcg, until};

const MACHINE: &str = "pc-q35-7.2";
const BLOCK_BYTES: usize = 2048;
/// What the boot programs say as they come; each medium gets words of its own.
const WORDS: &[u8] = b"READY";
const DISK: &[u8; 5] = b"DISK!";
const CD: &[u8; 5] = b"CDROM";

fn saying(words: &[u8; 5], mut program: Vec<u8>) -> Vec<u8> {
    let at = program.windows(WORDS.len()).position(|found| found == WORDS).expect("it says something");
    program[at..at + WORDS.len()].copy_from_slice(words);
    program
}

fn run(program: &str, arguments: &[&str], file: &Path) {
    let status = Command::new(program).args(arguments).arg(file).stdout(std::process::Stdio::null()).status();
    assert!(status.expect("cargo xtask setup installs it").success(), "{program} {arguments:?}");
}

/// A FAT file system with a program that UEFI starts from removable media and from disks without a boot entry.
fn efi_volume(folder: &Path, words: &[u8; 5]) -> Vec<u8> {
    let (volume, program) = (folder.join("efi.fat"), folder.join("BOOTX64.EFI"));
    std::fs::write(&program, saying(words, assemble_for("64", "elf_x86_64", folder, "efi_application.s", "0")))
        .unwrap();
    std::fs::write(&volume, vec![0; usize::try_from(DISK_BYTES).unwrap()]).unwrap();
    run("mkfs.fat", &["-F", "12"], &volume);
    let image = volume.to_str().unwrap();
    for (tool, arguments) in [("mmd", ["-i", image, "::EFI"]), ("mmd", ["-i", image, "::EFI/BOOT"])] {
        assert!(Command::new(tool).args(arguments).status().unwrap().success());
    }
    let copied = Command::new("mcopy").args(["-i", image]).arg(&program).arg("::EFI/BOOT/BOOTX64.EFI").status();
    assert!(copied.unwrap().success());
    std::fs::read(volume).unwrap()
}

fn disk(folder: &Path, firmware: Firmware) -> Vec<u8> {
    let mut bytes = match firmware {
        Firmware::Bios => saying(DISK, boot_sector(folder)),
        Firmware::Uefi => efi_volume(folder, DISK),
    };
    bytes.resize(usize::try_from(DISK_BYTES).unwrap(), 0);
    bytes
}

/// A CD-ROM image (ISO 9660 with El Torito, no emulation) that boots with BIOS and with UEFI.
fn iso(folder: &Path) -> Vec<u8> {
    let mut bytes = vec![0; 64 * BLOCK_BYTES];
    let mut put = |block: usize, at: usize, content: &[u8]| {
        let start = block * BLOCK_BYTES + at;
        bytes[start..start + content.len()].copy_from_slice(content);
    };
    put(16, 0, b"\x01CD001\x01");
    put(17, 0, b"\x00CD001\x01EL TORITO SPECIFICATION");
    put(17, 0x47, &19_u32.to_le_bytes());
    put(18, 0, b"\xffCD001\x01");
    // Catalogue: validation entry (its 16-bit words sum to zero), then the default entry, for BIOS: bootable, no emulation, 4 sectors from
    // block 20.
    put(19, 0, &[1]);
    put(19, 28, &[0xaa, 0x55, 0x55, 0xaa]);
    put(19, 32, &[0x88, 0, 0, 0, 0, 0, 4, 0, 20, 0, 0, 0]);
    put(20, 0, &saying(CD, boot_sector(folder)));
    // The last section, with one entry, for UEFI: a file system from block 64 on.
    let volume = efi_volume(folder, CD);
    let [low, high] = u16::try_from(volume.len() / 512).unwrap().to_le_bytes();
    put(19, 64, &[0x91, 0xef, 1, 0]);
    put(19, 96, &[0x88, 0, 0, 0, 0, 0, low, high, 64, 0, 0, 0]);
    bytes.extend(volume);
    bytes
}

async fn boots(
    firmware: Firmware,
    disk: &dyn Fn(&Path) -> Vec<u8>,
    boot: fn(std::path::PathBuf) -> BootSource,
    words: &[u8; 5],
) {
    for qemu in qemus() {
        let folders = Folders::new();
        let state = &folders.paths.state_dir;
        let (image, cd) = (state.join("disk.raw"), folders.paths.library("iso"));
        std::fs::write(&image, disk(state)).unwrap();
        std::fs::write(&cd, iso(state)).unwrap();
        let _disk = DiskServer::start(&image, &folders.paths.nbd(0)).await;
        let mut spec = folders.spec(MACHINE);
        (spec.firmware, spec.memory_mib, spec.boot) = (firmware, 256, boot(cd));
        let _guest = Ending(Guest::start(&qemu, &tcg(), &spec).await.unwrap());
        let said = || std::fs::read_to_string(folders.paths.serial_log()).unwrap_or_default();
        let either = [DISK, CD].map(|words| String::from_utf8_lossy(words).into_owned());
        until("a medium to boot", || either.iter().any(|words| said().contains(words))).await;
        assert!(said().contains(&*String::from_utf8_lossy(words)), "{firmware:?}: {}", said());
    }
}

fn empty(_: &Path) -> Vec<u8> {
    vec![0; usize::try_from(DISK_BYTES).unwrap()]
}

#[tokio::test]
async fn a_cd_boots_while_the_disk_is_empty() {
    for firmware in [Firmware::Bios, Firmware::Uefi] {
        boots(firmware, &empty, BootSource::Iso, CD).await;
    }
}

#[tokio::test]
async fn an_installed_disk_boots_before_the_cd() {
    for firmware in [Firmware::Bios, Firmware::Uefi] {
        boots(firmware, &|folder| disk(folder, firmware), BootSource::Iso, DISK).await;
    }
}

#[tokio::test]
async fn a_cd_that_is_to_boot_first_boots_before_an_installed_disk() {
    for firmware in [Firmware::Bios, Firmware::Uefi] {
        boots(firmware, &|folder| disk(folder, firmware), BootSource::IsoFirst, CD).await;
    }
}
