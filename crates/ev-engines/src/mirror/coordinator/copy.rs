//! The copy: compares by hash what may differ, moves what does, while the guest goes on.
//!
//! A region that is copied stays in the out-of-sync map until both replicas have flushed since. Before it leaves, its
//! bit in the write-intent log must be durable, because the guest writes it meanwhile: so that bit is set first, for a batch of
//! regions at a time.
//!
//! Each part of a region that is compared holds its range, so that the guest's writes and the copy come to both
//! replicas in one order.
//!
//! `compare` uses the same walk for replicas that both count.

mod compare;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ev_types::ids::Generation;
use ev_types::report::{CopyProgress, Difference};
use ev_types::time::Instant;

use super::super::acknowledge::Leg;
use super::super::extent::Extent;
use super::super::lock::Turn;
use super::super::message::{Action, BlockHash, CopyKind, LocalIo, Message, OpId, ReadFrom, Source, Trouble};
use super::super::region::RegionSet;
use super::Coordinator;
use super::op::{Op, Stage, Task};
use super::partner::Link;

/// Parts that are compared at once: enough to keep both disks and the link busy.
const CHUNKS_MAX: usize = 6;
/// Longest part that is compared at once; a guest's write to it waits so long.
const CHUNK_BYTES_MAX: u32 = 256 << 10;
/// Regions whose write-intent bits are set by one commit.
const BATCH_REGIONS: usize = 64;
/// Copied regions after which both replicas are flushed, so that an interrupted copy goes on from there.
const FLUSH_REGIONS: usize = 64;
/// A walk with a limited rate catches up on so much lost time: an idle disk's thread looks only now and then.
const CATCH_UP: Duration = Duration::from_millis(100);

/// What the walk over the disk is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Copy(CopyKind),
    /// This host's own replica is brought back from the partner's.
    Homeward(CopyKind),
    /// Both replicas count and are compared. Where they differ, the blocks of `right` replace those of the other one; without it nothing
    /// is changed.
    Verify {
        right: Option<Source>,
    },
}

#[derive(Debug)]
struct Chunk {
    region: u64,
    extent: Extent,
    ours: Option<Vec<BlockHash>>,
    theirs: Option<Vec<BlockHash>>,
    /// Of a comparison: the blocks that differed when they were read first. They are read again before anything is believed.
    suspected: Option<Vec<Extent>>,
    /// Parts on their way to the partner, or from it.
    children: usize,
}

#[derive(Debug)]
pub(super) struct Copier {
    purpose: Purpose,
    /// What to walk over.
    todo: RegionSet,
    next_region: u64,
    /// Regions whose write-intent bits are set or being set.
    batch: VecDeque<u64>,
    /// The region that is being cut into parts, and from where on.
    cutting: Option<(u64, u64)>,
    chunks: BTreeMap<OpId, Chunk>,
    /// Parts not compared yet, by region.
    parts_left: BTreeMap<u64, usize>,
    /// Copied regions that were not flushed since, with the epoch in which that was.
    copied: VecDeque<(u64, u64)>,
    /// The partner is told that the copy has ended.
    ending: Option<(OpId, Generation)>,
    /// The partner has confirmed the end.
    ended: bool,
    total_bytes: u64,
    done_bytes: u64,
    moved_bytes: u64,
    different_bytes: u64,
    differences: Vec<Difference>,
    began: Instant,
    /// Not before then is the next part begun.
    next_at: Instant,
    /// A rate of its own, below that of copies.
    bytes_per_s: Option<u64>,
}

impl Copier {
    pub fn new(kind: CopyKind, todo: &RegionSet, now: Instant) -> Self {
        Self::over(Purpose::Copy(kind), todo.clone(), now)
    }

    pub fn homeward(kind: CopyKind, todo: &RegionSet, now: Instant) -> Self {
        Self::over(Purpose::Homeward(kind), todo.clone(), now)
    }

    fn over(purpose: Purpose, todo: RegionSet, now: Instant) -> Self {
        Self {
            purpose,
            todo,
            next_region: 0,
            batch: VecDeque::new(),
            cutting: None,
            chunks: BTreeMap::new(),
            parts_left: BTreeMap::new(),
            copied: VecDeque::new(),
            ending: None,
            ended: false,
            total_bytes: 0,
            done_bytes: 0,
            moved_bytes: 0,
            different_bytes: 0,
            differences: Vec::new(),
            began: now,
            next_at: now,
            bytes_per_s: None,
        }
    }

