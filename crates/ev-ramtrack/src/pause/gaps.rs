//! The runs of zeroes that a direct save leaves out: the queues that a device does not use. `ev-am` fills them in after the pause.

use core::ffi::c_void;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Each virtio device has two. Further arrays of queues are saved whole.
pub(super) const GAPS_MAX: usize = 64;

/// Returns how many bytes QEMU has put into a file so far.
pub(super) type Position = fn(*mut c_void) -> u64;

#[derive(Clone, Copy)]
pub(super) struct Gaps {
    /// For each: how many saved bytes come before it, and how many zeroes it has.
    all: [[u32; 2]; GAPS_MAX],
    count: usize,
}

struct Recording {
    position: Position,
    start: u64,
    gaps: Gaps,
}

/// `None` while QEMU saves for anybody else. Only the main thread takes this lock.
static RECORDING: Mutex<Option<Recording>> = Mutex::new(None);

fn recording() -> MutexGuard<'static, Option<Recording>> {
    RECORDING.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Gaps {
    const NONE: Self = Self { all: [[0; 2]; GAPS_MAX], count: 0 };

    pub(super) fn each_number(&self) -> impl Iterator<Item = u32> {
        self.all[..self.count].as_flattened().iter().copied()
    }
}

/// Allows gaps while `save` writes to `file`.
pub(super) fn allowed<T>(file: *mut c_void, position: Position, save: impl FnOnce() -> T) -> (T, Gaps) {
    *recording() = Some(Recording { position, start: position(file), gaps: Gaps::NONE });
    let outcome = save();
    (outcome, recording().take().map_or(Gaps::NONE, |recording| recording.gaps))
}

/// Whether [`note`] may be called now.
pub(crate) fn has_room() -> bool {
    recording().as_ref().is_some_and(|recording| recording.gaps.count < GAPS_MAX)
}

/// So many zeroes belong behind what is in the file now. `None`: this can't be noted, and the save must fail.
pub(crate) fn note(file: *mut c_void, zeroes: usize) -> Option<()> {
    let mut recording = recording();
    let Recording { position, start, gaps } = recording.as_mut()?;
    let before = u32::try_from(position(file).checked_sub(*start)?).ok()?;
    *gaps.all.get_mut(gaps.count)? = [before, u32::try_from(zeroes).ok()?];
    gaps.count += 1;
    Some(())
}
