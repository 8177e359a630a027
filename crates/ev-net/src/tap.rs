//! Creates TAP devices. A TAP device is the host's end of a guest's NIC.
//!
//! This file is allowed to have unsafe code, because no library has the ioctl that creates a TAP device.

use std::fs::OpenOptions;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;

use crate::frame::Frame;
use crate::name::is_name;

/// What an ioctl sets or reads of an interface.
pub(crate) type Value = libc::__c_anonymous_ifr_ifru;

/// Why a TAP device could not be created.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum TapError {
    #[error("could not open /dev/net/tun: {0}; load the kernel module tun, and run this program as root")]
    NoTun(io::Error),
    #[error(
        "could not create the TAP device {name}: {source}; if another interface has this name, remove it \
         (ip link del {name})"
    )]
    Create { name: String, source: io::Error },
    #[error("{name:?} is no name for a network interface: 1 to 15 bytes, no slash, colon, percent sign or space")]
    BadName { name: String },
}

/// A TAP device. The kernel removes it when this value and all of its clones are dropped.
#[derive(Debug, Clone)]
pub struct Tap {
    name: String,
    fd: Arc<OwnedFd>,
}

impl Tap {
    /// Creates the device in this thread's network namespace. [`crate::Links::plug`] then puts it into a bridge and
    /// switches it on.
    ///
    /// # Errors
    /// This process is not root, the kernel has no `tun` module, or the name is in use.
    pub fn create(name: &str) -> Result<Self, TapError> {
        Ok(Self { name: name.to_owned(), fd: Arc::new(open_tap(name)?) })
    }

    /// The name of the device.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// Sends a frame from the guest's side of the device to the host's.
    ///
    /// # Errors
    /// The device is down, or its queue is full.
    pub(crate) fn write(&self, frame: Frame<'_>) -> io::Result<()> {
        rustix::io::writev(self.fd(), &[IoSlice::new(frame.offload), IoSlice::new(frame.bytes)])?;
        Ok(())
    }

    /// Whether the frames that are read from now on may be long TCP segments, or lack their checksums.
    pub(crate) fn set_offloads(&self, are_on: bool) -> io::Result<()> {
        let all = libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6 | libc::TUN_F_TSO_ECN;
        let offloads = libc::c_ulong::from(if are_on { all } else { 0 });
        // SAFETY: the argument of TUNSETOFFLOAD is a number.
        let result = unsafe { libc::ioctl(self.fd.as_raw_fd(), libc::TUNSETOFFLOAD, offloads) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

/// Creates a device in this thread's network namespace. Each read or write carries one packed [`Frame`].
pub(crate) fn open_tap(name: &str) -> Result<OwnedFd, TapError> {
    if !is_name(name) {
        return Err(TapError::BadName { name: name.to_owned() });
    }
    let open_flags = libc::O_NONBLOCK | libc::O_CLOEXEC;
    let tun = OpenOptions::new().read(true).write(true).custom_flags(open_flags).open("/dev/net/tun");
    let fd = OwnedFd::from(tun.map_err(TapError::NoTun)?);
    let mut request = request(name, flags(libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_TUN_EXCL | libc::IFF_VNET_HDR));
    // SAFETY: TUNSETIFF reads an `ifreq` from the pointer, and writes the name back into it. `request` is an `ifreq`
    // that is valid during the call, and `fd` is open.
    if unsafe { libc::ioctl(fd.as_raw_fd(), libc::TUNSETIFF, &raw mut request) } < 0 {
        return Err(TapError::Create { name: name.to_owned(), source: io::Error::last_os_error() });
    }
    Ok(fd)
}

/// The field has 16 bits.
pub(crate) fn flags(flags: libc::c_int) -> Value {
    let [low, high, ..] = flags.to_le_bytes();
    Value { ifru_flags: libc::c_short::from_le_bytes([low, high]) }
}

pub(crate) fn request(name: &str, value: Value) -> libc::ifreq {
    let mut ifr_name = [0; libc::IFNAMSIZ];
    for (to, from) in ifr_name.iter_mut().zip(name.bytes()) {
        *to = libc::c_char::from_ne_bytes([from]);
    }
    libc::ifreq { ifr_name, ifr_ifru: value }
}
