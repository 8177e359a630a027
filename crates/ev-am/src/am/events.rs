//! What each event means for the keeper and for the parts of the AM.

use ev_core::availability::keeper::{Event as KeeperEvent, Role};
use ev_core::ids::Generation;
use ev_core::report::EndCause;
use ev_mirror::{DiskEvent, PutBack};
use ev_vm::{Exit, ShutdownReason};
use ev_wire::am::{AmAnswer, AmCall};
use ev_wire::peer::{DirectedVm, Directive, ProposeRefusal};

use super::part::Part;
use super::{Am, Event, Stay};
use crate::checkpoint::waiting::DiskNotice;
use crate::guest::GuestNotice;
use crate::guest::inside::InsideWatch;
use crate::links::Channel;
use crate::local::LocalCall;
use crate::master::{MasterNotice, ProposeFailure};
use crate::{disks, started};

impl Am {
    pub(super) async fn handle(&mut self, event: Event) -> Stay {
        match event {
            Event::Master(MasterNotice::Directive { asked_at, directive, report }) => {
                self.leases.answered(asked_at, *report);
                let Directive { vm, lease_ms } = *directive;
                let Some(vm) = vm else { return self.step(KeeperEvent::VmGone).await };
                let news = self.news_of(vm);
                if self.step(news).await == Stay::No {
                    return Stay::No;
                }
                let lease = lease_ms.map(std::time::Duration::from_millis);
                let stay = self.step(KeeperEvent::Directive { asked_at, lease }).await;
                self.undo_forgotten_device();
                stay
            }
            Event::Master(MasterNotice::Proposed { change, result }) => self.proposed(&change, result).await,
            Event::Links(notice) => {
                self.on_link(notice);
                Stay::Yes
            }
            Event::Guest((since, notice)) => self.on_guest(since, notice).await,
            Event::Disk(event) => self.on_disk(event).await,
            Event::Local(call) => self.on_local(call).await,
            Event::Level3(notice) => self.on_level3(notice).await,
            Event::StreamWanted(channel) => {
                self.partner.stream_down(channel);
                Stay::Yes
            }
            Event::WentOn { since, result } => self.went_on(since, result).await,
            Event::Flushed { since, cause, clean } => self.ended(since, cause, clean).await,
            Event::Tick => self.tick().await,
            Event::Terminate => self.terminate(),
        }
    }

    pub(super) fn news_of(&mut self, vm: DirectedVm) -> KeeperEvent {
        self.too_old = matches!(vm, DirectedVm::RecordOnly { .. });
        match vm {
            DirectedVm::Whole(vm) => KeeperEvent::Vm(vm),
            DirectedVm::RecordOnly { authority } => KeeperEvent::Record(authority),
        }
    }

    async fn proposed(
        &mut self,
        change: &ev_core::authority::AuthorityChange,
        result: Result<ev_core::authority::Authority, ProposeFailure>,
    ) -> Stay {
        let record = match result {
            Ok(record) => {
                tracing::info!(?change, generation = %record.generation, "the record was changed");
                Some(record)
            }
            Err(ProposeFailure::Refused(ProposeRefusal::Superseded(record))) => {
                tracing::info!(?change, generation = %record.generation, "the record had moved on");
                Some(record)
            }
            Err(ProposeFailure::NoMaster) => None,
            // Not told to the keeper: it would ask again at once, and the answer would be the same. It asks again when its
            // patience is over.
            Err(ProposeFailure::Refused(refusal @ (ProposeRefusal::NoSuchVm | ProposeRefusal::Forbidden(_)))) => {
                tracing::warn!(?change, %refusal, "the pool refused a change of the record");
                return Stay::Yes;
            }
        };
        self.step(KeeperEvent::ProposalAnswered { record }).await
    }

