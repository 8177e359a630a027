//! The system calls, made safe to call: one of the files that may hold unsafe code. They go straight to the kernel,
//! past the C library's functions that this library takes the place of.

use core::ffi::{CStr, c_char, c_int, c_long, c_ulong, c_void};
use core::ptr;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

/// Why a call failed.
pub(crate) type Errno = c_int;

/// A file, whatever it is called.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileId {
    pub device: u64,
    pub inode: u64,
}

/// Arguments of `mmap`, as QEMU gave them.
#[derive(Clone, Copy)]
pub(crate) struct MapCall {
    pub address: *mut c_void,
    pub length: usize,
    pub protection: c_int,
    pub flags: c_int,
    pub fd: c_int,
    pub offset: i64,
}

pub(crate) const PAGE_BYTES: usize = 4096;

// linux/userfaultfd.h.
const USERFAULTFD_IOC_NEW: u64 = 0xaa00;
const UFFDIO_API: u64 = 0xc018_aa3f;
const UFFDIO_REGISTER: u64 = 0xc020_aa00;
const UFFD_API: u64 = 0xaa;
const UFFD_FEATURE_WP_HUGETLBFS_SHMEM: u64 = 1 << 12;
const UFFD_FEATURE_WP_UNPOPULATED: u64 = 1 << 13;
const UFFD_FEATURE_WP_ASYNC: u64 = 1 << 15;
const UFFDIO_REGISTER_MODE_WP: u64 = 1 << 1;

#[repr(C)]
struct UffdioApi {
    api: u64,
    features: u64,
    ioctls: u64,
}

#[repr(C)]
struct UffdioRegister {
    start: u64,
    length: u64,
    mode: u64,
    ioctls: u64,
}

pub(crate) fn errno() -> c_int {
    // SAFETY: the address is that of this thread's own variable.
    let address = unsafe { libc::__errno_location() };
    // SAFETY: valid for as long as the thread lives, and no other thread uses it.
    unsafe { *address }
}

/// Puts back what the caller of a hooked function is to see.
pub(crate) fn set_errno(value: c_int) {
    // SAFETY: the address is that of this thread's own variable.
    let address = unsafe { libc::__errno_location() };
    // SAFETY: valid for as long as the thread lives, and no other thread uses it.
    unsafe { *address = value };
}

fn checked(result: c_long) -> Result<c_long, c_int> {
    if result < 0 { Err(errno()) } else { Ok(result) }
}

pub(crate) fn mmap(call: MapCall) -> *mut c_void {
    // SAFETY: the caller of the hooked `mmap` answers for the arguments, as it did to the C library's.
    let result = unsafe {
        libc::syscall(libc::SYS_mmap, call.address, call.length, call.protection, call.flags, call.fd, call.offset)
    };
    usize::try_from(result).map_or(libc::MAP_FAILED, ptr::with_exposed_provenance_mut)
}

pub(crate) fn madvise(address: *mut c_void, length: usize, advice: c_int) -> c_int {
    // SAFETY: the caller of the hooked `madvise` answers for the arguments.
    let result = unsafe { libc::syscall(libc::SYS_madvise, address, length, advice) };
    if result < 0 { -1 } else { 0 }
}

fn mapped(address: Option<usize>, length: usize, protection: c_int, flags: c_int, fd: c_int) -> Result<usize, Errno> {
    let flags = flags | address.map_or(0, |_| libc::MAP_FIXED);
    let address = ptr::with_exposed_provenance_mut(address.unwrap_or(0));
    let start = mmap(MapCall { address, length, protection, flags, fd, offset: 0 });
    if start == libc::MAP_FAILED { Err(errno()) } else { Ok(start.expose_provenance()) }
}

/// Maps the beginning of a file. At `address`, there may only be reserved room, or the same part of the same file.
pub(crate) fn map_shared(address: Option<usize>, length: usize, fd: c_int) -> Result<usize, Errno> {
    mapped(address, length, libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED, fd)
}

/// Addresses without memory.
pub(crate) fn reserve(length: usize) -> Result<usize, Errno> {
    mapped(None, length, libc::PROT_NONE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE, -1)
}

/// Only for shared mappings of a file, and advice that leaves its content alone.
pub(crate) fn advise(start: usize, length: usize, advice: c_int) -> Result<(), Errno> {
    checked(madvise(ptr::with_exposed_provenance_mut(start), length, advice).into()).map(drop)
}

/// What `uname -r` prints. It is empty if the call fails.
pub(crate) fn linux_release() -> String {
    // SAFETY: the struct has only arrays of characters, for which zeroes are valid. It has no safe constructor.
    let mut names: libc::utsname = unsafe { core::mem::zeroed() };
    // SAFETY: `names` is valid for writes. The standard library has no such call, and a confined QEMU may lack `/proc/sys`.
    unsafe { libc::uname(&raw mut names) };
    names.release.iter().take_while(|letter| **letter != 0).map(|letter| char::from(letter.to_ne_bytes()[0])).collect()
}