    pub fn progress(&self, now: Instant) -> CopyProgress {
        let elapsed = now.since(self.began).as_millis();
        let left_bytes = u128::from(self.total_bytes.saturating_sub(self.done_bytes));
        let left_ms = (left_bytes * elapsed).checked_div(u128::from(self.done_bytes));
        CopyProgress {
            full: matches!(self.purpose, Purpose::Copy(CopyKind::Full) | Purpose::Homeward(CopyKind::Full)),
            total_bytes: self.total_bytes,
            done_bytes: self.done_bytes,
            moved_bytes: self.moved_bytes,
            left_s: left_ms.and_then(|ms| u64::try_from(ms.div_ceil(1000)).ok()),
        }
    }

    /// Whether data is moved to bring a replica back.
    pub fn is_copy(&self) -> bool {
        matches!(self.purpose, Purpose::Copy(_) | Purpose::Homeward(_))
    }

    /// Whether blocks of one replica replace those of the other one, and both count.
    pub fn is_repair(&self) -> bool {
        matches!(self.purpose, Purpose::Verify { right: Some(_) })
    }

    fn is_homeward(&self) -> bool {
        matches!(self.purpose, Purpose::Homeward(_))
    }
}

impl Coordinator {
    /// Begins what the limits allow; flushes, and ends the copy, when it is time.
    pub(super) fn advance_copy(&mut self, out: &mut Vec<Action>) {
        let Some(copier) = self.copier.as_mut() else { return };
        if copier.total_bytes == 0 {
            let geometry = self.local.log.geometry();
            copier.total_bytes = copier.todo.iter().map(|region| u64::from(geometry.extent_of(region).length)).sum();
        }
        if copier.ending.is_some() {
            self.advance_end(out);
            return;
        }
        while self.begin_next_chunk(out) {}
        let Some(copier) = self.copier.as_ref() else { return };
        let walked = copier.cutting.is_none()
            && copier.batch.is_empty()
            && copier.chunks.is_empty()
            && copier.todo.next_from(copier.next_region).is_none();
        let copied = copier.copied.len();
        if !copier.is_copy() {
            if walked {
                self.verify_ends(true, out);
            }
        } else if walked && copied == 0 && copier.is_homeward() {
            self.last_copy = Some(CopyProgress { left_s: Some(0), ..copier.progress(self.now) });
            self.copier = None;
            self.own_copy_ends();
        } else if walked && copied == 0 {
            self.end_copy(out);
        } else if (walked || copied >= FLUSH_REGIONS) && self.settling.op.is_none() {
            self.settling.wanted = true;
        }
    }

    /// Whether one more part was begun.
    fn begin_next_chunk(&mut self, out: &mut Vec<Action>) -> bool {
        let Some(copier) = self.copier.as_mut() else { return false };
        if copier.chunks.len() >= CHUNKS_MAX || self.now < copier.next_at {
            return false;
        }
        let rate = [self.settings.copy_bytes_per_s, copier.bytes_per_s].into_iter().flatten().min();
        let Some((region, from)) = copier.cutting.take().or_else(|| self.next_region()) else { return false };
        let geometry = self.local.log.geometry();
        let whole = geometry.extent_of(region);
        let block = geometry.block_bytes();
        let longest = (CHUNK_BYTES_MAX / block).max(1) * block;
        let length = u32::try_from(whole.end() - from).expect("at most a region").min(longest);
        let extent = Extent { offset: from, length };
        let op = self.own_op();
        let pause = rate.map_or(Duration::ZERO, |rate| {
            Duration::from_nanos(u64::from(length).saturating_mul(1_000_000_000) / rate.max(1))
        });
        let now = self.now;
        let Some(copier) = self.copier.as_mut() else { return false };
        if extent.end() < whole.end() {
            copier.cutting = Some((region, extent.end()));
        }
        *copier.parts_left.entry(region).or_default() += 1;
        copier.next_at = copier.next_at.max(now.before(CATCH_UP)).after(pause);
        copier.chunks.insert(op, Chunk { region, extent, ours: None, theirs: None, suspected: None, children: 0 });
        self.ops.insert(op, Op::new(Task::Chunk, Stage::Queued));
        if self.locks.enter(op, extent) == Turn::Now {
            self.begin_chunk(op, out);
        }
        true
    }

