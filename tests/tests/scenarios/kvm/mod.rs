//! Scenarios whose guests run under KVM. Only `cargo xtask test --kvm` runs them, and each one fails under emulation.

mod database;
mod devices;
mod drill;
mod hosts;
mod iscsi;
mod raising;
mod slow_disks;
mod standby_site;
mod takeovers;
mod vlan;

use std::time::Duration;

use ev_tests::{Pool, Stream, System, TestLab, TinyImage};

/// A guest boots, or its memory is sent.
const LIMIT: Duration = Duration::from_secs(180);
const KVM: &str = "kvm";

/// The tiny guest with two processors that verify its memory, at Level 3 on `h1`, and a client with one connection to it.
fn protected<'a>(lab: &'a TestLab, pool: Pool<'a>) -> (System<'a>, Stream) {
    let system = System::start_in(lab, pool, &TinyImage::find().light(), 2, &[]);
    system.assert_runs_with("h1", KVM);
    system.with_client()
}
