//! Devices that can be changed in an existing VM.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::library::LibraryView;
use crate::vm::{CdTime, CdView};

/// What kind of network adapter a guest sees. Windows comes with a driver for that of Intel, and Windows XP for that of Realtek.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NicModel {
    #[default]
    Virtio,
    Intel,
    Realtek,
}

/// The controller by which a guest sees its disks. With IDE, the guest also has an older chipset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DiskBus {
    Virtio,
    Sata,
    Ide,
}

/// Devices that a VM has only if somebody asks for them, or if it had them before its import.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Extras {
    /// Null: virtio, and SATA for Windows.
    pub disk_bus: Option<DiskBus>,
    /// UEFI starts only boot loaders that Microsoft has signed. It can't be changed later.
    pub secure_boot: bool,
    /// A TPM 2.0. It needs UEFI.
    pub tpm: bool,
    /// A device that restarts the guest when the guest stops feeding it.
    pub watchdog: bool,
}

impl Extras {
    /// A request leaves them out then, so that an earlier release accepts it.
    #[must_use]
    pub fn are_none(&self) -> bool {
        *self == Self::default()
    }
}

/// Devices of a VM that can be changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DevicesView {
    pub nic_model: NicModel,
    /// In a second CD-ROM drive, from which it never boots.
    pub driver_cd: Option<LibraryView>,
    #[serde(default)]
    pub extras: Extras,
    /// Each start gives Secure Boot those of Microsoft's certificates of 2023 that it lacks.
    #[serde(default)]
    pub certificates_2023: bool,
}

/// Other devices, from the VM's next start on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DevicesChange {
    /// Absent: as it is. Windows loses the fixed addresses of its network adapters with them.
    #[serde(default)]
    pub nic_model: Option<NicModel>,
    /// Absent: as it is.
    #[serde(default)]
    pub driver_cd: Option<CdView>,
    /// When a running guest gets `driver_cd`. Absent: now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub driver_cd_when: Option<CdTime>,
    /// Absent: as it is. The guest boots only if it has a driver for the new controller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_bus: Option<DiskBus>,
    /// Gives the VM a TPM. A VM never loses its TPM.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub add_tpm: bool,
    /// Lets Secure Boot trust Microsoft's authorities of 2023. Suspend BitLocker first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub add_certificates_2023: bool,
    /// Absent: as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<bool>,
}

impl From<ev_core::vm::NicModel> for NicModel {
    fn from(model: ev_core::vm::NicModel) -> Self {
        match model {
            ev_core::vm::NicModel::Virtio => Self::Virtio,
            ev_core::vm::NicModel::Intel => Self::Intel,
            ev_core::vm::NicModel::Realtek => Self::Realtek,
        }
    }
}

impl From<ev_core::vm::DiskBus> for DiskBus {
    fn from(bus: ev_core::vm::DiskBus) -> Self {
        match bus {
            ev_core::vm::DiskBus::Virtio => Self::Virtio,
            ev_core::vm::DiskBus::Sata => Self::Sata,
            ev_core::vm::DiskBus::Ide => Self::Ide,
        }
    }
}

impl From<DiskBus> for ev_core::vm::DiskBus {
    fn from(bus: DiskBus) -> Self {
        match bus {
            DiskBus::Virtio => Self::Virtio,
            DiskBus::Sata => Self::Sata,
            DiskBus::Ide => Self::Ide,
        }
    }
}

impl From<ev_core::vm::Extras> for Extras {
    fn from(ev_core::vm::Extras { disk_bus, secure_boot, tpm, watchdog }: ev_core::vm::Extras) -> Self {
        Self { disk_bus: disk_bus.map(Into::into), secure_boot, tpm, watchdog }
    }
}

impl From<Extras> for ev_core::vm::Extras {
    fn from(Extras { disk_bus, secure_boot, tpm, watchdog }: Extras) -> Self {
        Self { disk_bus: disk_bus.map(Into::into), secure_boot, tpm, watchdog }
    }
}
