//! Refuses the versions of Linux that can miss a page that a guest has written.
//!
//! `PAGEMAP_SCAN` came with 6.7. Before 6.8.10 it misjudges a page that the kernel is moving (commit 2c7ad9a590d1), and no trial
//! would show that.

use std::fs;

/// The oldest Linux that can track a guest's memory for Level 3.
pub const LINUX_MIN: (u32, u32, u32) = (6, 8, 10);
const FIRST_WITH_SCAN: (u32, u32, u32) = (6, 7, 0);

/// The version of Linux that a kernel is made of.
///
/// `release` is what `uname -r` prints. Ubuntu's says 6.8.0 whatever fixes it has, so the last word of `signature`, which is
/// `/proc/version_signature`, counts if there is one.
#[must_use]
pub fn linux_version(release: &str, signature: &str) -> (u32, u32, u32) {
    let text = signature.split_whitespace().next_back().unwrap_or(release);
    let dotted = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.').next().unwrap_or_default();
    let mut numbers = dotted.split('.').map(|number| number.parse().unwrap_or_default());
    let mut next = || numbers.next().unwrap_or_default();
    (next(), next(), next())
}

fn lacks_fix(release: &str, signature: &str) -> bool {
    (FIRST_WITH_SCAN..LINUX_MIN).contains(&linux_version(release, signature))
}

/// The release of this kernel, if it has the scan without the fix.
pub(super) fn release_without_fix() -> Option<String> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let release = read("/proc/sys/kernel/osrelease").trim().to_owned();
    lacks_fix(&release, &read("/proc/version_signature")).then_some(release)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kernels_from_6_7_to_6_8_9_lack_the_fix() {
        for release in ["6.7.12+bpo-amd64", "6.8.9", "6.8.0-31-generic", "6.8-45"] {
            assert!(lacks_fix(release, ""), "{release}");
        }
        for release in ["6.1.0-37-amd64", "6.8.10", "6.8.12-4-pve", "6.12.122+deb12-amd64", "7.0", ""] {
            assert!(!lacks_fix(release, ""), "{release}");
        }
        assert!(lacks_fix("6.8.0-31-generic", "Ubuntu 6.8.0-31.31-generic 6.8.1\n"));
        assert!(!lacks_fix("6.8.0-45-generic", "Ubuntu 6.8.0-45.45-generic 6.8.12\n"));
    }
}
