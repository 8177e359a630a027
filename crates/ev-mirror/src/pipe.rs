//! Pipes that carry a large read from the page cache to the client's socket without a copy (`splice`).
//!
//! A pipe holds references to pages, and so does the socket. A write that the client sends before it has taken the reply can therefore
//! show in that reply. NBD and all of a guest's buses allow that: overlapping requests that are under way together have no order.

use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::Arc;

use rustix::pipe::{PipeFlags, fcntl_setpipe_size, pipe_with};

use crate::extent::Extent;

/// A shorter read is copied: each `splice` wakes a worker of the kernel, which costs more than that.
const READ_BYTES_MIN: u32 = 256 << 10;
/// The sizes that are tried. The second one is the most that Linux allows without `CAP_SYS_RESOURCE`.
const PIPE_BYTES: [usize; 2] = [4 << 20, 1 << 20];
/// Each place in a pipe holds at most one page.
const PAGE_BYTES: u64 = 4096;
/// Pipes of one disk. Further reads are copied.
const PIPES_MAX: usize = 16;

#[derive(Debug)]
pub struct Pipe {
    outlet: OwnedFd,
    inlet: OwnedFd,
    pages: u64,
    bytes: u32,
    /// For [`Pipes::all`].
    _counted: Arc<()>,
}

impl Pipe {
    pub fn inlet(&self) -> RawFd {
        self.inlet.as_raw_fd()
    }

    pub fn outlet(&self) -> RawFd {
        self.outlet.as_raw_fd()
    }

    /// How many are in it.
    pub fn bytes(&self) -> u32 {
        self.bytes
    }

    pub fn filled(&mut self, count: u32) {
        self.bytes += count;
    }

    pub fn drained(&mut self, count: u32) {
        self.bytes -= count;
    }
}

/// The pipes of one disk. One that is not given back is closed, with whatever it holds.
#[derive(Debug, Default)]
pub struct Pipes {
    empty: Vec<Pipe>,
    all: Arc<()>,
    /// The replica's storage can't splice.
    refused: bool,
}

impl Pipes {
    /// A pipe that takes all of this read. `None`: the read is to be copied.
    pub fn take(&mut self, read: Extent) -> Option<Pipe> {
        if self.refused || read.length < READ_BYTES_MIN {
            return None;
        }
        let pipe = self.empty.pop().or_else(|| self.make())?;
        if read.end().div_ceil(PAGE_BYTES) - read.offset / PAGE_BYTES > pipe.pages {
            self.give(pipe);
            return None;
        }
        Some(pipe)
    }

    fn make(&self) -> Option<Pipe> {
        if Arc::strong_count(&self.all) > PIPES_MAX {
            return None;
        }
        let (outlet, inlet) = pipe_with(PipeFlags::CLOEXEC).ok()?;
        let bytes = PIPE_BYTES.into_iter().find_map(|bytes| fcntl_setpipe_size(&inlet, bytes).ok())?;
        let pages = u64::try_from(bytes).ok()? / PAGE_BYTES;
        Some(Pipe { outlet, inlet, pages, bytes: 0, _counted: Arc::clone(&self.all) })
    }

    pub fn give(&mut self, pipe: Pipe) {
        if pipe.bytes == 0 {
            self.empty.push(pipe);
        }
    }

    /// From now on all reads are copied.
    pub fn refuse(&mut self) {
        (self.refused, self.empty) = (true, Vec::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: Extent = Extent { offset: 0, length: 1 << 20 };

    #[test]
    fn a_read_gets_a_pipe_only_if_each_page_that_it_touches_has_a_place() {
        let mut pipes = Pipes::default();
        let length = u32::try_from(pipes.take(READ).unwrap().pages * PAGE_BYTES).unwrap();
        assert!(pipes.take(Extent { offset: 4096, length }).is_some());
        assert!(pipes.take(Extent { offset: 512, length }).is_none());
    }

    #[test]
    fn pipes_are_limited_and_one_with_bytes_is_never_used_again() {
        let mut pipes = Pipes::default();
        let mut taken: Vec<Pipe> = std::iter::from_fn(|| pipes.take(READ)).take(100).collect();
        assert_eq!(taken.len(), PIPES_MAX);
        let mut used = taken.pop().unwrap();
        used.filled(512);
        pipes.give(used);
        assert_eq!(pipes.take(READ).unwrap().bytes(), 0);
    }
}
