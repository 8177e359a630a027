//! The file systems and folders of a guest in a backup.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A folder of the guest. Without a file system and a path, the answer has the file systems.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrowseAt {
    /// Such as `/dev/sda2`. Absent: the file systems of the installed system.
    pub file_system: Option<String>,
    /// Such as `/etc` or `D:/Data`.
    pub path: Option<String>,
    /// The number of entries to leave out.
    #[serde(default)]
    pub offset: usize,
}

/// The file systems of a backup, or entries of a folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrowseView {
    /// What the host is still doing. While this is set, the lists are unknown: ask again.
    pub waiting: Option<String>,
    pub file_systems: Vec<BrowsedFileSystem>,
    /// Why the installed system could not be read. No file system has a `place` then.
    pub places_unknown: Option<String>,
    /// At most 200, sorted by name.
    pub entries: Vec<BrowsedEntry>,
    /// The number of all entries of the folder.
    pub total: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrowsedFileSystem {
    pub device: String,
    /// Such as `ntfs`.
    pub kind: String,
    pub label: String,
    /// Where the guest has it, such as `/var` or `D:`.
    pub place: Option<String>,
    pub size_bytes: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrowsedEntry {
    pub name: String,
    pub kind: EntryKind,
    /// Of a file.
    pub size_bytes: Option<u64>,
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub changed: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum EntryKind {
    Folder,
    File,
    Link,
    Special,
    Unreadable,
}
