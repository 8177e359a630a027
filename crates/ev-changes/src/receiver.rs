//! Asks for the differences of one file, checks each answer, and writes the blocks.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use crate::blocks::{self, PIECE_BYTES};
use crate::message::{
    Answer, BLOCK_BYTES, HASH_BYTES, HASHED_BYTES_MAX, Part, Question, READ_BYTES_MAX, Ranges, checked_bytes, decode,
    encode, length, pieces, push,
};

/// Each check compares at least this much of a file.
const CHECKED_BYTES_MIN: u64 = 16 << 20;

/// The way to the sender.
pub trait Link {
    /// # Errors
    /// No answer has arrived, or the transfer must end.
    fn ask(&mut self, question: &[u8]) -> io::Result<Vec<u8>>;

    /// How much data one answer should have. Short answers keep a slow link usable for others.
    fn batch_bytes(&self) -> u64 {
        READ_BYTES_MAX
    }
}

/// How the differences are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// The file has only zeros.
    FromEmpty,
    /// The file has the sender's base.
    FromBase,
    /// Both sides read all data.
    ByHashes,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    pub changed_bytes: u64,
    /// Questions and answers.
    pub sent_bytes: u64,
    /// The sender has read or hashed this much to find the changes.
    pub read_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Link(io::Error),
    #[error("the sending host can't read its snapshot: {0}")]
    Sender(String),
    #[error("damaged data has arrived")]
    Damaged,
    #[error("the copy can't be written: {0}")]
    Storage(#[from] io::Error),
}

/// The transfer of one file, which has its new size already.
pub struct Receiver<'a> {
    pub link: &'a mut dyn Link,
    pub counts: &'a mut Counts,
    pub part: Part,
    pub file: &'a File,
    pub size_bytes: u64,
}