    async fn on_guest(&mut self, since: Generation, notice: GuestNotice) -> Stay {
        if self.part.guest().is_none_or(|guest| guest.task.since() != since) {
            return Stay::Yes;
        }
        match notice {
            GuestNotice::Up { guest, accelerator, running } => self.on_up(guest, accelerator, running).await,
            GuestNotice::StartFailed(why) => {
                tracing::error!(%since, why, "QEMU could not be started");
                self.part = Part::Idle;
                self.flush_then_end(since, EndCause::StartFailed(why));
                Stay::Yes
            }
            GuestNotice::Paused => self.step(KeeperEvent::PausedNow).await,
            GuestNotice::Resumed => {
                // Its agent was asked in vain while it stood still.
                self.file_systems.let_continue();
                self.step(KeeperEvent::ResumedNow).await
            }
            GuestNotice::Halted(why) => {
                self.guest_halted(why);
                let host_lease = self.take_host_lease();
                self.publish(host_lease, true);
                Stay::Yes
            }
            GuestNotice::DeviceReleased => {
                self.device_list.make_due();
                Stay::Yes
            }
            GuestNotice::Gone { exit, shutdown, log } => {
                let ending = self.part.take_guest().and_then(|guest| guest.ending);
                let cause = ending.unwrap_or_else(|| self.memory.blame(exit, cause_of(exit, shutdown.as_ref(), &log)));
                tracing::info!(%since, ?exit, ?shutdown, ?cause, "the guest has ended");
                let goes_on = matches!(cause, EndCause::Crashed(_) | EndCause::OutOfMemory) && self.standby_may_go_on();
                if goes_on || cause == EndCause::DiskSetBack {
                    // Nothing is to be flushed: the guest does not start again from what it wrote last.
                    return self.ended(since, cause, false).await;
                }
                self.end_ahead();
                if cause == EndCause::Superseded && matches!(self.role, Some(Role::Replica { .. })) {
                    // The other host serves the disks now, so this host can't flush them.
                    return self.ended(since, cause, false).await;
                }
                self.flush_then_end(since, cause);
                Stay::Yes
            }
        }
    }

    async fn on_up(&mut self, up: ev_vm::Guest, accelerator: Option<String>, running: bool) -> Stay {
        let pid = up.pid();
        let inside = InsideWatch::start(up.clone(), self.file_systems.clone());
        if let Some(guest) = self.part.guest_mut() {
            guest.inside = Some(inside);
        }
        self.begin_level3(up);
        let Some(guest) = self.part.guest_mut() else { return Stay::Yes };
        tracing::info!(pid, ?accelerator, running, "QEMU runs");
        ev_priority::lower_processors(pid);
        guest.accelerator = accelerator.or(guest.accelerator.take());
        guest.nics.announce(self.network.learned());
        self.step(KeeperEvent::Started).await
    }

    async fn on_disk(&mut self, event: DiskEvent) -> Stay {
        // A wish that was made under an older record is not passed on: the disk repeats it if it still holds.
        let newest = self.vm().authority.generation;
        match event {
            DiskEvent::ReplicaLost { disk, host, seen } if seen == newest => {
                self.step(KeeperEvent::ReplicaLost { disk, host }).await
            }
            DiskEvent::ReplicaGood { disk, host, seen } if seen == newest => {
                self.troubles.forget(disk);
                self.step(KeeperEvent::ReplicaGood { disk, host }).await
            }
            DiskEvent::GuestEnd { disk, seen } if seen == newest => {
                tracing::warn!(%disk, "the only good replica lost writes that the guest knows of: the guest must start again");
                self.step(KeeperEvent::DiskSetBack).await
            }
            DiskEvent::ReplicaLost { .. } | DiskEvent::ReplicaGood { .. } | DiskEvent::GuestEnd { .. } => Stay::Yes,
            DiskEvent::LinkDown { disk } => {
                self.level3_disk_link_down();
                self.partner.stream_down(Channel::Disk(disk));
                Stay::Yes
            }
            DiskEvent::LinkUp { disk } => {
                tracing::info!(%disk, "the disk is linked to the partner");
                Stay::Yes
            }
            DiskEvent::EpochStaged { disk, session, epoch, flushed } => {
                self.on_epoch(DiskNotice::Staged { disk, session, epoch, flushed });
                Stay::Yes
            }
            DiskEvent::EpochApplied { disk, session, epoch } => {
                self.on_epoch(DiskNotice::Applied { disk, session, epoch });
                Stay::Yes
            }
            DiskEvent::EpochsLost { disk, session } => {
                self.on_epoch(DiskNotice::Lost { disk, session });
                Stay::Yes
            }
            DiskEvent::AheadStuck { disk, session } => self.disk_is_stuck(disk, session).await,
            DiskEvent::Snapshot { disk, filling } => {
                self.snapshots.begun(disk, filling);
                Stay::Yes
            }
            DiskEvent::Rest { .. } => {
                self.set_pace();
                Stay::Yes
            }
            DiskEvent::Trouble { disk, text } => {
                tracing::warn!(%disk, text, "a disk is in trouble");
                self.troubles.note(disk, text);
                Stay::Yes
            }
            DiskEvent::TroubleOver { disk } => {
                tracing::info!(%disk, "the trouble of this disk is over");
                self.troubles.forget(disk);
                Stay::Yes
            }
        }
    }

