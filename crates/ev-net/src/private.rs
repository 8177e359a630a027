//! A network namespace that has nothing but the TAP devices of one QEMU (ADR 68).
//!
//! QEMU gives a guest offloads only through a TAP device. No frame may leave without the pump, so this device is in no bridge.
//!
//! ```text
//!   guest ─ QEMU ─ its TAP ─ PacketSocket ─ pump ─ the host's TAP ─ bridge
//! ```
//! This file has unsafe code, because no library enters a namespace or has these ioctls.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use rustix::net::{AddressFamily, SocketFlags, SocketType};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space, unshare_unsafe};

use crate::links::quiet_ipv6;
use crate::packet_socket::PacketSocket;
use crate::tap::{Value, flags, open_tap, request};

/// The largest MTU of a TAP device. The host's TAP has the MTU of the network.
const MTU: libc::c_int = 65_521;
/// Frames that wait for a guest that is paused or slow. Linux drops further ones.
const QUEUE_FRAMES: libc::c_int = 4_096;

/// The namespace lasts while any process has it open, or has one of its TAP devices open.
#[derive(Debug)]
pub struct PrivateNetwork(OwnedFd);

impl PrivateNetwork {
    /// Creates an empty one.
    ///
    /// # Errors
    /// This process is not root, or the system allows no further network namespace.
    pub fn create() -> io::Result<Self> {
        on_own_thread(|| {
            // SAFETY: only the network namespace changes, and this thread does nothing else.
            unsafe { unshare_unsafe(UnshareFlags::NEWNET) }?;
            Ok(Self(File::open("/proc/thread-self/ns/net")?.into()))
        })
    }

    /// The one that a process has open. `None`: it has none, or it has ended.
    #[must_use]
    pub fn of_process(pid: u32) -> Option<Self> {
        let hosts = std::fs::read_link("/proc/thread-self/ns/net").ok()?;
        std::fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten().find_map(|entry| {
            let name = std::fs::read_link(entry.path()).ok()?;
            let is_private = name.as_os_str().as_encoded_bytes().starts_with(b"net:[") && name != hosts;
            is_private.then(|| open_namespace(&entry.path(), &name)).flatten().map(Self)
        })
    }

    /// Creates a TAP device in it, for QEMU. Linux removes the device when the last copy of the descriptor is closed.
    ///
    /// # Errors
    /// The kernel has no `tun` module, or the name is in use.
    pub fn add_tap(&self, name: &str) -> io::Result<OwnedFd> {
        self.inside(|| {
            let tap = open_tap(name).map_err(io::Error::other)?;
            quiet_ipv6(name);
            let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
            let settings = [
                (libc::SIOCSIFMTU, Value { ifru_mtu: MTU }),
                // `ifr_qlen` is another name for this field.
                (libc::SIOCSIFTXQLEN, Value { ifru_ifindex: QUEUE_FRAMES }),
                (libc::SIOCSIFFLAGS, flags(libc::IFF_UP)),
            ];
            for (what, value) in settings {
                let request = request(name, value);
                // SAFETY: these ioctls read an `ifreq`, which is valid during the call.
                if unsafe { libc::ioctl(socket.as_raw_fd(), what, &raw const request) } < 0 {
                    return Err(io::Error::last_os_error());
                }
            }
            Ok(tap)
        })
    }

    /// The other end of one of its TAP devices.
    ///
    /// # Errors
    /// There is no such device, or it is not up yet.
    pub fn connect(&self, name: &str) -> io::Result<PacketSocket> {
        self.inside(|| PacketSocket::open(name))
    }

    fn inside<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        on_own_thread(|| {
            move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network))?;
            work()
        })
    }
}

impl From<PrivateNetwork> for OwnedFd {
    fn from(network: PrivateNetwork) -> Self {
        network.0
    }
}

/// The process can put another file in the descriptor's place at any time, and opening a device or a pipe can block.
fn open_namespace(link: &std::path::Path, name: &std::path::Path) -> Option<OwnedFd> {
    use rustix::fs::{Mode, OFlags};
    let unopened = rustix::fs::open(link, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let own_link = format!("/proc/self/fd/{}", unopened.as_raw_fd());
    (std::fs::read_link(&own_link).ok()? == name).then(|| File::open(own_link).ok()).flatten().map(Into::into)
}

/// Runs work that leaves a namespace. That changes the thread for good.
///
/// # Errors
/// Those of the work, or no thread can be started.
pub fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, work)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("a thread has panicked")))
    })
}
