//! Describes a frame for a watcher of the guest's traffic.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::last::is_tcp;

const IPV6_HEADER_BYTES: usize = 40;

/// A frame that passes between the guest and the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Passing {
    /// Who has sent it.
    pub direction: Direction,
    /// The TCP connection, if the frame has data of one. Both directions have the same number.
    pub connection: Option<u64>,
}

/// The way of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// The guest has sent it.
    FromGuest,
    /// It is for the guest's own address.
    ToGuest,
}

impl Passing {
    pub(super) fn of(direction: Direction, frame: &[u8]) -> Self {
        Self { direction, connection: is_tcp(frame).then(|| connection_with_data(frame)).flatten() }
    }
}

fn connection_with_data(frame: &[u8]) -> Option<u64> {
    let ([0x81, 0x00, _, _, rest @ ..] | rest) = frame.get(12..)?;
    let packet = rest.get(2..)?;
    let number_at = |at: usize| Some(usize::from(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?)));
    // A short frame is padded, so only the IP header knows the length.
    let (addresses, header_bytes, packet_bytes) = match packet.first()? {
        first @ 0x40..=0x4f => (packet.get(12..20)?, usize::from(first & 0x0f) * 4, number_at(2)?),
        _ => (packet.get(8..IPV6_HEADER_BYTES)?, IPV6_HEADER_BYTES, IPV6_HEADER_BYTES + number_at(4)?),
    };
    let tcp_header_bytes = usize::from(packet.get(header_bytes + 12)? >> 4) * 4;
    let (from, to) = addresses.split_at(addresses.len() / 2);
    let (mut ends, mut hasher) =
        ([(from, number_at(header_bytes)?), (to, number_at(header_bytes + 2)?)], DefaultHasher::new());
    ends.sort_unstable();
    ends.hash(&mut hasher);
    (packet_bytes > header_bytes + tcp_header_bytes).then(|| hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each end is the last byte of an address, and a port.
    fn frame(is_ipv6: bool, from: (u8, u8), to: (u8, u8), data_bytes: u8) -> Vec<u8> {
        let ip = if is_ipv6 {
            [&[0x86, 0xdd, 0x60, 0, 0, 0, 0, 20 + data_bytes, 6, 64][..], &[0; 15], &[from.0], &[0; 15], &[to.0]]
                .concat()
        } else {
            vec![
                0x81,
                0,
                0,
                7,
                8,
                0,
                0x45,
                0,
                0,
                40 + data_bytes,
                0,
                0,
                0,
                0,
                64,
                6,
                0,
                0,
                10,
                0,
                0,
                from.0,
                10,
                0,
                0,
                to.0,
            ]
        };
        [&[0; 12][..], &ip, &[0, from.1, 0, to.1], &[0; 8], &[0x50], &[0; 7], &[0; 30]].concat()
    }

    #[test]
    fn both_directions_are_one_connection_and_a_padded_acknowledgement_has_no_data() {
        let connection = |frame: &[u8]| Passing::of(Direction::ToGuest, frame).connection;
        for is_ipv6 in [false, true] {
            let request = frame(is_ipv6, (1, 200), (2, 80), 1);
            assert!(connection(&request).is_some());
            assert_eq!(connection(&request), connection(&frame(is_ipv6, (2, 80), (1, 200), 9)));
            assert_ne!(connection(&request), connection(&frame(is_ipv6, (1, 201), (2, 80), 1)));
            assert_eq!(connection(&frame(is_ipv6, (1, 200), (2, 80), 0)), None);
            assert!((0..request.len() - 37).all(|bytes| connection(&request[..bytes]).is_none()));
        }
    }
}
