//! Operations on one VM: making, changing, starting and deleting it, and its consoles.

pub mod ask_am;
pub mod cd;
mod cd_work;
pub mod console;
pub mod deleted;
pub mod device_work;
pub mod devices;
pub mod firmware;
pub mod grow_disk;
pub mod hardware;
pub mod keys;
pub mod labels;
pub mod last_host;
pub mod new_disks;
pub mod new_vm;
pub mod screen;
pub mod vms;
