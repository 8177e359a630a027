//! Adds disks and NICs to the running guest, and removes them.
//!
//! ```text
//!             no session               QEMU is done, or            the record agrees,
//!             with a standby           the guest refused           or the guest has ended
//!   Waiting ─────────────────► Working ─────────────────► Over ─┬────────────────────────► nothing
//!                                                               │
//!                                                               └────────────────────────► Agreed
//!                                                                  the guest gets the device
//!                                                                  only at its next start
//! ```
//! At Level 3 the guest must have the same devices on both hosts, and the standby learns of them from the VM's record.
//! So the active host takes no checkpoint from the order on until the record agrees. If the record does not agree for
//! minutes, the job that gave the order has failed. The change is then undone, so that the guest is protected again.
//!
//! An Availability Manager that reattaches to a running guest begins at *Over* if the guest has other devices than the
//! record says. `device_list` finds devices that the guest has released late, or on its own.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ev_core::ids::Generation;
use ev_core::report::Level3State;
use ev_core::vm::{Bus, Device, Presence, Vm};
use ev_vm::{Guest, GuestSpec, Pluggable};
use ev_wire::am::{AmAnswer, DeviceOrder};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::timeout;

use super::Am;
use super::part::RunningGuest;
use crate::disks::Made;

/// How long the end of a session with the standby may take.
const PARTING_TIME_MAX: Duration = Duration::from_secs(20);
/// How long after the order the record must agree. A new pool master may have to finish the job.
const RECORD_TIME_MAX: Duration = Duration::from_secs(300);
/// How long the record may still take after an order for another device. The pool runs one job for devices of a VM at a
/// time. So the job of the earlier change has ended, and its record arrives within seconds or never.
const RECORD_TIME_MAX_AFTER_JOB: Duration = Duration::from_secs(10);
/// A guest can release a device without being asked, or after the job that asked for it has failed. It gets the device
/// back after this time. Until then, a person can repeat the command that removes the device from the VM.
const RETURN_TIME: Duration = Duration::from_secs(60);
/// How long a job can still ask for the outcome of its order. `evd`, which carries out the job, stops after 70 s.
const JOB_TIME_MAX: Duration = Duration::from_secs(75);
/// How long an Availability Manager that reattaches to a guest waits for QEMU's list of devices.
const LIST_TIME_MAX: Duration = Duration::from_millis(500);

/// Whether the guest must get the device or release it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wish {
    Plug,
    Unplug,
}

impl Wish {
    fn opposite(self) -> Self {
        match self {
            Self::Plug => Self::Unplug,
            Self::Unplug => Self::Plug,
        }
    }
}

/// One device changes at a time.
#[derive(Default)]
pub(super) struct DeviceChanges {
    change: Option<DeviceChange>,
    /// How many there were.
    count: u32,
}

impl DeviceChanges {
    /// Why no checkpoint may be taken now, if so.
    pub(super) fn forbid_checkpoints(&self) -> Option<&str> {
        self.change.as_ref()?.forbids_checkpoints()
    }

    pub(super) fn are_under_way(&self) -> bool {
        self.change.as_ref().is_some_and(DeviceChange::is_under_way)
    }

    /// The guest's devices differ from the record, and no job has asked for that.
    pub(super) fn note_difference(&mut self, wish: Wish, what: (Device, Pluggable), since: Generation) {
        self.change = Some(DeviceChange::found(wish, what, since, self.next_number()));
    }

    fn next_number(&mut self) -> u32 {
        self.count = self.count.wrapping_add(1);
        self.count
    }
}

/// A change of a device that is under way, or whose outcome is not in the record yet.
struct DeviceChange {
    wish: Wish,
    device: Device,
    /// The device as QEMU knows it. It is needed to undo the change when the record no longer names the device.
    part: Pluggable,
    /// Generation since which the guest has run. It identifies the guest that gets or releases the device.
    since: Generation,
    /// Why there are no checkpoints. No two changes say the same, so that the checkpoints' task shows which one it has heard of.
    why: String,
    begun: Instant,
    /// If the record does not agree by then, the change is undone.
    record_until: Instant,
    stage: Stage,
}

enum Stage {
    Waiting,
    Working(oneshot::Receiver<Result<(), String>>),
    Over(Result<(), String>),
    /// The guest does not have the device, and by the record it gets the device only at its next start. The outcome is
    /// kept for the job that gave the order.
    Agreed,
}