pub(crate) fn duplicate(fd: c_int) -> Result<c_int, Errno> {
    // SAFETY: this call takes no pointer.
    let copy = unsafe { libc::fcntl(fd, libc::F_DUPFD_CLOEXEC, 0) };
    checked(copy.into()).map(|_| copy)
}

pub(crate) fn seek(fd: c_int, offset: usize, whence: c_int) -> Result<usize, Errno> {
    let offset = i64::try_from(offset).map_err(|_| libc::EINVAL)?;
    // SAFETY: this call takes no pointer.
    usize::try_from(unsafe { libc::lseek(fd, offset, whence) }).map_err(|_| errno())
}

pub(crate) fn flock(fd: c_int, operation: c_int) -> Result<(), Errno> {
    // SAFETY: this call takes no pointer.
    checked(unsafe { libc::flock(fd, operation) }.into()).map(drop)
}

/// Sleeps while the word has this value, for `time` at most. Another process can wake it.
pub(crate) fn futex_wait(word: &AtomicU32, value: u32, time: Duration) {
    let time = libc::timespec { tv_sec: time.as_secs().cast_signed(), tv_nsec: time.subsec_nanos().into() };
    // SAFETY: both pointers are to live values.
    unsafe { libc::syscall(libc::SYS_futex, word.as_ptr(), libc::FUTEX_WAIT, value, &raw const time) };
}

pub(crate) fn futex_wake(word: &AtomicU32) {
    // SAFETY: the pointer is to a live value.
    unsafe { libc::syscall(libc::SYS_futex, word.as_ptr(), libc::FUTEX_WAKE, c_int::MAX) };
}

/// A thread that `spawn` starts never gets a signal. QEMU expects its signals on its own threads.
pub(crate) fn without_signals<T>(spawn: impl FnOnce() -> T) -> T {
    let set_mask = |mask: u64| {
        let mut before = 0_u64;
        let (new, old) = (&raw const mask, &raw mut before);
        // SAFETY: both pointers are to live masks of the size that is passed.
        unsafe { libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, new, old, size_of::<u64>()) };
        before
    };
    // The C library needs the signals 32 and 33 on all threads.
    let before = set_mask(!(0b11 << 31));
    let result = spawn();
    set_mask(before);
    result
}

/// `errno` is as the kernel left it.
pub(crate) fn ioctl(fd: c_int, request: c_ulong, argument: *mut c_void) -> c_int {
    // SAFETY: the caller of the hooked `ioctl` answers for the arguments, as it did to the C library's.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, fd, request, argument) };
    c_int::try_from(result).unwrap_or(-1)
}

/// The first field of a `kvm_clock_data` (linux/kvm.h): the clock in nanoseconds.
pub(crate) fn clock_of(data: *const c_void) -> u64 {
    // SAFETY: QEMU passes a live structure that begins with this field, and the kernel has just accepted it, or will read it next.
    unsafe { data.cast::<u64>().read_unaligned() }
}

/// Changes that field.
pub(crate) fn set_clock_of(data: *mut c_void, clock: u64) {
    // SAFETY: as above; QEMU passes a structure of its own that nothing else uses meanwhile.
    unsafe { data.cast::<u64>().write_unaligned(clock) }
}

/// The host's boot-time clock, in nanoseconds.
pub(crate) fn boot_time() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live structure.
    unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
    let part = |number: i64| u64::try_from(number).unwrap_or_default();
    part(time.tv_sec).saturating_mul(1_000_000_000).saturating_add(part(time.tv_nsec))
}

/// The number at the beginning of a file; `None` if there is none, or 0.
pub(crate) fn number_in(fd: c_int) -> Option<u64> {
    let mut bytes = [0; 8];
    // SAFETY: the pointer and length are those of a live array.
    let count = unsafe { libc::pread(fd, bytes.as_mut_ptr().cast::<c_void>(), bytes.len(), 0) };
    let whole = usize::try_from(count) == Ok(bytes.len());
    Some(u64::from_le_bytes(bytes)).filter(|number| whole && *number > 0)
}

pub(crate) fn write(fd: c_int, bytes: &[u8]) {
    // SAFETY: the pointer and length are those of a live slice. Whether it was written can't be told to anyone.
    let _ = unsafe { libc::syscall(libc::SYS_write, fd, bytes.as_ptr(), bytes.len()) };
}

/// One message, without waiting. Returns its length; what does not fit is lost.
pub(crate) fn receive(socket: c_int, room: &mut [u8]) -> Result<usize, Errno> {
    // SAFETY: the pointer and length are those of a live slice.
    let length = unsafe { libc::recv(socket, room.as_mut_ptr().cast(), room.len(), libc::MSG_DONTWAIT) };
    usize::try_from(length).map_err(|_| errno())
}

