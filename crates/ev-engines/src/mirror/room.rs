//! Whether the file system of a replica has room for what is written.

/// Room for writes to a replica. The disk's thread finds out, the engines decide what follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Room {
    #[default]
    Enough,
    /// Nothing waits now, but writes had to wait, and hardly more room was made since. No copy to this replica begins, since it would soon wait
    /// too.
    Low,
    /// Writes wait for room.
    Full,
}

/// The part of a file system that should stay free, and at most so much of it.
const RESERVE_PART: u64 = 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// What has to be free on a file system of this size before a replica counts as having [`Room::Enough`] again: 5 %, or 1 GiB if that is less.
#[must_use]
pub fn reserve_bytes(total_bytes: u64) -> u64 {
    (total_bytes / RESERVE_PART).min(RESERVE_BYTES_MAX)
}
