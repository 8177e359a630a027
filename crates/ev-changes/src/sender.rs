//! Answers one question about a snapshot. No file stays open, so a deleted snapshot frees its space at once.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::PathBuf;

use crate::blocks::{self, PIECE_BYTES};
use crate::message::{
    Answer, BLOCK_BYTES, Changes, HASHED_BYTES_MAX, Part, Question, READ_BYTES_MAX, checked_bytes, decode, encode,
    length, pieces, push,
};

/// The addresses of blocks are compared in windows of this size, and at most this many for one answer.
const WINDOW_BYTES: u64 = 256 << 20;
const WINDOWS_MAX: usize = 256;
/// An answer ends when it names this much data. An interrupted transfer repeats at most that much.
const NAMED_BYTES_MAX: u64 = 8 << 20;
/// The fastest usual level of zstd: the guests need the processors.
const COMPRESSION: i32 = 1;

/// A file, and the size that it must have.
#[derive(Debug, Clone)]
pub struct SizedPath {
    pub path: PathBuf,
    pub size_bytes: u64,
}

/// A file that the receiver may read.
#[derive(Debug, Clone)]
pub struct Offered {
    pub file: SizedPath,
    /// Its older state, which the receiver has.
    pub base: Option<SizedPath>,
}

impl SizedPath {
    /// # Errors
    /// The file can't be opened, or has another size.
    pub fn open(&self) -> io::Result<File> {
        let file = File::open(&self.path)?;
        match file.metadata()?.len() {
            found if found == self.size_bytes => Ok(file),
            found => Err(io::Error::other(format!("a file has {found} bytes instead of {}", self.size_bytes))),
        }
    }
}

/// Any bytes get an answer.
#[must_use]
pub fn answer(offered: &BTreeMap<Part, Offered>, question: &[u8]) -> Vec<u8> {
    let known = decode::<(Part, Question)>(question).and_then(|(part, question)| Some((offered.get(&part)?, question)));
    let answer = known.ok_or_else(wrong_question).and_then(|(offered, question)| answer_about(offered, question));
    encode(&answer.unwrap_or_else(|error| Answer::Failed(error.to_string())))
}

fn wrong_question() -> io::Error {
    io::Error::other("the request is damaged, or comes from a newer release")
}

fn answer_about(offered: &Offered, question: Question) -> io::Result<Answer> {
    let (file, size_bytes) = (offered.file.open()?, offered.file.size_bytes);
    let is_within =
        |ranges: &[Range<u64>], most: u64| checked_bytes(ranges, 0..size_bytes).is_some_and(|bytes| bytes <= most);
    match question {
        Question::Changes { from, has_base: false } => changes(&file, None, from..size_bytes).map(Answer::Changes),
        Question::Changes { from, has_base: true } => {
            let base = offered.base.as_ref().and_then(|base| base.open().ok());
            // If the fault is in the new file, its hashes will fail too.
            let found = base.and_then(|base| changes(&file, Some(&base), from..size_bytes).ok());
            Ok(found.map_or(Answer::NoBase, Answer::Changes))
        }
        Question::Hashes { ranges, piece_bytes }
            if is_within(&ranges, HASHED_BYTES_MAX) && (BLOCK_BYTES..=PIECE_BYTES).contains(&piece_bytes) =>
        {
            let all = ranges.iter().flat_map(|range| pieces(range, piece_bytes));
            let hashes = all.map(|piece| blocks::hash(&file, &piece)).collect::<io::Result<Vec<_>>>()?;
            blocks::forget(&file).map(|()| Answer::Hashes(hashes.concat().into()))
        }
        Question::Read { ranges } if is_within(&ranges, READ_BYTES_MAX) => {
            let data = ranges.iter().map(|range| blocks::read(&file, range)).collect::<io::Result<Vec<_>>>()?;
            Ok(Answer::Data(zstd::bulk::compress(&data.concat(), COMPRESSION)?.into()))
        }
        Question::Hashes { .. } | Question::Read { .. } => Err(wrong_question()),
    }
}

fn changes(file: &File, base: Option<&File>, rest: Range<u64>) -> io::Result<Changes> {
    std::iter::once(file).chain(base).try_for_each(blocks::forget)?;
    let (mut found, mut named_bytes) = (Changes::default(), 0);
    let base_bytes = base.map(File::metadata).transpose()?.map_or(0, |base| base.len());
    for window in pieces(&rest, WINDOW_BYTES).take(WINDOWS_MAX) {
        let suspects =
            base.map_or_else(|| blocks::data_in(file, &window), |base| blocks::suspects(base, file, &window))?;
        for piece in suspects.iter().flat_map(|range| pieces(range, PIECE_BYTES)) {
            if named_bytes >= NAMED_BYTES_MAX || found.read_bytes >= HASHED_BYTES_MAX {
                return Ok(Changes { until: piece.start, ..found });
            }
            let in_base = piece.start..base_bytes.clamp(piece.start, piece.end);
            let mut old = base.map(|base| blocks::read(base, &in_base)).transpose()?.unwrap_or_default();
            old.extend_from_slice(&vec![0; length(&piece) - old.len()]);
            let new = blocks::read(file, &piece)?;
            found.read_bytes += piece.end - piece.start;
            let block_length = length(&(0..BLOCK_BYTES));
            let pairs = new.chunks(block_length).zip(old.chunks(block_length));
            for (block, (new, _)) in pieces(&piece, BLOCK_BYTES).zip(pairs).filter(|(_, (new, old))| new != old) {
                let is_zero = blocks::is_zero(new);
                named_bytes += if is_zero { 0 } else { BLOCK_BYTES };
                push(if is_zero { &mut found.zeros } else { &mut found.data }, block);
            }
        }
        found.until = window.end;
    }
    Ok(found)
}
