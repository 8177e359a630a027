//! Saves a replica for a snapshot, piece after piece, on a thread of its own. It rests most of the time, so that the guest hardly notices.
//!
//! No piece changes before it is saved, except for blocks that are kept [early](super::early). So it does not matter when a piece is read.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use ev_engines::mirror::snapshot::Piece;
use rustix::fs::{SeekFrom, seek};

use super::{COPIED_PIECE_BYTES, End, Filling, LOCKED, State, room_left};
use crate::extent::Extent;
use crate::{cache, sharing};

/// After each piece that no write waits for, the thread rests this many times as long as the piece took. Copying takes more of the disk, but it has to end
/// some time.
const REST_TIMES_SHARED: u32 = 9;
const REST_TIMES_COPIED: u32 = 4;
/// The same for both kinds of pieces while the guest writes.
const REST_TIMES_WRITTEN: u32 = 18;
/// Free space is looked at once in this many pieces.
const LOOK_PIECES: u32 = 64;
/// A longer hole is skipped in parts, so that the disk's thread never waits for long.
const HOLE_BYTES_MAX: u64 = 256 << 20;

pub fn run(filling: &Filling, replica: File, shares_blocks: bool) {
    let saved = create(filling).and_then(|copy| {
        let buffer = if shares_blocks { Vec::new() } else { vec![0; length(COPIED_PIECE_BYTES)] };
        save_all(filling, Saver { replica: &replica, copy: &copy, shares_blocks, buffer, unlooked: 0 })
    });
    // Close the replica now. This thread waits until the VM's other disks are saved, which can take hours, and a
    // person's file or device can't be opened again before it is closed here.
    drop(replica);
    filling.end(match saved {
        Ok(()) => End::Saved,
        Err(error) => End::Dropped(format!("this host could not save it ({error}): check free space and the storage")),
    });
    let waits = |state: &mut State| state.end == Some(End::Saved);
    drop(filling.0.changed.wait_while(filling.lock(), waits).expect(LOCKED));
    if matches!(filling.lock().end, Some(End::Dropped(_))) {
        remove(filling);
    }
    filling.lock().is_over = true;
    filling.0.changed.notify_all();
}

/// An empty file takes the place of what an earlier attempt may have left.
fn create(filling: &Filling) -> io::Result<File> {
    let path = &filling.0.path;
    fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))?;
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let copy = File::options().read(true).write(true).create_new(true).open(path)?;
    // A person's file can be longer than the disk, and a device has no length of this kind.
    let size_bytes = filling.lock().pieces.size_bytes();
    copy.set_len(size_bytes)?;
    let file = copy.metadata()?;
    filling.lock().file = Some((file.dev(), file.ino()));
    Ok(copy)
}

/// What cannot be removed goes when the Availability Manager starts next time.
fn remove(filling: &Filling) {
    if filling.is_in_place()
        && let Err(error) = fs::remove_file(&filling.0.path)
    {
        tracing::warn!(path = %filling.0.path.display(), %error, "a snapshot that was dropped cannot be removed");
    }
    if let Some(folder) = filling.0.path.parent() {
        // The last of the VM's disks takes the folder along.
        let _ = fs::remove_dir(folder);
    }
}

fn save_all(filling: &Filling, mut saver: Saver<'_>) -> io::Result<()> {
    let rest_times = if saver.shares_blocks { REST_TIMES_SHARED } else { REST_TIMES_COPIED };
    while let Some(piece) = filling.next_piece() {
        let began = Instant::now();
        if !piece.is_awaited
            && let Some(hole_end) = hole_end(saver.replica, piece.extent)
        {
            // The new file has a hole there too.
            filling.saved(piece, hole_end);
            continue;
        }
        let parts = filling.lock().early.unchanged_parts(piece.extent);
        saver.save(piece.extent, &parts)?;
        filling.saved(piece, piece.extent.end());
        let is_written = std::mem::take(&mut filling.lock().is_written);
        let times = match (piece.is_awaited, is_written) {
            (true, _) => 0,
            (false, true) => REST_TIMES_WRITTEN,
            (false, false) => rest_times,
        };
        let until = Instant::now() + began.elapsed() * times;
        saver.write_early(filling)?;
        while !filling.rest(until.saturating_duration_since(Instant::now())) {
            saver.write_early(filling)?;
        }
    }
    if filling.is_saved() {
        // It was dropped meanwhile.
        return Ok(());
    }
    saver.write_early(filling)?;
    // For whoever looks at the file: its time is that of the snapshot.
    saver.copy.set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(filling.0.mark.unix_ms))?;
    saver.copy.sync_all()
}

