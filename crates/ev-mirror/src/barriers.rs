//! Lets the disks of a VM know of each other's barriers: a guest that was told that one disk is flushed can rely on that when it
//! writes to another one. `ev_engines::mirror::pause` has the rules.

use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use ev_engines::mirror::pause::OtherDisks;

use crate::Gate;

/// Common to all disks of a VM.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    /// Disks that have a barrier.
    disks: AtomicUsize,
    /// Wakes the threads of the disks whose writes wait.
    waiting: Mutex<Vec<Arc<OwnedFd>>>,
}

impl Barriers {
    fn waiting(&self) -> MutexGuard<'_, Vec<Arc<OwnedFd>>> {
        self.waiting.lock().expect("the list is changed by code that does not panic")
    }
}

/// One disk's part of [`Barriers`]. It is removed when the disk ends.
#[derive(Debug)]
pub(crate) struct BarrierShare {
    gate: Arc<Gate>,
    wake: Arc<OwnedFd>,
    has_barriers: bool,
}

impl BarrierShare {
    /// `wake` is the event descriptor of the disk's thread.
    pub fn new(gate: &Arc<Gate>, wake: &Arc<OwnedFd>) -> Self {
        Self { gate: Arc::clone(gate), wake: Arc::clone(wake), has_barriers: false }
    }

    /// Says whether this disk has barriers.
    pub fn set(&mut self, has_barriers: bool) {
        let common = self.gate.barriers();
        match (std::mem::replace(&mut self.has_barriers, has_barriers), has_barriers) {
            (false, true) => drop(common.disks.fetch_add(1, Ordering::SeqCst)),
            (true, false) => {
                common.disks.fetch_sub(1, Ordering::SeqCst);
                for wake in common.waiting().drain(..) {
                    // The thread's next tick makes up for a failure.
                    let _ = rustix::io::write(&*wake, &1_u64.to_ne_bytes());
                }
            }
            (false, false) | (true, true) => {}
        }
    }

    /// If other disks have barriers, this disk's thread is woken when one of them has none any more.
    pub fn others(&self) -> OtherDisks {
        let common = self.gate.barriers();
        let have_none = || common.disks.load(Ordering::SeqCst) == usize::from(self.has_barriers);
        if have_none() {
            return OtherDisks::HaveNone;
        }
        let mut waiting = common.waiting();
        if !waiting.iter().any(|wake| Arc::ptr_eq(wake, &self.wake)) {
            waiting.push(Arc::clone(&self.wake));
        }
        // The last barrier may have ended before this disk was in the list.
        if have_none() { OtherDisks::HaveNone } else { OtherDisks::HaveBarriers }
    }
}

impl Drop for BarrierShare {
    fn drop(&mut self) {
        self.set(false);
    }
}
