//! An Ethernet frame, and the work that its sender has left to others.

/// Length of Linux's `virtio_net_hdr`.
pub const OFFLOAD_BYTES: usize = 10;

/// Linux's `virtio_net_hdr`: where a checksum is still missing, and how a long TCP segment is to be cut.
pub(crate) type Offload = [u8; OFFLOAD_BYTES];

const NO_OFFLOAD: Offload = [0; OFFLOAD_BYTES];
const NEEDS_CHECKSUM: u8 = 1;

/// Largest frame, in bytes: QEMU's `NET_BUFSIZE` (net/net.h).
pub(crate) const FRAME_BYTES_MAX: usize = 4096 + 65_536;
/// The two hardware addresses at the start of a frame. The tag of a VLAN follows them.
const ADDRESS_BYTES: usize = 12;
pub(crate) const TAG_BYTES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub offload: &'a Offload,
    pub bytes: &'a [u8],
}

impl<'a> Frame<'a> {
    /// A frame that can go on a wire as it is.
    pub(crate) fn complete(bytes: &'a [u8]) -> Self {
        Self { offload: &NO_OFFLOAD, bytes }
    }

    /// The frame in the result of [`Self::pack`]. It is empty if there are too few bytes.
    pub(crate) fn unpack(packed: &'a [u8]) -> Self {
        packed.split_first_chunk().map_or(Self::complete(&[]), |(offload, bytes)| Self { offload, bytes })
    }

    /// The offload and then the frame, as a TAP device reads and writes them.
    pub(crate) fn pack(self) -> Box<[u8]> {
        [self.offload, self.bytes].concat().into()
    }

    pub(crate) fn is_complete(self) -> bool {
        let [flags, segmentation, ..] = *self.offload;
        flags & NEEDS_CHECKSUM == 0 && segmentation == 0
    }
}

/// Puts the tag of a VLAN back into a packed frame. That frame begins [`TAG_BYTES`] after the start of `buffer`, and at the start afterwards.
pub(crate) fn insert_tag(buffer: &mut [u8], tag: [u8; TAG_BYTES]) {
    const HEADERS_LENGTH_AT: usize = 2;
    const CHECKSUM_START_AT: usize = 6;
    let before_tag = OFFLOAD_BYTES + ADDRESS_BYTES;
    buffer.copy_within(TAG_BYTES..TAG_BYTES + before_tag, 0);
    buffer[before_tag..][..TAG_BYTES].copy_from_slice(&tag);
    for at in [HEADERS_LENGTH_AT, CHECKSUM_START_AT] {
        // Zero means that the field is not in use.
        let offset = u16::from_ne_bytes([buffer[at], buffer[at + 1]]);
        if offset != 0 {
            buffer[at..][..2].copy_from_slice(&offset.saturating_add(4).to_ne_bytes());
        }
    }
}
