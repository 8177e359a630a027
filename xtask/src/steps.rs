//! Shows the progress of long work: a line when a step begins, with its usual duration, and the time that it took.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;

/// Finished steps with the time that each took, for [`summary`].
static FINISHED: Mutex<Vec<(String, Duration)>> = Mutex::new(Vec::new());

/// Prints a heading. Benchmarks use it alone; [`step`] also measures the time.
pub fn heading(text: &str) {
    eprintln!("\n==> {text}");
}

/// Runs one step and prints how long it took. `usual_s` is its duration in seconds on a machine with two processors.
pub fn step<T>(name: &str, usual_s: u64, work: impl FnOnce() -> Result<T>) -> Result<T> {
    heading(&format!("{name} (usually {})", readable(Duration::from_secs(usual_s))));
    let start = Instant::now();
    let result = work();
    let took = start.elapsed();
    let outcome = if result.is_ok() { "done" } else { "failed" };
    eprintln!("    {name}: {outcome} after {}", readable(took));
    FINISHED.lock().unwrap_or_else(PoisonError::into_inner).push((name.to_owned(), took));
    result
}

/// The steps that took at least a second, a line each, and the time since `start`. `None` if there were none.
pub fn summary(start: Instant) -> Option<String> {
    let finished = FINISHED.lock().unwrap_or_else(PoisonError::into_inner);
    let long = finished.iter().filter(|(_, took)| took.as_secs() >= 1);
    let lines: String = long.map(|(name, took)| format!("{:>12}  {name}\n", readable(*took))).collect();
    (!lines.is_empty()).then(|| format!("{lines}{:>12}  in all\n", readable(start.elapsed())))
}

/// `7 s`, `2 min 5 s`
pub fn readable(time: Duration) -> String {
    let seconds = time.as_secs_f64().round();
    let (minutes, rest) = ((seconds / 60.0).floor(), seconds % 60.0);
    if minutes > 0.0 { format!("{minutes} min {rest} s") } else { format!("{rest} s") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_readable() {
        let read = |ms| readable(Duration::from_millis(ms));
        assert_eq!([read(400), read(59_400), read(59_600), read(125_000)], ["0 s", "59 s", "1 min 0 s", "2 min 5 s"]);
    }

    #[test]
    fn a_failed_step_returns_its_error_and_is_in_the_summary() {
        let result: Result<()> = step("breaking", 1, || {
            std::thread::sleep(Duration::from_millis(1_010));
            anyhow::bail!("it broke")
        });
        assert_eq!(result.unwrap_err().to_string(), "it broke");
        assert!(summary(Instant::now()).is_some_and(|summary| summary.contains("breaking")));
    }
}