impl DeviceChange {
    fn new(wish: Wish, (device, part): (Device, Pluggable), since: Generation, number: u32) -> Self {
        let why = match wish {
            Wish::Plug => format!("the guest gets a device (change {number})"),
            Wish::Unplug => format!("the guest releases a device (change {number})"),
        };
        let begun = Instant::now();
        Self { wish, device, part, since, why, begun, record_until: begun + RECORD_TIME_MAX, stage: Stage::Waiting }
    }

    /// A difference between the guest and the record, as a change that no job waits for. If the guest has released the
    /// device, QEMU must still remove the disk or network backend.
    fn found(wish: Wish, what: (Device, Pluggable), since: Generation, number: u32) -> Self {
        let change = Self::new(wish, what, since, number);
        match wish {
            Wish::Plug => {
                let why = format!("the guest has a device that its VM gets only at the next start (change {number})");
                Self { why, ..change }
            }
            Wish::Unplug => {
                let time_s = RETURN_TIME.as_secs();
                let why = format!(
                    "the guest has released a device of its VM, and gets it back after {time_s} s (change {number})"
                );
                Self { why, record_until: change.begun + RETURN_TIME, ..change }
            }
        }
    }

    /// The change that undoes this one.
    fn undone(&self, number: u32) -> Self {
        Self::new(self.wish.opposite(), (self.device, self.part.clone()), self.since, number)
    }

    /// Why no checkpoint may be taken now, if so.
    fn forbids_checkpoints(&self) -> Option<&str> {
        match self.stage {
            Stage::Waiting | Stage::Working(_) | Stage::Over(Ok(())) => Some(&self.why),
            Stage::Over(Err(_)) | Stage::Agreed => None,
        }
    }

    /// Whether the guest's devices can still change because of this order, or a job can still ask for the outcome.
    fn is_under_way(&self) -> bool {
        match self.stage {
            Stage::Waiting | Stage::Working(_) | Stage::Over(Ok(())) => true,
            Stage::Over(Err(_)) => self.begun.elapsed() < JOB_TIME_MAX,
            Stage::Agreed => false,
        }
    }

    /// The answer to a caller that repeats the order for this change.
    fn answer(&self) -> AmAnswer {
        match &self.stage {
            Stage::Waiting | Stage::Working(_) => AmAnswer::UnderWay,
            Stage::Over(Ok(())) | Stage::Agreed => AmAnswer::Done,
            Stage::Over(Err(why)) => AmAnswer::Refused(why.clone()),
        }
    }

    /// Whether the record already shows the device as added or removed.
    fn is_on_record(&self, presence: Option<Presence>) -> bool {
        match self.wish {
            Wish::Plug => presence.is_some_and(Presence::is_now),
            Wish::Unplug => presence.is_none_or(|presence| !presence.is_now()),
        }
    }

    /// The next stage after QEMU has made the change and the record agrees. `None`: the change can be forgotten.
    fn agreed(&self, presence: Option<Presence>) -> Option<Stage> {
        // The record said so before the change. So the job can't learn from it that the guest lacks the device.
        (self.wish == Wish::Unplug && presence == Some(Presence::FromNextStart)).then_some(Stage::Agreed)
    }

    /// Whether QEMU has made the change, but the record will never show it. `presence` must be from the newest record.
    fn is_forgotten(&self, presence: Option<Presence>, now: Instant) -> bool {
        // The device was removed from the VM before the record could say that the guest has it.
        let is_unwanted = self.wish == Wish::Plug && presence.is_none();
        let is_made = matches!(self.stage, Stage::Over(Ok(())));
        is_made && !self.is_on_record(presence) && (is_unwanted || now >= self.record_until)
    }
}

/// Finds a device behind the PCI bridge that the guest has and should not have by the record, or the other way round.
/// `devices` are QEMU's names of the devices that the guest has.
pub(super) fn difference(vm: &Vm, spec: &GuestSpec, devices: &BTreeSet<String>) -> Option<(Wish, Device, Pluggable)> {
    let disks = vm.config.disks.iter().map(|disk| (Device::Disk(disk.id), disk.bus, disk.presence));
    let nics = vm.config.nics.iter().map(|nic| (Device::Nic(nic.mac), nic.bus, nic.presence));
    disks.chain(nics).filter(|(_, bus, _)| *bus == Bus::Bridge).find_map(|(device, _, presence)| {
        let part = Pluggable::of(vm, device, &spec.paths)?;
        let is_there = devices.contains(&part.name(spec));
        let wish = if is_there { Wish::Plug } else { Wish::Unplug };
        (is_there != presence.is_now()).then_some((wish, device, part))
    })
}

