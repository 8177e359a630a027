//! Reads a byte from an I/O port of the guest. Only QEMU's monitor for people has a command for it.

use serde_json::{Value, json};

use super::QmpError;

pub(crate) const COMMAND: &str = "human-monitor-command";

pub(crate) fn question(port: u16) -> Value {
    json!({ "command-line": format!("i /b {port}") })
}

/// The answer is like `portb[0x03f6] = 0x50`.
pub(crate) fn value(answer: &Value) -> Result<u8, QmpError> {
    let (_, digits) = answer.as_str().and_then(|text| text.split_once("= 0x")).ok_or(QmpError::Protocol)?;
    u8::from_str_radix(digits.trim(), 16).map_err(|_| QmpError::Protocol)
}