/// Where a hole ends that holds the whole piece.
fn hole_end(replica: &File, piece: Extent) -> Option<u64> {
    let data = match seek(replica, SeekFrom::Data(piece.offset)) {
        Ok(data) => data,
        Err(rustix::io::Errno::NXIO) => u64::MAX,
        // Something without holes, such as a device.
        Err(_) => return None,
    };
    (data >= piece.end()).then(|| data.min(piece.offset + HOLE_BYTES_MAX).max(piece.end()))
}

struct Saver<'a> {
    replica: &'a File,
    copy: &'a File,
    shares_blocks: bool,
    buffer: Vec<u8>,
    /// Pieces since free space was looked at.
    unlooked: u32,
}

impl Saver<'_> {
    fn save(&mut self, piece: Extent, parts: &[Extent]) -> io::Result<()> {
        self.look_for_room()?;
        if self.shares_blocks {
            return parts.iter().try_for_each(|part| sharing::copy_part(self.replica, self.copy, *part));
        }
        for part in parts {
            let bytes = &mut self.buffer[..length(part.length)];
            self.replica.read_exact_at(bytes, part.offset)?;
            write_data(self.copy, bytes, part.offset)?;
        }
        // The kernel begins to write it now. Otherwise a flush of the guest's could have to wait for all that was copied.
        cache::forget_clean_part(self.copy, piece);
        Ok(())
    }

    fn write_early(&mut self, filling: &Filling) -> io::Result<()> {
        let blocks = filling.lock().early.take_queue();
        blocks
            .iter()
            .try_for_each(|(offset, bytes)| self.look_for_room().and_then(|()| write_data(self.copy, bytes, *offset)))
    }

    fn look_for_room(&mut self) -> io::Result<()> {
        if self.unlooked > 0 {
            self.unlooked -= 1;
            return Ok(());
        }
        self.unlooked = LOOK_PIECES;
        if room_left(self.copy)? == 0 { Err(io::Error::from_raw_os_error(libc::ENOSPC)) } else { Ok(()) }
    }
}

impl Filling {
    /// `None`: all are saved, or the copy was dropped.
    fn next_piece(&self) -> Option<Piece> {
        let mut state = self.lock();
        let piece = if state.end.is_some() { None } else { state.pieces.next_piece() };
        state.saving = piece.map(|piece| piece.extent);
        piece
    }

    /// Everything from the begin of this piece up to `end` is saved.
    fn saved(&self, piece: Piece, end: u64) {
        let mut state = self.lock();
        let wakes = state.pieces.are_awaited();
        let next = state.pieces.piece_at(end).max(piece.number + 1);
        state.pieces.saved(piece.number..next);
        let saved_end =
            if next == piece.number + 1 { piece.extent.end() } else { next * u64::from(piece.extent.length) };
        state.early.forget(piece.extent.offset, saved_end);
        state.saving = None;
        drop(state);
        if wakes {
            self.wake_writers();
        }
    }

    fn end(&self, end: End) {
        self.lock().end.get_or_insert(end);
        self.0.changed.notify_all();
        self.wake_writers();
    }
}

/// Zeroes stay a hole.
fn write_data(copy: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    if bytes.iter().any(|byte| *byte != 0) { copy.write_all_at(bytes, offset) } else { Ok(()) }
}

pub(super) fn length(bytes: u32) -> usize {
    usize::try_from(bytes).expect("usize holds 32 bits")
}
