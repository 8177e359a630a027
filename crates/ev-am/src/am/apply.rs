//! Carrying out what the keeper decided.

use std::time::Duration;

use ev_core::authority::AuthorityChange;
use ev_core::availability::keeper::{Action, Gate as GateState, Role, in_order};
use ev_core::features::FeatureLevel;
use ev_core::flushes::LEVEL3_PART;
use ev_core::ids::Generation;
use ev_core::report::EndCause;
use ev_net::OutputHold;
use ev_vm::{GuestPaths, GuestSpec};
use ev_wire::am::AmConfig;

use super::part::{Part, RunningGuest};
use super::{Am, Stay};
use crate::checkpoint::active::Origin;
use crate::guest::GuestTask;
use crate::started;

pub(super) fn guest_paths(config: &AmConfig) -> GuestPaths {
    GuestPaths {
        run_dir: config.run_dir.clone(),
        state_dir: config.state_dir.clone(),
        library_dir: config.library_dir.clone(),
    }
}

impl Am {
    /// Carries out the actions.
    pub(super) async fn apply(&mut self, actions: Vec<Action>) -> Stay {
        let mut may_propose = true;
        for action in in_order(actions) {
            match action {
                Action::Gate(state) => self.set_gate(state),
                Action::SetRoles { role, .. } => self.set_roles(role).await,
                Action::Start { since } => self.start(since).await,
                Action::Continue { since } => self.go_on(since).await,
                Action::PowerDown => self.with_guest(|guest| guest.task.powerdown()),
                Action::Pause => self.pause_without_lease(),
                Action::Resume => self.resume_with_lease(),
                Action::End { cause } => self.end(cause),
                Action::NoteLastHost(record) => self.note_last_host(&record),
                Action::ForgetLastHost => may_propose = self.forget_last_host(),
                Action::Propose { .. } if !may_propose => {}
                Action::Propose { seen, change } => {
                    let change = self.with_its_reason(change);
                    tracing::info!(%seen, ?change, "asking for a change of the record");
                    if !self.master.propose(self.config.vm_id, seen, change) {
                        tracing::warn!("too many proposals wait; this one will be made again");
                    }
                }
                Action::Leave => {
                    tracing::info!("this VM has no business on this host any more");
                    return Stay::No;
                }
            }
        }
        Stay::Yes
    }

    /// The last writes of a guest that has ended are in no checkpoint. The standby is dropped for them, which needs no warning.
    fn with_its_reason(&self, change: AuthorityChange) -> AuthorityChange {
        let is_expected = !self.part.has_guest() && self.config.features >= FeatureLevel::PLANNED_EVENTS;
        match change {
            AuthorityChange::ReplicaLost { host, .. } | AuthorityChange::StandbyLost { host }
                if is_expected && self.vm().authority.memory == Some(host) =>
            {
                AuthorityChange::StandbyBehind { host }
            }
            other => other,
        }
    }

    pub(super) fn with_guest(&self, order: impl FnOnce(&RunningGuest)) {
        if let Some(guest) = self.part.guest() {
            order(guest);
        }
    }

    fn set_gate(&self, state: GateState) {
        match state {
            GateState::Closed => self.gate.close(),
            GateState::OpenUntil(deadline) => self.gate.open_for(self.keeper.vm().authority.generation, deadline),
            GateState::Open => self.gate.open_always(),
        }
    }

    pub(super) async fn set_roles(&mut self, role: Role) {
        let vm = self.keeper.vm();
        tracing::info!(generation = %vm.authority.generation, ?role, power = ?vm.authority.power, "acting on a record");
        self.keep_record();
        // Before the disks change their role: what of it was decided is applied, and the old active side has no say any more.
        self.leave_standby(role).await;
        self.act_on_disks();
        self.partner.set_disks(self.disks.ids());
        if let Some(guest) = self.part.guest_mut() {
            guest.nics.follow(self.keeper.vm()).await;
        }
        self.settle_keeping_nics().await;
        self.rank_guest();
        self.role = Some(role);
        self.set_links(role);
    }

