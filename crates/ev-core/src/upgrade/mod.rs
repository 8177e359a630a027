//! Decides how the hosts of a pool are upgraded while their VMs run (ADR 77).
//!
//! `plan` orders the hosts and finds the obstacles, before anything changes. `steps` decides what the pool master does next.
//! `crate::pool::Upgrade` keeps how far the upgrade is.

mod plan;
mod software;
mod steps;
#[cfg(test)]
mod tests;

pub use plan::{Plan, Turn, plan};
pub use software::{Offer, Package, RELEASE, Software, Task, TaskEnd, Updates, release_of, report_release, task_of};
pub use steps::{Steps, progress, stop};
