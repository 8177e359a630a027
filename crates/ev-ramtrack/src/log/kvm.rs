//! The calls of `linux/kvm.h` that the log needs, made safe to call. This file may hold unsafe code.

use core::ffi::{c_int, c_ulong, c_void};
use core::ptr;

use crate::sys::{self, Errno};

pub(super) const SET_USER_MEMORY_REGION: c_ulong = 0x4020_ae46;
/// Its structure is longer, and begins with a [`Region`].
pub(super) const SET_USER_MEMORY_REGION2: c_ulong = 0x40a0_ae49;
pub(super) const IOEVENTFD: c_ulong = 0x4040_ae79;
const GET_DIRTY_LOG: c_ulong = 0x4010_ae42;
const CLEAR_DIRTY_LOG: c_ulong = 0xc018_aec0;

pub(super) const MEM_LOG_DIRTY_PAGES: u32 = 1;
pub(super) const IOEVENTFD_FLAG_DEASSIGN: u32 = 1 << 2;

/// `kvm_userspace_memory_region`. Without bytes, it removes the slot.
#[derive(Clone, Copy)]
#[repr(C)]
pub(super) struct Region {
    pub slot: u32,
    pub flags: u32,
    guest_address: u64,
    pub bytes: usize,
    pub address: usize,
}

impl Region {
    pub(super) fn pages(&self) -> usize {
        self.bytes / sys::PAGE_BYTES
    }
}

/// `kvm_ioeventfd`, without its padding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C)]
pub(super) struct Notifier {
    value: u64,
    guest_address: u64,
    bytes: u32,
    file: c_int,
    pub flags: u32,
}

/// `kvm_dirty_log`.
#[repr(C)]
struct GetLog {
    slot: u32,
    padding: u32,
    bits: *mut u64,
}

/// `kvm_clear_dirty_log`.
#[repr(C)]
struct ClearLog {
    slot: u32,
    pages: u32,
    first: usize,
    bits: *const u64,
}

fn call<T>(vm: c_int, request: c_ulong, argument: &T) -> Result<(), Errno> {
    if sys::ioctl(vm, request, ptr::from_ref(argument).cast_mut().cast()) < 0 { Err(sys::errno()) } else { Ok(()) }
}

pub(super) fn region_of(argument: *const c_void) -> Region {
    // SAFETY: QEMU passes a live structure that begins with these fields.
    unsafe { argument.cast::<Region>().read_unaligned() }
}

pub(super) fn notifier_of(argument: *const c_void) -> Notifier {
    // SAFETY: likewise.
    unsafe { argument.cast::<Notifier>().read_unaligned() }
}

/// Makes QEMU's call with another region. Its argument is as before afterwards.
pub(super) fn set_region_in(vm: c_int, request: c_ulong, argument: *mut c_void, region: Region) -> Result<(), Errno> {
    // SAFETY: QEMU passes a variable of its own that begins with these fields, and nothing else uses it meanwhile.
    let put = |region| unsafe { argument.cast::<Region>().write_unaligned(region) };
    let original = region_of(argument);
    put(region);
    let result = sys::ioctl(vm, request, argument);
    put(original);
    if result < 0 { Err(sys::errno()) } else { Ok(()) }
}

pub(super) fn set_region(vm: c_int, region: Region) -> Result<(), Errno> {
    call(vm, SET_USER_MEMORY_REGION, &region)
}

pub(super) fn set_notifier(vm: c_int, notifier: Notifier) -> Result<(), Errno> {
    #[repr(C)]
    struct Padded(Notifier, [u8; 32]);
    call(vm, IOEVENTFD, &Padded(notifier, [0; 32]))
}

/// Reads one bit for each page of a slot that KVM has as `region` says.
pub(super) fn get_log(vm: c_int, region: &Region, bits: &mut [u64]) -> Result<(), Errno> {
    if bits.len() * 64 < region.pages() {
        return Err(libc::EINVAL);
    }
    call(vm, GET_DIRTY_LOG, &GetLog { slot: region.slot, padding: 0, bits: bits.as_mut_ptr() })
}

/// Has KVM note the next write to the pages in `bits`, which begin at the slot's page `first`, a multiple of 64.
pub(super) fn clear_log(vm: c_int, region: &Region, first: usize, bits: &[u64]) -> Result<(), Errno> {
    let pages = u32::try_from(region.pages().saturating_sub(first).min(bits.len() * 64)).map_err(|_| libc::EINVAL)?;
    call(vm, CLEAR_DIRTY_LOG, &ClearLog { slot: region.slot, pages, first, bits: bits.as_ptr() })
}
