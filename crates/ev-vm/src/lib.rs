//! QEMU as it comes from the distribution: what it can do, how it is started, spoken to, watched and ended.
//! Nothing here decides anything; `ev-am` does.

#![warn(missing_docs)]

pub mod accelerator;
pub mod agent;
pub mod args;
pub mod cds;
pub mod checkpoint;
mod child;
pub mod control_group;
pub mod extents;
pub mod firmware;
pub mod guest;
mod hot_plug;
mod input;
mod jail;
pub mod lacks;
mod launch;
pub mod log;
mod offer;
mod offloads;
mod process;
pub mod qemu;
pub mod qmp;
pub mod ram;
mod socket;
pub mod spec;
pub mod throwaway;
pub mod tpm;
mod user;

pub use accelerator::Accelerator;
pub use guest::{Exit, Guest, StartError};
pub use hot_plug::{PlugError, Pluggable, RELEASE_TIME_MAX};
pub use input::InputError;
pub use offer::OfferError;
pub use offloads::connect_to_nic;
pub use process::Process;
pub use qemu::{Qemu, QemuInfo, Version};
pub use qmp::{Event, EventKind, Qmp, QmpError, RunState, ShutdownReason, Stopped};
pub use socket::connect_to_qemu;
pub use spec::{BootSource, GuestPaths, GuestSpec, Memory, StartState};
pub use user::{QemuUser, UserError};
