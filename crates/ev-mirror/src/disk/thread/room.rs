//! Writes that find no room on the file system of this host's replica. They wait, and are repeated until there is room (ADR 12).
//!
//! ```text
//!            no room                     every 200 ms: the oldest one
//!   write ───────────► waiting ◄──────────────────────────────────────► tried again ───► done, and all others follow
//! ```
//! The engine sees a write that takes long, so order and locks stay as they are. After [`FULL_AFTER`] it is told, and decides whether the guest
//! continues without this replica.
//!
//! Only a flush that reports no room is a failure of the replica: by then the kernel has dropped data that it had taken. File systems reserve
//! their room when data is written, so this happens only if the room under the file system ends, as on a thin volume.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use ev_engines::mirror::room::reserve_bytes;
use ev_engines::mirror::{OpId, ReplicaInput, Room};
use ev_types::report::MissingRoom;

use super::Thread;
use super::engine::{Engine, Told};
use super::local::Stage;

/// How often the oldest write is repeated. An attempt on a full file system can cost some milliseconds.
const RETRY: Duration = Duration::from_millis(200);
/// Writes that wait so long are worth a decision. At Level 3 it must come before a checkpoint fails because the guest can't be paused, which
/// takes a second.
const FULL_AFTER: Duration = Duration::from_millis(400);
/// Only when nothing has waited for so long is the storage no longer full. Otherwise a little room now and then would look like enough.
const CALM: Duration = Duration::from_millis(300);
/// How often free space is looked at, while there is too little.
const LOOK: Duration = Duration::from_secs(1);

/// What waits, and how the storage was found last.
#[derive(Debug, Default)]
pub struct Shortage {
    /// Slots of operations, the oldest first.
    waiting: VecDeque<u32>,
    /// The one that is being repeated.
    tried: Option<u32>,
    tried_at: Option<Instant>,
    /// Since when something has waited, and when something last did.
    since: Option<Instant>,
    last: Option<Instant>,
    room: Room,
    looked_at: Option<Instant>,
    /// What has to be freed until there is enough room.
    missing_bytes: u64,
}

impl Shortage {
    /// Whether something waits for room.
    pub fn is_on(&self) -> bool {
        !self.waiting.is_empty() || self.tried.is_some()
    }

    /// For the report; `None` while there is enough room.
    pub fn missing(&self) -> Option<MissingRoom> {
        let writes_wait = self.room == Room::Full;
        (self.room != Room::Enough).then_some(MissingRoom { bytes: self.missing_bytes, writes_wait })
    }

    /// What the engine is to know at this moment. `is_enough`: free space is again what it should be.
    fn judge(&mut self, now: Instant, is_enough: impl FnOnce() -> bool) -> Room {
        if self.is_on() {
            self.last = Some(now);
            self.since.get_or_insert(now);
        }
        let calm = self.last.is_none_or(|last| now.duration_since(last) >= CALM);
        if calm {
            self.since = None;
        }
        let waits_long = self.since.is_some_and(|since| now.duration_since(since) >= FULL_AFTER);
        self.room = match self.room {
            Room::Enough if !(waits_long && self.is_on()) => Room::Enough,
            Room::Low if !self.is_on() => {
                if is_enough() {
                    Room::Enough
                } else {
                    Room::Low
                }
            }
            Room::Full if calm => Room::Low,
            Room::Enough | Room::Low | Room::Full => Room::Full,
        };
        self.room
    }
}

/// Whether the file system, or a quota, has no room for this.
pub fn is_no_room(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOSPC | libc::EDQUOT))
}

impl Thread {
    /// Whether the operation that failed waits for room now.
    pub fn waits_for_room(&mut self, slot: u32, error: &io::Error) -> bool {
        let was_tried = self.shortage.tried.take_if(|tried| *tried == slot).is_some();
        let Some((_, stage)) = self.locals.get(slot) else { return false };
        let writes = match stage {
            Stage::Write { .. } | Stage::Unsaved { .. } | Stage::Allocate { .. } | Stage::Zeroes { .. } => true,
            Stage::Read { .. } | Stage::Splice { .. } | Stage::Hash { .. } | Stage::Parked { .. } | Stage::Sync => {
                false
            }
        };
        if !writes || !is_no_room(error) || self.engine.local().is_failed() {
            return false;
        }
        if self.ending {
            self.forget_local(slot);
        } else if was_tried {
            self.shortage.waiting.push_front(slot);
        } else {
            tracing::debug!(disk = %self.spec.disk, "a write waits for room");
            self.shortage.waiting.push_back(slot);
        }
        true
    }

