//! Gives QEMU's network sockets room for the frames that a guest sends while nobody reads them.
//!
//! At each stop, QEMU drops the frames that it could not write to the socket (`net_vm_change_state_handler`). Its own user may not
//! enlarge the buffer that far.

use std::io;
use std::os::fd::OwnedFd;

use rustix::net::{SocketAddrUnix, getsockname, sockopt};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

/// Linux doubles this, and counts about 2 KiB for each full frame. It takes memory only for frames that wait.
const SEND_BYTES: usize = 8 << 20;

/// A descriptor of the process, through which its own descriptors can be had.
pub(super) fn process(pid: u32) -> io::Result<OwnedFd> {
    let process = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(pidfd_open(process, PidfdFlags::empty())?)
}

/// Changes the sockets that are connected now.
pub(super) fn enlarge(pid: u32) -> io::Result<()> {
    let process = process(pid)?;
    for entry in std::fs::read_dir(format!("/proc/{pid}/fd"))?.flatten() {
        let is_socket =
            std::fs::read_link(entry.path()).is_ok_and(|name| name.to_string_lossy().starts_with("socket:"));
        let Some(number) = entry.file_name().to_str().and_then(|name| name.parse().ok()).filter(|_| is_socket) else {
            continue;
        };
        match pidfd_getfd(&process, number, PidfdGetfdFlags::empty()) {
            Ok(socket) if is_of_nic(&socket) => sockopt::set_socket_send_buffer_size_force(&socket, SEND_BYTES)?,
            // QEMU has closed it meanwhile.
            Ok(_) | Err(rustix::io::Errno::BADF) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn is_of_nic(socket: &OwnedFd) -> bool {
    let address = getsockname(socket).ok().and_then(|address| SocketAddrUnix::try_from(address).ok());
    address.is_some_and(|address| address.path_bytes().is_some_and(|path| path.starts_with(b"nic-")))
}
