//! Heartbeats: one small UDP datagram per path and interval, by which hosts tell who is alive and which path works.

use ev_types::ids::{MemberId, PoolId};
use uuid::Uuid;
use zerocopy::byteorder::big_endian::{U16, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// First four bytes of a heartbeat.
const MAGIC: [u8; 4] = *b"EVHB";
/// Version written. History: 1 (2026) first one. New fields need no new version: see [`Heartbeat::decode`].
pub const HEARTBEAT_VERSION: u16 = 1;
/// Length of the datagram.
pub const HEARTBEAT_BYTES: usize = 96;
/// The receiver's socket cuts a datagram off after so many bytes, so its hash must end there at the latest.
pub const HEARTBEAT_BYTES_MAX: usize = 512;
const MAC_BYTES: usize = 32;
/// Added to the path of a quick heartbeat. These have a sequence of their own. Older programs ignore them, because the path is wrong.
pub const QUICK: u16 = 0x8000;
/// Added too while the sender loses the receiver's quick heartbeats on that path.
pub const LOSING: u16 = 0x4000;
/// Added to the copy of a quick heartbeat that fills the path's largest packet: see [`Heartbeat::encode_large`].
pub const LARGE: u16 = 0x2000;

/// The pool's key for heartbeats, derived from a secret that only its hosts know.
#[derive(Clone)]
pub struct HeartbeatKey([u8; 32]);

impl HeartbeatKey {
    /// Derive it from the pool's shared secret.
    #[must_use]
    pub fn derive(secret: &[u8]) -> Self {
        Self(blake3::derive_key("evenkeel 2026 heartbeat key v1", secret))
    }
}

impl std::fmt::Debug for HeartbeatKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HeartbeatKey(..)")
    }
}

/// Names one heartbeat of a host on one path. Later ones are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Beat {
    /// The time when the sender's daemon started, in nanoseconds since 1970; a new run resets the sequence. Older programs draw a random
    /// number.
    pub run: u64,
    /// Rises with each heartbeat of one run on one path. One that is not higher than the last seen is a duplicate, is late, or is
    /// played back by someone: it proves nothing.
    pub sequence: u64,
}

/// What a heartbeat says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    pub pool: PoolId,
    /// Who sends.
    pub host: MemberId,
    /// Which path it is sent over: 0 management, 1 and up the private links, by the sender's numbering. See also [`QUICK`].
    pub path: u16,
    pub beat: Beat,
    /// The newest heartbeat that the sender has received from the receiver on this path. Programs below feature level 4 do not say it.
    pub received: Option<Beat>,
}

/// The datagram; numbers are big-endian.
///
/// | offset | bytes | what |
/// |---|---|---|
/// | 0 | 4 | `EVHB` |
/// | 4 | 2 | version |
/// | 6 | 2 | path |
/// | 8 | 16 | pool |
/// | 24 | 8 | sending host |
/// | 32 | 8 | run |
/// | 40 | 8 | sequence |
/// | 48 | 8 | run of the newest heartbeat that was received from the receiver; 0: none |
/// | 56 | 8 | its sequence |
/// | 64 | 0 | place for fields of later versions |
/// | last 32 | 32 | BLAKE3 keyed hash of all bytes before |
#[derive(Debug, Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Head {
    magic: [u8; 4],
    version: U16,
    path: U16,
    pool: [u8; 16],
    host: U64,
    run: U64,
    sequence: U64,
}

/// The fields from offset 48 on, which a heartbeat of an older program lacks.
#[derive(Debug, Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Received {
    run: U64,
    sequence: U64,
}

/// Why a datagram does not count as a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HeartbeatError {
    #[error("not a heartbeat")]
    NotOne,
    #[error(
        "heartbeat of version {theirs}, this program reads {HEARTBEAT_VERSION}: upgrade the older of the two hosts"
    )]
    Version { theirs: u16 },
    #[error("heartbeat that was not made with this pool's key")]
    Forged,
}

impl Heartbeat {
    /// The datagram to send.
    #[must_use]
    pub fn encode(&self, key: &HeartbeatKey) -> [u8; HEARTBEAT_BYTES] {
        self.signed(key)
    }

    /// A datagram of this length, but of [`HEARTBEAT_BYTES_MAX`] at least. What the receiver cuts off is zeros.
    #[must_use]
    pub fn encode_large(&self, key: &HeartbeatKey, bytes: usize) -> Vec<u8> {
        let mut datagram = vec![0; bytes.max(HEARTBEAT_BYTES_MAX)];
        datagram[..HEARTBEAT_BYTES_MAX].copy_from_slice(&self.signed::<HEARTBEAT_BYTES_MAX>(key));
        datagram
    }

    fn signed<const BYTES: usize>(&self, key: &HeartbeatKey) -> [u8; BYTES] {
        let head = Head {
            magic: MAGIC,
            version: U16::new(HEARTBEAT_VERSION),
            path: U16::new(self.path),
            pool: *self.pool.0.as_bytes(),
            host: U64::new(self.host.0),
            run: U64::new(self.beat.run),
            sequence: U64::new(self.beat.sequence),
        };
        let received = self.received.unwrap_or(Beat { run: 0, sequence: 0 });
        let received = Received { run: U64::new(received.run), sequence: U64::new(received.sequence) };
        let mut datagram = [0; BYTES];
        let (signed, mac) = datagram.split_at_mut(BYTES - MAC_BYTES);
        let (first, rest) = signed.split_at_mut(size_of::<Head>());
        first.copy_from_slice(head.as_bytes());
        rest[..size_of::<Received>()].copy_from_slice(received.as_bytes());
        mac.copy_from_slice(blake3::keyed_hash(&key.0, signed).as_bytes());
        datagram
    }

    /// Read a datagram that arrived. A longer one of the same version has fields that this program does not know; they are ignored.
    ///
    /// # Errors
    /// See [`HeartbeatError`].
    pub fn decode(datagram: &[u8], key: &HeartbeatKey) -> Result<Self, HeartbeatError> {
        let (signed, mac) = datagram.split_last_chunk::<MAC_BYTES>().ok_or(HeartbeatError::NotOne)?;
        let (head, later) = Head::read_from_prefix(signed).map_err(|_| HeartbeatError::NotOne)?;
        if head.magic != MAGIC {
            return Err(HeartbeatError::NotOne);
        }
        let theirs = head.version.get();
        if theirs != HEARTBEAT_VERSION {
            return Err(HeartbeatError::Version { theirs });
        }
        // `blake3::Hash` compares in constant time.
        if blake3::keyed_hash(&key.0, signed) != blake3::Hash::from_bytes(*mac) {
            return Err(HeartbeatError::Forged);
        }
        let received = Received::read_from_prefix(later).ok().map(|(received, _later)| received);
        let received = received.map(|beat| Beat { run: beat.run.get(), sequence: beat.sequence.get() });
        Ok(Self {
            pool: PoolId(Uuid::from_bytes(head.pool)),
            host: MemberId(head.host.get()),
            path: head.path.get(),
            beat: Beat { run: head.run.get(), sequence: head.sequence.get() },
            received: received.filter(|beat| beat.run != 0),
        })
    }
}