    async fn on_local(&mut self, LocalCall { call, answer }: LocalCall) -> Stay {
        let mut stay = Stay::Yes;
        let reply = match call {
            AmCall::Reload => match self.reload() {
                Ok(()) => {
                    stay = self.step(KeeperEvent::Vm(Box::new(self.config.vm.clone()))).await;
                    AmAnswer::Done
                }
                Err(error) => AmAnswer::Refused(format!("{error:#}")),
            },
            AmCall::Vm(vm) if vm.id == self.config.vm_id => {
                stay = self.step(KeeperEvent::Vm(vm)).await;
                AmAnswer::Done
            }
            AmCall::Vm(_) => AmAnswer::Refused("this AM belongs to another VM".into()),
            AmCall::Status => AmAnswer::Status(Box::new(self.report())),
            AmCall::Verify { repair: _, bytes_per_s } => match self.disks.verify(bytes_per_s) {
                Ok(()) => AmAnswer::Done,
                Err(error) => AmAnswer::Refused(error.to_string()),
            },
            AmCall::Repair { disk, right } => match self.disks.repair(disk, right) {
                Ok(()) => AmAnswer::Done,
                Err(error) => AmAnswer::Refused(error.to_string()),
            },
            AmCall::PutBack => {
                let work = self.disks.put_back();
                tokio::task::spawn_blocking(move || {
                    let reply = match work() {
                        Ok(PutBack { restored_bytes, left_bytes }) => AmAnswer::PutBack { restored_bytes, left_bytes },
                        Err(why) => AmAnswer::Refused(why),
                    };
                    let _ = answer.send(reply);
                });
                return Stay::Yes;
            }
            AmCall::Announce => {
                if let Some(guest) = self.part.guest() {
                    guest.nics.announce(self.network.learned());
                }
                AmAnswer::Done
            }
            AmCall::Measure(order) => self.begin_measurement(order),
            AmCall::Measurement => self.measurement_outcome(),
            AmCall::Revert => self.revert().await,
            call @ (AmCall::Snapshot { .. }
            | AmCall::SnapshotDelete { .. }
            | AmCall::SnapshotRestore { .. }
            | AmCall::SnapshotPrepare { .. }) => {
                self.on_snapshot_call(call, answer);
                return Stay::Yes;
            }
            AmCall::Device(order) => {
                self.on_device(order, answer);
                return Stay::Yes;
            }
            AmCall::Quit => {
                let busy = self.busy();
                stay = if busy.is_some() { Stay::Yes } else { Stay::No };
                busy.map_or(AmAnswer::Done, |why| AmAnswer::Refused(why.to_owned()))
            }
        };
        // The caller may have hung up.
        let _ = answer.send(reply);
        stay
    }