    /// Brings the disks in line with the newest record, and makes what is missing as far as that allows.
    pub(super) fn act_on_disks(&mut self) {
        if self.keeper.doubts_record() {
            return;
        }
        let vm = self.keeper.vm().clone();
        for change in self.disks.act(&vm) {
            let sent = self.master.propose(self.config.vm_id, vm.authority.generation, change.clone());
            tracing::warn!(?change, sent, "a replica on this host is lost; asking for a record without it");
        }
        self.hand_over_disks();
    }

    /// Starts the guest: once per record, whatever happens.
    async fn start(&mut self, since: Generation) {
        if let Err(why) = self.ready_to_start(since) {
            tracing::error!(%since, why, "the guest can't be started");
            self.flush_then_end(since, EndCause::StartFailed(why));
            return;
        }
        tracing::info!(%since, "starting the guest");
        let (paths, hold) = (self.guest_paths(), OutputHold::new());
        let nics = self.connect_nics(&hold).await;
        let mut spec = GuestSpec::of_vm(self.vm(), paths, crate::config::qemu_user(&self.config));
        spec.control_group.clone_from(&self.config.control_group);
        super::cds::leave_out_missing(&mut spec);
        if let Err(why) = super::level3::track_memory(&mut spec) {
            tracing::warn!(why, "the guest's memory can't be tracked, so that this start of it can't be at Level 3");
        }
        let task = GuestTask::start(since, self.qemu.clone(), spec, self.outbox.guest.clone());
        self.part = Part::Running(Box::new(RunningGuest::new(task, nics, hold, Origin::Begun)));
    }

    fn ready_to_start(&self, since: Generation) -> Result<(), String> {
        if self.disks.all_open().is_none() {
            return Err("a disk's replica on this host can't be used (see its trouble)".into());
        }
        // Before the marker: what an earlier QEMU said of its end must not be taken for the end of this start.
        ev_vm::log::begin_of_qemu(&self.guest_paths().log());
        started::write(&self.paths.started(), since, None).map_err(|error| error.to_string())
    }

    pub(super) fn guest_paths(&self) -> GuestPaths {
        guest_paths(&self.config)
    }

    pub(super) fn end(&mut self, cause: EndCause) {
        tracing::warn!(?cause, "ending the guest");
        match &mut self.part {
            Part::Running(guest) => {
                guest.ending = Some(cause);
                guest.task.kill();
            }
            Part::Continuing { end_wanted, .. } => *end_wanted = Some(cause),
            // Its end is on the way to the keeper.
            Part::Idle | Part::Standby(_) | Part::TakingOver { .. } => {}
        }
    }

    /// Reads the configuration anew and takes over what can change while running. The record in it is the caller's
    /// to look at.
    pub(super) fn reload(&mut self) -> anyhow::Result<()> {
        let new = crate::config::load(&self.config_path)?;
        if new.vm_id != self.config.vm_id || new.host != self.config.host {
            anyhow::bail!("the configuration is now that of another VM or host; start another ev-am for it");
        }
        self.master.reconfigure(&new.members, Duration::from_millis(new.times.report_interval_ms));
        self.known.set(new.known.clone());
        if new.copy_rate_limit != self.config.copy_rate_limit {
            self.disks.set_copy_rate_limit(new.copy_rate_limit);
        }
        if new.times.storage_timeout_ms != self.config.times.storage_timeout_ms {
            let timeout = Duration::from_millis(new.times.storage_timeout_ms);
            self.disks.set_storage_timeout(timeout);
            if let Some(standby) = self.part.standby() {
                standby.storage_timeout(timeout / LEVEL3_PART);
            }
        }
        let links_changed = self.partner.reconfigure(&self.config, &new);
        self.qemu.has_kvm = new.has_kvm;
        self.network.reconfigure(&new);
        self.config = new;
        self.follow_features();
        self.set_level3_limits();
        if links_changed && let Some(role) = self.role {
            self.set_links(role);
        }
        Ok(())
    }
}
