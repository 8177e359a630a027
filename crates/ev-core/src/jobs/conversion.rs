//! Follows the conversion of an imported or exported disk, and decides when it is over.
//!
//! Only the host that converts the disk knows the progress. So the pool master asks that host regularly. A new pool
//! master begins with a new [`Conversion`].

use std::time::Duration;

use super::{Look, Progress};
use crate::size::DiskSize;
use crate::time::Instant;

/// The job has failed if the host does not answer for this time. If only its daemon restarts, the host answers sooner.
const SILENT_MAX: Duration = Duration::from_secs(30);

/// The kind of disk that is converted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Converts {
    /// An uploaded image, for a new VM.
    Image,
    /// A snapshot, for a file.
    Snapshot,
}

impl Converts {
    /// What a person must do if the conversion has failed.
    fn again(self) -> &'static str {
        match self {
            Self::Image => "import the image again",
            Self::Snapshot => "export the snapshot again",
        }
    }
}

/// The answer of the host that converts the disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Converting {
        done_bytes: u64,
        /// 0: the host still examines the image, or has to finish other work first.
        total_bytes: u64,
    },
    Converted {
        size_bytes: u64,
    },
    Failed(String),
    /// The host does not know the conversion. When its daemon restarts, it deletes incomplete conversions.
    Unknown,
    /// The host did not answer.
    Silent,
}

/// A conversion, as the pool master follows it.
#[derive(Debug)]
pub struct Conversion {
    /// Name of the host that converts.
    host: String,
    what: Converts,
    answered: Instant,
    /// Time and bytes of the first progress report. The remaining time is estimated from the rate since then.
    first: Option<(Instant, u64)>,
}

impl Conversion {
    #[must_use]
    pub fn new(now: Instant, host: String, what: Converts) -> Self {
        Self { host, what, answered: now, first: None }
    }

    /// Takes the newest answer of the host, and returns the progress or the outcome.
    pub fn look(&mut self, now: Instant, answer: Answer) -> Look {
        let (host, again) = (&self.host, self.what.again());
        if answer != Answer::Silent {
            self.answered = now;
        }
        match answer {
            Answer::Converting { done_bytes, total_bytes } => {
                let left_s = self.left_s(now, done_bytes, total_bytes);
                Look::UnderWay(Progress { done_bytes, total_bytes, left_s, text: format!("{} converts it", self.host) })
            }
            Answer::Converted { size_bytes } => {
                let size = DiskSize(size_bytes);
                Look::Done(match self.what {
                    Converts::Image => format!("{host} has converted it to a disk of {size}"),
                    Converts::Snapshot => format!("{host} has exported it to a file of {size}"),
                })
            }
            Answer::Failed(why) => Look::Failed(why),
            Answer::Unknown => Look::Failed(format!("evd on {host} was restarted before it was complete: {again}")),
            Answer::Silent if now.since(self.answered) >= SILENT_MAX => Look::Failed(format!(
                "{host} has not answered for {} s: {again} when {host} is back, or on another host",
                SILENT_MAX.as_secs()
            )),
            Answer::Silent => {
                Look::UnderWay(Progress { text: format!("{host} does not answer at present"), ..Progress::default() })
            }
        }
    }

    /// Estimates the remaining time from the average rate since the first progress report.
    fn left_s(&mut self, now: Instant, done_bytes: u64, total_bytes: u64) -> Option<u64> {
        if total_bytes == 0 {
            return None;
        }
        let (since, from_bytes) = *self.first.get_or_insert((now, done_bytes));
        let left_bytes = u128::from(total_bytes.saturating_sub(done_bytes));
        let left_ms =
            (left_bytes * now.since(since).as_millis()).checked_div(u128::from(done_bytes.saturating_sub(from_bytes)));
        left_ms.and_then(|ms| u64::try_from(ms.div_ceil(1_000)).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant(0).after(Duration::from_secs(seconds))
    }

    #[test]
    fn the_remaining_time_is_estimated_from_the_rate_since_the_first_report() {
        let mut conversion = Conversion::new(at(0), "h2".to_owned(), Converts::Image);
        let mut left = |seconds, done_bytes, total_bytes| {
            let Look::UnderWay(progress) = conversion.look(at(seconds), Answer::Converting { done_bytes, total_bytes })
            else {
                panic!("it is under way")
            };
            progress.left_s
        };
        assert_eq!(left(1, 0, 0), None, "the host examines the image");
        assert_eq!(left(2, 500, 1_000), None, "a new pool master has seen no progress yet");
        assert_eq!(left(6, 600, 1_000), Some(16));
    }

    #[test]
    fn a_restart_ends_the_job_at_once_and_a_silent_host_ends_it_after_30_seconds() {
        let mut conversion = Conversion::new(at(0), "h2".to_owned(), Converts::Image);
        assert!(matches!(conversion.look(at(29), Answer::Silent), Look::UnderWay(_)));
        conversion.look(at(29), Answer::Converting { done_bytes: 1, total_bytes: 2 });
        assert!(matches!(conversion.look(at(58), Answer::Silent), Look::UnderWay(_)), "it has answered meanwhile");
        let Look::Failed(why) = conversion.look(at(59), Answer::Silent) else { panic!("it has failed") };
        assert!(why.contains("h2 has not answered for 30 s"), "{why}");
        let Look::Failed(why) = conversion.look(at(60), Answer::Unknown) else { panic!("the image is gone") };
        assert!(why.contains("evd on h2 was restarted"), "{why}");
    }
}
