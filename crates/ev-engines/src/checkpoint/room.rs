//! The memory that checkpoints take on the active host, in addition to the guest's own.

/// The cache of sent pages has this share of the guest's pages, and at least [`CACHED_PAGES_MIN`].
const CACHED_SHARE: u32 = 64;
const CACHED_PAGES_MIN: u32 = 2_048;
/// The share of the guest's memory that a host counts for the cache and for the checkpoints on their way.
const COUNTED_SHARE: u64 = 10;
const COUNTED_MIB_MIN: u64 = 16;

/// How many of a guest's pages the active host caches, unless single epochs have more.
#[must_use]
pub fn cached_pages(pages: u32) -> u32 {
    (pages / CACHED_SHARE).max(CACHED_PAGES_MIN)
}

/// What a host counts for the checkpoints of a guest with this much memory. They take more while the guest writes much of its
/// memory within one epoch.
#[must_use]
pub fn checkpoints_mib(guest_mib: u64) -> u64 {
    (guest_mib / COUNTED_SHARE).max(COUNTED_MIB_MIN)
}
