//! UEFI firmware (OVMF): where distributions put it, and what its variables are before the first start.

pub(crate) mod certificates;
mod store;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use ev_types::vm::variables_part;

/// Where the code and the template of its variables may be: Debian and Ubuntu, Fedora and its relatives, Arch. The
/// variant without Secure Boot, in its 4 MB layout first: variables of one layout don't fit the code of the other.
const PLACES: [(&str, &str); 4] = [
    ("/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd"),
    ("/usr/share/OVMF/OVMF_CODE.fd", "/usr/share/OVMF/OVMF_VARS.fd"),
    ("/usr/share/edk2/ovmf/OVMF_CODE.fd", "/usr/share/edk2/ovmf/OVMF_VARS.fd"),
    ("/usr/share/edk2/x64/OVMF_CODE.4m.fd", "/usr/share/edk2/x64/OVMF_VARS.4m.fd"),
];

/// The same with Secure Boot. The template has Microsoft's keys.
const SECURE_PLACES: [(&str, &str); 2] = [
    ("/usr/share/OVMF/OVMF_CODE_4M.secboot.fd", "/usr/share/OVMF/OVMF_VARS_4M.ms.fd"),
    ("/usr/share/edk2/ovmf/OVMF_CODE.secboot.fd", "/usr/share/edk2/ovmf/OVMF_VARS.secboot.fd"),
];

/// Firmware of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ovmf {
    pub code: PathBuf,
    pub variables_template: PathBuf,
}

impl Ovmf {
    /// The firmware whose variables take this many bytes (those of an existing VM), else the first one.
    pub(crate) fn with_variables_of(bytes: Option<u64>) -> Option<Self> {
        Self::among(&PLACES, bytes)
    }

    /// The firmware of a VM whose firmware disk has this size.
    pub(crate) fn of_disk(disk_bytes: u64, secure_boot: bool) -> Option<Self> {
        Self::among(if secure_boot { &SECURE_PLACES } else { &PLACES }, Some(variables_part(disk_bytes)))
    }

    fn among(places: &[(&str, &str)], bytes: Option<u64>) -> Option<Self> {
        let fits = |ovmf: &Self| {
            let length = ovmf.variables_bytes();
            ovmf.code.is_file() && length.is_some() && bytes.is_none_or(|bytes| Some(bytes) == length)
        };
        places.iter().map(|(code, vars)| Self { code: code.into(), variables_template: vars.into() }).find(fits)
    }

    fn variables_bytes(&self) -> Option<u64> {
        fs::metadata(&self.variables_template).map(|metadata| metadata.len()).ok()
    }

    /// Makes sure that `variables` exists, durably: a fresh copy of the template where it does not.
    pub(crate) fn ensure_variables(&self, variables: &Path) -> io::Result<()> {
        if variables.exists() {
            return Ok(());
        }
        let partial = variables.with_extension("fd.new");
        fs::copy(&self.variables_template, &partial)?;
        File::open(&partial)?.sync_all()?;
        fs::rename(&partial, variables)?;
        match variables.parent() {
            Some(folder) => File::open(folder)?.sync_all(),
            None => Ok(()),
        }
    }
}

/// Size of the variables of this host's firmware: that of a new VM's firmware disk. `None`: no firmware is installed.
#[must_use]
pub fn variables_bytes() -> Option<u64> {
    Ovmf::with_variables_of(None)?.variables_bytes()
}

/// The variables that a new VM begins with, for a firmware disk of this size.
///
/// # Errors
/// This host has no firmware whose variables have this size.
pub fn new_variables(bytes: u64) -> io::Result<Vec<u8>> {
    new_disk(bytes, false)
}

/// The content of a new firmware disk. The place for the state of a TPM is empty.
///
/// # Errors
/// As [`new_variables`].
pub fn new_disk(bytes: u64, secure_boot: bool) -> io::Result<Vec<u8>> {
    let mut disk = fs::read(Ovmf::of_disk(bytes, secure_boot).ok_or(io::ErrorKind::NotFound)?.variables_template)?;
    if secure_boot {
        certificates::add(&mut disk, |_, _| Ok(()))?;
    }
    disk.resize(usize::try_from(bytes).map_err(io::Error::other)?, 0);
    Ok(disk)
}
