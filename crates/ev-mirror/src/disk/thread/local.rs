//! The engine's operations on this host's replica, carried out on the ring.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ev_engines::mirror::{Durability, Extent, LocalIo, Message, OpId, ReadFrom, Write, WriteKind};

use super::Thread;
use super::engine::{Engine, Told};
use super::ring::Tag;
use super::slots::Slots;
use crate::buffer::IoBuffer;
use crate::link::codec::HASH_BLOCK_BYTES;
use crate::pipe::Pipe;
use crate::trim::Trim;

/// Zeroes are written in parts of this size where the file system can't make them itself. One request can be 4 GiB long.
const ZEROES_BYTES_MAX: u32 = 1 << 20;

/// The operations under way, by their slots.
pub struct Locals {
    slots: Slots<Local>,
    /// How many of them are flushes.
    flushes: usize,
    /// For the handle: the replica has failed, and its storage has not answered everything yet.
    unanswered: Arc<AtomicBool>,
}

impl Locals {
    pub fn new(unanswered: Arc<AtomicBool>) -> Self {
        Self { slots: Slots::default(), flushes: 0, unanswered }
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub fn have_flush(&self) -> bool {
        self.flushes > 0
    }

    pub fn get(&self, slot: u32) -> Option<(OpId, Stage)> {
        self.slots.get(slot).map(|local| (local.op, local.stage))
    }
}

/// One operation under way.
struct Local {
    op: OpId,
    stage: Stage,
    /// Bytes that are read or written already.
    done: usize,
    /// For hashes and zeroes, which need no buffer of the operation's. The kernel still writes to that of a read that was put aside.
    scratch: Option<IoBuffer>,
    /// For [`Stage::Splice`].
    pipe: Option<Pipe>,
    /// The storage hung for too long: nobody waits for it any more.
    aside: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum Stage {
    Read {
        offset: u64,
    },
    /// A large read of the guest.
    Splice {
        extent: Extent,
    },
    Hash {
        extent: Extent,
        from: ReadFrom,
    },
    Write {
        offset: u64,
        durability: Durability,
    },
    /// The write waits until snapshots have saved the blocks that it replaces.
    Parked {
        write: Write,
    },
    /// The old content, which must be saved before this write, found no room.
    Unsaved {
        write: Write,
    },
    Allocate {
        write: Write,
    },
    Zeroes {
        write: Write,
    },
    Sync,
}

impl Stage {
    /// How a write begins.
    pub fn of(write: Write) -> Self {
        match write.kind {
            WriteKind::Data => Self::Write { offset: write.extent.offset, durability: write.durability },
            WriteKind::Zeroes | WriteKind::ZeroesAllocated | WriteKind::Trim => Self::Allocate { write },
        }
    }

    /// Whether what was written has to be durable before the answer. The flush is an operation of its own: if writing and flushing were one, no
    /// room for this write would look like a loss of earlier ones.
    fn is_to_be_flushed(self) -> bool {
        let durability = match self {
            Self::Write { durability, .. } => durability,
            Self::Zeroes { write } | Self::Allocate { write } => write.durability,
            Self::Read { .. }
            | Self::Splice { .. }
            | Self::Hash { .. }
            | Self::Parked { .. }
            | Self::Unsaved { .. }
            | Self::Sync => Durability::AtFlush,
        };
        durability == Durability::BeforeReply
    }
}

impl Thread {
    pub fn start_local(&mut self, op: OpId, io: LocalIo) -> io::Result<()> {
        let (mut scratch, mut pipe) = (None, None);
        let stage = match io {
            LocalIo::Read { extent } => {
                // On a replica, epochs are applied beside the reads of the QEMU that waits.
                if self.ops.is_of_guest(op) && !op.is_beside() {
                    pipe = self.pipes.take(extent);
                }
                if pipe.is_some() { Stage::Splice { extent } } else { self.read_stage(op, extent) }
            }
            LocalIo::Hash { extent, from } => {
                scratch = Some(self.pool.take(length(extent.length)));
                Stage::Hash { extent, from }
            }
            LocalIo::Keep { extent } => {
                self.keep_replaced(op, extent);
                return Ok(());
            }
            LocalIo::Write(write) => self.first_stage(self.hole_for_copied_zeroes(op, write)),
            LocalIo::Flush => Stage::Sync,
        };
        self.ops.give_to_kernel(op);
        let slot = self.locals.slots.insert(Local { op, stage, done: 0, scratch, pipe, aside: false });
        if let Stage::Parked { .. } = stage {
            self.park(slot);
            return Ok(());
        }
        if let Stage::Write { offset, durability: Durability::AtFlush } = stage
            && !self.shortage.is_on()
            && let Some(data) = self.ops.data(op)
            && !self.is_storage_busy()
            && self.inline.takes(offset, data)
        {
            self.inline.push(slot);
            return Ok(());
        }
        self.submit_local(slot)
    }

