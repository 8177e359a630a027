//! Checks by ARP whether an address answers on an interface.
//!
//! This file is allowed to have unsafe code, because no library supports the addresses of packet sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use ev_types::ids::MacAddress;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::netdevice::name_to_index;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socket_with};

use crate::announce::arp_probe;
use crate::learned::{Claim, claim};

const ETHERTYPE_ARP: u16 = 0x0806;
/// Longest frame that is read, in bytes. ARP packets are shorter.
const FRAME_BYTES_MAX: usize = 128;

/// Whether another machine with this address answers on the interface within this time. The host needs no address on
/// the interface. If the interface is in a bridge, use the bridge instead, because the interface itself receives no
/// frames. Blocks the thread.
///
/// # Errors
/// There is no such interface, it is down, or this process is not root.
pub fn answers(interface: &str, address: Ipv4Addr, within: Duration) -> io::Result<bool> {
    let deadline = Instant::now() + within;
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    // Without a protocol, the socket receives no frames before it is bound to the interface.
    let socket = socket_with(AddressFamily::PACKET, SocketType::RAW, flags, None)?;
    let own = bind(&socket, name_to_index(&socket, interface)?)?;
    send(&socket, &arp_probe(own, address), SendFlags::empty())?;
    loop {
        let left = Timespec::try_from(deadline.saturating_duration_since(Instant::now())).map_err(io::Error::other)?;
        match poll(&mut [PollFd::new(&socket, PollFlags::IN)], Some(&left)) {
            Ok(0) => return Ok(false),
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let mut frame = [0; FRAME_BYTES_MAX];
        match recv(&socket, &mut frame[..], RecvFlags::empty()) {
            Ok((length, _)) => {
                let is_answer = |found: Claim| found.address == IpAddr::V4(address) && found.mac != own;
                if frame.get(..length).and_then(claim).is_some_and(is_answer) {
                    return Ok(true);
                }
            }
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Binds the socket to one interface, and returns the hardware address of that interface.
fn bind(socket: &OwnedFd, interface: u32) -> io::Result<MacAddress> {
    // SAFETY: a `sockaddr_ll` of zeros is valid.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = u16::try_from(libc::AF_PACKET).map_err(io::Error::other)?;
    address.sll_protocol = ETHERTYPE_ARP.to_be();
    address.sll_ifindex = i32::try_from(interface).map_err(io::Error::other)?;
    let mut length = u32::try_from(size_of::<libc::sockaddr_ll>()).map_err(io::Error::other)?;
    // SAFETY: the address is valid during the call and has this length, and the socket is open.
    let bound = unsafe { libc::bind(socket.as_raw_fd(), std::ptr::from_ref(&address).cast(), length) };
    if bound != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel writes at most `length` bytes, and both variables are valid during the call.
    let told = unsafe {
        libc::getsockname(socket.as_raw_fd(), std::ptr::from_mut(&mut address).cast(), std::ptr::from_mut(&mut length))
    };
    if told != 0 {
        return Err(io::Error::last_os_error());
    }
    let [a, b, c, d, e, g, ..] = address.sll_addr;
    Ok(MacAddress([a, b, c, d, e, g]))
}
