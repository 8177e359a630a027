//! Puts a child process under the rules of Landlock and seccomp. The tests of `ev-image` and `ev-backup` try these rules.
//!
//! This file is allowed to have unsafe code, because the safe function of the `landlock` crate can't run between fork and exec.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use landlock::ABI;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

/// The newest version of Landlock whose rules we use. An older kernel enforces only the rules that it knows.
pub const LANDLOCK: ABI = ABI::V6;
/// System calls that fail with "operation not permitted", each with its number for programs with 32-bit pointers (x32).
/// `io_uring` is among them because it can open sockets, too.
const REFUSED_CALLS: [(libc::c_long, libc::c_long); 10] = [
    (libc::SYS_io_uring_setup, 425),
    (libc::SYS_ptrace, 521),
    (libc::SYS_process_vm_readv, 539),
    (libc::SYS_process_vm_writev, 540),
    (libc::SYS_add_key, 248),
    (libc::SYS_request_key, 249),
    (libc::SYS_keyctl, 250),
    (libc::SYS_perf_event_open, 298),
    (libc::SYS_bpf, 321),
    (libc::SYS_userfaultfd, 323),
];
const SOCKET_CALL: (libc::c_long, libc::c_long) = (libc::SYS_socket, 41);
/// Marks the number of a call as one of x32. Some kernels for x86-64 accept these calls.
const X32: libc::c_long = 0x4000_0000;

/// Whether the child can open sockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sockets {
    Allowed,
    /// The child can't connect to anything, not even to a socket of this host.
    Refused,
}

/// Rules that are prepared before the fork.
#[derive(Debug)]
pub struct Rules {
    landlock: Option<OwnedFd>,
    refused_calls: BpfProgram,
}

impl Rules {
    /// `landlock` is a set of Landlock rules, or `None` on a kernel without Landlock.
    ///
    /// # Errors
    /// The library for seccomp does not know this processor.
    pub fn new(landlock: Option<OwnedFd>, sockets: Sockets) -> io::Result<Self> {
        Ok(Self { landlock, refused_calls: refused_calls(sockets).map_err(io::Error::other)? })
    }

    /// Applies the rules to this process and its children, and forbids them to gain privileges.
    /// It can run between fork and exec, because it allocates no memory.
    ///
    /// # Errors
    /// Linux has refused a rule.
    pub fn enforce(&self) -> io::Result<()> {
        const NO_FLAGS: u32 = 0;
        rustix::thread::set_no_new_privs(true)?;
        if let Some(rules) = &self.landlock {
            // SAFETY: the call takes an open descriptor and flags, and accesses no memory. The function of the `landlock`
            // crate could allocate memory.
            if unsafe { libc::syscall(libc::SYS_landlock_restrict_self, rules.as_raw_fd(), NO_FLAGS) } != 0 {
                return Err(io::Error::last_os_error());
            }
        }
        seccompiler::apply_filter(&self.refused_calls).map_err(|_| io::Error::last_os_error())
    }
}

fn refused_calls(sockets: Sockets) -> Result<BpfProgram, seccompiler::BackendError> {
    let calls = REFUSED_CALLS.into_iter().chain((sockets == Sockets::Refused).then_some(SOCKET_CALL));
    let numbers = calls.flat_map(|(native, x32)| [Some(native), cfg!(target_arch = "x86_64").then_some(X32 | x32)]);
    let rules: BTreeMap<_, _> = numbers.flatten().map(|call| (call, Vec::new())).collect();
    let refuse = SeccompAction::Errno(libc::EPERM.unsigned_abs());
    SeccompFilter::new(rules, SeccompAction::Allow, refuse, std::env::consts::ARCH.try_into()?)?.try_into()
}
