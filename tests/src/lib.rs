//! Helpers of the end-to-end scenarios: a lab that cleans up after itself, `ev` in its machines, clients of its guests.
//!
//! Nothing here sleeps as a way of synchronising: it waits for a state that can be looked at, with a deadline.

mod alerts;
mod api;
mod changed_qemu;
mod client;
mod console;
mod far;
mod forensics;
mod guests;
mod lab;
mod load;
mod loop_device;
mod machine;
mod memories;
mod owners;
mod plain_qemu;
mod pool;
mod postgres;
mod processor;
mod promise;
mod recovery;
mod rounds;
mod server;
mod stream;
mod system;
mod tiny;
mod wait;
mod watchers;
mod workloads;

pub use api::Api;
pub use changed_qemu::ChangedQemu;
pub use client::{ClientError, in_client};
pub use console::use_console;
pub use far::Far;
pub use guests::{BootSector, DebianGuest, Installer, TinyImage, net_snmp, programs};
pub use lab::{TestLab, logged};
pub use load::{Load, LoadReport, Service};
pub use loop_device::LoopDevice;
pub use machine::{Debian, Machine};
pub use memories::Memories;
pub use plain_qemu::PlainQemu;
pub use pool::{EvFailure, Pool};
pub use postgres::Postgres;
pub use processor::{VmProcesses, processor_s};
pub use promise::assert_median_below;
pub use recovery::{rows_after_recovery, was_at_rest};
pub use rounds::{Protected, Return, Takeover};
pub use server::Server;
pub use stream::{Answered, MemoryCount, Stream, StreamFault, StreamReport};
pub use system::{GoneOn, Level3View, System, SystemView};
pub use tiny::{BESIDE_LOAD, TinyGuest, Unhurried};
pub use wait::eventually;
pub use watchers::Watchers;
pub use workloads::{Transfer, answer_times_ms, flushed_writes_per_s, percentile};
