//! The decisions of Evenkeel: who may run a PVM, which replica is good, which host is dead.
//!
//! Nothing here does I/O, reads a clock, starts a thread, draws a random number or uses unsafe code. Every engine is a
//! plain struct that is told what happened and answers what is to be done, so it can be model-checked, simulated with
//! faults by the million, and read in one sitting.
//!
//! This crate has the pool state and the decisions that read it. It also exports the modules of `ev-types` and `ev-engines`.
#![forbid(unsafe_code)]

pub mod access;
pub mod availability;
pub mod backup_jobs;
pub mod candidacy;
pub mod drill;
pub mod forecast;
pub mod isolation;
pub mod jobs;
pub mod maintenance;
pub mod move_cost;
pub mod moves;
pub mod notify;
pub mod pool;
pub mod processor;
pub mod qemu_versions;
pub mod reserve;
pub mod schedules;
pub mod scrub;
pub mod sites;
pub mod snapshots;
pub mod upgrade;
pub mod votes;

pub use ev_engines::{checkpoint, detour, flushes, mirror, pulse};
pub use ev_types::{
    address_filter, authority, features, ids, input, replica_place, report, size, time, tolerant, troubles, vm,
};
