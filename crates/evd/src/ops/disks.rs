//! Operations on storages and replicas.

pub mod compare;
pub mod disk_places;
pub mod overwrites;
pub mod own_disks;
pub mod revert;
pub mod storages;
