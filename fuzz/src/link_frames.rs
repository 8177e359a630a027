//! The frames between the two hosts of a mirrored disk. The size of the parts must not matter.

use ev_engines::mirror::{Epochs, Health, Hello, History, ReplicaInfo};
use ev_mirror::buffer::BufferPool;
use ev_mirror::link::codec::{Decoder, FrameError, Incoming, LinkHello, LinkIdentity, encode_hello};
use ev_types::ids::{DiskId, Generation, MemberId, PoolId, VmId};
use uuid::Uuid;

const SIZE_BYTES: u64 = (1 << 30) + 4096;
const HEADER_BYTES: usize = 32;

pub fn run(input: &[u8]) -> bool {
    let stream = with_checksums(input.to_vec());
    let whole = frames(&stream, usize::MAX);
    assert!(whole == frames(&stream, 13));
    whole.is_ok_and(|frames| !frames.is_empty())
}

/// Gives each header its checksum.
fn with_checksums(mut stream: Vec<u8>) -> Vec<u8> {
    let mut at = 0;
    while let Some(header) = stream.get_mut(at..).and_then(<[u8]>::first_chunk_mut::<HEADER_BYTES>) {
        let checksum = crc32c::crc32c(&header[..28]);
        header[28..].copy_from_slice(&checksum.to_le_bytes());
        let length = u32::from_le_bytes([header[4], header[5], header[6], header[7]]);
        at += HEADER_BYTES + usize::try_from(length).expect("a 64-bit machine");
    }
    stream
}

fn frames(mut rest: &[u8], part_max: usize) -> Result<Vec<Incoming>, FrameError> {
    let (mut decoder, mut pool, mut frames) = (Decoder::new(SIZE_BYTES), BufferPool::default(), Vec::new());
    loop {
        while let Some(frame) = decoder.next(&mut pool)? {
            frames.push(frame);
        }
        if rest.is_empty() {
            return Ok(frames);
        }
        let received = crate::receive(&mut rest, part_max, decoder.space());
        decoder.received(received);
    }
}

/// A hello, and a hello with a write after it.
pub fn seeds() -> Vec<Vec<u8>> {
    let (pool, vm, disk) = (PoolId(Uuid::nil()), VmId(Uuid::nil()), DiskId(Uuid::nil()));
    let identity = LinkIdentity { pool, vm, disk, size_bytes: SIZE_BYTES, region_bytes: 1 << 20 };
    let history = History { current: Generation(6), bitmap_base: Generation(7) };
    let replica = ReplicaInfo { health: Health::Good, history };
    let hello = Hello { host: MemberId(4), instance: 8, generation: Generation(5), replica, epochs: Epochs::None };
    let mut greeting = Vec::new();
    encode_hello(&LinkHello::new(identity, hello), &mut greeting);
    let write = [&b"EK\x10\0"[..], &512_u32.to_le_bytes(), &[0; 24], &[0xab; 512]].concat();
    vec![[&greeting[..], &write].concat(), greeting]
}
