//! Transfers between files in one folder. The scenarios of standby sites repeat them on XFS, where files share blocks.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;

use proptest::collection::vec;
use proptest::prelude::*;

use crate::message::{Answer, Changes, Question, decode, encode};
use crate::*;

const DISK: Part = Part::Disk(0);

struct By<F>(F);

impl<F: FnMut(&[u8]) -> io::Result<Vec<u8>>> Link for By<F> {
    fn ask(&mut self, question: &[u8]) -> io::Result<Vec<u8>> {
        self.0(question)
    }
}

struct Pair {
    folder: tempfile::TempDir,
    offered: BTreeMap<Part, Offered>,
    copy: File,
}

/// Offset, length and seed. The seed 0 writes zeros.
type Write = (u64, usize, u8);

impl Pair {
    fn new((old_bytes, old): (u64, &[Write]), (new_bytes, new): (u64, &[Write])) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let make = |name: &str, from: Option<&File>, writes: &[Write], size_bytes: u64| {
            let path = folder.path().join(name);
            let file = File::create_new(&path).unwrap();
            from.inspect(|from| copy_file(from, &file, || Ok(())).unwrap());
            for &(offset, length, seed) in writes {
                let mut bytes = vec![0; length];
                if seed != 0 {
                    blake3::Hasher::new().update(&[seed]).finalize_xof().fill(&mut bytes);
                }
                file.write_all_at(&bytes, offset).unwrap();
            }
            file.set_len(size_bytes).unwrap();
            (file, SizedPath { path, size_bytes })
        };
        let (first, base) = make("base", None, old, old_bytes);
        let ((_, file), (copy, _)) =
            (make("new", Some(&first), new, new_bytes), make("copy", Some(&first), &[], new_bytes));
        Self { folder, offered: [(DISK, Offered { file, base: Some(base) })].into(), copy }
    }

    fn with<T>(
        &self,
        mut change: impl FnMut(Vec<u8>) -> io::Result<Vec<u8>>,
        work: impl FnOnce(&mut Receiver<'_>) -> T,
    ) -> (T, Counts) {
        let (mut link, mut counts) = (By(|question: &[u8]| change(answer(&self.offered, question))), Counts::default());
        let size_bytes = self.offered[&DISK].file.size_bytes;
        (work(&mut Receiver { link: &mut link, counts: &mut counts, part: DISK, file: &self.copy, size_bytes }), counts)
    }

    fn update(&self, way: Way, from: u64) -> Counts {
        self.with(Ok, |receiver| receiver.update(way, from, |_| Ok(())).unwrap()).1
    }

    fn is_like(&self, name: &str) -> bool {
        fs::read(self.folder.path().join(name)).unwrap() == fs::read(self.folder.path().join("copy")).unwrap()
    }
}

fn any_file() -> impl Strategy<Value = (u64, Vec<Write>)> {
    ((1..6_000_u64).prop_map(|sectors| sectors * 512), vec((0..3_u64 << 20, 1..200_000_usize, 0..4_u8), 0..12))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn each_way_makes_the_copy_equal_after_any_writes_and_any_new_size(old in any_file(), new in any_file()) {
        for (way, before) in [(Way::FromBase, &old.1[..]), (Way::ByHashes, &old.1[..]), (Way::FromEmpty, &[])] {
            let pair = Pair::new((old.0, before), (new.0, &new.1));
            pair.update(way, 0);
            prop_assert!(pair.is_like("new"), "{way:?}");
        }
    }
}

#[test]
fn scattered_blocks_cost_little_more_than_their_size() {
    let writes: Vec<Write> = (2..102).map(|seed| (u64::from(seed) << 16, 4_096, seed)).collect();
    let counts = Pair::new((8 << 20, &[(0, 8 << 20, 1)]), (8 << 20, &writes)).update(Way::FromBase, 0);
    assert!(counts.changed_bytes == 409_600 && counts.sent_bytes < 415_000, "{counts:?}");
}

