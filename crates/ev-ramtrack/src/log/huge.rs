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

pub(super) struct HugePages {
    is_huge: Vec<bool>,
    next: usize,
    not_before: Instant,
}

impl HugePages {
    pub(super) fn new(views: &Views) -> Self {
        Self { is_huge: vec![false; views.bytes() / HUGE_BYTES], next: 0, not_before: Instant::now() }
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
