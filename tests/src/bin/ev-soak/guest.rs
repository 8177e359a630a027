//! A guest with a client that counts. Number `n` goes into slot `n % SLOTS`, so the count alone says what the disk must have.

use std::ops::RangeInclusive;
use std::time::Duration;

use ev_tests::{ClientError, Load, Service, TestLab, TinyGuest, eventually, in_client};

use crate::site::LIMIT;

/// With [`PAUSE`], a slot is written again after two minutes at the earliest. Its round is checked before that.
pub const SLOTS: u64 = 4_096;
const PAUSE: Duration = Duration::from_millis(30);

/// The value in each slot, as [`TinyGuest::read_slots`] gives them.
pub type Slots = [Option<Option<u64>>];

pub struct Guest {
    pub name: &'static str,
    pub address: &'static str,
    /// The number of writes that the disk had at the last check.
    pub checked: u64,
    /// The disks have gone back to a snapshot with one of these counts, or may have.
    pub reverted: Option<Reverted>,
    load: Option<Load>,
    acknowledged: u64,
}

pub struct Reverted {
    pub to: RangeInclusive<u64>,
    /// `false`: a fault has cut off the command, so the disks can also be as they were.
    pub is_sure: bool,
}

struct Ring(TinyGuest);

impl Service for Ring {
    fn write(&mut self, number: u64) -> Result<(), ClientError> {
        std::thread::sleep(PAUSE);
        self.0.write_slot(number % SLOTS, number)
    }

    fn missing(&mut self, acknowledged: u64) -> Result<Vec<u64>, ClientError> {
        Ok(missing(&self.0.read_slots(SLOTS)?, acknowledged))
    }
}

/// Those of the newest writes below `count` that are not in their slots.
fn missing(slots: &Slots, count: u64) -> Vec<u64> {
    let held = |number: u64| slots[usize::try_from(number % SLOTS).expect("a slot is a small number")];
    (count.saturating_sub(SLOTS)..count).filter(|number| held(*number) != Some(Some(*number))).collect()
}

/// The number of writes that these slots show. An error if they show no state that the disk ever had.
pub fn count_in(slots: &Slots) -> Result<u64, String> {
    let count = slots.iter().flatten().flatten().max().map_or(0, |newest| newest + 1);
    match missing(slots, count).as_slice() {
        [] => Ok(count),
        missing => Err(format!("of {count} writes, these are missing or damaged: {missing:?}")),
    }
}

impl Guest {
    pub fn new(name: &'static str, address: &'static str) -> Self {
        Self { name, address, checked: 0, reverted: None, load: None, acknowledged: 0 }
    }

    pub fn start_writing(&mut self, lab: &TestLab) {
        let address = self.address;
        self.load = Some(Load::start(lab, self.checked, move || TinyGuest::connect(address).map(Ring)));
    }

    /// Returns the number of writes that were acknowledged.
    pub fn stop_writing(&mut self) -> u64 {
        if let Some(load) = self.load.take() {
            self.acknowledged = load.stop().acknowledged;
        }
        self.acknowledged
    }

    /// Waits until the guest has acknowledged some more writes.
    pub fn writes(&self) {
        let load = self.load.as_ref().expect("the client writes");
        let wanted = load.acknowledged() + 5;
        eventually(&format!("{} to acknowledge writes", self.name), LIMIT, || {
            if load.acknowledged() >= wanted { Ok(()) } else { Err("it does not") }
        });
    }

    pub fn boot_id(&self, lab: &TestLab) -> String {
        self.ask(lab, TinyGuest::boot_id)
    }

    /// Checks that the disk has each acknowledged write, and nothing of a state that was given up.
    pub fn check(&mut self, lab: &TestLab) {
        let (name, acknowledged) = (self.name, self.stop_writing());
        let found = count_in(&self.ask(lab, |guest| guest.read_slots(SLOTS)));
        let found = found.unwrap_or_else(|why| panic!("the disk of {name} is wrong: {why}"));
        // One more write was under way.
        let is_kept = (acknowledged..=acknowledged + 1).contains(&found);
        self.checked = match self.reverted.take() {
            None | Some(Reverted { is_sure: false, .. }) if is_kept => acknowledged,
            Some(Reverted { to, .. }) if to.contains(&found) => found,
            Some(Reverted { to, .. }) => panic!("{name} went back to a snapshot with {to:?} writes, and has {found}"),
            None => panic!("{name} has acknowledged {acknowledged} writes, and has {found}"),
        };
    }

    fn ask<T: Send>(&self, lab: &TestLab, question: impl Fn(&mut TinyGuest) -> Result<T, ClientError> + Sync) -> T {
        let (what, address) = (format!("{} to answer", self.name), self.address);
        in_client(lab, || eventually(&what, LIMIT, || question(&mut TinyGuest::connect(address)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(count: u64) -> Vec<Option<Option<u64>>> {
        (0..SLOTS).map(|slot| Some((slot..count).step_by(4_096).last())).collect()
    }

    #[test]
    fn a_disk_shows_its_count_and_a_lost_or_damaged_write_is_found() {
        for count in [0, 1, SLOTS, 3 * SLOTS + 7] {
            assert_eq!(count_in(&after(count)), Ok(count));
        }
        for wrong in [Some(Some(5)), Some(None), None] {
            let mut slots = after(SLOTS + 10);
            slots[5] = wrong;
            assert!(count_in(&slots).unwrap_err().contains("[4101]"), "{wrong:?}");
        }
    }
}