    fn read_stage(&mut self, op: OpId, extent: Extent) -> Stage {
        self.ops.read_into(op, self.pool.take(length(extent.length)));
        Stage::Read { offset: extent.offset }
    }

    /// Begins another stage, such as that of a write that was parked.
    pub fn submit_as(&mut self, slot: u32, stage: Stage) -> io::Result<()> {
        if let Some(local) = self.locals.slots.get_mut(slot) {
            local.stage = stage;
        }
        self.submit_local(slot)
    }

    /// Drops a write that the kernel does not have.
    pub fn forget_local(&mut self, slot: u32) {
        if let Some(local) = self.locals.slots.remove(slot) {
            self.ops.withdraw(local.op, &mut self.pool);
        }
    }

    pub fn submit_local(&mut self, slot: u32) -> io::Result<()> {
        let Some(local) = self.locals.slots.get_mut(slot) else { return Ok(()) };
        let file = self.store.replica();
        let tag = Tag::Local(slot);
        let done = u64::try_from(local.done).expect("at most a request");
        match local.stage {
            // The disk's thread begins this write when it next checks the waiting writes.
            Stage::Parked { .. } => Ok(()),
            Stage::Sync => {
                self.locals.flushes += 1;
                self.ring.sync(file, tag)
            }
            Stage::Allocate { write } => {
                let mode = match write.kind {
                    WriteKind::ZeroesAllocated => libc::FALLOC_FL_ZERO_RANGE,
                    WriteKind::Data | WriteKind::Zeroes | WriteKind::Trim => libc::FALLOC_FL_PUNCH_HOLE,
                } | libc::FALLOC_FL_KEEP_SIZE;
                self.ring.allocate(file, mode, write.extent.offset, u64::from(write.extent.length), tag)
            }
            Stage::Hash { extent, from } => {
                let file = if from == ReadFrom::Storage { self.store.storage(extent) } else { file };
                let buffer = local.scratch.as_mut().expect("a hash has its own buffer");
                self.ring.read(file, &mut buffer.data_mut()[local.done..], extent.offset + done, tag)
            }
            Stage::Zeroes { write } => {
                let buffer = local.scratch.as_ref().expect("zeroes have their own buffer");
                let part = buffer.len().min(length(write.extent.length) - local.done);
                self.ring.write(file, &buffer.data()[..part], write.extent.offset + done, tag)
            }
            Stage::Read { offset } => {
                let buffer = self.ops.data_mut(local.op).expect("kept while it is read");
                self.ring.read(file, &mut buffer.data_mut()[local.done..], offset + done, tag)
            }
            Stage::Splice { extent } => {
                let pipe = local.pipe.as_ref().expect("a splice has its pipe");
                self.ring.splice(file, Some(extent.offset), pipe.inlet(), extent.length, tag)
            }
            Stage::Write { offset, .. } => {
                let buffer = self.ops.data(local.op).expect("kept while it is written");
                self.ring.write(file, &buffer.data()[local.done..], offset + done, tag)
            }
            Stage::Unsaved { write } => match self.store.save_before_write(write.extent) {
                Ok(()) => {
                    local.stage = Stage::of(write);
                    self.submit_local(slot)
                }
                Err(no_room) => self.local_failed(slot, &no_room),
            },
        }
    }

