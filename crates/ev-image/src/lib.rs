//! Imports disk images of users into replicas, and exports VMs. Every image can be an attack on the host.
//!
//! **Which format has an image?** If the user names a format, Evenkeel does not guess. So a raw disk whose content
//! begins like a qcow2 file is copied byte by byte. If the user names no format, the first bytes decide. Formats that
//! can't be imported are refused by their names. An image that begins like no known format is raw.
//!
//! **Images that name other files.** A guest can write a qcow2 header to its raw disk, and name `/etc/shadow` there as
//! the backing file. A tool that guesses the format of this disk would then open `/etc/shadow`. So Evenkeel always
//! opens replicas as raw disks. It refuses images that need another file (a backing file or a data file), unless the
//! user has sent that file too (`files.rs`). Our own code checks the header for this before `qemu-img` opens the image.
//! After that, `qemu-img` is told the format and the
//! driver, and that there is no backing file.
//!
//! **What can a harmful image reach?** `qemu-img` runs as a separate user, and can open only the image and its copy
//! (`confined.rs`). So an image reaches no other file, even if it uses a bug of `qemu-img` or changes after the check.
//! Formats other than raw and qcow2 are imported only if the kernel enforces this limit.

#![warn(missing_docs)]

mod archive;
pub mod cloud_init;
mod confined;
mod description;
mod disk;
mod error;
mod export;
mod files;
mod header;
mod import;
mod kind;
mod manifest;
pub mod ovf;
mod pack;
mod preview;
mod qcow2;
pub mod room;
mod snapshots;
mod source;
mod tar_list;
mod text;
mod tool;
mod unpack;
mod upload;
mod vhdx;
mod vmdk;
mod vmx;
mod xml;
mod xva;

use std::path::PathBuf;

pub use archive::{ArchiveError, Ova, is_archive};
pub use description::Description;
pub use error::{ImageError, Refusal};
pub use export::ExportedMachine;
pub use header::HEAD_BYTES;
pub use import::{ImageInfo, check_beginning, check_headers, create_target};
pub use pack::{PackError, Packed, PackedFiles, PackedReader};
pub use preview::{Found, Preview};
pub use source::{Part, Source};
pub use text::decode as decode_text;
pub use unpack::write_sparsely;
pub use upload::{Imported, ImportedImage};
pub use vmx::VmxError;
pub use xva::XvaError;

/// Largest disk that can be imported, in bytes.
pub const DISK_BYTES_MAX: u64 = 64 << 40;
/// Most internal snapshots that an imported image can have. They are not copied.
pub const SNAPSHOTS_MAX: u32 = 1024;

/// Formats that can be imported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The disk's bytes.
    Raw,
    /// QEMU's own format, versions 2 and 3.
    Qcow2,
    /// VMware's format.
    Vmdk,
    /// Microsoft's older format.
    Vhd,
    /// Microsoft's newer format.
    Vhdx,
    /// VirtualBox's format.
    Vdi,
}

impl Format {
    /// The name of the format in messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Qcow2 => "qcow2",
            Self::Vmdk => "VMDK",
            Self::Vhd => "VHD",
            Self::Vhdx => "VHDX",
            Self::Vdi => "VDI",
        }
    }
}

/// `qemu-img`, and the user that it runs as.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageTool {
    /// Absolute path of the program.
    pub program: PathBuf,
    /// Number of the user and of its group. Other programs must not run as this user. The user needs no account.
    pub user: u32,
}

impl ImageTool {
    /// The `qemu-img` that is installed on this host.
    #[must_use]
    pub fn installed(user: u32) -> Self {
        Self { program: PathBuf::from("/usr/bin/qemu-img"), user }
    }
}
