//! The files that this host keeps: library files, disk images, exports, uploads, and the VMs' folders.

pub mod backups;
pub mod exports;
pub mod files;
pub mod images;
pub mod library;
pub mod receiving;
pub mod unfinished;
pub mod uploads;