/// Whether the checkpoints' task has heard of the change, and has no session.
pub(super) fn is_without_session(guest: &RunningGuest, why: &str) -> bool {
    let state = guest.level3.as_ref().map(|active| active.report().state);
    matches!(state, Some(Level3State::Simplex(told)) if told == why)
}

impl Am {
    pub(super) fn on_device(&mut self, order: DeviceOrder, answer: oneshot::Sender<AmAnswer>) {
        let reply = match order {
            DeviceOrder::Make(disk) => {
                let make = self.disks.make(self.vm(), &disk);
                tokio::task::spawn_blocking(move || {
                    let _ = answer.send(match make() {
                        Ok(Made::Yes) => AmAnswer::Done,
                        Ok(Made::NotYet) => AmAnswer::UnderWay,
                        Err(why) => AmAnswer::Refused(why),
                    });
                });
                return;
            }
            DeviceOrder::Extend { disk, size_bytes } => return self.extend_disk(disk, size_bytes, answer),
            DeviceOrder::ShowSize { disk, size_bytes } => return self.show_size(disk, size_bytes, answer),
            DeviceOrder::Cd(order) => return self.on_cd(order, answer),
            DeviceOrder::Input(order) => return self.on_input(order, answer),
            DeviceOrder::Plug { device, since } => self.change_device(Wish::Plug, device, since),
            DeviceOrder::Unplug { device, since } => self.change_device(Wish::Unplug, device, since),
        };
        // The caller may have hung up.
        let _ = answer.send(reply);
    }

    fn change_device(&mut self, wish: Wish, device: Device, since: Generation) -> AmAnswer {
        self.settle_device();
        if self.part.guest().is_none_or(|guest| guest.task.since() != since) {
            return AmAnswer::Refused("the guest has ended meanwhile: try again".to_owned());
        }
        match (wish, self.vm().config.presence_of(device)) {
            // The record that names it is on its way.
            (Wish::Plug, None) => return AmAnswer::UnderWay,
            (Wish::Plug, Some(Presence::Now | Presence::UntilNextStart)) | (Wish::Unplug, None) => {
                return AmAnswer::Done;
            }
            (Wish::Plug, Some(Presence::FromNextStart)) | (Wish::Unplug, Some(_)) => {}
        }
        if let Some(change) = &mut self.devices.change {
            let answer = change.answer();
            let is_same = (change.wish, change.device) == (wish, device);
            if change.device != device && matches!(change.stage, Stage::Over(Ok(()))) {
                change.record_until = change.record_until.min(Instant::now() + RECORD_TIME_MAX_AFTER_JOB);
                return AmAnswer::UnderWay;
            }
            if is_same && matches!(answer, AmAnswer::Refused(_)) {
                // The next such order is a new attempt.
                self.devices.change = None;
            }
            if is_same || answer == AmAnswer::UnderWay {
                return answer;
            }
        }
        let Some(part) = Pluggable::of(self.vm(), device, &self.guest_paths()) else { return AmAnswer::UnderWay };
        let number = self.devices.next_number();
        self.devices.change = Some(DeviceChange::new(wish, (device, part), since, number));
        tracing::info!(?wish, ?device, "changing a device of the guest");
        self.settle_level3();
        AmAnswer::UnderWay
    }

    /// Goes on with a change that is under way. To be called after each event.
    pub(super) fn settle_device(&mut self) {
        self.hear_of_device();
        let Some(change) = &self.devices.change else { return };
        let guest = self.part.guest().filter(|guest| guest.task.since() == change.since);
        let presence = self.vm().config.presence_of(change.device);
        let next = match (&change.stage, guest) {
            (_, None) => None,
            (Stage::Over(Ok(())), _) if change.is_on_record(presence) => change.agreed(presence),
            (Stage::Waiting, Some(guest)) if is_without_session(guest, &change.why) => {
                Some(self.work_on_device(change, guest))
            }
            (Stage::Waiting, _) if change.begun.elapsed() > PARTING_TIME_MAX => {
                Some(Stage::Over(Err("the guest's session with its standby does not end: see ev vm-show".to_owned())))
            }
            (Stage::Waiting | Stage::Working(_) | Stage::Over(_) | Stage::Agreed, Some(_)) => return,
        };
        match (next, &mut self.devices.change) {
            (Some(stage), Some(change)) => change.stage = stage,
            (_, changing) => *changing = None,
        }
    }