impl Receiver<'_> {
    /// Makes the file equal to the sender's from an offset on. `reached` gets each offset before which that is durable.
    ///
    /// # Errors
    /// The same call can continue at the last offset that was reached.
    pub fn update(
        &mut self,
        mut way: Way,
        mut from: u64,
        mut reached: impl FnMut(u64) -> io::Result<()>,
    ) -> Result<(), Error> {
        while from < self.size_bytes {
            if way == Way::ByHashes {
                let window = from..self.size_bytes.min(from + HASHED_BYTES_MAX);
                self.compare(&window)?;
                self.counts.read_bytes = self.counts.read_bytes.saturating_add(window.end - from);
                from = window.end;
            } else if let Some(until) = self.follow_changes(from, way == Way::FromBase)? {
                from = until;
            } else {
                way = Way::ByHashes;
            }
            self.file.sync_data()?;
            blocks::forget(self.file)?;
            reached(from)?;
        }
        Ok(())
    }

    /// Compares one slice of the file without changing it. Any `turns` turns in a row cover the whole file.
    ///
    /// # Errors
    /// The comparison was not completed.
    pub fn is_slice_equal(&mut self, turn: u64, turns: u64) -> Result<bool, Error> {
        let slice_bytes = self.size_bytes.div_ceil(turns.max(1)).next_multiple_of(PIECE_BYTES).max(CHECKED_BYTES_MIN);
        let start = turn % self.size_bytes.div_ceil(slice_bytes).max(1) * slice_bytes;
        for window in pieces(&(start..self.size_bytes.min(start + slice_bytes)), HASHED_BYTES_MAX) {
            if self.differences(vec![window], PIECE_BYTES)? != Default::default() {
                return Ok(false);
            }
            blocks::forget(self.file)?;
        }
        Ok(true)
    }

    fn ask(&mut self, question: &Question) -> Result<Answer, Error> {
        let question = encode(&(self.part, question));
        let answer = self.link.ask(&question).map_err(Error::Link)?;
        self.counts.sent_bytes += u64::try_from(question.len() + answer.len()).unwrap_or_default();
        match decode(&answer).ok_or(Error::Damaged)? {
            Answer::Failed(why) => Err(Error::Sender(why)),
            answer => Ok(answer),
        }
    }

    /// The offset that is reached. `None`: the sender has lost its base.
    fn follow_changes(&mut self, from: u64, has_base: bool) -> Result<Option<u64>, Error> {
        let changes = match self.ask(&Question::Changes { from, has_base })? {
            Answer::Changes(changes) if from < changes.until && changes.until <= self.size_bytes => changes,
            Answer::NoBase => return Ok(None),
            _ => return Err(Error::Damaged),
        };
        if [&changes.data, &changes.zeros].iter().any(|ranges| checked_bytes(ranges, from..changes.until).is_none()) {
            return Err(Error::Damaged);
        }
        self.counts.read_bytes = self.counts.read_bytes.saturating_add(changes.read_bytes);
        self.apply(&changes.data, &changes.zeros).map(|()| Some(changes.until))
    }

    fn compare(&mut self, window: &Range<u64>) -> Result<(), Error> {
        let (large, zeros) = self.differences(vec![window.clone()], PIECE_BYTES)?;
        self.apply(&[], &zeros)?;
        if large.is_empty() {
            return Ok(());
        }
        let (data, zeros) = self.differences(large, BLOCK_BYTES)?;
        self.apply(&data, &zeros)
    }

    /// The pieces that differ: those where the sender has data, and those where it has zeros. An unreadable piece differs.
    fn differences(&mut self, ranges: Ranges, piece_bytes: u64) -> Result<(Ranges, Ranges), Error> {
        let all: Ranges = ranges.iter().flat_map(|range| pieces(range, piece_bytes)).collect();
        let hashes = match self.ask(&Question::Hashes { ranges, piece_bytes })? {
            Answer::Hashes(hashes) if hashes.len() == all.len() * HASH_BYTES => hashes,
            _ => return Err(Error::Damaged),
        };
        let (mut data, mut zeros) = (Ranges::new(), Ranges::new());
        for (piece, theirs) in all.into_iter().zip(hashes.chunks(HASH_BYTES)) {
            if !blocks::hash(self.file, &piece).is_ok_and(|ours| ours == theirs) {
                push(if blocks::is_zero(theirs) { &mut zeros } else { &mut data }, piece);
            }
        }
        Ok((data, zeros))
    }

    fn apply(&mut self, data: &[Range<u64>], zeros: &[Range<u64>]) -> Result<(), Error> {
        self.counts.changed_bytes += data.iter().chain(zeros).map(|range| range.end - range.start).sum::<u64>();
        zeros.iter().try_for_each(|range| blocks::write_zeros(self.file, range))?;
        let count = length(&(0..self.link.batch_bytes().clamp(BLOCK_BYTES, READ_BYTES_MAX) / BLOCK_BYTES));
        let mut all = data.iter().flat_map(|range| pieces(range, BLOCK_BYTES)).peekable();
        while all.peek().is_some() {
            let mut batch = Ranges::new();
            all.by_ref().take(count).for_each(|block| push(&mut batch, block));
            self.fetch(&batch)?;
        }
        Ok(())
    }

    fn fetch(&mut self, ranges: &[Range<u64>]) -> Result<(), Error> {
        let Answer::Data(packed) = self.ask(&Question::Read { ranges: ranges.to_vec() })? else {
            return Err(Error::Damaged);
        };
        let expected = ranges.iter().map(length).sum();
        let data = zstd::bulk::decompress(&packed, expected)
            .ok()
            .filter(|data| data.len() == expected)
            .ok_or(Error::Damaged)?;
        // A write to its end would hide that the file was cut short.
        if self.file.metadata()?.len() != self.size_bytes {
            return Err(io::Error::other("its file has changed its size").into());
        }
        let mut rest = data.as_slice();
        for range in ranges {
            let (own, later) = rest.split_at(length(range));
            self.file.write_all_at(own, range.start)?;
            rest = later;
        }
        Ok(())
    }
}
