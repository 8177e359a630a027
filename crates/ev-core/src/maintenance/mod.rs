//! Decides how a host leaves the pool's service and returns to it.
//!
//! `plan` says how each VM leaves, before anything changes. `crate::moves` decides whether a VM can move. `steps` decides what the
//! pool master does next, and `own` what the leaving host does. The stages are in `crate::pool`. `battery` empties a host whose
//! UPS may soon switch it off.

mod battery;
mod own;
mod plan;
mod steps;
#[cfg(test)]
pub(crate) mod tests;

pub use battery::{BatteryMoves, LEAVE_AFTER};
pub use own::{OwnStep, own_step};
pub use plan::{Plan, Wanted, Way, plan};
pub use steps::{RETURN_AFTER, Steps};
pub(crate) use steps::{begin_move, can_go_back};
