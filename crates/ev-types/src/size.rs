//! Writes a number of bytes for people.

use std::fmt;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The size of a disk, a file or free space. It is shown in whole MiB below 10 GiB, and then in GiB with at most one decimal.
/// Both are rounded up, so that something never shows as 0. Memory is always shown in MiB, as people enter it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSize(pub u64);

impl DiskSize {
    #[must_use]
    pub fn of_mib(mib: u64) -> Self {
        Self(mib.saturating_mul(MIB))
    }
}

impl fmt::Display for DiskSize {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 < 10 * GIB {
            return write!(formatter, "{} MiB", self.0.div_ceil(MIB));
        }
        let tenths = (u128::from(self.0) * 10).div_ceil(u128::from(GIB));
        match (tenths / 10, tenths % 10) {
            (whole, 0) => write!(formatter, "{whole} GiB"),
            (whole, tenth) => write!(formatter, "{whole}.{tenth} GiB"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_rounded_up_and_changes_its_unit_at_10_gib() {
        let shown =
            [0, 1, 10 * GIB - MIB, 10 * GIB, 10 * GIB + 1, 20 * GIB + GIB / 2].map(|bytes| DiskSize(bytes).to_string());
        assert_eq!(shown, ["0 MiB", "1 MiB", "10239 MiB", "10 GiB", "10.1 GiB", "20.5 GiB"]);
        assert_eq!(DiskSize::of_mib(u64::MAX).to_string(), "17179869184 GiB");
    }
}
