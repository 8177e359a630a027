//! Shows the progress of long work: a line when a step begins, with its usual duration, and the time that it took.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::junit::Case;

/// Finished steps with the time that each took, for [`summary`].
static FINISHED: Mutex<Vec<Case>> = Mutex::new(Vec::new());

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
    let case = Case { name: name.to_owned(), took, has_passed: result.is_ok() };
    FINISHED.lock().unwrap_or_else(PoisonError::into_inner).push(case);
    result
}

/// Steps that all run, although one of them has failed.
#[derive(Debug, Default)]
pub struct Parts {
    failures: Mutex<Vec<String>>,
}

impl Parts {
    /// Runs a [`step`], and remembers if it has failed.
    pub fn run(&self, name: &str, usual_s: u64, work: impl FnOnce() -> Result<()>) {
        if let Err(error) = step(name, usual_s, work) {
            self.failures.lock().unwrap_or_else(PoisonError::into_inner).push(format!("\n    {name}: {error:#}"));
        }
    }

    /// Fails with the names of the parts that have failed.
    pub fn end(self) -> Result<()> {
        let failures = self.failures.into_inner().unwrap_or_else(PoisonError::into_inner);
        ensure!(failures.is_empty(), "these parts have failed:{}", failures.concat());
        Ok(())
    }
}

/// The steps that have ended.
pub fn finished() -> Vec<Case> {
    FINISHED.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// The steps that took at least a second, a line each, and the time since `start`. `None` if there were none.
pub fn summary(start: Instant) -> Option<String> {
    let long = finished().into_iter().filter(|step| step.took.as_secs() >= 1);
    let lines: String = long.map(|step| format!("{:>12}  {}\n", readable(step.took), step.name)).collect();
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
    fn a_part_runs_although_an_earlier_one_has_failed_and_the_end_names_the_failed_one() {
        let (parts, mut has_run) = (Parts::default(), false);
        parts.run("first", 1, || anyhow::bail!("it broke"));
        parts.run("second", 1, || {
            has_run = true;
            Ok(())
        });
        assert!(has_run);
        assert_eq!(parts.end().unwrap_err().to_string(), "these parts have failed:\n    first: it broke");
        assert!(Parts::default().end().is_ok());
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
