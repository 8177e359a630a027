//! Keys for the keyboard of a guest.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most characters and key combinations in one request.
pub const KEYS_MAX: usize = 1_000;

/// A text to type, and keys to press after it. Nothing is sent if a character or a key is unknown.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeysSend {
    /// Up to 1,000 characters. A line break is the key Enter.
    pub text: String,
    /// Keys or their combinations, such as `ctrl+alt+del` or `enter`.
    pub keys: Vec<String>,
    /// The keyboard layout that is set in the guest: `us`, `gb`, `de` or `fr`. Absent: `us`.
    pub layout: Option<String>,
}

/// The text can be a password.
impl std::fmt::Debug for KeysSend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeysSend").field("layout", &self.layout).finish_non_exhaustive()
    }
}

/// What the guest's keyboard has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeysSent {
    /// Characters and key combinations.
    pub count: usize,
}
