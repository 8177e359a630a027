//! Comparisons and repairs, with the storage and the partner played by the test.

use std::collections::{BTreeSet, VecDeque};

use ev_types::report::Difference;

use super::super::super::message::{BlockHash, ReadFrom, Source, Verified};
use super::*;

const BLOCK_BYTES: u32 = 1 << 12;

fn block(number: u64) -> Extent {
    Extent { offset: number * u64::from(BLOCK_BYTES), length: BLOCK_BYTES }
}

fn place(first_block: u64, blocks: u64) -> Difference {
    Difference { offset: first_block * u64::from(BLOCK_BYTES), bytes: blocks * u64::from(BLOCK_BYTES) }
}

/// Both disks, alike but for these blocks.
#[derive(Default)]
struct Disks {
    different: BTreeSet<u64>,
    /// Read wrongly from the partner's storage, once.
    misread: BTreeSet<u64>,
    /// This host can't read the part that begins here.
    unreadable: Option<u64>,
}

impl Disks {
    fn hashes(&mut self, extent: Extent, side: Source) -> Vec<BlockHash> {
        let numbers = extent.offset / u64::from(BLOCK_BYTES)..extent.end() / u64::from(BLOCK_BYTES);
        let hash = |number| {
            let wrong = side == Source::Partner && (self.misread.remove(&number) || self.different.contains(&number));
            [u8::from(wrong); 32]
        };
        numbers.map(hash).collect()
    }

    /// Answers everything that is asked about hashes; gives the rest.
    fn read(&mut self, bench: &mut Bench, asked: Vec<Action>) -> Vec<Action> {
        let mut asked = VecDeque::from(asked);
        let mut rest = Vec::new();
        while let Some(action) = asked.pop_front() {
            match action {
                Action::Local { op, io: LocalIo::Hash { extent, from } } => {
                    assert_eq!(from, ReadFrom::Storage, "the page cache hides what has happened to the disk");
                    let hashes = self.hashes(extent, Source::Local);
                    let hashes = (self.unreadable != Some(extent.offset)).then_some(hashes);
                    asked.extend(bench.step(Input::LocalHashes { op, hashes }));
                }
                Action::Send(Message::HashRequest { op, extent, from }) => {
                    assert_eq!(from, ReadFrom::Storage);
                    let hashes = self.hashes(extent, Source::Partner);
                    asked.extend(bench.step(Input::Received(Message::Hashes { op, hashes })));
                }
                Action::Forget { .. } => {}
                other => rest.push(other),
            }
        }
        rest
    }

    /// Compares both; what follows besides reading.
    fn compare(&mut self, bench: &mut Bench, right: Option<Source>) -> Vec<Action> {
        let asked = bench.step(Input::Verify { right, bytes_per_s: None });
        self.read(bench, asked)
    }
}

fn outcome(seen: &[Action]) -> Verified {
    let verified =
        |action: &Action| if let Action::Verified(verified) = action { Some(verified.clone()) } else { None };
    seen.iter().find_map(verified).unwrap_or_else(|| panic!("the comparison has not ended: {seen:?}"))
}

/// Runs a comparison in which only block 3 differs. Returns the actions that follow.
fn repairing(right: Source) -> (Bench, Vec<Action>) {
    let (mut bench, mut disks) = (in_step(), Disks { different: BTreeSet::from([3]), ..Disks::default() });
    // The region is in the write-intent log, which can't be written once this host's disk has failed.
    write(&mut bench, 40);
    let asked = disks.compare(&mut bench, Some(right));
    (bench, asked)
}

#[test]
fn a_comparison_names_the_places_that_differ_and_changes_neither_replica() {
    let mut disks = Disks { different: BTreeSet::from([3, 4, 200]), ..Disks::default() };
    let seen = disks.compare(&mut in_step(), None);
    assert_eq!(seen.len(), 1, "nothing else is asked of either side: {seen:?}");
    let verified = outcome(&seen);
    assert_eq!(verified.differences, [place(3, 2), place(200, 1)]);
    assert_eq!((verified.different_bytes, verified.repaired_bytes, verified.complete), (3 * 4096, 0, true));
}

