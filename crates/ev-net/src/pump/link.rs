//! The pump's connection to QEMU, which is one of two kinds of socket.

use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use rustix::io::Errno;
use rustix::net::SendFlags;

use super::stream::{FrameReader, FrameWriter, READ_BYTES_MAX};
use crate::frame::{FRAME_BYTES_MAX, Frame};
use crate::packet_socket::PacketSocket;

/// Most frames that are read from a packet socket before frames for the guest are carried again.
const BATCH_FRAMES_MAX: usize = 64;

/// Where a pump reaches one NIC of QEMU. It must not block.
#[derive(Debug)]
pub enum QemuEnd {
    /// QEMU's `-netdev stream`, which carries only complete frames.
    Stream(UnixStream),
    /// The other end of QEMU's `-netdev tap`, which has offloads.
    Packets(PacketSocket),
}

/// The connection has ended, and all frames of the guest have been read.
pub(super) struct Lost;

pub(super) enum Link {
    Stream { socket: UnixStream, reader: FrameReader, writer: FrameWriter },
    Packets { socket: PacketSocket, buffer: Box<[u8]>, is_down: bool },
}

impl AsFd for Link {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Stream { socket, .. } => socket.as_fd(),
            Self::Packets { socket, .. } => socket.as_fd(),
        }
    }
}

impl Link {
    pub(super) fn new(end: QemuEnd) -> Self {
        match end {
            QemuEnd::Stream(socket) => Self::Stream { socket, reader: FrameReader::new(), writer: FrameWriter::new() },
            QemuEnd::Packets(socket) => {
                Self::Packets { socket, buffer: vec![0; FRAME_BYTES_MAX].into(), is_down: false }
            }
        }
    }

    /// Whether [`Self::push`] may be called.
    pub(super) fn has_room(&self) -> bool {
        match self {
            Self::Stream { writer, .. } => writer.has_room(),
            Self::Packets { .. } => true,
        }
    }

    /// Whether [`Self::flush`] has something to send.
    pub(super) fn has_waiting(&self) -> bool {
        matches!(self, Self::Stream { writer, .. } if !writer.waiting().is_empty())
    }

    /// Takes a frame for the guest. `false`: it was dropped.
    pub(super) fn push(&mut self, frame: Frame<'_>) -> bool {
        match self {
            // The frame was in the TAP's queue while an earlier QEMU had offloads.
            Self::Stream { .. } if !frame.is_complete() => false,
            Self::Stream { writer, .. } => {
                writer.push(frame.bytes);
                true
            }
            Self::Packets { socket, is_down, .. } => {
                socket.send(frame).inspect_err(|error| *is_down |= has_ended(error)).is_ok()
            }
        }
    }

    /// Sends the frames that were pushed, as far as QEMU has room for them.
    pub(super) fn flush(&mut self) -> Result<(), Lost> {
        match self {
            Self::Stream { writer, .. } if writer.waiting().is_empty() => {}
            // With `write`, a lost connection would cause the signal SIGPIPE instead of an error.
            Self::Stream { socket, writer, .. } => {
                match rustix::net::send(socket, writer.waiting(), SendFlags::NOSIGNAL) {
                    Ok(bytes) => writer.wrote(bytes),
                    Err(Errno::AGAIN | Errno::INTR) => {}
                    // QEMU has ended. The guest's last frames can still be in the socket, so `read` reports the loss.
                    Err(Errno::PIPE | Errno::CONNRESET) => writer.clear(),
                    Err(_) => return Err(Lost),
                }
            }
            Self::Packets { socket, is_down: true, .. } if !socket.has_frames() => return Err(Lost),
            Self::Packets { .. } => {}
        }
        Ok(())
    }

    /// Reads frames of the guest, with at most [`READ_BYTES_MAX`] bytes and one further frame.
    pub(super) fn read(&mut self, take: impl FnMut(Frame<'_>)) -> Result<(), Lost> {
        match self {
            Self::Stream { socket, reader, .. } => read_stream(socket, reader, take),
            Self::Packets { socket, buffer, is_down } => {
                *is_down |= read_packets(socket, buffer, take);
                if *is_down && !socket.has_frames() { Err(Lost) } else { Ok(()) }
            }
        }
    }
}

/// Linux removes the TAP device when QEMU ends, and tells the socket once.
fn has_ended(error: &std::io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NETDOWN | Errno::NXIO))
}

/// Returns whether QEMU has ended.
fn read_packets(socket: &PacketSocket, buffer: &mut [u8], mut take: impl FnMut(Frame<'_>)) -> bool {
    let mut bytes = 0;
    for _ in 0..BATCH_FRAMES_MAX {
        match socket.receive(buffer) {
            Ok(Some(frame)) => {
                bytes += frame.bytes.len();
                take(frame);
            }
            Ok(None) => {}
            Err(error) => return has_ended(&error),
        }
        if bytes >= READ_BYTES_MAX {
            break;
        }
    }
    false
}

fn read_stream(socket: &UnixStream, reader: &mut FrameReader, mut take: impl FnMut(Frame<'_>)) -> Result<(), Lost> {
    match rustix::io::read(socket, reader.space()) {
        Err(Errno::AGAIN | Errno::INTR) => return Ok(()),
        Ok(0) | Err(_) => return Err(Lost),
        Ok(bytes) => reader.filled(bytes),
    }
    loop {
        match reader.next() {
            Ok(Some(frame)) => take(Frame::complete(frame)),
            Ok(None) => return Ok(()),
            Err(out_of_step) => {
                tracing::warn!(?out_of_step, "QEMU sent an impossible frame length; will reconnect");
                return Err(Lost);
            }
        }
    }
}
