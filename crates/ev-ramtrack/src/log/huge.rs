//! Turns the memory that a guest uses into huge pages. By default, Linux gives a memory file none by itself.

use std::time::{Duration, Instant};

use super::views::{HUGE_BYTES, Views};
use crate::sys;

/// `linux/mman.h`. It works whatever `shmem_enabled` says, except for `deny`.
const MADV_COLLAPSE: i32 = 25;
/// Time for one call of [`HugePages::add`].
const WORK_TIME_MAX: Duration = Duration::from_millis(250);
/// The wait after Linux had no huge page, or refused. Each attempt makes it search for one.
const RETRY_TIME: Duration = Duration::from_secs(60);

/// An older Linux also maps a huge page as a whole where `MADV_NOHUGEPAGE` forbids it (commit 2b0f922323cc). If it then reclaims the
/// page, a device's write to it leaves no trace.
const LINUX_MIN: [u32; 2] = [6, 12];

fn are_safe_on(release: &str) -> bool {
    release.split(['.', '-', '+']).map_while(|number| number.parse::<u32>().ok()).ge(LINUX_MIN)
}

pub(super) struct HugePages {
    is_huge: Vec<bool>,
    next: usize,
    not_before: Instant,
}

impl HugePages {
    pub(super) fn new(views: &Views) -> Self {
        let count = if are_safe_on(&sys::linux_release()) { views.bytes() / HUGE_BYTES } else { 0 };
        Self { is_huge: vec![false; count], next: 0, not_before: Instant::now() }
    }

    /// Goes on through the memory until its end, or until the time is used up, or `is_wanted` says that other work waits.
    pub(super) fn add(&mut self, views: &Views, is_wanted: impl Fn() -> bool) {
        let start = Instant::now();
        while start >= self.not_before && start.elapsed() < WORK_TIME_MAX && !is_wanted() {
            let small = self.is_huge.iter().skip(self.next).position(|is_huge| !is_huge);
            let used = small.and_then(|skipped| views.next_data((self.next + skipped) * HUGE_BYTES));
            let index = used.map_or(usize::MAX, |offset| offset / HUGE_BYTES);
            let Some(is_huge) = self.is_huge.get_mut(index) else {
                self.next = 0;
                return;
            };
            self.next = index + 1;
            if *is_huge {
                continue;
            }
            match sys::advise(views.kvms() + index * HUGE_BYTES, HUGE_BYTES, MADV_COLLAPSE) {
                Ok(()) => *is_huge = true,
                // A page was in use just then.
                Err(libc::EAGAIN) => {}
                Err(_) => self.not_before = Instant::now() + RETRY_TIME,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_linux_from_6_12_on_gives_huge_pages() {
        assert!(["6.12.38+deb12-amd64", "6.12-rc7", "7.0.1"].into_iter().all(are_safe_on));
        assert!(!["6.8.0-51-generic", "6.11.9", ""].into_iter().any(are_safe_on));
        assert_eq!(sys::linux_release(), std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap().trim());
    }
}
