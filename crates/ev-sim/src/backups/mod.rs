//! Simulates backups, checks, deletions and restores with the real pool state and the engines of `ev_core::backup_jobs`.
//!
//! The target loses files, is slow, full or locked, and a second pool writes to it. Hosts and the pool master fail, and a person
//! cancels jobs. `checks` has the invariants:
//!
//! - A backup that is listed as good restores the bytes that the guest had.
//! - A restore that fails or is cancelled leaves a VM that starts, with all old or all new data.
//! - Nothing is overwritten or deleted that the person did not name.
//! - An idle pool leaves its targets alone.

mod checks;
mod deeds;
mod faults;
mod master;
mod person;
mod run;
mod target;
mod tasks;
mod world;

pub use run::{Summary, run};
