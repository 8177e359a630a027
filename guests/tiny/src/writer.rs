//! Writes to the disk all the time.
//!
//! | kernel parameter | what happens |
//! |---|---|
//! | `ev.writer=FIRST/COUNT` | one thread writes COUNT MiB from MiB FIRST on, again and again, and flushes after each MiB |

use crate::disk;
use crate::setup::parameter;

/// Starts what the kernel's command line asks for.
pub fn start(command_line: &str) {
    let Some((first, count)) = parameter(command_line, "ev.writer").and_then(|value| value.split_once('/')) else {
        return;
    };
    let (Ok(first), Ok(count)) = (first.parse(), count.parse()) else { return };
    std::thread::spawn(move || {
        if let Some(Err(error)) = disk::find().map(|disk| disk.write_without_end(first, count)) {
            println!("EVENKEEL-GUEST writes no more: {error}");
        }
    });
}
