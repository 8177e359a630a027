//! From a configuration file to a working AM: the lock, what is left of an earlier process, sockets, tasks.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use anyhow::Context;
use ev_core::availability::keeper::{self, Keeper};
use ev_core::ids::Generation;
use ev_core::report::{EndCause, GuestState};
use ev_failpoint::{Step, reach};
use ev_mirror::DiskEvent;
use ev_vm::{Guest, Qemu, RunState, log};
use ev_wire::am::AmConfig;
use ev_wire::identity::Identity;
use ev_wire::lease::boot_time;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::apply::guest_paths;
use super::device_list::DeviceList;
use super::devices::DeviceChanges;
use super::disk_failure::DiskFailure;
use super::halted::HaltWatch;
use super::lease::Leases;
use super::network::Network;
use super::part::{Part, RunningGuest};
use super::partner::Partner;
use super::tick::{Ticks, tick_interval};
use super::{Am, Inbox, Outbox, Stay};
use crate::disks::{Disks, Troubles};
use crate::guest::file_systems::FileSystems;
use crate::guest::{self, GuestNotice, GuestTask};
use crate::links::Pace;
use crate::master::{MasterLink, MasterNotice};
use crate::paths::Paths;
use crate::snapshots::Snapshots;
use crate::started::{self, End, MarkerError, Started};
use crate::{beat, config, local, lock};

/// Events that may wait for the AM, of each kind; what sends more waits.
const EVENTS_MAX: usize = 64;
/// How long a new process waits for a QEMU that it found to say what it does.
const STATUS_WAIT: Duration = Duration::from_millis(500);

/// How long the process lives on after its work, for the last answer on the local socket.
const LAST_ANSWER_TIME: Duration = Duration::from_millis(100);

/// Runs the AM of the VM that `config_path` describes.
pub async fn run(config_path: &Path) -> anyhow::Result<()> {
    let config = config::load(config_path)?;
    reach(Step::ConfigurationRead);
    let paths = Paths::new(&config.state_dir, &config.run_dir);
    for folder in [&config.state_dir, &config.run_dir] {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot make the folder {}", folder.display()))?;
    }
    let _lock = lock::take(&paths.am_pid())?;
    tracing::info!(vm = %config.vm.name, id = %config.vm_id, host = %config.host, "ev-am begins");
    let (calls, local_queue) = mpsc::channel(local::CALLS_MAX);
    let _server = local::serve(&paths.am_socket(), calls)?;
    let mut am = Am::new(config, config_path, paths, local_queue)?;
    if am.take_up().await == Stay::Yes {
        am.work().await;
    }
    am.end_standby().await;
    // The answer to a call that ended this process is still on its way.
    tokio::time::sleep(LAST_ANSWER_TIME).await;
    tracing::info!("ev-am ends");
    Ok(())
}

/// The end of a guest that switched itself off while no AM was there to flush its disks.
const UNWATCHED_SHUTDOWN: End = End { cause: EndCause::GuestShutdown, clean: false };

/// What is left here of the guest of an earlier process.
struct Left {
    marker: Option<Started>,
    guest: Option<Guest>,
    /// True also if a QEMU may be running that this process can't attach to.
    may_have_guest: bool,
}

