//! The audit trail of one host: who asked for what, and what came of it.
//!
//! ```text
//! <folder>/2026-12.jsonl   {"number":7,"time":"…","by":"anna","action":"DeleteVm","object":"db01",…,"before":"<hash of line 6>"}
//! ```
//! Each line has the hash of the one before, so a line that was changed, taken out or put in is found ([`verify`]). The pool state keeps the hash of
//! the newest line, so that the end can't be cut off either.

mod failures;
mod file;
mod trail;
mod verify;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

pub use file::{BYTES_MAX, MONTHS_MAX};
pub use trail::{Mark, Trail};
pub use verify::{Broken, newest, verify};

/// The outcome of a request that was carried out.
pub const DONE: &str = "done";
/// Each text of a record is cut to this length, because callers choose much of it.
pub const TEXT_BYTES_MAX: usize = 256;

/// What somebody did, or tried to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deed {
    pub time: Timestamp,
    /// Who: a user, a token, root on a host; empty if nobody knows.
    pub by: String,
    /// The address that the request came from, if not from this host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The name of the request, as the API's description has it.
    pub action: String,
    /// The VM, host or other object that was named.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub object: String,
    /// `done`, or why not.
    pub outcome: String,
    /// The caller was not let in or lacked a right.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refused: bool,
    /// How many more like this one there were since the last line about them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub more: Option<u64>,
}

impl Deed {
    fn cut(mut self) -> Self {
        for text in [&mut self.by, &mut self.action, &mut self.object, &mut self.outcome] {
            // JSON needs up to six bytes for a control character.
            let is_long = text.len() > TEXT_BYTES_MAX;
            *text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " ");
            text.extend(is_long.then_some('…'));
        }
        self
    }
}

/// A line of the trail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub number: u64,
    #[serde(flatten)]
    pub deed: Deed,
    /// BLAKE3 of the line before; of nothing for the first one.
    pub before: String,
}

/// What the next line has as [`Record::before`].
fn hash(line: &str) -> String {
    blake3::hash(line.as_bytes()).to_hex().to_string()
}
