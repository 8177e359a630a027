//! How full a host's storage is, and what must stay free.

use serde::{Deserialize, Serialize};

/// The reserve: this part of a host's storage stays free for what running VMs write, and at least so many bytes.
const RESERVE_PERCENT: u64 = 5;
const RESERVE_BYTES_MIN: u64 = 4 << 30;
/// On a small storage, the least number of bytes would be too large a part.
const RESERVE_PERCENT_MAX: u64 = 10;
/// An alert ends when this part more is free, so that it does not come and go.
const END_PERCENT: u64 = 1;

/// The file system of a host's VM disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// The folder of a storage on a host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderView {
    /// Why it can't be used now, if so.
    pub away: Option<String>,
    /// Of its file system; `None`: not known.
    pub room: Option<Storage>,
}

impl Storage {
    fn part(self, percent: u64) -> u64 {
        self.total_bytes / 100 * percent
    }

    /// What must stay free for running VMs.
    #[must_use]
    pub fn reserve_bytes(self) -> u64 {
        self.part(RESERVE_PERCENT).max(RESERVE_BYTES_MIN.min(self.part(RESERVE_PERCENT_MAX)))
    }

    /// Whether less than the reserve is free.
    #[must_use]
    pub fn is_short(self) -> bool {
        self.is_below(1, false)
    }

    /// Whether less than this multiple of the reserve is free. While an alert about the storage exists, the limit is slightly higher.
    pub(super) fn is_below(self, reserves: u64, stands: bool) -> bool {
        self.free_bytes < self.reserve_bytes() * reserves + self.part(if stands { END_PERCENT } else { 0 })
    }

    /// This multiple of the reserve, as a percentage of the storage.
    pub(super) fn percent(self, reserves: u64) -> u64 {
        self.reserve_bytes() * reserves / self.part(1).max(1)
    }
}
