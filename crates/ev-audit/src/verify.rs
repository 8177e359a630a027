//! Reads a trail, and finds out whether somebody has changed it.

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use crate::file::{files, lines};
use crate::trail::Mark;
use crate::{Record, hash};

/// Where a trail is not as it was written.
#[derive(Debug, thiserror::Error)]
pub enum Broken {
    #[error("{file}, line {line}: it can't be read")]
    Unreadable { file: String, line: usize },
    #[error("{file}, line {line}: this line or the one before was changed, or lines are missing")]
    Changed { file: String, line: usize },
    #[error("record {0}, which the pool knows, is missing or was changed")]
    Mark(u64),
    #[error("reading it failed: {0}")]
    Io(#[from] io::Error),
}

/// Checks each line, and that the lines are there that the pool state has marks of. Returns their number.
///
/// # Errors
/// Where it is broken.
pub fn verify(folder: &Path, marks: &[Mark]) -> Result<u64, Broken> {
    let (mut before, mut first, mut count) = (None, None, 0);
    let mut open: Vec<&Mark> = marks.iter().collect();
    for path in files(folder)? {
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        for (at, text) in lines(&path)?.enumerate() {
            let (file, line, text) = (|| file.clone(), at + 1, &text?);
            let record: Record = serde_json::from_str(text).map_err(|_| Broken::Unreadable { file: file(), line })?;
            let follows = |(number, hash): &(u64, String)| record.number == number + 1 && record.before == *hash;
            if before.as_ref().is_some_and(|before| !follows(before)) {
                return Err(Broken::Changed { file: file(), line });
            }
            let own = hash(text);
            open.retain(|mark| mark.number != record.number || mark.hash != own);
            first.get_or_insert(record.number);
            before = Some((record.number, own));
            count += 1;
        }
    }
    // Old months go, and their marks with them.
    match open.into_iter().find(|mark| first.is_none_or(|first| mark.number >= first)) {
        Some(mark) => Err(Broken::Mark(mark.number)),
        None => Ok(count),
    }
}

/// The newest records, oldest first.
///
/// # Errors
/// The trail can't be read.
pub fn newest(folder: &Path, count: usize) -> io::Result<Vec<Record>> {
    let mut newest = VecDeque::new();
    for path in files(folder)?.iter().rev() {
        let mut last = VecDeque::new();
        for text in lines(path)? {
            last.push_back(text?);
            last.drain(..last.len().saturating_sub(count - newest.len()));
        }
        newest.extend(last.iter().rev().filter_map(|text| serde_json::from_str::<Record>(text).ok()));
        if newest.len() >= count {
            break;
        }
    }
    Ok(newest.into_iter().rev().collect())
}
