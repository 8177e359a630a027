//! Keeps QEMU's event descriptors away from KVM while checkpoints are taken.
//!
//! At each stop, QEMU takes the descriptors of each virtio queue back from KVM, and it gives it new ones afterwards. KVM waits for a
//! grace period in each of these calls. Without a descriptor, KVM hands the guest's notification to QEMU, which signals the same
//! descriptor itself (`virtio_queue_notify`). That costs a few microseconds for each notification.

use core::ffi::c_int;
use std::collections::BTreeSet;

use super::kvm::{self, IOEVENTFD_FLAG_DEASSIGN, Notifier};
use crate::sys::Errno;

#[derive(Default)]
pub(super) struct Notifiers {
    is_withholding: bool,
    /// What QEMU believes that KVM has, by the descriptor of the VM.
    withheld: BTreeSet<(c_int, Notifier)>,
}

impl Notifiers {
    /// QEMU gives a descriptor, or takes it back.
    pub(super) fn change(&mut self, vm: c_int, notifier: Notifier) -> Result<(), Errno> {
        let mut given = notifier;
        given.flags &= !IOEVENTFD_FLAG_DEASSIGN;
        let is_settled = if given == notifier {
            self.is_withholding && self.withheld.insert((vm, given))
        } else {
            self.withheld.remove(&(vm, given))
        };
        if is_settled { Ok(()) } else { kvm::set_notifier(vm, notifier) }
    }

    /// Those that KVM has stay there until the next stop.
    pub(super) fn withhold(&mut self) {
        self.is_withholding = true;
    }

    pub(super) fn hand_over(&mut self) {
        self.is_withholding = false;
        self.withheld.retain(|(vm, notifier)| kvm::set_notifier(*vm, *notifier).is_err());
    }
}