    /// An operation went through. If it had waited for room, the others are repeated too.
    pub fn found_room(&mut self, slot: u32) -> io::Result<()> {
        if self.shortage.tried.take_if(|tried| *tried == slot).is_some() {
            for slot in std::mem::take(&mut self.shortage.waiting) {
                self.submit_local(slot)?;
            }
        }
        Ok(())
    }

    /// Repeats what is due, and tells the engine how much room there is. To be called with each tick.
    pub fn look_for_room(&mut self) -> io::Result<()> {
        if self.engine.local().is_failed() {
            for slot in std::mem::take(&mut self.shortage.waiting) {
                self.local_ended(slot, false)?;
            }
        }
        let unlinked = matches!(&self.engine, Engine::Replica(replica) if !replica.is_linked());
        if self.ending || unlinked {
            self.abandon_waiting();
        }
        let due = self.shortage.tried_at.is_none_or(|at| at.elapsed() >= RETRY);
        if due
            && self.shortage.tried.is_none()
            && let Some(slot) = self.shortage.waiting.pop_front()
        {
            (self.shortage.tried, self.shortage.tried_at) = (Some(slot), Some(Instant::now()));
            self.submit_local(slot)?;
        }
        self.tell_room();
        Ok(())
    }

    fn tell_room(&mut self) {
        let before = self.shortage.room;
        if before != Room::Enough && self.shortage.looked_at.is_none_or(|at| at.elapsed() >= LOOK) {
            self.look_at_free_space();
        }
        let missing = self.shortage.missing_bytes;
        let room = self.shortage.judge(Instant::now(), || missing == 0);
        if room != before {
            tracing::warn!(disk = %self.spec.disk, ?room, "the room for this host's replica has changed");
            self.look_at_free_space();
        }
        if self.engine.local().room() != room {
            self.tell(Told::Room(room));
        }
    }

    fn look_at_free_space(&mut self) {
        self.shortage.looked_at = Some(Instant::now());
        match rustix::fs::fstatvfs(self.store.file_that_grows()) {
            Ok(stat) => {
                let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
                self.shortage.missing_bytes = reserve_bytes(bytes(stat.f_blocks)).saturating_sub(bytes(stat.f_bavail));
            }
            Err(error) => {
                tracing::warn!(disk = %self.spec.disk, %error, "the free space for this replica is not known")
            }
        }
    }

    /// Drops what waits and is nobody's any more: the link that it came over is gone, the role changes, or the process ends. It counts as a write that
    /// a killed process had begun. What was decided at Level 3 still has to be written.
    pub fn abandon_waiting(&mut self) {
        for slot in std::mem::take(&mut self.shortage.waiting) {
            let Some((op, _)) = self.locals.get(slot) else { continue };
            if op.is_staged() && !self.ending {
                self.shortage.waiting.push_back(slot);
                continue;
            }
            self.forget_local(slot);
            self.tell_abandoned(op);
        }
    }

    fn tell_abandoned(&mut self, op: OpId) {
        match &mut self.engine {
            Engine::Idle(_) => {}
            Engine::Coordinator(coordinator) => coordinator.abandon(op),
            Engine::Replica(replica) => replica.step(ReplicaInput::Abandoned { op }, &mut self.actions),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is told at each step of 50 ms. `waits` says whether something waits then.
    fn told(
        shortage: &mut Shortage,
        from: Instant,
        steps: std::ops::Range<u32>,
        waits: bool,
        enough: bool,
    ) -> Vec<Room> {
        shortage.waiting = if waits { VecDeque::from([1]) } else { VecDeque::new() };
        let mut seen: Vec<Room> =
            steps.map(|step| shortage.judge(from + Duration::from_millis(50) * step, || enough)).collect();
        seen.dedup();
        seen
    }

    #[test]
    fn a_moment_without_room_is_not_told() {
        let (mut shortage, from) = (Shortage::default(), Instant::now());
        assert_eq!(told(&mut shortage, from, 0..6, true, false), [Room::Enough]);
        assert_eq!(told(&mut shortage, from, 6..20, false, false), [Room::Enough]);
    }

    #[test]
    fn storage_that_was_full_counts_as_low_until_enough_is_free() {
        let (mut shortage, from) = (Shortage::default(), Instant::now());
        assert_eq!(told(&mut shortage, from, 0..20, true, false), [Room::Enough, Room::Full]);
        assert!(shortage.missing().is_some_and(|missing| missing.writes_wait));
        assert_eq!(told(&mut shortage, from, 20..21, false, false), [Room::Full], "one write went through");
        assert_eq!(told(&mut shortage, from, 21..24, true, false), [Room::Full]);
        assert_eq!(told(&mut shortage, from, 24..40, false, false), [Room::Full, Room::Low]);
        assert_eq!(told(&mut shortage, from, 40..42, false, true), [Room::Enough]);
        assert_eq!(shortage.missing(), None);
    }
}
