//! Level 3 in the AM: which side this host is on, what each side is told, and going on from memory.

use std::sync::Arc;
use std::time::Duration;

use ev_core::authority::{Origin as RecordOrigin, Power};
use ev_core::availability::keeper::{Event as KeeperEvent, Role};
use ev_core::checkpoint::{Epoch, Proposal, Standing};
use ev_core::flushes::LEVEL3_PART;
use ev_core::ids::Generation;
use ev_core::report::{EndCause, GuestState, Level3Report};
use ev_failpoint::{Step, reach};
use ev_net::OutputHold;
use ev_vm::ram::{RamFile, TrackedMemory, find_library};
use ev_vm::{GuestSpec, Memory};
use ev_wire::lease::HeardFile;

use super::part::{Part, RunningGuest};
use super::{Am, Stay, WentOn};
use crate::checkpoint::active::{Active, ActiveNotice, ActiveSpec, Limits, Obstacle, Origin, Wish};
use crate::checkpoint::waiting::{DiskNotice, MakeSpec, TakenOver, Waiting, WaitingSpec};
use crate::guest::GuestTask;
use crate::links::{Channel, Stream};
use crate::started;

/// Lets the guest go on in the QEMU that waited.
async fn resume(TakenOver { qemu, loading, flushing, continued, .. }: TakenOver) -> Result<Box<WentOn>, String> {
    let guest = qemu.guest().clone();
    let resumed = async {
        let times = loading.await?;
        flushing.wait().await?;
        qemu.run(times).await.map_err(|error| error.to_string())
    };
    match resumed.await {
        Ok((guest, times)) => Ok(Box::new(WentOn { guest, times, blackout: continued.since.elapsed(), continued })),
        Err(why) => {
            // It must not run on beside the one that is started next.
            let _ = guest.kill();
            guest.exited().await;
            Err(why)
        }
    }
}

/// Makes the guest's memory a file whose written pages the kernel notes.
pub fn track_memory(spec: &mut GuestSpec) -> Result<(), String> {
    let library = find_library().ok_or("the library libev_ramtrack.so is not installed on this host")?;
    let file = RamFile::create(spec.memory_bytes()).map_err(|error| format!("no memory file: {error}"))?;
    spec.memory = Memory::Tracked(TrackedMemory { file, library });
    Ok(())
}

impl Am {
    /// Whether nothing is written and no memory is copied, so that nothing waits for the partner.
    pub(super) fn is_at_rest(&self) -> bool {
        !self.vm().sends_memory() && self.disks.are_at_rest()
    }

    /// A hold for a guest whose earlier AM may have left something that the standby does not have; the disks are told as much. To be called
    /// before they have a role.
    pub(super) fn hold_of_taken_up(&self) -> (Arc<OutputHold>, Origin) {
        let hold = OutputHold::new();
        if !self.vm().sends_memory() {
            return (hold, Origin::Begun);
        }
        hold.hold_from(Epoch::FIRST);
        for disk in self.disks.handles().iter().filter_map(|(_, disk)| disk.upgrade()) {
            if let Err(error) = disk.was_ahead() {
                tracing::error!(%error, "a disk takes no orders");
            }
        }
        (hold, Origin::TakenUp)
    }

    /// The guest runs: from now on it can be protected.
    pub(super) fn begin_level3(&mut self, up: ev_vm::Guest) {
        let disks = self.disks.handles();
        let machine = self.vm().config.machine.clone();
        let limits = self.level3_limits();
        let Some(guest) = self.part.guest_mut() else { return };
        let (hold, origin, blackout) = (Arc::clone(&guest.hold), guest.origin, guest.blackout);
        guest.qemu = Some(up.clone());
        let (asked, version) = (up.clone(), Arc::clone(&guest.version));
        tokio::spawn(async move { asked.qmp().await?.version().await.map(|found| version.set(found.to_string())) });
        let spec = ActiveSpec { guest: up, disks, hold, machine, origin, blackout, limits };
        guest.level3 = Some(Active::start(spec, self.outbox.level3.clone()));
        guest.wish = None;
        self.rank_guest();
        self.settle_level3();
    }