#[test]
fn a_difference_that_a_second_reading_does_not_find_is_not_believed() {
    let mut disks = Disks { misread: BTreeSet::from([3]), ..Disks::default() };
    let seen = disks.compare(&mut in_step(), Some(Source::Local));
    assert!(disks.misread.is_empty());
    assert_eq!(seen.len(), 1, "nothing is repaired: {seen:?}");
    assert_eq!(outcome(&seen).different_bytes, 0);
}

#[test]
fn a_part_that_cannot_be_read_here_differs_and_does_not_stop_the_comparison() {
    let mut disks = Disks { unreadable: Some(1 << 16), ..Disks::default() };
    let verified = outcome(&disks.compare(&mut in_step(), None));
    assert_eq!(verified.differences, [place(16, 16)]);
    assert!(verified.complete);
}

#[test]
fn a_repair_from_the_partner_saves_the_old_block_before_it_writes_the_new_one() {
    for room in [true, false] {
        let (mut bench, asked) = repairing(Source::Partner);
        let [Action::Send(Message::Read { op, extent })] = asked[..] else { panic!("{asked:?}") };
        assert_eq!(extent, block(3));
        let seen = bench.step(Input::Received(Message::ReadData { op }));
        assert_eq!(seen, [Action::Local { op, io: LocalIo::Keep { extent } }]);
        let mut seen = bench.step(Input::LocalDone { op, ok: room });
        let writes = |action: &Action| matches!(action, Action::Local { io: LocalIo::Write(_), .. });
        assert_eq!(seen.iter().any(writes), room, "{seen:?}");
        if room {
            seen = bench.step(Input::LocalDone { op, ok: true });
        }
        let verified = outcome(&seen);
        assert_eq!((verified.different_bytes, verified.repaired_bytes), (4096, if room { 4096 } else { 0 }));
        assert_eq!((verified.right, verified.complete), (Some(Source::Partner), true));
    }
}

/// A repair of block 3 that is on its way to the partner.
fn sent_repair() -> (Bench, OpId) {
    let (mut bench, asked) = repairing(Source::Local);
    let [Action::Local { op, io: LocalIo::Read { extent } }] = asked[..] else { panic!("{asked:?}") };
    let seen = bench.step(Input::LocalDone { op, ok: true });
    assert_eq!(seen, [Action::Send(Message::CopyData { op, extent })]);
    (bench, op)
}

#[test]
fn a_write_does_not_overtake_a_repair_whose_comparison_is_broken_off() {
    let write = Write { extent: block(3), ..WRITE };
    let is_sent = |seen: &[Action]| seen.contains(&Action::Send(Message::Write { op: GUEST, write }));
    let (mut bench, repair) = sent_repair();
    assert!(!is_sent(&bench.step(Input::Write { op: GUEST, write })));
    // This host's disk fails in another place.
    let elsewhere = OpId(2);
    bench.step(Input::Write { op: elsewhere, write: Write { extent: block(100), ..WRITE } });
    let seen = bench.step(Input::LocalDone { op: elsewhere, ok: false });
    assert!(!outcome(&seen).complete);
    assert!(!is_sent(&seen), "the older data of the repair could arrive last: {seen:?}");
    let seen = bench.partner_answers(repair);
    assert!(is_sent(&seen), "{seen:?}");
}

#[test]
fn a_lost_link_frees_the_range_of_a_repair_that_outlived_its_comparison() {
    let write = Write { extent: block(3), ..WRITE };
    let begins = |seen: &[Action]| seen.contains(&Action::Local { op: GUEST, io: LocalIo::Write(write) });
    let (mut bench, _) = sent_repair();
    bench.step(Input::Write { op: GUEST, write });
    // The guest is written ahead of the partner from here on, which ends the comparison.
    let seen = bench.step(Input::MarkEpoch { session: Session(7), epoch: Epoch::FIRST });
    assert!(!outcome(&seen).complete && !begins(&seen), "{seen:?}");
    let seen = bench.step(Input::LinkDown);
    assert!(begins(&seen), "{seen:?}");
}
