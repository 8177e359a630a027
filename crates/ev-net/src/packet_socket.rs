//! Reads the frames that QEMU writes to a TAP device, and sends frames that QEMU then reads from it.
//!
//! This file has unsafe code, because no library has the options and the address of a packet socket.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::net::{AddressFamily, SocketFlags, SocketType, netdevice, sockopt};

use crate::frame::{Frame, TAG_BYTES, insert_tag};

/// Linux doubles this. It takes memory only for frames that wait, and drops further ones.
const RECEIVE_BYTES: usize = 16 << 20;

/// A socket on one interface. It never blocks.
#[derive(Debug)]
pub struct PacketSocket(OwnedFd);

/// The one control message that the socket sends with each frame.
#[repr(C)]
struct Control {
    header: libc::cmsghdr,
    data: libc::tpacket_auxdata,
}

fn checked(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn length_of<T>(value: &T) -> libc::socklen_t {
    libc::socklen_t::try_from(size_of_val(value)).expect("a small structure")
}

impl PacketSocket {
    /// Opens one in this thread's network namespace.
    pub(crate) fn open(interface: &str) -> io::Result<Self> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        // Without a protocol, it gets no frame before it is bound.
        let socket = rustix::net::socket_with(AddressFamily::PACKET, SocketType::RAW, flags, None)?;
        let index = netdevice::name_to_index(&socket, interface)?;
        sockopt::set_socket_recv_buffer_size_force(&socket, RECEIVE_BYTES)?;
        for option in [libc::PACKET_VNET_HDR, libc::PACKET_AUXDATA, libc::PACKET_IGNORE_OUTGOING] {
            let on: libc::c_int = 1;
            // SAFETY: each of these options reads an `int`, which is valid during the call.
            checked(unsafe {
                libc::setsockopt(socket.as_raw_fd(), libc::SOL_PACKET, option, (&raw const on).cast(), length_of(&on))
            })?;
        }
        let address = libc::sockaddr_ll {
            sll_family: AddressFamily::PACKET.as_raw(),
            sll_protocol: u16::try_from(libc::ETH_P_ALL).map_err(io::Error::other)?.to_be(),
            sll_ifindex: index.try_into().map_err(io::Error::other)?,
            sll_hatype: 0,
            sll_pkttype: 0,
            sll_halen: 0,
            sll_addr: [0; 8],
        };
        // SAFETY: the address is valid during the call, and has this length.
        checked(unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), length_of(&address)) })?;
        // Linux also binds to an interface that is down, and leaves an error that would later look like the end of QEMU.
        sockopt::socket_error(&socket)??;
        Ok(Self(socket))
    }

    /// Reads one frame. `None`: it was too long for the buffer, and is lost.
    pub(crate) fn receive<'a>(&self, buffer: &'a mut [u8]) -> io::Result<Option<Frame<'a>>> {
        let space = &mut buffer[TAG_BYTES..];
        let mut part = libc::iovec { iov_base: space.as_mut_ptr().cast(), iov_len: space.len() };
        // SAFETY: both structures have only numbers and pointers, for which zero is valid.
        let (mut control, mut message): (Control, libc::msghdr) = unsafe { std::mem::zeroed() };
        (message.msg_iov, message.msg_iovlen) = (&raw mut part, 1);
        (message.msg_control, message.msg_controllen) = ((&raw mut control).cast(), size_of::<Control>());
        // SAFETY: the message points to memory that is valid during the call, with its lengths.
        let result = unsafe { libc::recvmsg(self.0.as_raw_fd(), &raw mut message, 0) };
        let end = TAG_BYTES + usize::try_from(result).map_err(|_| io::Error::last_os_error())?;
        if message.msg_flags & libc::MSG_TRUNC != 0 {
            return Ok(None);
        }
        // Linux takes the tag of a VLAN out of each frame that arrives.
        if control.data.tp_status & libc::TP_STATUS_VLAN_VALID == 0 {
            return Ok(Some(Frame::unpack(&buffer[TAG_BYTES..end])));
        }
        let ([a, b], [c, d]) = (control.data.tp_vlan_tpid.to_be_bytes(), control.data.tp_vlan_tci.to_be_bytes());
        insert_tag(buffer, [a, b, c, d]);
        Ok(Some(Frame::unpack(&buffer[..end])))
    }

    pub(crate) fn send(&self, frame: Frame<'_>) -> io::Result<()> {
        rustix::io::writev(&self.0, &[IoSlice::new(frame.offload), IoSlice::new(frame.bytes)])?;
        Ok(())
    }

    pub(crate) fn has_frames(&self) -> bool {
        rustix::io::ioctl_fionread(&self.0).is_ok_and(|bytes| bytes > 0)
    }
}

impl AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