#[test]
fn a_transfer_continues_after_a_cut_and_repeats_little() {
    let (pair, mut answers, mut reached) = (Pair::new((512, &[]), (20 << 20, &[(0, 20 << 20, 1)])), 0..7, 0);
    let cut = |answer| answers.next().map(|_| answer).ok_or(io::ErrorKind::TimedOut.into());
    let note = |offset| {
        reached = offset;
        Ok(())
    };
    assert!(pair.with(cut, |receiver| receiver.update(Way::FromEmpty, 0, note)).0.is_err());
    assert_eq!(pair.update(Way::FromEmpty, reached).changed_bytes, 4 << 20);
    assert!(pair.is_like("new"));
}

#[test]
fn a_truncated_base_is_not_taken_for_zeros_and_a_truncated_snapshot_is_not_sent() {
    let pair = Pair::new((1 << 20, &[(0, 1 << 20, 1)]), (1 << 20, &[(8_192, 4_096, 0)]));
    fs::write(pair.folder.path().join("base"), "").unwrap();
    assert_eq!(pair.update(Way::FromBase, 0).changed_bytes, 4_096);
    assert!(pair.is_like("new"));
    fs::write(pair.folder.path().join("new"), "").unwrap();
    let (outcome, _) = pair.with(Ok, |receiver| receiver.update(Way::ByHashes, 0, |_| Ok(())));
    assert!(matches!(outcome, Err(Error::Sender(_))), "{outcome:?}");
}

#[test]
fn an_answer_that_is_damaged_or_points_outside_writes_nothing() {
    let pair = Pair::new((8_192, &[(0, 8_192, 1)]), (8_192, &[(0, 4_096, 2)]));
    let is_refused = |change: &dyn Fn(Vec<u8>) -> Vec<u8>| {
        let (outcome, _) =
            pair.with(|answer| Ok(change(answer)), |receiver| receiver.update(Way::FromBase, 0, |_| Ok(())));
        matches!(outcome, Err(Error::Damaged)) && pair.is_like("base")
    };
    for (start, end, until) in [(0, 8_193, 8_192), (0, 512, 8_704), (512, 0, 8_192), (0, u64::MAX, u64::MAX), (0, 0, 0)]
    {
        let wrong = Changes { zeros: std::iter::once(start..end).collect(), until, ..Changes::default() };
        let wrong = encode(&Answer::Changes(wrong));
        assert!(is_refused(&|_| wrong.clone()), "{start}..{end} until {until}");
    }
    for place in (0..40).chain([2_000]) {
        assert!(is_refused(&|mut answer| {
            answer.get_mut(place).into_iter().for_each(|byte| *byte ^= 1);
            answer
        }));
    }
    for length in [4_095, 4_097] {
        let wrong = encode(&Answer::Data(zstd::bulk::compress(&vec![7; length], 1).unwrap().into()));
        assert!(is_refused(&|answer| if answer.len() > 4_000 { wrong.clone() } else { answer }));
    }
}

#[test]
fn a_question_for_too_much_is_refused() {
    let (pair, up_to) = (Pair::new((512, &[]), (1 << 30, &[])), |end| std::iter::once(0..end).collect());
    for question in [
        Question::Read { ranges: up_to(5 << 20) },
        Question::Hashes { ranges: up_to(1 << 30), piece_bytes: 4_096 },
        Question::Hashes { ranges: up_to(4_096), piece_bytes: 0 },
    ] {
        assert!(matches!(decode(&answer(&pair.offered, &encode(&(DISK, question)))), Some(Answer::Failed(_))));
    }
}

#[test]
fn one_of_the_turns_finds_a_rotten_block() {
    for offset in [0, 70 << 20, (100 << 20) + 511] {
        let pair = Pair::new((512, &[]), ((100 << 20) + 512, &[]));
        pair.copy.write_all_at(&[1], offset).unwrap();
        let differs = |turn: &u64| !pair.with(Ok, |receiver| receiver.is_slice_equal(*turn, 4).unwrap()).0;
        assert_eq!((9..13).filter(differs).count(), 1, "{offset}");
    }
}

#[test]
fn a_copy_that_is_cut_short_during_the_transfer_does_not_get_its_size_back() {
    let pair = Pair::new((8_192, &[(0, 8_192, 1)]), (8_192, &[(4_096, 4_096, 2)]));
    let cut = |answer| pair.copy.set_len(0).map(|()| answer);
    assert!(pair.with(cut, |receiver| receiver.update(Way::FromBase, 0, |_| Ok(()))).0.is_err());
    assert_eq!(pair.copy.metadata().unwrap().len(), 0);
}
