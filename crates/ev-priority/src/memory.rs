//! Says which processes Linux kills first when the host runs out of memory, and whether it has killed one.

/// How much the pool loses with a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Worth {
    /// Its job can be repeated.
    Tool,
    UnprotectedGuest,
    ProtectedGuest,
    Daemon(super::Rank),
}

impl Worth {
    /// Linux adds this to the process's share of the memory, in thousandths, and kills the highest sum. So also a guest with nine tenths
    /// of the memory outlives each ordinary program. With -1000, a process that exceeds its own limit would hang instead.
    fn adjustment(self) -> i32 {
        match self {
            Self::Tool => 500,
            Self::UnprotectedGuest => 0,
            Self::ProtectedGuest => -950,
            Self::Daemon(super::Rank::Vm) => -998,
            Self::Daemon(super::Rank::Pool) => -999,
        }
    }
}

/// A process inherits the worth of its parent. Without the right to raise it, nothing changes.
pub fn set_worth(pid: u32, worth: Worth) {
    if let Err(error) = std::fs::write(format!("/proc/{pid}/oom_score_adj"), worth.adjustment().to_string()) {
        tracing::debug!(pid, ?worth, %error, "cannot tell Linux how much a process is worth");
    }
}

/// Notices that Linux has lately killed a process for lack of memory.
#[derive(Debug, Default)]
pub struct Kills {
    /// The kernel's counter at the last two looks, the older one first. It counts a kill some time before the process is gone.
    seen: [Option<u64>; 2],
}

impl Kills {
    /// To be called every few seconds.
    pub fn look(&mut self) {
        self.note(count());
    }

    #[must_use]
    pub fn were_lately(&self) -> bool {
        self.has_risen(count())
    }

    fn note(&mut self, count: Option<u64>) {
        self.seen = [self.seen[1].or(count), count];
    }

    fn has_risen(&self, count: Option<u64>) -> bool {
        self.seen[0].zip(count).is_some_and(|(before, now)| now > before)
    }
}

fn count() -> Option<u64> {
    let counters = std::fs::read_to_string("/proc/vmstat").ok()?;
    counters.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kill_counts_until_the_second_look_after_it() {
        assert!(count().is_some());
        let mut kills = Kills::default();
        assert!(!kills.has_risen(Some(3)));
        kills.note(Some(3));
        assert!(!kills.has_risen(Some(3)) && kills.has_risen(Some(4)));
        kills.note(Some(4));
        assert!(kills.has_risen(Some(4)));
        kills.note(Some(4));
        assert!(!kills.has_risen(Some(4)));
    }
}
