//! What a person should know about how the guest's memory is followed. Each text becomes an alert.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use ev_vm::ram::Tracking;

use super::reasons::End;

/// The next session mends the standby within minutes. The alert stays for this long, so that somebody sees it.
const MISSED_SHOWN: Duration = Duration::from_secs(24 * 3_600);

const WITH_RECLAIM: &str = "checkpoints search all of the guest's memory, which makes pauses longer, because this host may \
                         swap or reclaim it. Switch off swap, DAMON and NUMA demotion, and then move the VM to the other host";
const WITHOUT_LOG: &str = "checkpoints search all of the guest's memory, which makes pauses longer, because its QEMU was \
                           started without KVM's log of written pages. Move the VM to the other host with ev vm-move";

#[derive(Debug, Default)]
struct Known {
    /// Of the present session.
    tracking: Option<Tracking>,
    missed_at: Option<Instant>,
}

/// Clones share what they know.
#[derive(Debug, Clone, Default)]
pub struct Troubles(Arc<Mutex<Known>>);

impl Troubles {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().expect("only plain values are set under the lock")
    }

    pub fn note_tracking(&self, tracking: Option<Tracking>) {
        self.known().tracking = tracking;
    }

    pub fn note_missed(&self) {
        self.known().missed_at = Some(Instant::now());
    }

    pub fn list(&self) -> Vec<String> {
        let known = self.known();
        let missed = known.missed_at.filter(|at| at.elapsed() < MISSED_SHOWN).map(|_| {
            format!(
                "{}, so the standby was dropped and gets the whole memory again. Test this host's memory, and send the \
                 output of ev diagnose to Evenkeel's developers",
                End::MissedChange
            )
        });
        let slow = match known.tracking {
            Some(Tracking::KvmLogWithReclaim) => Some(WITH_RECLAIM),
            Some(Tracking::KvmWithoutLog) => Some(WITHOUT_LOG),
            Some(Tracking::KvmLog | Tracking::Emulated) | None => None,
        };
        missed.into_iter().chain(slow.map(str::to_owned)).collect()
    }
}
