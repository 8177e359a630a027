//! Text files as editors and other products save them, and how messages quote them.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// A file names its encoding within its first bytes.
const DECLARATION_BYTES_MAX: usize = 256;
/// Most characters of a stranger's text in a message.
const SHOWN_CHARACTERS_MAX: usize = 120;

/// The text of a file, with `\n` at the end of each line.
///
/// The bytes count for more than the encoding that the file names, because an editor changes only the bytes.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    let encoding = match bytes {
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => UTF_16LE,
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => UTF_16BE,
        _ if std::str::from_utf8(bytes).is_ok() => UTF_8,
        _ => declared(bytes).unwrap_or(WINDOWS_1252),
    };
    // A byte order mark overrules the encoding that was chosen.
    let (text, ..) = encoding.decode(bytes);
    text.trim_end_matches(['\0', '\x1a']).replace("\r\n", "\n").replace('\r', "\n")
}

/// The encoding that XML's first line names, or VMware's `encoding = "…"`. Unicode is left out: the bytes have ruled it out.
fn declared(bytes: &[u8]) -> Option<&'static Encoding> {
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_BYTES_MAX)]).to_ascii_lowercase();
    let label = head.split_once("encoding")?.1.split(['"', '\'']).nth(1)?;
    Encoding::for_label(label.as_bytes()).filter(|found| found.is_ascii_compatible() && *found != UTF_8)
}

/// Shortens a text from a stranger's file for a message.
pub(crate) fn shown(text: &str) -> String {
    text.chars().filter(|character| !character.is_control()).take(SHOWN_CHARACTERS_MAX).collect()
}

/// Whether a file's name has this ending, in any letter case.
pub(crate) fn has_ending(name: &str, ending: &str) -> bool {
    name.to_ascii_lowercase().ends_with(ending)
}

/// The lines of the form `key = "value"`, as VMware writes them. Keys are in lower case.
pub(crate) fn settings(text: &str) -> impl Iterator<Item = (String, &str)> {
    text.lines().map(str::trim).filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (key, value) = line.split_once('=')?;
        let value = match value.trim().strip_prefix('"') {
            Some(quoted) => quoted.split('"').next()?,
            None => value.split('#').next()?.trim(),
        };
        Some((key.trim().to_ascii_lowercase(), value))
    })
}

/// Whether a setting says yes.
pub(crate) fn is_true(value: &str) -> bool {
    ["true", "1", "yes"].iter().any(|word| value.trim().eq_ignore_ascii_case(word))
}
