//! The interface of the program `ev-backup`, which `docs/internals/backups.md` describes.

pub mod browse;
pub mod location;
pub mod order;
