//! Comparisons of two replicas that both count, and the repairs that a person asks for.
//!
//! Storage can give wrong data without an error. Nothing in the data says which replica is right. So a comparison changes nothing: it names
//! the places that differ. Blocks are read from the storage itself, and a difference is believed when a second reading finds it too.
//!
//! For a repair a person chooses the right replica. Each block that a repair replaces is first saved beside the replica that it lies on
//! ([`LocalIo::Keep`]). A block that can't be saved stays as it is.

use ev_types::report::{Difference, add_differences};

use super::super::super::acknowledge::Leg;
use super::super::super::extent::Extent;
use super::super::super::message::{Action, Durability, LocalIo, OpId, Source, Verified, Write, WriteKind};
use super::super::super::region::RegionSet;
use super::super::Coordinator;
use super::super::op::{Stage, Task};
use super::super::partner::Link;
use super::{Copier, Purpose, bytes_of, joined};

impl Copier {
    /// What a comparison has found so far.
    pub fn compared(&self, complete: bool) -> Verified {
        let right = match self.purpose {
            Purpose::Verify { right } => right,
            Purpose::Copy(_) | Purpose::Homeward(_) => None,
        };
        Verified {
            compared_bytes: self.done_bytes,
            different_bytes: self.different_bytes,
            repaired_bytes: self.moved_bytes,
            differences: self.differences.clone(),
            right,
            complete,
        }
    }

    /// Remembers the first places that differ. Parts are compared side by side, so they come almost in order.
    fn note(&mut self, blocks: &[Extent]) {
        self.different_bytes += bytes_of(blocks);
        let found = joined(blocks).into_iter();
        let found = found.map(|run| Difference { offset: run.offset, bytes: run.length.into() });
        add_differences(&mut self.differences, found);
    }
}

impl Coordinator {
    /// Begins a comparison. One that is under way only gets the new rate, unless it is now to repair, or from the other side: then the walk
    /// begins again.
    pub(in super::super) fn start_verify(
        &mut self,
        right: Option<Source>,
        bytes_per_s: Option<u64>,
        out: &mut Vec<Action>,
    ) {
        let purpose = Purpose::Verify { right };
        if let Some(copier) = self.copier.as_mut().filter(|copier| !copier.is_copy()) {
            if right.is_none() || copier.purpose == purpose {
                copier.bytes_per_s = bytes_per_s;
                return;
            }
            self.abort_copy(out);
        }
        let mut all = RegionSet::empty(self.local.log.geometry().regions());
        all.fill();
        let mut copier = Copier::over(purpose, all, self.now);
        let alike = matches!(self.partner.link, Link::InStep) && !self.was_ahead();
        if self.copier.is_some() || !alike || self.local.failed {
            out.push(Action::Verified(copier.compared(false)));
            return;
        }
        copier.total_bytes = self.local.log.geometry().size_bytes();
        copier.bytes_per_s = bytes_per_s;
        self.copier = Some(copier);
    }

    /// Ends the comparison, if there is one.
    pub(super) fn verify_ends(&mut self, complete: bool, out: &mut Vec<Action>) {
        let Some(copier) = self.copier.take() else { return };
        if copier.moved_bytes > 0 {
            // What was repaired is to be durable soon.
            self.settling.forget_flushes();
            self.settling.wanted = true;
        }
        out.push(Action::Verified(copier.compared(complete)));
    }

    /// Both sides have read a part, and these blocks differ.
    pub(super) fn part_compared(&mut self, op: OpId, mut different: Vec<Extent>, out: &mut Vec<Action>) {
        let Some(copier) = self.copier.as_mut() else { return };
        let Purpose::Verify { right } = copier.purpose else { return };
        let Some(part) = copier.chunks.get_mut(&op) else { return };
        match part.suspected.take() {
            None if !different.is_empty() => {
                part.suspected = Some(different);
                (part.ours, part.theirs) = (None, None);
                self.begin_chunk(op, out);
                return;
            }
            None => {}
            Some(suspected) => different.retain(|block| suspected.contains(block)),
        }
        copier.note(&different);
        match right {
            Some(source) => self.move_blocks(op, &different, source, out),
            None => self.chunk_done(op, out),
        }
    }

    /// Whether a copy is under way that brings a replica back; else what moves is a repair.
    fn is_bringing_back(&self) -> bool {
        self.copier.as_ref().is_some_and(Copier::is_copy)
    }

    /// This host can't read a block that is to go to the partner.
    pub(in super::super) fn copy_out_unreadable(&mut self, op: OpId, out: &mut Vec<Action>) {
        if self.is_bringing_back() { self.copy_source_failed(out) } else { self.not_repaired(op, out) }
    }

    /// The partner can't read a block that is to come here.
    pub(in super::super) fn copy_in_unreadable(&mut self, op: OpId, out: &mut Vec<Action>) {
        if self.is_bringing_back() { self.own_source_failed(out) } else { self.not_repaired(op, out) }
    }

    /// The partner can't take a block now.
    pub(in super::super) fn copy_out_refused(&mut self, op: OpId, out: &mut Vec<Action>) {
        if self.is_bringing_back() { self.partner_failed(out) } else { self.not_repaired(op, out) }
    }

    /// A block has come from the partner: writes it here. In a repair the old one is saved first.
    pub(in super::super) fn copy_in(&mut self, op: OpId, extent: Extent, out: &mut Vec<Action>) {
        let repairs = !self.is_bringing_back();
        let Some(entry) = self.ops.get_mut(&op) else { return };
        entry.local = Leg::Running;
        if repairs && entry.stage != Stage::Kept {
            entry.stage = Stage::Keeping;
            out.push(Action::Local { op, io: LocalIo::Keep { extent } });
            return;
        }
        let write = Write { extent, kind: WriteKind::Data, durability: Durability::AtFlush };
        out.push(Action::Local { op, io: LocalIo::Write(write) });
    }

    /// The old block is saved, or there was no room for it. A repair that was broken off meanwhile writes nothing more.
    pub(in super::super) fn block_kept(&mut self, op: OpId, ok: bool, out: &mut Vec<Action>) {
        let Some(entry) = self.ops.get_mut(&op) else { return };
        let Task::CopyIn { chunk, extent } = entry.task else { return };
        entry.stage = Stage::Kept;
        if ok && self.copier.as_ref().is_some_and(|copier| copier.chunks.contains_key(&chunk)) {
            self.copy_in(op, extent, out);
        } else {
            self.not_repaired(op, out);
        }
    }

    /// A block stays as it is, and so the replicas still differ there.
    fn not_repaired(&mut self, op: OpId, out: &mut Vec<Action>) {
        let Some(Task::CopyOut { chunk, extent } | Task::CopyIn { chunk, extent }) =
            self.ops.get(&op).map(|entry| entry.task)
        else {
            return;
        };
        if let Some(copier) = self.copier.as_mut().filter(|copier| copier.chunks.contains_key(&chunk)) {
            copier.moved_bytes -= u64::from(extent.length);
        }
        self.copied(op, chunk, out);
    }
}
