//! Decides whether a guest's frame has a forged sender. A network with a filter drops such frames.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use crate::ids::MacAddress;

const IPV4: u16 = 0x0800;
const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;
/// The tags of VLANs. Receivers take a frame with the VLAN 0 as one without a tag.
const TAGS: [u16; 3] = [0x8100, 0x88a8, 0x9100];
const IPV6_HEADER_BYTES: usize = 40;
const ICMPV6: u8 = 58;
const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
/// Hop-by-hop options, routing, and destination options. A fragment can't carry an advertisement (RFC 6980).
const EXTENSIONS: [u8; 3] = [0, 43, 60];

/// The IP addresses that one guest may use in one network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AddressFilter {
    /// Empty: any address that is not taken.
    pub own: BTreeSet<IpAddr>,
    /// The addresses of other VMs.
    pub taken: BTreeSet<IpAddr>,
}

impl AddressFilter {
    /// Whether the NIC with this hardware address may send the frame. A frame that is too short for its kind may not leave.
    #[must_use]
    pub fn allows(&self, mac: MacAddress, frame: &[u8]) -> bool {
        frame.get(6..12) == Some(&mac.0[..])
            && frame.get(12..).and_then(|rest| self.allows_packet(mac, rest)) == Some(true)
    }

    fn allows_packet(&self, mac: MacAddress, mut rest: &[u8]) -> Option<bool> {
        while TAGS.contains(&u16::from_be_bytes(at(rest, 0)?)) {
            rest = rest.get(4..)?;
        }
        let (kind, packet) = (u16::from_be_bytes(at(rest, 0)?), rest.get(2..)?);
        let may_use_v4 = |place: usize| Some(self.may_use(Ipv4Addr::from(at::<4>(packet, place)?).into()));
        let may_use_v6 = |place: usize| Some(self.may_use(Ipv6Addr::from(at::<16>(packet, place)?).into()));
        Some(match kind {
            IPV4 => may_use_v4(12)?,
            ARP => at(packet, 4)? == [6, 4] && at(packet, 8)? == mac.0 && may_use_v4(14)?,
            IPV6 => {
                let (mut next, mut start) = (*packet.get(6)?, IPV6_HEADER_BYTES);
                while EXTENSIONS.contains(&next) {
                    let [after, length] = at(packet, start)?;
                    (next, start) = (after, start + 8 * (usize::from(length) + 1));
                }
                let advertises = next == ICMPV6 && *packet.get(start)? == NEIGHBOUR_ADVERTISEMENT;
                may_use_v6(8)? && (!advertises || may_use_v6(start + 8)?)
            }
            _ => true,
        })
    }

    /// DHCP begins without an address, and IPv6 needs a link-local one.
    fn may_use(&self, address: IpAddr) -> bool {
        let is_needed = address.is_unspecified() || matches!(address, IpAddr::V6(own) if own.is_unicast_link_local());
        self.own.contains(&address) || (!self.taken.contains(&address) && (self.own.is_empty() || is_needed))
    }
}

fn at<const BYTES: usize>(bytes: &[u8], start: usize) -> Option<[u8; BYTES]> {
    bytes.get(start..)?.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: MacAddress = MacAddress([0x52, 0x54, 0, 0, 0, 1]);

    fn frame(kind: u16, packet: &[&[u8]]) -> Vec<u8> {
        [&[0xff; 6][..], &OWN.0, &kind.to_be_bytes(), &packet.concat()].concat()
    }

    /// Each way in which a frame claims an address.
    fn claims(address: &str) -> Vec<Vec<u8>> {
        let link_local = "fe80::1".parse::<Ipv6Addr>().unwrap().octets();
        match address.parse().unwrap() {
            IpAddr::V4(address) => vec![
                frame(IPV4, &[&[0x45; 12], &address.octets(), &[9; 4]]),
                frame(ARP, &[&[0, 1, 8, 0, 6, 4, 0, 2], &OWN.0, &address.octets(), &[0; 10]]),
                frame(TAGS[0], &[&[0, 0], &IPV4.to_be_bytes(), &[0x45; 12], &address.octets(), &[9; 4]]),
            ],
            IpAddr::V6(address) => {
                let header = |next: u8, from: &[u8]| [&[0x60, 0, 0, 0, 0, 0, next, 255][..], from, &[1; 16]].concat();
                let advertisement = [&[NEIGHBOUR_ADVERTISEMENT, 0, 0, 0, 0, 0, 0, 0][..], &address.octets()].concat();
                vec![
                    frame(IPV6, &[&header(6, &address.octets())]),
                    frame(IPV6, &[&header(ICMPV6, &link_local), &advertisement]),
                    frame(IPV6, &[&header(60, &link_local), &[ICMPV6, 0, 0, 0, 0, 0, 0, 0], &advertisement]),
                ]
            }
        }
    }

    #[test]
    fn a_guest_uses_only_its_own_addresses_or_without_any_all_that_are_not_taken() {
        let set = |addresses: [&str; 2]| addresses.map(|address| address.parse().unwrap()).into();
        let free = AddressFilter { own: BTreeSet::new(), taken: set(["192.0.2.2", "2001:db8::2"]) };
        let named = AddressFilter { own: set(["192.0.2.1", "2001:db8::1"]), ..free.clone() };
        for (addresses, expected) in [
            (["192.0.2.1", "2001:db8::1"], (true, true)),
            (["192.0.2.2", "2001:db8::2"], (false, false)),
            (["192.0.2.3", "2001:db8::3"], (false, true)),
            (["0.0.0.0", "fe80::7"], (true, true)),
        ] {
            for frame in addresses.into_iter().flat_map(claims) {
                assert_eq!((named.allows(OWN, &frame), free.allows(OWN, &frame)), expected, "{addresses:?} {frame:?}");
                assert!(!free.allows(MacAddress([2; 6]), &frame), "the hardware address is forged");
            }
        }
    }

    #[test]
    fn a_frame_that_is_cut_off_hides_no_address() {
        let filter = AddressFilter { own: BTreeSet::new(), taken: ["2001:db8::2".parse().unwrap()].into() };
        for frame in claims("2001:db8::2") {
            assert!((0..frame.len()).all(|length| !filter.allows(OWN, &frame[..length])));
        }
    }
}
