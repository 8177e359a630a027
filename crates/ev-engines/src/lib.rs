//! The decisions that need no pool state: what a mirrored disk does next, which checkpoint is complete, which uplink a host uses,
//! and whether a voter's memory can be trusted.
//!
//! Each engine is a plain struct without I/O, clock or thread. `ev-core` exports all of them again. Guests wait for this code, so
//! every build optimises it.
#![forbid(unsafe_code)]

pub mod checkpoint;
pub mod detour;
pub mod flushes;
pub mod mirror;
pub mod pulse;