    /// The next region whose write-intent bit is durable. Asks for a batch of them when there is none.
    fn next_region(&mut self) -> Option<(u64, u64)> {
        let copier = self.copier.as_mut()?;
        if copier.batch.is_empty() {
            while copier.batch.len() < BATCH_REGIONS {
                let Some(region) = copier.todo.next_from(copier.next_region) else { break };
                copier.next_region = region + 1;
                copier.batch.push_back(region);
                if copier.is_copy() {
                    self.local.log.set_intent(region);
                    // It must not leave the write-intent log until it is copied.
                    self.settling.hold(region);
                }
            }
            self.local.log.want_commit();
        }
        let region = *copier.batch.front()?;
        if copier.is_copy() && !self.local.log.intent_is_sure(region) {
            return None;
        }
        copier.batch.pop_front();
        Some((region, self.local.log.geometry().extent_of(region).offset))
    }

    /// The range is free: compare.
    pub(super) fn begin_chunk(&mut self, op: OpId, out: &mut Vec<Action>) {
        let Some(copier) = self.copier.as_ref() else { return };
        let Some(extent) = copier.chunks.get(&op).map(|chunk| chunk.extent) else { return };
        let from = if copier.is_copy() { ReadFrom::Cache } else { ReadFrom::Storage };
        if let Some(entry) = self.ops.get_mut(&op) {
            entry.stage = Stage::Started;
            entry.local = Leg::Running;
            entry.partner = Leg::Running;
        }
        out.push(Action::Send(Message::HashRequest { op, extent, from }));
        out.push(Action::Local { op, io: LocalIo::Hash { extent, from } });
    }

    pub(super) fn local_hashes(&mut self, op: OpId, hashes: Option<Vec<BlockHash>>, out: &mut Vec<Action>) {
        if let Some(entry) = self.ops.get_mut(&op) {
            entry.local = Leg::Done;
        }
        let Some(copier) = self.copier.as_mut() else { return };
        // On the way home, what can't be read here is written; that mends it, or shows that it can't be. For a comparison a block that
        // can't be read is one that differs.
        let must_be_read = matches!(copier.purpose, Purpose::Copy(_));
        let hashes = if must_be_read { hashes } else { Some(hashes.unwrap_or_default()) };
        let Some(chunk) = copier.chunks.get_mut(&op) else { return };
        chunk.ours = hashes;
        if chunk.ours.is_none() {
            self.copy_source_failed(out);
        } else {
            self.compare(op, out);
        }
    }

    pub(super) fn partner_hashes(&mut self, op: OpId, hashes: Vec<BlockHash>, out: &mut Vec<Action>) {
        let Some(chunk) = self.copier.as_mut().and_then(|copier| copier.chunks.get_mut(&op)) else { return };
        if let Some(entry) = self.ops.get_mut(&op) {
            entry.partner = Leg::Done;
        }
        chunk.theirs = Some(hashes);
        self.compare(op, out);
    }

    /// Both sides' hashes are there: what differs is moved.
    fn compare(&mut self, op: OpId, out: &mut Vec<Action>) {
        let block = self.local.log.geometry().block_bytes();
        let Some(copier) = self.copier.as_mut() else { return };
        let Some(chunk) = copier.chunks.get(&op) else { return };
        let (Some(ours), Some(theirs)) = (&chunk.ours, &chunk.theirs) else { return };
        let homeward = copier.is_homeward();
        let blocks = chunk.extent.length.div_ceil(block);
        let different = differing(chunk.extent, block, ours, theirs);
        if !copier.is_copy() {
            self.part_compared(op, different, out);
            return;
        }
        if homeward && u32::try_from(theirs.len()) != Ok(blocks) {
            self.own_source_failed(out);
            return;
        }
        self.move_blocks(op, &different, if homeward { Source::Partner } else { Source::Local }, out);
    }

