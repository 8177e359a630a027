//! Finds out how guests run on this host: with which accelerator, and with which processor models.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ev_core::processor::Offer;
use ev_vm::accelerator::{TrialFailure, WhyNotKvm};
use ev_vm::{Accelerator, Qemu, QemuUser, Version};
use tokio::sync::Mutex;

/// A trial of KVM that failed is repeated after this time.
const TRIAL_INTERVAL: Duration = Duration::from_secs(60);
/// QEMU is asked for its processor models again after this time. New microcode can change them while the host runs.
const OFFER_INTERVAL: Duration = Duration::from_secs(600);

/// The results so far.
#[derive(Debug, Default)]
pub struct GuestSupport {
    has_had_kvm: AtomicBool,
    /// When the trial of KVM was last repeated.
    repeated: Mutex<Option<Instant>>,
    offer: Mutex<Option<Asked>>,
}

#[derive(Debug)]
struct Asked {
    of: (Version, &'static str),
    at: Instant,
    offer: Offer,
}

impl GuestSupport {
    /// The pool state says that this host has had KVM.
    pub fn remember_kvm(&self) {
        self.has_had_kvm.store(true, Ordering::Relaxed);
    }

    /// The accelerator, and why the trial of KVM fails if KVM is used all the same.
    pub async fn accelerator(&self, qemu: &Qemu, user: &QemuUser) -> (Accelerator, Option<TrialFailure>) {
        let tried = qemu.accelerator(user).await;
        if self.has_had_kvm.load(Ordering::Relaxed) { tried.after_kvm() } else { (tried, None) }
    }

    /// Repeats the trial of KVM if it has failed on a host that has had KVM, and if that is due.
    pub async fn repeat_trial(&self, qemu: &Qemu, user: &QemuUser) {
        let mut repeated = self.repeated.lock().await;
        let has_failed = matches!(qemu.accelerator(user).await, Accelerator::Tcg { reason: WhyNotKvm::TrialFailed(_) });
        let is_due = repeated.is_none_or(|at| at.elapsed() >= TRIAL_INTERVAL);
        if has_failed && is_due && self.has_had_kvm.load(Ordering::Relaxed) {
            qemu.try_kvm_again(user).await;
            *repeated = Some(Instant::now());
        }
    }

    /// The processor models of this version of QEMU. `None`: QEMU has never answered; the log says why.
    pub async fn offer(
        &self,
        qemu: &Qemu,
        version: Version,
        accelerator: &Accelerator,
        user: &QemuUser,
    ) -> Option<Offer> {
        let (mut known, of) = (self.offer.lock().await, (version, accelerator.name()));
        known.take_if(|asked| asked.of != of);
        if known.as_ref().is_none_or(|asked| asked.at.elapsed() >= OFFER_INTERVAL) {
            match qemu.offer(accelerator, user).await {
                Ok(offer) => *known = Some(Asked { of, at: Instant::now(), offer }),
                Err(error) => tracing::warn!(%error, "the processor models of this host are not known; will try again"),
            }
        }
        known.as_ref().map(|asked| asked.offer.clone())
    }
}

/// Why no disk of a VM can be served on this host, if io_uring is switched off.
#[must_use]
pub fn io_uring_trouble() -> Option<String> {
    static HAS_WORKED: AtomicBool = AtomicBool::new(false);
    let is_off = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled").is_ok_and(|value| value.trim() == "2");
    let why = if is_off {
        "kernel.io_uring_disabled is 2".to_owned()
    } else if HAS_WORKED.load(Ordering::Relaxed) {
        return None;
    } else {
        let tried = io_uring::IoUring::new(2).map(drop);
        HAS_WORKED.store(tried.is_ok(), Ordering::Relaxed);
        tried.err()?.to_string()
    };
    Some(format!(
        "io_uring can't be used ({why}), so no disk of a VM can be served. Allow it for root: {ALLOW_IO_URING}. To keep \
         that after a reboot, correct the file in /etc/sysctl.d"
    ))
}

/// Lets only privileged programs use io_uring.
pub const ALLOW_IO_URING: &str = "sysctl kernel.io_uring_disabled=1";