    /// Why this program must not end now.
    fn busy(&self) -> Option<&'static str> {
        if self.part.has_guest() {
            return Some("the guest still runs: end it first (ev vm-shutdown)");
        }
        let is_restoring = self.snapshots.restoring.as_ref().is_some_and(|work| work.is_under_way());
        is_restoring.then_some("the disks are going back to a snapshot: wait until that has ended")
    }

    /// The AM does nothing else meanwhile: its guest is off, and a copy of the partner's must not begin.
    async fn revert(&mut self) -> AmAnswer {
        if self.vm().authority.power != ev_core::authority::Power::Off {
            return AmAnswer::Refused("the guest is on: end it first (ev vm-force-off)".into());
        }
        let reverted = self.disks.revert(&self.vm().authority.clone()).await;
        self.act_on_disks();
        match reverted {
            Ok(kept_at_unix_s) => AmAnswer::Reverted { kept_at_unix_s },
            Err(why) => AmAnswer::Refused(why),
        }
    }

    /// The disks were flushed after the guest's end: now the end is on record, and the keeper told.
    pub(super) async fn ended(&mut self, since: Generation, cause: EndCause, clean: bool) -> Stay {
        let end = started::End { cause: cause.clone(), clean };
        if let Err(error) = started::write(&self.paths.started(), since, Some(end)) {
            tracing::error!(%error, "the guest's end is not on record; after a restart of this AM it counts as a crash");
        }
        self.step(KeeperEvent::Ended { cause, clean }).await
    }

    fn terminate(&self) -> Stay {
        match self.part.guest() {
            Some(guest) => tracing::warn!(
                since = %guest.task.since(),
                "told to end: QEMU is left running and its disks and NICs wait until the next ev-am takes them up"
            ),
            None => tracing::info!("told to end; no guest runs here"),
        }
        Stay::No
    }

    /// Flushes the disks on a thread of its own; [`Event::Flushed`] tells the end.
    pub(super) fn flush_then_end(&self, since: Generation, cause: EndCause) {
        let (flushed, disks) = (self.outbox.flushed.clone(), self.disks.all_open());
        let limit = disks::FLUSH_TIME_MAX;
        tokio::spawn(async move {
            let work = tokio::task::spawn_blocking(move || disks.is_some_and(|disks| disks::flush_all(&disks)));
            let clean = match tokio::time::timeout(limit, work).await {
                Ok(Ok(clean)) => clean,
                Ok(Err(_)) => false,
                Err(_) => {
                    tracing::warn!(
                        limit_s = limit.as_secs(),
                        "flushing the disks takes too long; the end is not clean"
                    );
                    false
                }
            };
            let _ = flushed.send((since, cause, clean)).await;
        });
    }
}

/// QEMU's words when a person or the system ends it.
const ENDED_BY_SIGNAL: &str = "terminating on signal";

/// Why a guest ended that nobody here wanted to end.
fn cause_of(exit: Exit, shutdown: Option<&ShutdownReason>, log: &str) -> EndCause {
    match (shutdown, exit) {
        (Some(ShutdownReason::GuestShutdown), _) => EndCause::GuestShutdown,
        (Some(ShutdownReason::GuestReset), _) => EndCause::GuestReboot,
        (Some(ShutdownReason::Watchdog), _) => EndCause::Hung,
        // QEMU's last words can be lost with its control socket, but not its log.
        (None, _) if ev_vm::log::says_guest_shut_down(log) => EndCause::GuestShutdown,
        (None, Exit::Code(0)) if !log.contains(ENDED_BY_SIGNAL) => EndCause::GuestReboot,
        (Some(reason), _) => EndCause::Crashed(format!("QEMU ended it: {reason:?}")),
        (None, Exit::Signal(signal)) => EndCause::Crashed(format!("QEMU was killed by signal {signal}")),
        (None, Exit::Code(code)) => {
            let last = log.lines().next_back().unwrap_or("it said nothing");
            EndCause::Crashed(format!("QEMU exited with {code}: {last}"))
        }
        (None, Exit::Unknown) => EndCause::Crashed("QEMU is gone; why is not known".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_what_qemu_said_or_how_it_died() {
        let by_guest = cause_of(Exit::Code(0), Some(&ShutdownReason::GuestShutdown), "");
        assert_eq!(by_guest, EndCause::GuestShutdown);
        assert_eq!(cause_of(Exit::Unknown, Some(&ShutdownReason::GuestShutdown), ""), EndCause::GuestShutdown);
        let unheard = "5@1.2:qemu_system_shutdown_request reason=6";
        assert_eq!(cause_of(Exit::Code(0), None, unheard), EndCause::GuestShutdown);
        assert_eq!(cause_of(Exit::Code(0), Some(&ShutdownReason::GuestReset), ""), EndCause::GuestReboot);
        assert_eq!(cause_of(Exit::Code(0), None, "nothing (qemu.log is empty)"), EndCause::GuestReboot);
        let ended = cause_of(Exit::Code(0), None, "qemu-system-x86_64: terminating on signal 15 from pid 1 (init)");
        assert!(matches!(ended, EndCause::Crashed(_)), "{ended:?}");
        let killed = cause_of(Exit::Signal(9), None, "");
        assert_eq!(killed, EndCause::Crashed("QEMU was killed by signal 9".into()));
        let failed = cause_of(Exit::Code(1), None, "one\ncannot allocate memory");
        assert_eq!(failed, EndCause::Crashed("QEMU exited with 1: cannot allocate memory".into()));
        let panicked = cause_of(Exit::Code(0), Some(&ShutdownReason::GuestPanic), "");
        assert!(matches!(panicked, EndCause::Crashed(_)));
    }
}
