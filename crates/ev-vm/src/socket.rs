//! Connects to the sockets of a VM's QEMU, and makes sure that this QEMU listens there.
//!
//! The sockets lie in a folder that QEMU's user can write to. A guest that has taken over its QEMU can replace a socket by a link to
//! any other socket of the host. Root follows that link, and would then pass on the words of the guest as its own.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use crate::launch::read_pid;
use crate::spec::PID_FILE;

/// Connects to the socket `path` in a VM's run folder. The stream does not block, and neither does this call: if QEMU has too many
/// clients waiting, the error is `WouldBlock`.
///
/// # Errors
/// Nobody listens. `PermissionDenied`: another process than the VM's QEMU listens; nothing was sent to it.
pub fn connect_to_qemu(path: &Path) -> io::Result<UnixStream> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    rustix::net::connect(&socket, &SocketAddrUnix::new(path)?)?;
    let listener = ev_sockets::peer(&socket)?;
    // Only root can write to the run folder, and so to this file.
    if read_pid(&path.with_file_name(PID_FILE)) != Some(listener) {
        let text = format!(
            "process {listener} listens there, and it is not the VM's QEMU: has the guest taken over its QEMU?"
        );
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    Ok(UnixStream::from(socket))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn a_guest_that_has_taken_over_its_qemu_cannot_link_root_to_another_socket() {
        let folder = tempfile::tempdir().unwrap();
        let (other, link) = (folder.path().join("evd.sock"), folder.path().join("serial.sock"));
        let _listener = UnixListener::bind(&other).unwrap();
        symlink(&other, &link).unwrap();
        let pid_file = folder.path().join(PID_FILE);
        assert_eq!(connect_to_qemu(&link).unwrap_err().kind(), io::ErrorKind::PermissionDenied, "no QEMU runs");
        std::fs::write(&pid_file, "1\n").unwrap();
        assert_eq!(connect_to_qemu(&link).unwrap_err().kind(), io::ErrorKind::PermissionDenied, "QEMU is process 1");
        std::fs::write(&pid_file, format!("{}\n", std::process::id())).unwrap();
        connect_to_qemu(&link).unwrap();
    }
}