/// One message, without waiting. It is lost if nobody has read the earlier ones.
pub(crate) fn send(socket: c_int, bytes: &[u8]) {
    // SAFETY: the pointer and length are those of a live slice.
    unsafe { libc::send(socket, bytes.as_ptr().cast(), bytes.len(), libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) };
}

pub(crate) fn file_id(fd: c_int) -> Option<FileId> {
    let mut status = core::mem::MaybeUninit::<libc::stat>::uninit();
    // SAFETY: the pointer is to room for one `stat`.
    if unsafe { libc::fstat(fd, status.as_mut_ptr()) } != 0 {
        return None;
    }
    // SAFETY: fstat succeeded, so it has filled the room.
    let status = unsafe { status.assume_init() };
    Some(FileId { device: status.st_dev, inode: status.st_ino })
}

/// The target of `/proc/self/fd/FD`.
pub(crate) fn file_name(fd: c_int, room: &mut [u8]) -> Option<&str> {
    use core::fmt::Write;
    let mut path = Path { bytes: [0; 32], length: 0 };
    write!(path, "/proc/self/fd/{fd}").ok()?;
    // SAFETY: the path ends with a zero byte, as `Path` keeps one; the room is as long as said.
    let length =
        unsafe { libc::readlink(path.bytes.as_ptr().cast::<c_char>(), room.as_mut_ptr().cast::<c_char>(), room.len()) };
    let name = room.get(..usize::try_from(length).ok()?)?;
    core::str::from_utf8(name).ok()
}

struct Path {
    bytes: [u8; 32],
    length: usize,
}

impl core::fmt::Write for Path {
    fn write_str(&mut self, text: &str) -> core::fmt::Result {
        let end = self.length + text.len();
        // The last byte stays zero.
        if end >= self.bytes.len() {
            return Err(core::fmt::Error);
        }
        self.bytes.get_mut(self.length..end).ok_or(core::fmt::Error)?.copy_from_slice(text.as_bytes());
        self.length = end;
        Ok(())
    }
}

/// The environment variable, for good: nothing in QEMU changes it.
pub(crate) fn variable(name: &CStr) -> Option<&'static str> {
    // SAFETY: the name ends with a zero byte; called while the process has one thread (from `.init_array`).
    let value = unsafe { libc::getenv(name.as_ptr()) };
    if value.is_null() {
        return None;
    }
    // SAFETY: getenv's answer ends with a zero byte and lies in the environment block, which is never freed.
    let value = unsafe { CStr::from_ptr(value) };
    value.to_str().ok()
}

/// A userfaultfd of this process, by the device.
pub(crate) fn userfaultfd_by_device(device: c_int) -> Result<c_int, c_int> {
    // SAFETY: this ioctl takes flags, no pointer.
    let fd = unsafe { libc::syscall(libc::SYS_ioctl, device, USERFAULTFD_IOC_NEW, libc::O_CLOEXEC | libc::O_NONBLOCK) };
    checked(fd).map(|fd| c_int::try_from(fd).unwrap_or(-1))
}

/// A userfaultfd of this process, by the system call: needs privileges or `vm.unprivileged_userfaultfd=1`.
pub(crate) fn userfaultfd_by_call() -> Result<c_int, c_int> {
    // SAFETY: this call takes flags, no pointer.
    let fd = unsafe { libc::syscall(libc::SYS_userfaultfd, libc::O_CLOEXEC | libc::O_NONBLOCK) };
    checked(fd).map(|fd| c_int::try_from(fd).unwrap_or(-1))
}

/// Asks for all that is needed: Linux 6.7 has it.
pub(crate) fn enable(uffd: c_int) -> Result<(), c_int> {
    let features = UFFD_FEATURE_WP_ASYNC | UFFD_FEATURE_WP_UNPOPULATED | UFFD_FEATURE_WP_HUGETLBFS_SHMEM;
    let mut argument = UffdioApi { api: UFFD_API, features, ioctls: 0 };
    // SAFETY: the pointer is to a live structure of the layout that the kernel documents for this ioctl.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, uffd, UFFDIO_API, &raw mut argument) };
    checked(result).map(drop)
}

/// From now on the kernel notes writes to the range.
pub(crate) fn register(uffd: c_int, start: usize, length: usize) -> Result<(), c_int> {
    let (Ok(start), Ok(length)) = (u64::try_from(start), u64::try_from(length)) else { return Err(libc::EINVAL) };
    let mut argument = UffdioRegister { start, length, mode: UFFDIO_REGISTER_MODE_WP, ioctls: 0 };
    // SAFETY: the pointer is to a live structure of the layout that the kernel documents for this ioctl.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, uffd, UFFDIO_REGISTER, &raw mut argument) };
    checked(result).map(drop)
}
