//! The places of replicas: folders of storages, and files and block devices that a person has named.
//!
//! `evd` looks at them before it uses them, and `ev-am` each time before it opens or makes a replica there.
//! Both write their own small files with [`durable`].

pub mod alone;
pub mod device;
pub mod durable;
pub mod extents;
pub mod folder;
pub mod known;
pub mod look;
