//! The pool's library (ISO images, kernels, initial RAM disks) and disk images on their way in.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::devices::{Extras, NicModel};
use crate::vm::DiskSpec;

/// A file of the library.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LibraryView {
    pub name: String,
    pub blake3: String,
    pub size_bytes: u64,
}

/// State of an uploaded disk image on the host that will run the VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", tag = "state")]
pub enum ImageState {
    Uploading,
    Converting {
        done_bytes: u64,
        total_bytes: u64,
    },
    /// Ready to become a disk of this size.
    Ready {
        format: String,
        size_bytes: u64,
        /// The VM that an archive describes. This image is its first disk that has content.
        #[serde(default)]
        vm: Option<Box<DescribedVm>>,
    },
    Failed {
        error: crate::ApiError,
    },
}

/// A VM as the files of its export describe it. [`crate::vm::VmCreate`] can make it, with other values where somebody wants them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DescribedVm {
    pub vcpus: u16,
    pub memory_mib: u32,
    pub uefi: bool,
    pub windows: bool,
    /// Those with content have images on the same host.
    pub disks: Vec<DiskSpec>,
    /// The image with UEFI's variables. Absent: the VM gets new ones.
    pub firmware_image: Option<Uuid>,
    /// For each network adapter, the name of its network where the VM comes from.
    pub networks: Vec<String>,
    /// For each network adapter, the MAC address that it had, as the other product wrote it. Null: the files do not say it.
    #[serde(default)]
    pub macs: Vec<Option<String>>,
    /// Null: the one that its system gets anyway.
    pub nic_model: Option<NicModel>,
    #[serde(default)]
    pub extras: Extras,
    /// Null, like the level: another product has exported the VM.
    pub start_order: Option<u32>,
    /// Level at which it was protected.
    pub level: Option<u8>,
    /// What a person should know.
    pub notes: Vec<String>,
}

/// A disk image that is to become the disk of a new VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageView {
    pub id: Uuid,
    /// Host that holds it.
    pub host: String,
    /// The job of its conversion. Absent: there is none, for example because a member of the pool is not upgraded yet.
    #[serde(default)]
    pub job: Option<u64>,
    #[serde(flatten)]
    pub state: ImageState,
}

/// Where a new VM's images are to be sent to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageHome {
    pub host: String,
    /// Whether an upload may say the name of its file. Older hosts refuse that.
    #[serde(default)]
    pub takes_names: bool,
}

/// Where an image is uploaded to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageUpload {
    /// The host that will run the VM.
    #[serde(default)]
    pub host: String,
    /// Name of the uploaded file, by which its job is shown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Which size of an appliance is imported. Absent: its default size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configuration: Option<String>,
    /// Continues an upload that broke off: as many bytes as have arrived. The request brings the rest of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
}

/// What an uploaded file of the library is called, and where its upload continues.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LibraryUpload {
    #[serde(default)]
    pub name: String,
    /// Continues an upload that broke off: as many bytes as have arrived. The request brings the rest of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
}

/// How far an upload is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", tag = "state")]
pub enum UploadView {
    /// A request with this `offset` continues it. 0: nothing has arrived, or it is kept no longer.
    Incomplete {
        received_bytes: u64,
    },
    Complete,
    /// A client can miss the answer to a request that it is still sending, so it is here too. Send the whole file again.
    Refused {
        error: crate::ApiError,
    },
}

/// A host by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OnHost {
    /// Empty: the pool chooses one, where that is possible.
    #[serde(default)]
    pub host: String,
}