    /// Brings these blocks of a part from `source` to the other side.
    fn move_blocks(&mut self, op: OpId, blocks: &[Extent], source: Source, out: &mut Vec<Action>) {
        let Some(copier) = self.copier.as_mut() else { return };
        if blocks.is_empty() {
            self.chunk_done(op, out);
            return;
        }
        copier.moved_bytes += bytes_of(blocks);
        for extent in joined(blocks) {
            let child = self.own_op();
            if source == Source::Partner {
                let mut entry = Op::new(Task::CopyIn { chunk: op, extent }, Stage::Started);
                entry.partner = Leg::Running;
                self.ops.insert(child, entry);
                out.push(Action::Send(Message::Read { op: child, extent }));
            } else {
                let mut entry = Op::new(Task::CopyOut { chunk: op, extent }, Stage::Started);
                entry.local = Leg::Running;
                self.ops.insert(child, entry);
                out.push(Action::Local { op: child, io: LocalIo::Read { extent } });
            }
            if let Some(chunk) = self.copier.as_mut().and_then(|copier| copier.chunks.get_mut(&op)) {
                chunk.children += 1;
            }
        }
    }

    /// The data is there: send it.
    pub(super) fn copy_out(&mut self, op: OpId, chunk: OpId, extent: Extent, out: &mut Vec<Action>) {
        if !self.copier.as_ref().is_some_and(|copier| copier.chunks.contains_key(&chunk)) {
            return;
        }
        if let Some(entry) = self.ops.get_mut(&op) {
            entry.partner = Leg::Running;
        }
        out.push(Action::Send(Message::CopyData { op, extent }));
    }

    /// A part has been written where it differed.
    pub(super) fn copied(&mut self, op: OpId, chunk: OpId, out: &mut Vec<Action>) {
        self.ops.remove(&op);
        out.push(Action::Forget { op });
        let Some(entry) = self.copier.as_mut().and_then(|copier| copier.chunks.get_mut(&chunk)) else {
            // The walk was broken off. The range is free when the last part is answered.
            if !self.ops.values().any(|op| op.task.chunk() == Some(chunk)) {
                self.finish_own(chunk, out);
            }
            return;
        };
        entry.children -= 1;
        if entry.children == 0 {
            self.chunk_done(chunk, out);
        }
    }

    fn chunk_done(&mut self, op: OpId, out: &mut Vec<Action>) {
        let Some(copier) = self.copier.as_mut() else { return };
        let Some(chunk) = copier.chunks.remove(&op) else { return };
        copier.done_bytes += u64::from(chunk.extent.length);
        let cutting = copier.cutting.is_some_and(|(region, _)| region == chunk.region);
        let left = copier.parts_left.entry(chunk.region).or_default();
        *left -= 1;
        if *left == 0 && !cutting {
            copier.parts_left.remove(&chunk.region);
            if copier.is_copy() {
                self.settling.let_go(chunk.region);
                copier.copied.push_back((chunk.region, self.settling.epoch()));
            }
        }
        self.finish_own(op, out);
    }

    /// Both replicas were flushed: regions copied before that leave the out-of-sync map.
    pub(super) fn copies_settled(&mut self) {
        let Some(copier) = self.copier.as_mut() else { return };
        while let Some((region, epoch)) = copier.copied.front().copied() {
            if !self.settling.is_covered(epoch) {
                break;
            }
            copier.copied.pop_front();
            self.local.log.clear_out_of_sync(region);
            // Its write-intent bit was set for the copy; it stays only if the guest has written the region since.
            self.settling.leave_log(region, &mut self.local.log);
        }
        self.local.log.want_commit();
    }

    /// All is copied and flushed on both sides: the partner is to say so in its superblock.
    fn end_copy(&mut self, out: &mut Vec<Action>) {
        let op = self.own_op();
        let current = self.local.history().current;
        self.control(op);
        if let Some(copier) = self.copier.as_mut() {
            copier.ending = Some((op, current));
        }
        out.push(Action::Send(Message::CopyEnd { op, current }));
    }

    /// The partner's superblock says good.
    pub(super) fn copy_ended(&mut self, op: OpId) {
        let Some(copier) = self.copier.as_mut() else { return };
        let Some((_, current)) = copier.ending.filter(|(asked, _)| *asked == op) else { return };
        copier.ended = true;
        self.partner_holds(current);
    }