    fn level3_limits(&self) -> Limits {
        Limits {
            who: self.config.vm_id.to_string(),
            turns: self.config.turns.clone(),
            self_tests: self.config.self_tests.clone(),
            bytes_per_s: self.config.copy_rate_limit,
            blackout: Duration::from_millis(self.config.blackout_ms),
        }
    }

    /// The configuration was read anew.
    pub(super) fn set_level3_limits(&self) {
        if let Some(active) = self.part.checkpoints() {
            active.limits(self.level3_limits());
        }
    }

    /// Begins to be the standby where that is due, and tells the checkpoints' task what the record says, and whether all is there for it.
    pub(super) fn settle_level3(&mut self) {
        if let Some(standby) = self.part.standby()
            && !self.vm().authority.holds_all_good(self.config.host)
        {
            standby.given_up();
        }
        if let Some(role) = self.role {
            self.become_standby(role);
        }
        let (standing, wish, is_moving) = (self.standing(), self.level3_wish(), self.vm().moving.is_some());
        let Some(guest) = self.part.guest_mut() else { return };
        let Some(active) = &guest.level3 else { return };
        active.record(standing, ev_core::moves::goal(self.keeper.vm()), is_moving);
        if guest.wish.as_ref() != Some(&wish) {
            active.wish(wish.clone());
            guest.wish = Some(wish);
        }
    }

    /// What the record leaves to the partner.
    pub(super) fn standing(&self) -> Standing {
        let (vm, host) = (self.vm(), self.config.host);
        let record = &vm.authority;
        if record.active != Some(host) {
            return Standing::Everything;
        }
        let Some(partner) = vm.hosts.iter().find(|other| **other != host) else { return Standing::Nothing };
        if record.memory == Some(*partner) {
            Standing::MayGoOn
        } else if record.good.values().any(|good| good.contains(partner)) {
            // Also with a part of its replicas: a copy could make it whole before the others were given up.
            Standing::MayStart
        } else {
            Standing::Nothing
        }
    }

    fn level3_wish(&self) -> Wish {
        // Two captures would take written pages from each other.
        if self.is_measuring() {
            return Wish::No(Obstacle::Measuring);
        }
        if let Some(why) = self.devices.forbid_checkpoints().or_else(|| self.part.guest()?.cds.forbid_checkpoints()) {
            return Wish::No(Obstacle::DeviceChange(why.to_owned()));
        }
        if !self.vm().sends_memory() {
            return Wish::No(Obstacle::NotAsked);
        }
        if !matches!(self.keeper.guest_state(), GuestState::Running { .. }) {
            return Wish::No(Obstacle::GuestNotRunning);
        }
        if self.vm().config.disks.is_empty() {
            return Wish::No(Obstacle::NoDisk);
        }
        if let Some(disk) = self.disks.out_of_step() {
            return Wish::No(Obstacle::OutOfStep(disk));
        }
        let record = &self.vm().authority;
        let partner = self.vm().hosts.iter().find(|other| **other != self.config.host);
        if !partner.is_some_and(|partner| record.holds_all_good(*partner)) {
            return Wish::No(Obstacle::PartnerNotGood);
        }
        if !self.partner.is_heard() {
            return Wish::No(Obstacle::PartnerSilent);
        }
        Wish::Yes
    }

    /// Whether the record lets the partner go on from the guest's memory.
    pub(super) fn standby_may_go_on(&self) -> bool {
        self.vm().authority.memory.is_some() && self.standing() == Standing::MayGoOn
    }

    /// The guest has ended: its disks wait again for whom the record calls good, and what was written ahead is copied.
    pub(super) fn end_ahead(&self) {
        for disk in self.disks.handles().iter().filter_map(|(_, disk)| disk.upgrade()) {
            if let Err(error) = disk.end_ahead() {
                tracing::error!(%error, "a disk takes no orders");
            }
        }
    }

