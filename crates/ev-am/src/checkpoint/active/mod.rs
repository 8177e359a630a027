//! Level 3 on the active host: takes checkpoints, ships them, and lets out what the standby has confirmed.
//!
//! One task for each guest that runs here with its memory tracked, from its start to its end; at lower levels it stands by.
//! `driver` carries out what the engine decides, `work` is what one session consists of.

mod driver;
mod measure;
mod pauses;
mod reasons;
mod snapshot;
mod timer;
mod troubles;
mod work;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ev_core::checkpoint::{Goal, Proposal, Standing};
use ev_core::report::{Level3Report, Level3State};
use ev_net::OutputHold;
use ev_vm::Guest;
use ev_wire::am::Turns;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use self::reasons::End;
use self::snapshot::SnapshotOrder;
use self::troubles::Troubles;
use super::{DiskHandles, QUEUE_MAX};
use crate::links::{Channel, Stream};

pub use self::measure::{MeasureSpec, Measurement};
pub use self::reasons::Obstacle;
pub use self::snapshot::Checkpoints;

/// What the task is made for.
pub struct ActiveSpec {
    pub guest: Guest,
    pub disks: DiskHandles,
    pub hold: Arc<OutputHold>,
    pub machine: String,
    pub origin: Origin,
    /// For how long the guest stood still when it went on here from its memory, if it did.
    pub blackout: Option<Duration>,
    pub limits: Limits,
}

/// What a synchronisation keeps to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Its name among those that wait for their turn.
    pub who: String,
    pub turns: Turns,
    /// Where this host records the builds of QEMU that can be paused by direct calls.
    pub self_tests: Option<std::path::PathBuf>,
    /// Most bytes per second while the whole memory is sent.
    pub bytes_per_s: Option<u64>,
    /// The guest is not to stand still for longer than about this at a time.
    pub blackout: Duration,
}

/// Where the guest comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// It was started, or gone on with, by this process.
    Begun,
    /// A process before this one kept it, at Level 3: what it had under way with the standby is not known.
    TakenUp,
}

/// Whether checkpoints are wished for and possible now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wish {
    Yes,
    No(Obstacle),
}

/// What the task tells the AM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ActiveNotice {
    /// A change of the record is wished for. Repeated until it is seen in a record.
    Propose(Proposal),
    /// The guest was left stopped, and stays on this host.
    Resume,
    /// This stream is used up or broken: a new one is wanted.
    StreamDown(Channel),
}

/// What the AM tells the task.
enum Order {
    Wish(Wish),
    Record { standing: Standing, goal: Goal, is_moving: bool },
    Disks(DiskHandles),
    Limits(Limits),
    Stream(Channel, Box<Stream>),
    DiskLinkDown,
    Snapshot(SnapshotOrder),
}

/// The task. Dropping this ends it; the guest runs on, and what is held stays so.
#[derive(Debug)]
pub struct Active {
    orders: mpsc::Sender<Order>,
    report: Arc<Mutex<Level3Report>>,
    troubles: Troubles,
    task: JoinHandle<()>,
}

impl Active {
    /// Begins, off. For a guest that was taken up, output must be held already.
    pub fn start(spec: ActiveSpec, notices: mpsc::Sender<ActiveNotice>) -> Self {
        let (orders, queue) = mpsc::channel(QUEUE_MAX);
        let report = Arc::new(Mutex::new(first_report(spec.blackout)));
        let troubles = Troubles::default();
        let task = tokio::spawn(driver::task(spec, queue, notices, Arc::clone(&report), troubles.clone()));
        Self { orders, report, troubles, task }
    }

    /// How far it is.
    pub fn report(&self) -> Level3Report {
        self.report.lock().expect("a report is only copied under the lock").clone()
    }

    /// What is wrong, for people.
    pub fn troubles(&self) -> Vec<String> {
        self.troubles.list()
    }

    pub fn wish(&self, wish: Wish) {
        self.order(Order::Wish(wish));
    }

    /// What the newest record allows the other host, and whether the VM is being moved.
    pub fn record(&self, standing: Standing, goal: Goal, is_moving: bool) {
        self.order(Order::Record { standing, goal, is_moving });
    }

    pub fn disks(&self, disks: DiskHandles) {
        self.order(Order::Disks(disks));
    }

    /// From the next session on.
    pub fn limits(&self, limits: Limits) {
        self.order(Order::Limits(limits));
    }

    /// A stream to the partner.
    pub fn stream(&self, channel: Channel, stream: Box<Stream>) {
        self.order(Order::Stream(channel, stream));
    }

    /// A disk lost its link, or its partner's replica.
    pub fn disk_link_down(&self) {
        self.order(Order::DiskLinkDown);
    }

    pub fn checkpoints(&self) -> Checkpoints {
        Checkpoints(self.orders.clone())
    }

    /// Never waits: the task may be waiting for the AM to take a notice.
    fn order(&self, order: Order) {
        if self.orders.try_send(order).is_err() {
            tracing::warn!("the checkpoints' task is too busy to be told");
        }
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A report without `blackout` says that the guest has booted here.
fn first_report(blackout: Option<Duration>) -> Level3Report {
    let blackout_us = blackout.and_then(|time| time.as_micros().try_into().ok());
    Level3Report { blackout_us, ..Level3Report::new(Level3State::Simplex(Obstacle::Preparing.to_string())) }
}
