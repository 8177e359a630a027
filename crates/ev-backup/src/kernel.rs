//! Calls Linux for priorities and mounts. The code is unsafe because our libraries do not offer these calls.

use std::ffi::{CStr, CString};
use std::fs;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Signal, getpid, getsid, set_parent_process_death_signal, setpriority_process, setsid};

/// From Linux's `ioprio.h`.
const IOPRIO_WHO_PROCESS: libc::c_long = 1;
const IOPRIO_IDLE: libc::c_long = 3 << 13;

/// The attributes of a mount whose files must not be programs or devices.
pub const ONLY_DATA: u64 = libc::MOUNT_ATTR_NODEV | libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NOEXEC;
/// The attributes of a mount that a stranger can write to. Linux follows no symbolic link in it.
pub const OF_STRANGER: u64 = ONLY_DATA | libc::MOUNT_ATTR_NOSYMFOLLOW;

fn check(result: impl Into<libc::c_long>) -> io::Result<()> {
    if result.into() < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Gives later threads and children the lowest priorities, as far as the kernel has them.
pub fn give_way() {
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    // Tests run on machines that are never idle.
    let nice = std::env::var("EVENKEEL_BACKUP_NICE").ok().and_then(|text| text.parse().ok()).unwrap_or(19);
    let _ = setpriority_process(None, nice);
    // Linux shares the processors between sessions first, and favours the session of evd.
    if setsid().is_ok() || getsid(None) == Ok(getpid()) {
        let _ = fs::write("/proc/self/autogroup", nice.to_string());
    }
    // SAFETY: the call takes only numbers.
    unsafe { libc::syscall(libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, IOPRIO_IDLE) };
}

/// Hides later mounts from the host. They end with this program, however it ends.
pub fn make_mounts_private() -> io::Result<()> {
    // SAFETY: the call takes only a number, and this flag leaves descriptors and memory as they are.
    check(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
    mount(Path::new("none"), Path::new("/"), c"", libc::MS_REC | libc::MS_SLAVE)
}

pub fn mount(source: &Path, place: &Path, kind: &CStr, flags: libc::c_ulong) -> io::Result<()> {
    let (source, place) = (c_path(source)?, c_path(place)?);
    // SAFETY: the three strings end with a zero and live across the call. The last pointer may be null.
    check(unsafe { libc::mount(source.as_ptr(), place.as_ptr(), kind.as_ptr(), flags, std::ptr::null()) })
}

pub fn c_path(path: &Path) -> io::Result<CString> {
    Ok(CString::new(path.as_os_str().as_bytes())?)
}

/// Shows `source` and the mounts below it at `place`, with additional attributes. It allocates no memory.
pub fn bind(source: &CStr, place: &CStr, attributes: u64) -> io::Result<()> {
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | libc::AT_RECURSIVE.unsigned_abs();
    // SAFETY: the string ends with a zero and lives across the call.
    let number = unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, source.as_ptr(), flags) };
    check(number)?;
    // SAFETY: the call has returned a new descriptor, which nothing else owns.
    let tree = unsafe { OwnedFd::from_raw_fd(number.try_into().or(Err(io::ErrorKind::InvalidData))?) };
    set_attributes(tree.as_raw_fd(), c"", libc::AT_EMPTY_PATH | libc::AT_RECURSIVE, attributes)?;
    let (tree, flags) = (tree.as_raw_fd(), libc::MOVE_MOUNT_F_EMPTY_PATH);
    // SAFETY: the descriptor is open. Both strings end with a zero and live across the call.
    check(unsafe { libc::syscall(libc::SYS_move_mount, tree, c"".as_ptr(), libc::AT_FDCWD, place.as_ptr(), flags) })
}

/// Adds attributes to the mount at `place`, but not to those below it. It allocates no memory.
pub fn restrict(place: &CStr, attributes: u64) -> io::Result<()> {
    set_attributes(libc::AT_FDCWD, place, 0, attributes)
}

fn set_attributes(folder: libc::c_int, path: &CStr, flags: libc::c_int, attributes: u64) -> io::Result<()> {
    let change = libc::mount_attr { attr_set: attributes, attr_clr: 0, propagation: 0, userns_fd: 0 };
    let (change, bytes) = (&raw const change, size_of_val(&change));
    // SAFETY: the string ends with a zero. It and the structure of `bytes` bytes live across the call.
    check(unsafe { libc::syscall(libc::SYS_mount_setattr, folder, path.as_ptr(), flags, change, bytes) })
}

/// Makes system calls in a child, because a mount that hangs can hold its caller even after SIGKILL.
///
/// # Safety
/// `calls` runs between fork and exec, so it must neither allocate memory nor take a lock.
pub unsafe fn in_child(mut calls: impl FnMut() -> io::Result<()> + Send + Sync + 'static) -> io::Result<()> {
    let mut command = Command::new("/bin/true");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let prepare = move || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        calls()
    };
    // SAFETY: `prepare` makes one system call, and the caller vouches for `calls`. No safe function runs code in a child.
    unsafe { command.pre_exec(prepare) }.status().map(drop)
}
