//! The CD-ROM drives of a VM, and the CDs in them.

use serde::{Deserialize, Serialize};

use super::{Boot, LibraryFile, VmConfig};

/// One of the two drives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CdDrive {
    /// The VM can boot from it.
    First,
    /// For a CD with drivers.
    Second,
}

impl CdDrive {
    pub const BOTH: [Self; 2] = [Self::First, Self::Second];

    /// What people call a CD in it.
    #[must_use]
    pub fn holds(self) -> &'static str {
        match self {
            Self::First => "CD",
            Self::Second => "driver CD",
        }
    }
}

/// The drives whose CDs can change while the guest runs. A VM that boots a kernel directly never has the first drive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trays {
    /// The guest has a drive for each CD that it was started with, and keeps these CDs.
    #[default]
    None,
    /// The first drive, and the second one if it has a CD.
    Usual,
    /// The second drive also without a CD, because a running guest can't lose a drive.
    Both,
}

impl Trays {
    /// What a guest gets that starts now.
    #[must_use]
    pub fn at_start(self) -> Self {
        self.min(Self::Usual)
    }
}

impl VmConfig {
    /// Whether the guest has this drive, and can get another CD in it while it runs.
    #[must_use]
    pub fn has_tray(&self, drive: CdDrive) -> bool {
        match (self.devices.trays, drive) {
            (Trays::None, _) => false,
            (_, CdDrive::First) => !matches!(self.boot, Boot::Kernel { .. }),
            (trays, CdDrive::Second) => trays == Trays::Both || self.devices.driver_cd.is_some(),
        }
    }

    #[must_use]
    pub fn cd_in(&self, drive: CdDrive) -> Option<&LibraryFile> {
        match (drive, &self.boot) {
            (CdDrive::First, Boot::Iso(cd) | Boot::IsoFirst(cd)) => Some(cd),
            (CdDrive::First, Boot::Disk | Boot::Kernel { .. }) => None,
            (CdDrive::Second, _) => self.devices.driver_cd.as_ref(),
        }
    }
}