    /// Undoes a change that the record does not show in time. Call this only when the pool master has just sent the
    /// record. A host that is cut off has an old record, and its guest may be using the device.
    pub(super) fn undo_forgotten_device(&mut self) {
        let Some(change) = &self.devices.change else { return };
        // If this program is too old for the VM's settings, it does not know which devices the record has.
        if self.too_old || !change.is_forgotten(self.vm().config.presence_of(change.device), Instant::now()) {
            return;
        }
        tracing::warn!(device = ?change.device, "the pool state does not name a change of a device: undoing it");
        let number = self.devices.next_number();
        self.devices.change = self.devices.change.take().map(|change| change.undone(number));
    }

    /// Looks for a change that an earlier process has made and that the record does not show. After that, the job
    /// repeats its order, or the change is undone. If QEMU does not answer in time, the comparison stays due.
    pub(super) async fn find_device_change(&mut self, since: Generation, qemu: &Guest) {
        if !self.vm().config.devices.has_bridge {
            return;
        }
        let Ok(Ok(devices)) = timeout(LIST_TIME_MAX, qemu.devices()).await else { return };
        let spec = self.present_spec();
        let Some((wish, device, part)) = difference(self.vm(), &spec, &devices) else {
            self.device_list.note_compared();
            return;
        };
        tracing::warn!(?wish, ?device, "the guest has other devices than the pool state says");
        let number = self.devices.next_number();
        let change = DeviceChange::new(wish, (device, part), since, number);
        self.devices.change = Some(DeviceChange { stage: Stage::Over(Ok(())), ..change });
    }

    pub(super) fn present_spec(&self) -> GuestSpec {
        GuestSpec::of_vm(self.vm(), self.guest_paths(), crate::config::qemu_user(&self.config))
    }

    /// Has QEMU make the change.
    fn work_on_device(&self, change: &DeviceChange, guest: &RunningGuest) -> Stage {
        let Some(qemu) = guest.qemu.clone() else {
            return Stage::Over(Err("the guest is still being started: try again".to_owned()));
        };
        let (wish, device, spec) = (change.wish, change.part.clone(), self.present_spec());
        let (done, outcome) = oneshot::channel();
        tokio::spawn(async move {
            let result = match wish {
                Wish::Plug => qemu.plug(&spec, &device).await,
                Wish::Unplug => qemu.unplug(&spec, &device).await,
            };
            // The AM is ending if it does not listen; the next one is asked again.
            let _ = done.send(result.map_err(|error| error.to_string()));
        });
        Stage::Working(outcome)
    }

    fn hear_of_device(&mut self) {
        let Some(DeviceChange { stage, wish, device, .. }) = &mut self.devices.change else { return };
        let Stage::Working(outcome) = stage else { return };
        let result = match outcome.try_recv() {
            Ok(result) => result,
            Err(TryRecvError::Empty) => return,
            Err(TryRecvError::Closed) => Err("the change was interrupted: try again".to_owned()),
        };
        tracing::info!(?wish, ?device, ?result, "the change of the device is over");
        if result.is_err() {
            // The guest may still have got or released the device. So its devices are compared with the record.
            self.device_list.make_due();
        }
        *stage = Stage::Over(result);
    }
}

#[cfg(test)]
mod tests {
    use ev_core::ids::{DiskId, MacAddress};
    use ev_core::vm::DiskConfig;
    use ev_vm::spec::NicSource;

    use super::*;
    use crate::am::apply::guest_paths;
    use crate::config::tests::sample;

    fn change(wish: Wish, number: u32) -> DeviceChange {
        let mac = MacAddress([0x52, 0x54, 0, 0, 0, 9]);
        let part = Pluggable::Nic(NicSource { mac, place: 1, bus: Bus::Bridge });
        DeviceChange::new(wish, (Device::Nic(mac), part), Generation(5), number)
    }

