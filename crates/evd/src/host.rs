//! This machine: its clocks, processors, QEMU, storage, firewall and user numbers. Nothing here knows the pool.

pub mod audit;
pub mod boot;
pub mod clock;
pub mod drives;
pub mod facts;
pub mod firewall;
pub mod guest_support;
pub mod old_code;
pub mod own_files;
pub mod packages;
mod probe;
pub mod sensors;
pub mod storage;
pub mod trial;
pub mod uids;
pub mod usage;
