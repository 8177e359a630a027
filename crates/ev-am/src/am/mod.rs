//! The Availability Manager itself: one task that owns the keeper and carries out what it decides.
//!
//! ```text
//!   master, links, guest, disks, am.sock, time ──► select() ──► Keeper::step ──► apply()
//! ```
//!
//! Nothing here waits for long: what does (QEMU, the network, a flush) has a task or thread of its own and comes back as
//! an [`Event`].

mod apply;
mod cds;
mod device_list;
mod devices;
mod disk_failure;
mod events;
mod grow;
mod halted;
mod input;
mod kept_record;
mod last_host;
mod lease;
mod level3;
mod measure;
mod memory;
mod network;
mod note;
mod part;
mod partner;
mod report;
mod setup;
mod snapshots;
mod tick;

use std::sync::Arc;

use ev_core::availability::keeper::{self, Keeper};
use ev_core::ids::Generation;
use ev_core::report::EndCause;
use ev_core::vm::Vm;
use ev_mirror::{DiskEvent, Gate};
use ev_vm::Qemu;
use ev_wire::am::AmConfig;
use ev_wire::identity::KnownPeers;
use ev_wire::lease::boot_time;
use tokio::signal::unix::Signal;
use tokio::sync::mpsc;
use tokio::time::Interval;

use crate::checkpoint::active::ActiveNotice;
use crate::disks::{Disks, Troubles};
use crate::guest::{self, file_systems::FileSystems};
use crate::links::{Channel, LinkNotice};
use crate::local::LocalCall;
use crate::master::{MasterLink, MasterNotice};
use crate::paths::Paths;
use crate::snapshots::Snapshots;

use part::Part;

pub use setup::run;

/// What happened.
enum Event {
    Master(MasterNotice),
    Links(LinkNotice),
    Guest(guest::Notice),
    Disk(DiskEvent),
    Local(LocalCall),
    /// Of the checkpoints of the guest that runs here.
    Level3(ActiveNotice),
    /// The standby's side of Level 3 wants this stream anew.
    StreamWanted(Channel),
    /// Going on from memory came to its end.
    WentOn {
        since: Generation,
        result: Result<Box<WentOn>, String>,
    },
    /// After the guest's end: the disks were flushed, or not.
    Flushed {
        since: Generation,
        cause: EndCause,
        clean: bool,
    },
    Tick,
    /// SIGTERM or SIGINT.
    Terminate,
}

/// Whether the process goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stay {
    Yes,
    /// The VM has no business on this host any more, or the process was told to end.
    No,
}

/// All ends of the queues that the AM listens to.
struct Inbox {
    master: mpsc::Receiver<MasterNotice>,
    links: mpsc::Receiver<LinkNotice>,
    guest: mpsc::Receiver<guest::Notice>,
    disks: mpsc::Receiver<DiskEvent>,
    local: mpsc::Receiver<LocalCall>,
    flushed: mpsc::Receiver<(Generation, EndCause, bool)>,
    level3: mpsc::Receiver<ActiveNotice>,
    wanted: mpsc::Receiver<Channel>,
    went_on: mpsc::Receiver<(Generation, Result<Box<WentOn>, String>)>,
    tick: Interval,
    terminate: Signal,
    interrupt: Signal,
}

/// The other ends of the queues that things started later write to.
struct Outbox {
    links: mpsc::Sender<LinkNotice>,
    guest: mpsc::Sender<guest::Notice>,
    flushed: mpsc::Sender<(Generation, EndCause, bool)>,
    level3: mpsc::Sender<ActiveNotice>,
    wanted: mpsc::Sender<Channel>,
    went_on: mpsc::Sender<(Generation, Result<Box<WentOn>, String>)>,
}

/// A guest that goes on here.
struct WentOn {
    guest: ev_vm::Guest,
    times: ev_vm::checkpoint::ResumeTimes,
    blackout: std::time::Duration,
    continued: ev_net::Continued,
}

/// A part with the name of a file keeps its fields to that file.
struct Am {
    config: AmConfig,
    config_path: std::path::PathBuf,
    paths: Paths,
    /// Whom this host's connections accept.
    known: KnownPeers,
    keeper: Keeper,
    gate: Arc<Gate>,
    network: network::Network,
    leases: lease::Leases,
    disks: Disks,
    disk_failure: disk_failure::DiskFailure,
    master: MasterLink,
    partner: partner::Partner,
    qemu: Qemu,
    memory: memory::MemoryWatch,
    part: Part,
    troubles: Troubles,
    /// The role that was acted on last.
    role: Option<keeper::Role>,
    /// The VM has settings that this program does not know.
    too_old: bool,
    inbox: Inbox,
    outbox: Outbox,
    ticks: tick::Ticks,
    halt: halted::HaltWatch,
    file_systems: FileSystems,
    snapshots: Snapshots,
    devices: devices::DeviceChanges,
    device_list: device_list::DeviceList,
}

impl Am {
    /// Works until the VM has no business here any more or the process is told to end.
    async fn work(&mut self) {
        loop {
            let event = self.inbox.next().await;
            if self.handle(event).await == Stay::No {
                return;
            }
        }
    }

    /// Tells the keeper what happened and does what it wants.
    async fn step(&mut self, event: keeper::Event) -> Stay {
        let before = self.keeper.guest_state();
        let mut actions = Vec::new();
        let host_lease = self.take_host_lease();
        self.keeper.step(boot_time(), event, &mut actions);
        let stay = self.apply(actions).await;
        self.settle_device();
        self.settle_device_list();
        self.settle_cds();
        self.settle_measurement();
        self.settle_level3();
        self.show_life();
        let changed = self.keeper.guest_state() != before;
        if changed {
            tracing::info!(guest = ?self.keeper.guest_state(), "the guest's state changed");
        }
        self.publish(host_lease, changed);
        stay
    }

    /// The newest record known.
    fn vm(&self) -> &Vm {
        self.keeper.vm()
    }
}

impl Inbox {
    async fn next(&mut self) -> Event {
        tokio::select! {
            // In this order: what the lease and the guest's life depend on comes first.
            biased;
            _ = self.terminate.recv() => Event::Terminate,
            _ = self.interrupt.recv() => Event::Terminate,
            Some(notice) = self.master.recv() => Event::Master(notice),
            Some(notice) = self.guest.recv() => Event::Guest(notice),
            Some(event) = self.disks.recv() => Event::Disk(event),
            Some(notice) = self.links.recv() => Event::Links(notice),
            Some((since, result)) = self.went_on.recv() => Event::WentOn { since, result },
            Some(notice) = self.level3.recv() => Event::Level3(notice),
            Some(channel) = self.wanted.recv() => Event::StreamWanted(channel),
            Some((since, cause, clean)) = self.flushed.recv() => Event::Flushed { since, cause, clean },
            Some(call) = self.local.recv() => Event::Local(call),
            _ = self.tick.tick() => Event::Tick,
        }
    }
}
