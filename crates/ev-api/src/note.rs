//! Notes of VMs, snapshots and backups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Replaces a note.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NoteSet {
    /// Plain text in any language, with at most 1,000 characters. Empty: no note.
    pub text: String,
}
