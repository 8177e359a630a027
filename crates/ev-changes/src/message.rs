//! The questions and answers, and their encoding.
//!
//! | bytes | content |
//! |---|---|
//! | 1 | version: 1 |
//! | 16 | the start of BLAKE3 of the rest |
//! | the rest | MessagePack |

use std::ops::Range;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

const VERSION: u8 = 1;
pub const HASH_BYTES: usize = 16;
/// Changes are found in blocks of this size.
pub const BLOCK_BYTES: u64 = 4_096;
/// Most data that one question asks for.
pub const READ_BYTES_MAX: u64 = 4 << 20;
/// Most data that is hashed for one question.
pub const HASHED_BYTES_MAX: u64 = 256 << 20;
/// A longer message is refused.
pub const MESSAGE_BYTES_MAX: usize = 5 << 20;

/// A file of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    Disk(usize),
    Kernel,
    Initrd,
}

pub type Ranges = Vec<Range<u64>>;

#[derive(Debug, Serialize, Deserialize)]
pub enum Question {
    /// The next differences from the base, or from zeros.
    Changes {
        from: u64,
        has_base: bool,
    },
    /// One hash for each piece of each range.
    Hashes {
        ranges: Ranges,
        piece_bytes: u64,
    },
    Read {
        ranges: Ranges,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    Changes(Changes),
    /// The base can't be read, so the receiver must compare hashes.
    NoBase,
    Hashes(ByteBuf),
    /// Compressed with zstd.
    Data(ByteBuf),
    Failed(String),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    pub data: Ranges,
    pub zeros: Ranges,
    /// All changes before this offset are named.
    pub until: u64,
    pub read_bytes: u64,
}

/// Puts the version and the checksum before an encoded message.
#[must_use]
pub fn seal(body: &[u8]) -> Vec<u8> {
    [&[VERSION], &blake3::hash(body).as_bytes()[..HASH_BYTES], body].concat()
}

pub fn encode(message: &impl Serialize) -> Vec<u8> {
    seal(&rmp_serde::to_vec(message).expect("the messages have only plain values"))
}

pub fn decode<T: DeserializeOwned>(message: &[u8]) -> Option<T> {
    let (sum, body) = message.strip_prefix(&[VERSION])?.split_at_checked(HASH_BYTES)?;
    blake3::hash(body).as_bytes().starts_with(sum).then(|| rmp_serde::from_slice(body).ok())?
}

/// The length of all ranges. `None` unless they ascend within `bounds`, and none is empty.
pub fn checked_bytes(ranges: &[Range<u64>], bounds: Range<u64>) -> Option<u64> {
    let add = |(sum, next): (u64, u64), range: &Range<u64>| {
        let fits = next <= range.start && range.start < range.end && range.end <= bounds.end;
        fits.then(|| (sum + (range.end - range.start), range.end))
    };
    ranges.iter().try_fold((0, bounds.start), add).map(|(sum, _)| sum)
}

/// Adds a range that begins no earlier than the last one.
pub fn push(ranges: &mut Ranges, range: Range<u64>) {
    match ranges.last_mut() {
        _ if range.is_empty() => {}
        Some(last) if last.end >= range.start => last.end = last.end.max(range.end),
        _ => ranges.push(range),
    }
}

/// The length of a range that fits into memory.
pub fn length(range: &Range<u64>) -> usize {
    usize::try_from(range.end - range.start).expect("hosts have 64 bits")
}

pub fn pieces(range: &Range<u64>, piece_bytes: u64) -> impl Iterator<Item = Range<u64>> + use<> {
    let end = range.end;
    range.clone().step_by(length(&(0..piece_bytes))).map(move |start| start..end.min(start.saturating_add(piece_bytes)))
}