    #[test]
    fn there_are_no_checkpoints_until_the_record_agrees_with_the_guest() {
        let (mut plug, other) = (change(Wish::Plug, 1), change(Wish::Plug, 2));
        assert_ne!(plug.forbids_checkpoints(), other.forbids_checkpoints());
        assert_eq!(plug.answer(), AmAnswer::UnderWay);
        plug.stage = Stage::Over(Ok(()));
        assert_eq!(plug.answer(), AmAnswer::Done);
        assert!(plug.forbids_checkpoints().is_some());
        assert!(!plug.is_on_record(Some(Presence::FromNextStart)) && plug.is_on_record(Some(Presence::Now)));
        plug.stage = Stage::Over(Err("it is mounted".to_owned()));
        assert!(plug.forbids_checkpoints().is_none(), "the guest is as it was");

        let unplug = change(Wish::Unplug, 3);
        assert!(!unplug.is_on_record(Some(Presence::UntilNextStart)) && unplug.is_on_record(None));
        assert!(unplug.is_on_record(Some(Presence::FromNextStart)), "a plugged device was taken away again");
    }

    #[test]
    fn a_device_that_the_record_does_not_name_is_taken_from_the_guest_again() {
        let mut plug = change(Wish::Plug, 1);
        let (begun, late) = (plug.begun, plug.record_until);
        assert!(!plug.is_forgotten(None, late), "QEMU has not made the change yet");
        plug.stage = Stage::Over(Ok(()));
        let next_start = Some(Presence::FromNextStart);
        assert!(!plug.is_forgotten(next_start, begun) && plug.is_forgotten(next_start, late));
        assert!(!plug.is_forgotten(Some(Presence::Now), late));
        assert!(plug.is_forgotten(None, begun), "the device was removed from the VM meanwhile");
        let undo = plug.undone(2);
        assert_eq!((undo.wish, undo.part), (Wish::Unplug, plug.part), "without the help of the record");
    }

    #[test]
    fn a_guest_that_releases_a_device_on_its_own_gets_it_back_unless_a_job_removes_the_device() {
        let ordered = change(Wish::Unplug, 1);
        let mut found = DeviceChange::found(Wish::Unplug, (ordered.device, ordered.part), Generation(5), 2);
        assert!(found.forbids_checkpoints().is_some(), "the standby has the device");
        found.stage = Stage::Over(Ok(()));
        assert_eq!(found.answer(), AmAnswer::Done, "a repeated order to remove it succeeds at once");
        let (now, late) = (Some(Presence::Now), found.begun + RETURN_TIME);
        assert!(!found.is_forgotten(now, found.begun) && found.is_forgotten(now, late));
        assert_eq!(found.undone(3).wish, Wish::Plug);
        assert!(found.is_on_record(None) && found.agreed(None).is_none(), "a job has removed it");
    }

    #[test]
    fn a_job_learns_that_the_guest_lacks_a_device_of_its_next_start() {
        let mut unplug = change(Wish::Unplug, 1);
        unplug.stage = Stage::Over(Ok(()));
        let next_start = Some(Presence::FromNextStart);
        assert!(unplug.is_on_record(next_start));
        unplug.stage = unplug.agreed(next_start).expect("the job has not heard of it yet");
        assert_eq!(unplug.answer(), AmAnswer::Done);
        assert!(unplug.forbids_checkpoints().is_none() && !unplug.is_under_way());
    }

    #[test]
    fn a_new_process_finds_a_change_that_the_record_does_not_show() {
        let config = sample();
        let (mut vm, paths) = (config.vm.clone(), guest_paths(&config));
        let disk = DiskConfig { bus: Bus::Bridge, ..DiskConfig::new(1, DiskId(uuid::Uuid::nil()), 512) };
        let device = Device::Disk(disk.id);
        vm.config.disks.push(disk);
        let found = |vm: &Vm, devices: &[&str]| {
            let spec = GuestSpec::of_vm(vm, paths.clone(), "nobody".into());
            let devices = devices.iter().map(|name| (*name).to_owned()).collect();
            difference(vm, &spec, &devices).map(|(wish, device, _)| (wish, device))
        };
        assert_eq!(found(&vm, &["virtio-disk-1"]), None);
        assert_eq!(found(&vm, &["virtio-disk-0"]), Some((Wish::Unplug, device)));
        vm.config.disks[0].presence = Presence::FromNextStart;
        assert_eq!(found(&vm, &["virtio-disk-1"]), Some((Wish::Plug, device)));
        assert_eq!(found(&vm, &["virtio-disk-0"]), None);
    }
}
