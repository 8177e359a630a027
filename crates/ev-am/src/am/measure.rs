//! Begins a measurement of Level 3, and ends it as soon as anything else needs the guest.

use std::sync::Arc;
use std::time::Duration;

use ev_core::report::{GuestState, Level3State};
use ev_wire::am::{AmAnswer, MeasureOrder};

use super::Am;
use crate::checkpoint::active::{MeasureSpec, Measurement};

const NOT_RUNNING: &str = "the guest is not running";

impl Am {
    fn measurement(&self) -> Option<&Measurement> {
        self.part.guest()?.measurement.as_ref()
    }

    pub(super) fn is_measuring(&self) -> bool {
        self.measurement().is_some_and(Measurement::is_under_way)
    }

    fn against_measurement(&self) -> Option<&'static str> {
        let runs = matches!(self.keeper.guest_state(), GuestState::Running { .. });
        let reasons = [
            (!runs, NOT_RUNNING),
            (self.halt.is_on(), "a disk of the guest has failed"),
            (self.vm().moving.is_some(), "the VM is being moved"),
            (self.vm().sends_memory(), "the VM is at Level 3"),
            (self.devices.forbid_checkpoints().is_some(), "a device is being changed"),
            (self.snapshots.taking.as_ref().is_some_and(|work| work.is_under_way()), "a snapshot is being taken"),
        ];
        reasons.into_iter().find_map(|(applies, why)| applies.then_some(why))
    }

    pub(super) fn begin_measurement(&mut self, order: MeasureOrder) -> AmAnswer {
        let refused = |why: &str| AmAnswer::Refused(format!("the measurement can't begin: {why}"));
        if let Some(why) = self.against_measurement() {
            return refused(why);
        }
        if self.is_measuring() {
            return refused("another one is under way. If its client has gone, it ends within ten seconds");
        }
        // While frames are held, a pause answers flushes early. Only a session makes the frames wait for these flushes.
        let is_held = self.part.guest().is_some_and(|guest| guest.hold.is_held());
        if is_held
            || self.part.checkpoints().is_some_and(|active| !matches!(active.report().state, Level3State::Simplex(_)))
        {
            return refused("the VM is still leaving Level 3");
        }
        let (disks, blackout) = (self.disks.handles(), Duration::from_millis(self.config.blackout_ms));
        let self_tests = self.config.self_tests.clone();
        let Some(running) = self.part.guest_mut() else { return refused(NOT_RUNNING) };
        let Some(guest) = running.qemu.clone() else { return refused(NOT_RUNNING) };
        let hold = Arc::clone(&running.hold);
        running.measurement = Some(Measurement::start(MeasureSpec { guest, disks, hold, blackout, self_tests, order }));
        AmAnswer::UnderWay
    }

    pub(super) fn measurement_outcome(&self) -> AmAnswer {
        let none =
            "there is no measurement. It is lost when the guest ends or moves, or its Availability Manager restarts";
        self.measurement().map_or_else(|| AmAnswer::Refused(none.to_owned()), Measurement::answer)
    }

    pub(super) fn settle_measurement(&mut self) {
        let against = self.against_measurement();
        let lacks_lease =
            self.leases.has_paused_guest() && matches!(self.keeper.guest_state(), GuestState::Paused { .. });
        let Some(guest) = self.part.guest_mut() else { return };
        let Some(measurement) = &mut guest.measurement else { return };
        if let Some(why) = against {
            measurement.end(why);
        }
        // If the lease ran out inside a checkpoint's pause, the end of that pause has resumed the guest.
        if measurement.has_just_ended() && lacks_lease {
            guest.task.pause();
        }
    }
}
