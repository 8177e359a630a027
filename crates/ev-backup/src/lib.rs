//! The interface of the program `ev-backup`, which `docs/internals/backups.md` describes.

pub mod location;
pub mod order;