    /// After a move it still says for how long the guest stood still.
    pub(super) fn level3_report(&self) -> Option<Level3Report> {
        let guest = self.part.guest().filter(|_| self.vm().sends_memory() || self.vm().moving.is_some())?;
        guest.level3.as_ref().map(Active::report)
    }

    pub(super) async fn on_level3(&mut self, notice: ActiveNotice) -> Stay {
        match notice {
            ActiveNotice::StreamDown(channel) => {
                self.partner.stream_down(channel);
                Stay::Yes
            }
            ActiveNotice::Resume => {
                // A guest without a lease is resumed by the keeper, when it has one.
                let may_run = matches!(self.keeper.guest_state(), GuestState::Running { .. });
                if let Some(guest) = self.part.guest().filter(|_| may_run) {
                    guest.task.resume();
                }
                Stay::Yes
            }
            ActiveNotice::Propose(proposal) => {
                let Some(host) = self.config.partner else { return Stay::Yes };
                // The standby may be dropped only while the disks here work.
                if self.look_at_own_disks().await == Stay::No {
                    return Stay::No;
                }
                self.step(match proposal {
                    Proposal::StandbyHolds => KeeperEvent::MemoryHeld { host },
                    Proposal::StandbyLost => KeeperEvent::StandbyLost { host },
                    Proposal::HandOver => KeeperEvent::HandOver { host },
                    Proposal::Release => KeeperEvent::MemoryReleased,
                })
                .await
            }
        }
    }

    pub(super) fn level3_stream(&self, channel: Channel, stream: Box<Stream>) {
        if let Some(active) = self.part.checkpoints() {
            active.stream(channel, stream);
        } else if let Some(standby) = self.part.standby() {
            standby.stream(channel, stream);
        }
    }

    /// Disks that were opened anew take the place of the old ones.
    pub(super) fn hand_over_disks(&self) {
        if let Some(active) = self.part.checkpoints() {
            active.disks(self.disks.handles());
        }
        if let Some(standby) = self.part.standby() {
            standby.disks(self.disks.handles(), self.disks.firmware_replica());
        }
    }

    pub(super) fn on_epoch(&self, notice: DiskNotice) {
        if let Some(standby) = self.part.hears_disks() {
            standby.disk(notice);
        }
    }

    pub(super) fn level3_disk_link_down(&self) {
        if let Some(active) = self.part.checkpoints() {
            active.disk_link_down();
        }
    }

    /// Ends what this host did as a standby, if it is none any more.
    pub(super) async fn leave_standby(&mut self, role: Role) {
        let stays = matches!(role, Role::Replica { coordinator: Some(_) }) && self.vm().sends_memory();
        if stays && let Some(standby) = self.part.standby() {
            return standby.describe(self.make_spec());
        }
        let record = &self.vm().authority;
        let continues = matches!(role, Role::Coordinator { .. })
            && record.origin == RecordOrigin::Memory
            && matches!(record.power, Power::On { .. });
        if !continues {
            return self.end_standby().await;
        }
        let Some(standby) = self.part.take_standby() else { return };
        tracing::info!("taking over from the guest's memory");
        self.master.hurry();
        reach(Step::TakeoverBegun);
        let found = standby.take_over().await;
        self.part = Part::TakingOver { standby, found };
    }

    /// Begins to be the standby of a guest at Level 3. One that this host kept until now may end long after the record, so this is looked at after
    /// each event.
    fn become_standby(&mut self, role: Role) {
        let is_one = matches!(role, Role::Replica { coordinator: Some(_) }) && self.vm().sends_memory();
        if !is_one || !matches!(self.part, Part::Idle) {
            return;
        }
        // The trial of KVM takes seconds where it fails. It runs while the guest starts, so that the first session does not wait for it.
        let (qemu, user) = (self.qemu.clone(), crate::config::qemu_user(&self.config));
        tokio::spawn(async move { qemu.accelerator(&user).await });
        let spec = WaitingSpec {
            qemu: self.qemu.clone(),
            make_spec: self.make_spec(),
            disks: self.disks.handles(),
            firmware_disk: self.disks.firmware_replica(),
            storage_timeout: Duration::from_millis(self.config.times.storage_timeout_ms) / LEVEL3_PART,
            heard: HeardFile::make(&self.config.run_dir).ok(),
            alive: self.network.alive(),
        };
        self.part = Part::Standby(Waiting::start(spec, self.outbox.wanted.clone()));
    }

