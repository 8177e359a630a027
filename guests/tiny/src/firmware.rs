//! Boot entries of UEFI, as variables of the firmware (UEFI 2.10, 3.1.3).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rustix::mount::{MountFlags, mount};

use crate::setup;

/// The module for the file system of UEFI's variables; not among the others, as a guest with BIOS has none.
const MODULE: &str = "/uefi/efivarfs.ko";
const VARIABLES: &str = "/sys/firmware/efi/efivars";
/// Of the variables that the specification names.
const GLOBAL: &str = "8be4df61-93ca-11d2-aa0d-00e098032b8c";
/// Kept over a restart, and to be read by the firmware and the system: the first bytes of each file.
const ATTRIBUTES: u32 = 7;
/// The entry is active.
const ACTIVE: u32 = 1;
/// A device path without a device.
const PATH_END: [u8; 4] = [0x7f, 0xff, 4, 0];
/// Attributes of the file, of the entry, and the length of its path.
const DESCRIPTION_OFFSET: usize = 10;

/// Adds or replaces the boot entry with this number.
pub fn write_entry(number: u16, description: &str) -> io::Result<()> {
    let mut bytes = Vec::new();
    bytes.extend(ATTRIBUTES.to_le_bytes());
    bytes.extend(ACTIVE.to_le_bytes());
    bytes.extend(u16::try_from(PATH_END.len()).unwrap_or_default().to_le_bytes());
    bytes.extend(description.encode_utf16().chain([0]).flat_map(u16::to_le_bytes));
    bytes.extend(PATH_END);
    // In one piece: each write is a new value.
    fs::write(entry(number)?, bytes)
}

/// The description of the boot entry with this number.
pub fn read_entry(number: u16) -> io::Result<Option<String>> {
    let bytes = match fs::read(entry(number)?) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    let (units, _) = bytes.get(DESCRIPTION_OFFSET..).unwrap_or_default().as_chunks();
    let text: Vec<u16> = units.iter().map(|unit| u16::from_le_bytes(*unit)).take_while(|unit| *unit != 0).collect();
    Ok(Some(String::from_utf16_lossy(&text)))
}

fn entry(number: u16) -> io::Result<PathBuf> {
    let folder = Path::new(VARIABLES);
    if fs::read_dir(folder)?.next().is_none() {
        setup::load_module(Path::new(MODULE))?;
        mount("efivarfs", folder, "efivarfs", MountFlags::empty(), None)?;
    }
    Ok(folder.join(format!("Boot{number:04X}-{GLOBAL}")))
}
