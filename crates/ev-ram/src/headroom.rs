//! Refuses more memory for checkpoints when the host has little left. Linux would otherwise end a process, most likely a guest.

use std::io;

/// The host must keep this much.
const AVAILABLE_BYTES_MIN: u64 = 192 << 20;
/// Linux is asked each time that so much was taken.
const STEP_BYTES: usize = 16 << 20;

/// Counts the memory that one user takes.
#[derive(Debug, Clone)]
pub struct Headroom {
    available_bytes_min: u64,
    unchecked_bytes: usize,
}

impl Default for Headroom {
    fn default() -> Self {
        Self::keeping(AVAILABLE_BYTES_MIN)
    }
}

impl Headroom {
    /// Leaves the host this many bytes.
    #[must_use]
    pub fn keeping(available_bytes_min: u64) -> Self {
        Self { available_bytes_min, unchecked_bytes: 0 }
    }

    /// To be called before the memory is taken.
    ///
    /// # Errors
    /// The host has too little left.
    pub fn take(&mut self, bytes: usize) -> io::Result<()> {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes < STEP_BYTES {
            return Ok(());
        }
        self.unchecked_bytes = 0;
        match available_bytes().filter(|bytes| *bytes < self.available_bytes_min) {
            None => Ok(()),
            Some(bytes) => {
                let why =
                    format!("the host has only {} MiB of memory left; shut down a VM, or add memory", bytes >> 20);
                Err(io::Error::new(io::ErrorKind::OutOfMemory, why))
            }
        }
    }
}

fn available_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib = text
        .lines()
        .find_map(|line| line.strip_prefix("MemAvailable:")?.split_whitespace().next()?.parse::<u64>().ok());
    kib.map(|kib| kib << 10)
}
