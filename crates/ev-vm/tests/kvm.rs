//! Tests that need KVM for ordinary guests. Only `cargo xtask test --kvm` runs them.

use ev_vm::Accelerator;

use crate::support::{USER, qemus};

const TRIALS: usize = 10;

#[tokio::test]
async fn the_trial_guest_passes_every_time_with_both_versions_of_qemu() {
    for qemu in qemus() {
        for _ in 0..TRIALS {
            qemu.try_kvm_again(&USER.into()).await;
            assert_eq!(qemu.accelerator(&USER.into()).await, Accelerator::Kvm);
        }
    }
}
