//! The memory for staged writes (Level 3), which all disks of a VM on this host share.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::gate::Gate;

/// One disk's part of it.
pub struct StagedShare {
    gate: Arc<Gate>,
    own: u64,
}

impl StagedShare {
    pub fn new(gate: &Arc<Gate>) -> Self {
        Self { gate: Arc::clone(gate), own: 0 }
    }

    /// This disk holds back so many bytes now. Returns what the other disks hold back.
    pub fn set(&mut self, own: u64) -> u64 {
        let all = self.gate.staged_bytes();
        // First the new part, then the old one: the sum never falls below 0.
        all.fetch_add(own, Ordering::Relaxed);
        let sum = all.fetch_sub(self.own, Ordering::Relaxed).saturating_sub(self.own);
        self.own = own;
        sum.saturating_sub(own)
    }

    /// What the other disks hold back.
    pub fn elsewhere(&self) -> u64 {
        self.gate.staged_bytes().load(Ordering::Relaxed).saturating_sub(self.own)
    }
}

impl Drop for StagedShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_disk_learns_what_the_others_hold_back() {
        let gate = Arc::new(Gate::new());
        let (mut one, mut two) = (StagedShare::new(&gate), StagedShare::new(&gate));
        assert_eq!(one.set(100), 0);
        assert_eq!(two.set(30), 100);
        assert_eq!(one.set(50), 30);
        assert_eq!(two.set(0), 50);
        drop(one);
        assert_eq!(two.set(7), 0);
    }
}