    pub fn local_completed(&mut self, slot: u32, result: io::Result<u32>) -> io::Result<()> {
        if self.locals.slots.get_mut(slot).is_some_and(|local| local.aside) {
            self.locals.slots.remove(slot);
            return Ok(());
        }
        let count = match result {
            Ok(count) => {
                self.found_room(slot)?;
                length(count)
            }
            Err(error) => return self.local_failed(slot, &error),
        };
        let Some(local) = self.locals.slots.get_mut(slot) else { return Ok(()) };
        let op = local.op;
        let total = match local.stage {
            Stage::Sync => return self.local_ended(slot, true),
            Stage::Splice { extent } => return self.spliced(slot, extent, count),
            Stage::Allocate { .. } if local.stage.is_to_be_flushed() => {
                local.stage = Stage::Sync;
                return self.submit_local(slot);
            }
            Stage::Allocate { .. } => return self.local_ended(slot, true),
            Stage::Hash { .. } => local.scratch.as_ref().map_or(0, IoBuffer::len),
            Stage::Zeroes { write } => length(write.extent.length),
            Stage::Read { .. } | Stage::Write { .. } | Stage::Parked { .. } | Stage::Unsaved { .. } => {
                self.ops.data(op).map_or(0, IoBuffer::len)
            }
        };
        let Some(local) = self.locals.slots.get_mut(slot) else { return Ok(()) };
        local.done += count;
        if local.done < total && count > 0 {
            return self.submit_local(slot);
        }
        let complete = local.done >= total;
        if complete && local.stage.is_to_be_flushed() {
            local.stage = Stage::Sync;
            return self.submit_local(slot);
        }
        if !complete && matches!(local.stage, Stage::Read { .. } | Stage::Hash { .. }) {
            // It is no single bad block: the next write behind it would turn all that is lost into zeroes.
            tracing::error!(disk = %self.spec.disk, stage = ?local.stage, "the file of this host's replica has become shorter");
            self.tell(Told::LocalLost);
        }
        self.local_ended(slot, complete)
    }

    /// The rest of a short splice is not asked for: if the pipe is full, that would wait for ever. An ordinary read tells why it was short.
    fn spliced(&mut self, slot: u32, extent: Extent, count: usize) -> io::Result<()> {
        let Some(local) = self.locals.slots.get_mut(slot) else { return Ok(()) };
        let op = local.op;
        if let Some(mut pipe) = local.pipe.take().filter(|_| count == length(extent.length)) {
            pipe.filled(extent.length);
            self.ops.read_through(op, pipe);
            return self.local_ended(slot, true);
        }
        let stage = self.read_stage(op, extent);
        self.submit_as(slot, stage)
    }

    fn local_failed(&mut self, slot: u32, error: &io::Error) -> io::Result<()> {
        if self.waits_for_room(slot, error) {
            return Ok(());
        }
        let Some(local) = self.locals.slots.get_mut(slot) else { return Ok(()) };
        let unsupported = matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EINVAL | libc::ENOSYS));
        match local.stage {
            // A file system or device without holes: write the zeroes.
            Stage::Allocate { write } if unsupported => {
                if write.kind == WriteKind::Trim {
                    // A drive can name a command and refuse it all the same.
                    self.store.trim = Trim::Writes;
                }
                local.stage = Stage::Zeroes { write };
                local.scratch = Some(IoBuffer::new(length(write.extent.length.min(ZEROES_BYTES_MAX))));
                self.submit_local(slot)
            }
            Stage::Splice { extent } if unsupported => {
                self.pipes.refuse();
                self.spliced(slot, extent, 0)
            }
            // A device whose blocks are longer than those of the disk.
            Stage::Hash { extent, from: ReadFrom::Storage } if unsupported => {
                local.stage = Stage::Hash { extent, from: ReadFrom::Cache };
                local.done = 0;
                self.store.forget_cached(extent);
                self.submit_local(slot)
            }
            Stage::Allocate { .. }
            | Stage::Zeroes { .. }
            | Stage::Sync
            | Stage::Read { .. }
            | Stage::Splice { .. }
            | Stage::Hash { .. }
            | Stage::Parked { .. }
            | Stage::Unsaved { .. }
            | Stage::Write { .. } => {
                tracing::warn!(disk = %self.spec.disk, %error, stage = ?local.stage, "this host's replica gave an error");
                self.local_ended(slot, false)
            }
        }
    }

