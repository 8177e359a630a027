//! Tells the network where a guest's NIC is now. From RARP packets, switches learn the port. From gratuitous ARP
//! packets and unsolicited neighbour advertisements, other hosts learn the hardware address.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use ev_types::ids::MacAddress;

use crate::frame::Frame;
use crate::gate::FrameGate;
use crate::tap::Tap;

/// Pause before each round of announcements. The rounds are repeated because frames get lost while a switch or bridge
/// starts to use a port.
const PAUSES: [Duration; 6] = [
    Duration::ZERO,
    Duration::from_millis(50),
    Duration::from_millis(150),
    Duration::from_millis(300),
    Duration::from_millis(500),
    Duration::from_millis(1000),
];

/// Shortest Ethernet frame, in bytes without the checksum.
const FRAME_BYTES_MIN: usize = 60;
const BROADCAST: [u8; 6] = [0xff; 6];

/// Announces `mac` and `addresses` through the guest's TAP, several times within two seconds. Like the frames of the
/// guest, announcements may leave only while the gate is open. If the gate is closed, this function returns at once.
///
/// # Errors
/// Writing to the TAP fails.
pub async fn announce(tap: &Tap, mac: MacAddress, addresses: &[IpAddr], gate: &dyn FrameGate) -> io::Result<()> {
    let mut frames = vec![rarp(mac)];
    frames.extend(addresses.iter().map(|address| match address {
        IpAddr::V4(address) => gratuitous_arp(mac, *address),
        IpAddr::V6(address) => unsolicited_advertisement(mac, *address),
    }));
    for pause in PAUSES {
        tokio::time::sleep(pause).await;
        for frame in &frames {
            if !gate.is_open() {
                return Ok(());
            }
            match tap.write(Frame::complete(frame)) {
                // The queue is full. The next round sends the same frame again.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                other => other?,
            }
        }
    }
    Ok(())
}

fn ethernet(destination: [u8; 6], source: MacAddress, ethertype: u16) -> Vec<u8> {
    let mut frame = Vec::with_capacity(96);
    frame.extend(destination);
    frame.extend(source.0);
    frame.extend(ethertype.to_be_bytes());
    frame
}

fn padded(mut frame: Vec<u8>) -> Vec<u8> {
    if frame.len() < FRAME_BYTES_MIN {
        frame.resize(FRAME_BYTES_MIN, 0);
    }
    frame
}

fn arp(ethertype: u16, operation: u16, mac: MacAddress, sender: Ipv4Addr, target: ([u8; 6], Ipv4Addr)) -> Vec<u8> {
    let mut frame = ethernet(BROADCAST, mac, ethertype);
    frame.extend([0, 1, 8, 0, 6, 4]);
    frame.extend(operation.to_be_bytes());
    frame.extend(mac.0);
    frame.extend(sender.octets());
    frame.extend(target.0);
    frame.extend(target.1.octets());
    padded(frame)
}

/// A reverse ARP request (RFC 903). QEMU sends the same after a migration. It contains no IP address.
pub(crate) fn rarp(mac: MacAddress) -> Vec<u8> {
    const REQUEST_REVERSE: u16 = 3;
    arp(0x8035, REQUEST_REVERSE, mac, Ipv4Addr::UNSPECIFIED, (mac.0, Ipv4Addr::UNSPECIFIED))
}

/// An ARP announcement (RFC 5227, 3): the sender asks for its own address.
pub(crate) fn gratuitous_arp(mac: MacAddress, address: Ipv4Addr) -> Vec<u8> {
    const REQUEST: u16 = 1;
    arp(0x0806, REQUEST, mac, address, ([0; 6], address))
}

/// Asks who has an address, without claiming one (RFC 5227, 2.1.1).
pub(crate) fn arp_probe(mac: MacAddress, address: Ipv4Addr) -> Vec<u8> {
    const REQUEST: u16 = 1;
    arp(0x0806, REQUEST, mac, Ipv4Addr::UNSPECIFIED, ([0; 6], address))
}

/// An unsolicited neighbour advertisement (RFC 4861, 7.2.6) to all nodes, with the override flag.
pub(crate) fn unsolicited_advertisement(mac: MacAddress, address: Ipv6Addr) -> Vec<u8> {
    const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    const ICMPV6: u8 = 58;
    const HOP_LIMIT: u8 = 255;
    let mut message = vec![136, 0, 0, 0, 0x20, 0, 0, 0];
    message.extend(address.octets());
    message.extend([2, 1]); // Option: target's link-layer address, in units of 8 bytes.
    message.extend(mac.0);
    let sum = checksum(address, ALL_NODES, ICMPV6, &message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());

    let mut frame = ethernet([0x33, 0x33, 0, 0, 0, 1], mac, 0x86dd);
    frame.extend([0x60, 0, 0, 0]);
    frame.extend(u16::try_from(message.len()).expect("32 bytes").to_be_bytes());
    frame.extend([ICMPV6, HOP_LIMIT]);
    frame.extend(address.octets());
    frame.extend(ALL_NODES.octets());
    frame.extend(message);
    padded(frame)
}

/// The checksum over the pseudo-header and the message (RFC 8200, 8.1). The checksum field of the message must be zero.
fn checksum(source: Ipv6Addr, destination: Ipv6Addr, next_header: u8, message: &[u8]) -> u16 {
    let length = u32::try_from(message.len()).expect("a short message");
    let mut bytes = Vec::new();
    bytes.extend(source.octets());
    bytes.extend(destination.octets());
    bytes.extend(length.to_be_bytes());
    bytes.extend([0, 0, 0, next_header]);
    bytes.extend(message);
    internet_checksum(&bytes)
}

/// The checksum of IP and ICMP (RFC 1071). The checksum field in `bytes` must be zero.
pub(crate) fn internet_checksum(bytes: &[u8]) -> u16 {
    let mut sum: u32 =
        bytes.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)]))).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).expect("folded to 16 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: MacAddress = MacAddress([0x52, 0x54, 0, 0xaa, 0xbb, 0xcc]);

    #[test]
    fn a_gratuitous_arp_has_the_fields_that_the_rfc_requires() {
        let frame = gratuitous_arp(MAC, Ipv4Addr::new(192, 0, 2, 7));
        let wanted = [
            0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x52, 0x54, 0, 0xaa, 0xbb, 0xcc, 0x08, 0x06, // Ethernet
            0, 1, 8, 0, 6, 4, 0, 1, // request
            0x52, 0x54, 0, 0xaa, 0xbb, 0xcc, 192, 0, 2, 7, 0, 0, 0, 0, 0, 0, 192, 0, 2, 7,
        ];
        assert_eq!(frame[..wanted.len()], wanted);
        assert_eq!(frame.len(), FRAME_BYTES_MIN);
    }

    #[test]
    fn a_neighbour_advertisement_has_the_right_checksum() {
        let address: Ipv6Addr = "2001:db8::7".parse().unwrap();
        let frame = unsolicited_advertisement(MAC, address);
        assert_eq!(frame.len(), 14 + 40 + 32);
        // The checksum of a message that contains its right checksum is zero.
        let destination = "ff02::1".parse().unwrap();
        assert_eq!(checksum(address, destination, 58, &frame[54..]), 0);
    }
}
