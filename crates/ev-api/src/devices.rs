//! Devices that can be changed in an existing VM.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::library::LibraryView;
use crate::vm::CdView;

/// What kind of network adapter a guest sees. Windows comes with a driver for that of Intel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NicModel {
    #[default]
    Virtio,
    Intel,
}

/// Devices of a VM that can be changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DevicesView {
    pub nic_model: NicModel,
    /// In a second CD-ROM drive, from which it never boots.
    pub driver_cd: Option<LibraryView>,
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
}

impl From<ev_core::vm::NicModel> for NicModel {
    fn from(model: ev_core::vm::NicModel) -> Self {
        match model {
            ev_core::vm::NicModel::Virtio => Self::Virtio,
            ev_core::vm::NicModel::Intel => Self::Intel,
        }
    }
}
