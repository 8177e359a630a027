//! Scenarios whose guests run under KVM. Only `cargo xtask test --kvm` runs them, and each one fails under emulation.

mod raising;
mod takeovers;

use std::time::Duration;

/// A guest boots, or its memory is sent.
const LIMIT: Duration = Duration::from_secs(180);
const KVM: &str = "kvm";
