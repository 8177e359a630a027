//! Writes the log of a daemon on a thread of its own. So a disk that hangs, or a journal that does, never holds up a VM or a vote.

use std::io::Write;

use tracing_appender::non_blocking::NonBlockingBuilder;
pub use tracing_appender::non_blocking::WorkerGuard;
use tracing_subscriber::EnvFilter;

/// Most lines that wait to be written. Further lines are dropped.
const LINES_MAX: usize = 4_096;

/// Sends the log of this process to `out`. `RUST_LOG` replaces `default_filter`. When the result is dropped, waiting lines get
/// about a second to be written.
pub fn start(default_filter: &str, out: impl Write + Send + 'static) -> WorkerGuard {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default_filter));
    let (queue, guard) = NonBlockingBuilder::default().buffered_lines_limit(LINES_MAX).thread_name("log").finish(out);
    // Otherwise a log that can't be written would be a panic.
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(queue)
        .log_internal_errors(false)
        .with_ansi(false)
        .init();
    guard
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    #[test]
    fn a_log_that_nobody_reads_does_not_make_the_program_wait() {
        let (mut reader, writer) = std::io::pipe().unwrap();
        let guard = super::start("info", writer);
        // Much more than a pipe takes.
        (0..10 * super::LINES_MAX).for_each(|number| tracing::error!(number, "a line"));
        let reading = std::thread::spawn(move || {
            let mut first = [0; 200];
            reader.read_exact(&mut first).map(|()| String::from_utf8_lossy(&first).into_owned())
        });
        assert!(reading.join().unwrap().unwrap().contains("a line number=0"));
        drop(guard);
    }
}