    pub fn local_ended(&mut self, slot: u32, ok: bool) -> io::Result<()> {
        let Some(local) = self.locals.slots.remove(slot) else { return Ok(()) };
        self.locals.flushes -= usize::from(matches!(local.stage, Stage::Sync));
        let op = local.op;
        self.ops.take_from_kernel(op, &mut self.pool);
        let hashes = match (local.stage, &local.scratch) {
            (Stage::Hash { .. }, Some(buffer)) => Some(ok.then(|| hashes_of(buffer))),
            _ => None,
        };
        if let Some(buffer) = local.scratch {
            self.pool.give(buffer);
        }
        match hashes {
            Some(hashes) => self.tell(Told::LocalHashes { op, hashes }),
            None if op.is_beside() => self.read_beside(op, ok),
            None => self.tell(Told::LocalDone { op, ok }),
        }
        Ok(())
    }

    /// The partner is asked for what this host's storage has not read in time. The kernel may still write to the old buffer.
    pub fn put_hanging_read_aside(&mut self, message: &Message) {
        let Message::Read { op, .. } = message else { return };
        if !self.ops.is_with_kernel(*op) {
            return;
        }
        let data = self.ops.put_aside(*op);
        let numbers = self.locals.slots.numbers();
        let slot =
            numbers.into_iter().find(|slot| self.locals.slots.get_mut(*slot).is_some_and(|local| local.op == *op));
        if let Some(local) = slot.and_then(|slot| self.locals.slots.get_mut(slot)) {
            (local.scratch, local.aside) = (data, true);
        }
    }

    pub fn set_storage_timeout(&mut self, timeout: Duration) {
        self.spec.storage_timeout = timeout;
        if let Engine::Coordinator(coordinator) = &mut self.engine {
            coordinator.set_storage_timeout(timeout);
        }
    }

    /// Tells the handle whether the storage of a failed replica still has to answer.
    pub fn tell_of_unanswered(&self) {
        let under_way = !self.locals.slots.is_empty() || self.metadata.are_under_way();
        self.locals.unanswered.store(under_way && self.engine.local().is_failed(), Ordering::Relaxed);
    }

    /// Where this host's replica is being written.
    pub fn writes_under_way(&mut self) -> Vec<Extent> {
        let mut extents = Vec::new();
        for slot in self.locals.slots.numbers() {
            let Some(local) = self.locals.slots.get_mut(slot) else { continue };
            match local.stage {
                Stage::Write { offset, .. } => {
                    let data = self.ops.data(local.op).map_or(0, IoBuffer::len);
                    extents.push(Extent { offset, length: u32::try_from(data).expect("at most a request") });
                }
                Stage::Allocate { write }
                | Stage::Zeroes { write }
                | Stage::Parked { write }
                | Stage::Unsaved { write } => extents.push(write.extent),
                Stage::Read { .. } | Stage::Splice { .. } | Stage::Hash { .. } | Stage::Sync => {}
            }
        }
        extents
    }
}

fn hashes_of(buffer: &IoBuffer) -> Vec<[u8; 32]> {
    buffer.data().chunks(length(HASH_BLOCK_BYTES)).map(|block| *blake3::hash(block).as_bytes()).collect()
}

fn length(bytes: u32) -> usize {
    usize::try_from(bytes).expect("usize holds 32 bits")
}