/// What the Availability Manager's task hears, and the ends that its helpers speak into.
fn queues(
    master: mpsc::Receiver<MasterNotice>,
    disks: mpsc::Receiver<DiskEvent>,
    local: mpsc::Receiver<crate::local::LocalCall>,
) -> anyhow::Result<(Inbox, Outbox)> {
    let (links_sender, links) = mpsc::channel(EVENTS_MAX);
    let (guest_sender, guest) = guest::notices();
    let (flushed_sender, flushed) = mpsc::channel(1);
    let (level3_sender, level3) = mpsc::channel(EVENTS_MAX);
    let (wanted_sender, wanted) = mpsc::channel(EVENTS_MAX);
    let (went_on_sender, went_on) = mpsc::channel(1);
    let tick = beat::interval(tick_interval(Pace::Busy));
    let (terminate, interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let inbox =
        Inbox { master, links, guest, disks, local, flushed, level3, wanted, went_on, tick, terminate, interrupt };
    let outbox = Outbox {
        links: links_sender,
        guest: guest_sender,
        flushed: flushed_sender,
        level3: level3_sender,
        wanted: wanted_sender,
        went_on: went_on_sender,
    };
    Ok((inbox, outbox))
}

impl Am {
    fn new(
        config: AmConfig,
        config_path: &Path,
        paths: Paths,
        local: mpsc::Receiver<crate::local::LocalCall>,
    ) -> anyhow::Result<Self> {
        let identity = Identity::load(&config.certificate, &config.key, &config.authority_certificate)
            .context("cannot use this host's certificate")?;
        identity.known().set(config.known.clone());
        let leases = Leases::new(&config.run_dir);
        let gate = Arc::new(leases.new_gate());
        let (events, disk_events) = sync_channel(EVENTS_MAX);
        let snapshots = Snapshots::open(paths.replica(0));
        let disks = Disks::open(&config, &config.vm, &gate, events);
        let (master_notices, master_queue) = mpsc::channel(EVENTS_MAX);
        let report_interval = Duration::from_millis(config.times.report_interval_ms);
        let master = MasterLink::start(&identity, &config.members, report_interval, master_notices);
        let (inbox, outbox) = queues(master_queue, bridge(disk_events)?, local)?;
        let since = started_since(&paths, &config)?;
        let guest_paths = guest_paths(&config);
        Ok(Self {
            keeper: Keeper::new(config.host, Duration::from_millis(config.times.grace_ms), config.vm.clone(), since),
            partner: Partner::new(&identity),
            known: identity.known().clone(),
            network: Network::new(&config, &paths),
            qemu: Qemu { has_kvm: config.has_kvm, ..Qemu::at(&config.qemu, config.qemu_data_dir.as_deref()) },
            config,
            config_path: config_path.to_owned(),
            paths,
            gate,
            leases,
            disks,
            disk_failure: DiskFailure::default(),
            master,
            memory: super::memory::MemoryWatch::new(),
            part: Part::Idle,
            troubles: Troubles::default(),
            role: None,
            too_old: false,
            inbox,
            outbox,
            ticks: Ticks::new(),
            halt: HaltWatch::default(),
            file_systems: FileSystems::new(guest_paths),
            snapshots,
            devices: DeviceChanges::default(),
            device_list: DeviceList::default(),
        })
    }

    /// Takes up what an earlier process left: a running QEMU, or one that ended.
    async fn take_up(&mut self) -> Stay {
        self.follow_features();
        let left = self.look().await;
        self.take_kept_record(left.may_have_guest);
        let mut report = self.report();
        let since = left.marker.as_ref().map_or(Generation::NONE, |marker| marker.since);
        if left.guest.is_some() {
            report.guest = GuestState::Running { since };
        }
        self.send_report(boot_time(), report);
        let known = left.marker.as_ref().and_then(|marker| marker.end.clone());
        if let Some(guest) = left.guest {
            return self.take_up_guest(since, guest).await;
        }
        // A guest that switched itself off while no AM watched it must stay off. Any other end counts as a crash: the guest starts again,
        // which is also right if it rebooted.
        let unwatched = left.marker.is_some() && known.is_none() && log::guest_shut_down(&self.guest_paths().log());
        let Some(End { cause, clean }) = known.or(unwatched.then_some(UNWATCHED_SHUTDOWN)) else {
            return self.step(keeper::Event::Tick).await;
        };
        // The keeper only knows that a guest was started: tell it how that one ended.
        let attached = keeper::Event::Attached { since, paused: keeper::Paused::Yes };
        if self.step(attached).await == Stay::No {
            return Stay::No;
        }
        if unwatched {
            return self.ended(since, cause, clean).await;
        }
        self.step(keeper::Event::Ended { cause, clean }).await
    }

    async fn look(&self) -> Left {
        let marker = started::read(&self.paths.started()).ok().flatten();
        match Guest::attach(&self.guest_paths()).await {
            Ok(Some(found)) => {
                let guest = without_waiting(found).await;
                Left { marker, may_have_guest: guest.is_some(), guest }
            }
            Ok(None) => Left { marker, guest: None, may_have_guest: false },
            Err(error) => {
                tracing::error!(%error, "a QEMU of this VM may be running but can't be taken up");
                Left { marker, guest: None, may_have_guest: true }
            }
        }
    }

    /// Takes up a running QEMU. The keeper hears of it before it hears of any record or lease: else it would start a second guest where
    /// the marker is missing. The keeper lets the guest run for a while without a lease; the gate is closed until there is one.
    async fn take_up_guest(&mut self, since: Generation, guest: Guest) -> Stay {
        tracing::info!(%since, pid = guest.pid(), "taking up the guest of an earlier ev-am");
        let (hold, origin) = self.hold_of_taken_up();
        self.take_up_note(since);
        let nics = self.connect_nics(&hold).await;
        let task = GuestTask::attach(since, guest, self.outbox.guest.clone());
        self.part = Part::Running(Box::new(RunningGuest::new(task, nics, hold, origin)));
        let Some((_, GuestNotice::Up { running, accelerator, guest: up })) = self.inbox.guest.recv().await else {
            // It ended in this very moment: then it counts as any guest that was started here and is gone.
            self.part = Part::Idle;
            return self.step(keeper::Event::Tick).await;
        };
        // Without an accelerator here, QEMU has not answered. Then its devices are compared as soon as it does.
        self.device_list.make_due();
        if accelerator.is_some() {
            self.find_device_change(since, &up).await;
        }
        if let Some(guest) = self.part.guest_mut() {
            guest.accelerator = accelerator;
        }
        self.begin_level3(up);
        self.file_systems.let_continue();
        let paused = if running { keeper::Paused::No } else { keeper::Paused::Yes };
        self.step(keeper::Event::Attached { since, paused }).await
    }
}

/// A QEMU that an earlier process had wait for the guest's memory is of no use any more: it is ended.
async fn without_waiting(guest: Guest) -> Option<Guest> {
    let status = async { guest.qmp().await?.status().await };
    let waits = matches!(timeout(STATUS_WAIT, status).await, Ok(Ok(RunState::Other(state))) if state == "inmigrate");
    if !waits {
        return Some(guest);
    }
    tracing::info!(pid = guest.pid(), "ending a QEMU that waited for an earlier ev-am");
    if let Err(error) = guest.kill() {
        tracing::error!(pid = guest.pid(), %error, "cannot end a waiting QEMU; end it by hand");
    }
    guest.exited().await;
    None
}

/// What the marker says; a damaged one counts as started under the present record, so that a new one is needed.
fn started_since(paths: &Paths, config: &AmConfig) -> anyhow::Result<Generation> {
    match started::read(&paths.started()) {
        Ok(marker) => Ok(marker.map_or(Generation::NONE, |marker| marker.since)),
        Err(error @ MarkerError::Damaged { .. }) => {
            tracing::error!(%error, "the marker of the last start is damaged");
            Ok(config.vm.authority.generation)
        }
        Err(error) => Err(error.into()),
    }
}

/// Brings the events of the disks' threads to the AM's task.
fn bridge(events: Receiver<DiskEvent>) -> anyhow::Result<mpsc::Receiver<DiskEvent>> {
    let (sender, queue) = mpsc::channel(EVENTS_MAX);
    std::thread::Builder::new().name("disk-events".into()).spawn(move || {
        while let Ok(event) = events.recv() {
            if sender.blocking_send(event).is_err() {
                return;
            }
        }
    })?;
    Ok(queue)
}
