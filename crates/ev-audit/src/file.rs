//! The files of a trail: one for each month, appended to and never changed. Old ones go.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use ev_types::time::EARLIEST_UNIX_MS;
use jiff::{SignedDuration, Timestamp};

use crate::{Deed, Record, hash};

/// A trail has at most this size. The oldest months go first, and the present one is never removed: then nothing more is written.
pub const BYTES_MAX: u64 = 1 << 30;
/// Files that are kept.
pub const MONTHS_MAX: usize = 13;

/// No record is noted later than this after its time.
const LATE_MAX: SignedDuration = SignedDuration::from_hours(24 * 32);

/// The trail's files, oldest first.
pub(crate) fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "jsonl") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// The lines of a file. A last one without an end was being written when the power failed: it is left out.
pub(crate) fn lines(path: &Path) -> io::Result<impl Iterator<Item = io::Result<String>>> {
    let mut reader = BufReader::new(File::open(path)?);
    Ok(std::iter::from_fn(move || {
        let mut line = Vec::new();
        let read = reader.read_until(b'\n', &mut line).map(|_| line.pop() == Some(b'\n'));
        let text = || String::from_utf8(line).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error));
        read.and_then(|is_whole| is_whole.then(text).transpose()).transpose()
    }))
}

/// Appends to the trail.
pub(crate) struct Writer {
    folder: PathBuf,
    /// Of the newest line.
    pub number: u64,
    pub hash: String,
    newest: Option<PathBuf>,
    open: Option<(PathBuf, File)>,
}

impl Writer {
    pub fn open(folder: &Path) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let newest = files(folder)?.pop();
        let mut writer = Self { folder: folder.to_owned(), number: 0, hash: hash(""), newest, open: None };
        for path in files(folder)?.iter().rev() {
            let (mut bytes, mut last) = (0, None);
            for line in lines(path)? {
                bytes += last.insert(line?).len() + 1;
            }
            let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
            // What a power failure has cut off would spoil the next line.
            if fs::metadata(path)?.len() > bytes {
                OpenOptions::new().write(true).open(path)?.set_len(bytes)?;
            }
            if let Some(last) = &last {
                writer.hash = hash(last);
                writer.number = serde_json::from_str::<Record>(last).map_or(0, |record| record.number);
                break;
            }
        }
        Ok(writer)
    }

    pub fn append(&mut self, deed: Deed) -> io::Result<()> {
        let path = self.file_of(deed.time);
        self.bring_back_from_future(deed.time)?;
        // What is told late belongs behind what was written meanwhile.
        let path = self.newest.take_if(|newest| *newest > path).unwrap_or(path);
        self.newest = Some(path.clone());
        let record = Record { number: self.number + 1, deed, before: self.hash.clone() };
        let line = serde_json::to_string(&record)?;
        if self.open.as_ref().is_none_or(|(known, _)| *known != path) {
            self.make_room()?;
            let file = OpenOptions::new().create(true).append(true).mode(0o600).open(&path)?;
            self.open = Some((path, file));
        }
        let Some((_, file)) = &mut self.open else { return Err(io::ErrorKind::NotFound.into()) };
        let before = file.metadata()?.len();
        if before >= BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "it has reached its greatest size"));
        }
        if let Err(error) = file.write_all(format!("{line}\n").as_bytes()) {
            // A part of a line would spoil the next one.
            let _ = file.set_len(before);
            return Err(error);
        }
        (self.number, self.hash) = (record.number, hash(&line));
        Ok(())
    }

    fn file_of(&self, time: Timestamp) -> PathBuf {
        self.folder.join(format!("{}.jsonl", time.strftime("%Y-%m")))
    }

    /// A wrong clock has named files by a later month, and all further records would stay in the last one. They get names that keep their
    /// order, such as `2026-12_1.jsonl`.
    fn bring_back_from_future(&mut self, now: Timestamp) -> io::Result<()> {
        let limit = self.file_of(now.saturating_add(LATE_MAX).unwrap_or(now));
        let is_clock_wrong = now.as_millisecond() < EARLIEST_UNIX_MS.cast_signed();
        if is_clock_wrong || self.newest.as_ref().is_none_or(|newest| *newest <= limit) {
            return Ok(());
        }
        let (sound, future): (Vec<PathBuf>, Vec<PathBuf>) =
            files(&self.folder)?.into_iter().partition(|path| *path <= limit);
        let mut last = sound.into_iter().chain([self.file_of(now)]).max().unwrap_or_default();
        self.sync()?;
        self.open = None;
        for path in future {
            last.set_file_name(format!("{}_1.jsonl", last.file_stem().unwrap_or_default().to_string_lossy()));
            fs::rename(path, &last)?;
        }
        self.newest = Some(last);
        Ok(())
    }

    /// What was appended survives a power failure from now on.
    pub fn sync(&self) -> io::Result<()> {
        self.open.as_ref().map_or(Ok(()), |(_, file)| file.sync_data())
    }

    fn make_room(&self) -> io::Result<()> {
        let mut files = files(&self.folder)?;
        let bytes = |files: &[PathBuf]| -> u64 {
            files.iter().filter_map(|path| fs::metadata(path).ok()).map(|metadata| metadata.len()).sum()
        };
        while files.len() > 1 && (files.len() >= MONTHS_MAX || bytes(&files) >= BYTES_MAX) {
            fs::remove_file(files.remove(0))?;
        }
        Ok(())
    }
}
