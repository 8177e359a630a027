//! The types that all parts of Evenkeel share: identities, time, VMs, authority records and reports.
//!
//! Nothing here does I/O or knows the pool state. `ev-core` exports all of it again. The crates that a guest waits for use this
//! one, so that a change of the pool state does not build them again.
#![forbid(unsafe_code)]

pub mod address_filter;
pub mod authority;
pub mod continuation;
pub mod features;
pub mod ids;
pub mod input;
pub mod keys;
pub mod lease;
pub mod names;
pub mod processor;
pub mod replica_place;
pub mod report;
pub mod size;
pub mod time;
pub mod tolerant;
pub mod troubles;
pub mod vm;