    /// Our own superblock says that the partner holds the same: it is in step.
    fn advance_end(&mut self, out: &mut Vec<Action>) {
        let Some(copier) = self.copier.as_ref() else { return };
        if !copier.ended || !self.local.is_stored() {
            return;
        }
        if !self.local.history().is_shared() {
            // A record came meanwhile that began a new history here: the partner is to have that one.
            self.end_copy(out);
            if let Some(copier) = self.copier.as_mut() {
                copier.ended = false;
            }
            return;
        }
        self.last_copy = Some(CopyProgress { left_s: Some(0), ..copier.progress(self.now) });
        self.copier = None;
        self.partner.link = Link::InStep;
    }

    /// This host's replica can't be read where it has to be copied from.
    pub(super) fn copy_source_failed(&mut self, out: &mut Vec<Action>) {
        let copying = self.copier.as_ref().is_some_and(Copier::is_copy);
        self.abort_copy(out);
        if copying {
            self.partner.link = Link::Stalled { since: self.now };
            self.local.log.intent_is_out_of_sync();
        }
        if !std::mem::replace(&mut self.told.source_unreadable, true) {
            out.push(Action::Trouble(Trouble::CopySourceUnreadable));
        }
    }

    /// The link or a replica is lost: forgets the walk; the out-of-sync map says where to begin again.
    pub(super) fn abort_copy(&mut self, out: &mut Vec<Action>) {
        let comparing = self.copier.as_ref().is_none_or(|copier| !copier.is_copy());
        if let Some(copier) = self.copier.take_if(|copier| copier.is_copy()) {
            self.last_copy = Some(CopyProgress { left_s: None, ..copier.progress(self.now) });
            let held = copier.batch.iter().chain(copier.parts_left.keys()).copied();
            let cut = copier.cutting.map(|(region, _)| region).filter(|r| !copier.parts_left.contains_key(r));
            for region in held.chain(cut) {
                self.settling.let_go(region);
            }
        }
        self.verify_ends(false, out);
        self.abandon_parts(comparing, out);
    }

    /// Ends the operations of a walk that was broken off, but for those whose data is still on its way into a replica. Data that was sent
    /// over a link that is still up, or given to this host's storage, can arrive later than data that is written next. So while the guest's
    /// writes go to that replica, such a part keeps its range until it is answered.
    fn abandon_parts(&mut self, comparing: bool, out: &mut Vec<Action>) {
        let in_step = matches!(self.partner.link, Link::InStep);
        let written_here = comparing && !self.local.failed;
        let mut held = BTreeSet::new();
        let mut over = Vec::new();
        for (op, entry) in &self.ops {
            match entry.task {
                Task::CopyOut { chunk, .. } if in_step && entry.partner == Leg::Running => {
                    held.insert(chunk);
                }
                Task::CopyIn { chunk, .. } if entry.is_running_locally() => {
                    held.extend(written_here.then_some(chunk));
                }
                task if task.is_copy() => over.push(*op),
                _ => {}
            }
        }
        for op in over.into_iter().filter(|op| !held.contains(op)) {
            self.finish_own(op, out);
        }
    }
}

/// The blocks whose hashes differ. A block without a hash can't be read, or does not exist: it differs too.
fn differing(extent: Extent, block: u32, ours: &[BlockHash], theirs: &[BlockHash]) -> Vec<Extent> {
    let mut blocks = Vec::new();
    let (mut offset, mut index) = (extent.offset, 0);
    while offset < extent.end() {
        let left = u32::try_from(extent.end() - offset).expect("within the extent");
        let length = left.min(block);
        if ours.get(index).is_none_or(|hash| theirs.get(index) != Some(hash)) {
            blocks.push(Extent { offset, length });
        }
        offset += u64::from(length);
        index += 1;
    }
    blocks
}

fn bytes_of(blocks: &[Extent]) -> u64 {
    blocks.iter().map(|block| u64::from(block.length)).sum()
}

/// Joins neighbours, so that they are moved together.
fn joined(blocks: &[Extent]) -> Vec<Extent> {
    let mut runs: Vec<Extent> = Vec::new();
    for block in blocks {
        match runs.last_mut() {
            Some(last) if last.end() == block.offset => last.length += block.length,
            Some(_) | None => runs.push(*block),
        }
    }
    runs
}