    /// The guest as the present record starts it.
    fn make_spec(&self) -> MakeSpec {
        let (vm, paths, user) = (self.vm().clone(), self.guest_paths(), crate::config::qemu_user(&self.config));
        let control_group = self.config.control_group.clone();
        Box::new(move || {
            let mut spec = GuestSpec::of_vm(&vm, paths.clone(), user.clone());
            spec.control_group.clone_from(&control_group);
            track_memory(&mut spec)?;
            Ok(spec)
        })
    }

    /// Lets the guest go on from the memory that this host holds: once per record, whatever happens.
    pub(super) async fn go_on(&mut self, since: Generation) {
        if !matches!(self.part, Part::TakingOver { .. }) {
            let why = "this host does not hold the guest's memory: it is started from its disks instead";
            return self.flush_then_end(since, EndCause::StartFailed(why.into()));
        }
        if let Err(error) = started::write(&self.paths.started(), since, None) {
            tracing::error!(%since, %error, "the guest can't go on here");
            self.end_standby().await;
            return self.flush_then_end(since, EndCause::StartFailed(error.to_string()));
        }
        let Part::TakingOver { standby, found } = std::mem::replace(&mut self.part, Part::Idle) else { return };
        let went_on = self.outbox.went_on.clone();
        tokio::spawn(async move {
            let taken = found.await.unwrap_or_else(|_| Err("the standby's task has ended".to_owned()));
            let result = match taken {
                Ok(taken) => {
                    tracing::info!(%since, epoch = %taken.epoch, "the guest goes on");
                    resume(taken).await
                }
                Err(why) => Err(why),
            };
            let _ = went_on.send((since, result)).await;
        });
        let nics = self.connect_kept_nics().await;
        self.part = Part::Continuing { standby, hold: nics.hold(), nics, end_wanted: None };
    }

    pub(super) async fn went_on(&mut self, since: Generation, result: Result<Box<WentOn>, String>) -> Stay {
        let before = std::mem::replace(&mut self.part, Part::Idle);
        let went_on = match result {
            Ok(went_on) => *went_on,
            Err(why) => {
                tracing::error!(%since, why, "the guest could not go on from its memory");
                self.flush_then_end(since, EndCause::StartFailed(why));
                return Stay::Yes;
            }
        };
        let WentOn { guest, times, blackout, continued } = went_on;
        let Part::Continuing { mut nics, hold, end_wanted, .. } = before else {
            let _ = guest.kill();
            self.flush_then_end(since, EndCause::StartFailed("its NICs are gone".into()));
            return Stay::Yes;
        };
        tracing::info!(%since, ?times, ?blackout, "the guest went on from its memory");
        nics.deliver(&continued);
        let task = GuestTask::attach(since, guest, self.outbox.guest.clone());
        let running = RunningGuest::new(task, nics, hold, Origin::Begun);
        self.part = Part::Running(Box::new(RunningGuest { blackout: Some(blackout), ..running }));
        if let Some(cause) = end_wanted {
            self.end(cause);
        }
        // The other host may have been lost in the middle of a snapshot.
        self.file_systems.let_continue();
        Stay::Yes
    }

    /// Nobody continues the guest from its memory here: the QEMU that waited for that is gone afterwards, and a new one can start.
    pub(super) async fn end_standby(&mut self) {
        match std::mem::replace(&mut self.part, Part::Idle) {
            Part::Standby(standby) => standby.end().await,
            Part::TakingOver { standby, found } => standby.end_takeover(found).await,
            other => self.part = other,
        }
    }
}
