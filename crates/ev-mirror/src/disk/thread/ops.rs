//! The operations under way, with their data. The data of an operation stays in its place while the kernel works on it.

use std::collections::HashMap;
use std::sync::mpsc::SyncSender;

use ev_engines::mirror::{Message, OpId};

use super::clients::{Reply, Verdict};
use crate::buffer::{BufferPool, IoBuffer};
use crate::pipe::Pipe;

/// An operation of a guest, of the engine, or of the partner.
struct Op {
    data: Option<IoBuffer>,
    /// The pipe with the data of a large read. Other reads use `data`.
    piped: Option<Pipe>,
    /// Its data was read from the other replica.
    is_copied: bool,
    origin: Origin,
    /// The kernel works on its data.
    busy: bool,
    /// Nobody waits for it any more; it goes when it is not busy.
    over: bool,
}

impl Op {
    fn new(origin: Origin, data: Option<IoBuffer>) -> Self {
        Self { data, piped: None, is_copied: false, origin, busy: false, over: false }
    }
}

pub enum Origin {
    Guest {
        client: u32,
        reply: Reply,
        bytes: u32,
    },
    Control(SyncSender<bool>),
    /// The AM wants to know when it is done, and nothing else.
    Sync(SyncSender<bool>),
    /// A flush that later writes wait for. The guest has its answer already, or has not asked for it.
    Barrier,
    Engine,
}

#[derive(Default)]
pub struct Ops {
    all: HashMap<OpId, Op>,
    count: u64,
}

impl Ops {
    /// Its number is above `first`.
    pub fn add(&mut self, first: u64, origin: Origin, data: Option<IoBuffer>) -> OpId {
        self.count += 1;
        let op = OpId(first + self.count);
        self.all.insert(op, Op::new(origin, data));
        op
    }

    /// The engine and the partner number their own operations.
    fn entry(&mut self, op: OpId) -> &mut Op {
        self.all.entry(op).or_insert_with(|| Op::new(Origin::Engine, None))
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn numbers(&self) -> Vec<OpId> {
        self.all.keys().copied().collect()
    }

    pub fn is_of_guest(&self, op: OpId) -> bool {
        matches!(self.all.get(&op), Some(Op { origin: Origin::Guest { .. }, .. }))
    }

    /// Returns who has waited for it until now.
    pub fn replace_origin(&mut self, op: OpId, origin: Origin) -> Option<Origin> {
        Some(std::mem::replace(&mut self.all.get_mut(&op)?.origin, origin))
    }

    pub fn data(&self, op: OpId) -> Option<&IoBuffer> {
        self.all.get(&op)?.data.as_ref()
    }

    pub fn data_mut(&mut self, op: OpId) -> Option<&mut IoBuffer> {
        self.all.get_mut(&op)?.data.as_mut()
    }

    /// The data of a read. If both hosts have read it, the partner's data counts: the partner is asked only after this host.
    pub fn take_read(&mut self, op: OpId) -> Verdict {
        let Some(entry) = self.all.get_mut(&op) else { return Verdict::Failed };
        let piped = entry.piped.take().map(Verdict::Piped);
        entry.data.take().map(Verdict::Data).or(piped).unwrap_or(Verdict::Failed)
    }

    /// All of a read is in this pipe.
    pub fn read_through(&mut self, op: OpId, pipe: Pipe) {
        let entry = self.entry(op);
        (entry.data, entry.piped) = (None, Some(pipe));
    }

    /// The buffer for a read that begins now.
    pub fn read_into(&mut self, op: OpId, buffer: IoBuffer) {
        self.entry(op).data = Some(buffer);
    }

    /// Data that came with a message is the operation's, unless the kernel works on the operation's own.
    pub fn receive(&mut self, op: OpId, buffer: IoBuffer, message: &Message) {
        let entry = self.entry(op);
        if !entry.busy {
            (entry.data, entry.is_copied) = (Some(buffer), !matches!(message, Message::Write { .. }));
        }
    }

    /// Its data, if that was read from the other replica.
    pub fn copied_data(&self, op: OpId) -> Option<&IoBuffer> {
        self.all.get(&op).filter(|entry| entry.is_copied)?.data.as_ref()
    }

    pub fn give_to_kernel(&mut self, op: OpId) {
        self.entry(op).busy = true;
    }

    /// The kernel has done its part.
    pub fn take_from_kernel(&mut self, op: OpId, pool: &mut BufferPool) {
        let Some(entry) = self.all.get_mut(&op) else { return };
        // Of an operation without data and without a guest, such as a flush of the engine's own, nothing is needed any more.
        entry.over |= entry.data.is_none() && matches!(entry.origin, Origin::Engine);
        self.withdraw(op, pool);
    }

    /// The kernel does not have it, and will not get it again.
    pub fn withdraw(&mut self, op: OpId, pool: &mut BufferPool) {
        let Some(entry) = self.all.get_mut(&op) else { return };
        entry.busy = false;
        if entry.over {
            self.forget(op, pool);
        }
    }

    pub fn is_with_kernel(&self, op: OpId) -> bool {
        self.all.get(&op).is_some_and(|entry| entry.busy)
    }

    /// The operation no longer waits for the kernel. The caller must keep the buffer until the kernel is done with it.
    #[must_use]
    pub fn put_aside(&mut self, op: OpId) -> Option<IoBuffer> {
        let entry = self.all.get_mut(&op)?;
        entry.busy = false;
        entry.data.take()
    }

    /// Nobody waits for it any more.
    pub fn forget(&mut self, op: OpId, pool: &mut BufferPool) {
        let Some(entry) = self.all.get_mut(&op) else { return };
        if entry.busy {
            entry.over = true;
        } else if let Some(buffer) = self.all.remove(&op).and_then(|entry| entry.data) {
            pool.give(buffer);
        }
    }

    pub fn stage(&mut self, op: OpId, staged: OpId) {
        if let Some(entry) = self.all.remove(&op) {
            self.all.insert(staged, entry);
        }
    }

    /// On a replica that has lost its link: what was not begun comes again with the next link, but for what is staged.
    pub fn forget_those_of_link(&mut self) {
        self.all.retain(|number, op| op.busy || number.is_staged() || number.is_beside());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_on_which_the_kernel_works_is_neither_replaced_nor_freed() {
        let (mut ops, mut pool, op) = (Ops::default(), BufferPool::default(), OpId(1));
        ops.receive(op, IoBuffer::new(512), &Message::ReadData { op });
        ops.give_to_kernel(op);
        ops.receive(op, IoBuffer::new(4096), &Message::ReadData { op });
        ops.forget(op, &mut pool);
        ops.forget_those_of_link();
        assert_eq!(ops.data(op).map(IoBuffer::len), Some(512));
        ops.take_from_kernel(op, &mut pool);
        assert!(ops.is_empty());
    }
}
