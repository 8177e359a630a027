//! Finds the process at the other end of a Unix socket, and enlarges its send buffers. QEMU has no option for that, and its user
//! may not go beyond `net.core.wmem_max`.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;
use rustix::io::Errno;
use rustix::net::{SocketAddrAny, SocketAddrUnix, getpeername, getsockname, sockopt};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

/// Which sockets of a process are meant.
#[derive(Debug, Clone, Copy)]
pub enum Sockets<'a> {
    /// Those whose own path begins with these bytes.
    Named(&'a [u8]),
    /// Those whose peer has this path.
    ConnectedTo(&'a [u8]),
}

impl Sockets<'_> {
    fn include(self, socket: &OwnedFd) -> bool {
        match self {
            Self::Named(start) => path_of(getsockname(socket).ok()).is_some_and(|path| path.starts_with(start)),
            Self::ConnectedTo(peer) => path_of(getpeername(socket).ok().flatten()).is_some_and(|path| path == peer),
        }
    }
}

fn path_of(address: Option<SocketAddrAny>) -> Option<Vec<u8>> {
    SocketAddrUnix::try_from(address?).ok()?.path_bytes().map(<[u8]>::to_vec)
}

/// The id of the process at the other end of `socket`.
///
/// # Errors
/// `NotFound`: there is none, or it is outside of this process's PID namespace.
pub fn peer(socket: &impl AsFd) -> io::Result<u32> {
    // Linux gives the id 0 for those, which rustix's type can't hold.
    let pid = u32::try_from(getsockopt(socket, PeerCredentials)?.pid()).ok().filter(|pid| *pid != 0);
    pid.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the process at the other end of the socket is unknown"))
}

/// A descriptor of the process, through which its own descriptors can be had.
///
/// # Errors
/// There is no such process.
pub fn process(pid: u32) -> io::Result<OwnedFd> {
    let process = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(pidfd_open(process, PidfdFlags::empty())?)
}

/// Changes the sockets that the process has now. Linux doubles `bytes`, and takes memory only for what waits.
///
/// # Errors
/// The process is gone, or this one lacks `CAP_SYS_PTRACE` or `CAP_NET_ADMIN`.
pub fn enlarge(pid: u32, sockets: Sockets<'_>, bytes: usize) -> io::Result<()> {
    let process = process(pid)?;
    for entry in std::fs::read_dir(format!("/proc/{pid}/fd"))?.flatten() {
        let is_socket =
            std::fs::read_link(entry.path()).is_ok_and(|name| name.to_string_lossy().starts_with("socket:"));
        let Some(number) = entry.file_name().to_str().and_then(|name| name.parse().ok()).filter(|_| is_socket) else {
            continue;
        };
        match pidfd_getfd(&process, number, PidfdGetfdFlags::empty()) {
            Ok(socket) if sockets.include(&socket) => sockopt::set_socket_send_buffer_size_force(&socket, bytes)?,
            // The process has closed it meanwhile.
            Ok(_) | Err(Errno::BADF) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixDatagram, UnixStream};

    use super::*;

    #[test]
    fn a_peer_without_an_id_is_not_found() {
        assert_eq!(peer(&UnixStream::pair().unwrap().0).unwrap(), std::process::id());
        assert_eq!(peer(&UnixDatagram::unbound().unwrap()).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
