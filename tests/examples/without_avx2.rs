//! Preloaded into QEMU, this hides AVX2 from what KVM says that it supports. So one machine can play two hosts whose processors differ.

use std::ffi::{c_int, c_ulong, c_void};

/// From `linux/kvm.h`. Only the lower 32 bits of a request count.
const KVM_GET_SUPPORTED_CPUID: c_ulong = 0xc008_ae05;
/// `struct kvm_cpuid2` has two words, and then ten for each entry: function, index, flags, eax, ebx, and so on.
const HEAD_WORDS: usize = 2;
const ENTRY_WORDS: usize = 10;
/// In `ebx` of function 7, index 0.
const AVX2: u32 = 1 << 5;

type Ioctl = extern "C" fn(c_int, c_ulong, *mut u32) -> c_int;

// SAFETY: the same name and behaviour as the C library's, except for the one bit.
#[unsafe(no_mangle)]
extern "C" fn ioctl(fd: c_int, request: c_ulong, argument: *mut u32) -> c_int {
    // SAFETY: the name ends with a zero byte.
    let next = unsafe { libc::dlsym(libc::RTLD_NEXT, c"ioctl".as_ptr()) };
    // SAFETY: the C library has this function, with these arguments.
    let result = unsafe { std::mem::transmute::<*mut c_void, Ioctl>(next) }(fd, request, argument);
    if result == 0 && request & 0xffff_ffff == KVM_GET_SUPPORTED_CPUID {
        // SAFETY: the kernel has filled the structure, whose first word is the number of entries.
        let count = usize::try_from(unsafe { argument.read() }).unwrap_or_default();
        // SAFETY: the structure has that many entries, and the caller waits for this call.
        let words = unsafe { std::slice::from_raw_parts_mut(argument, HEAD_WORDS + count * ENTRY_WORDS) };
        for entry in words[HEAD_WORDS..].chunks_mut(ENTRY_WORDS).filter(|entry| entry[..2] == [7, 0]) {
            entry[4] &= !AVX2;
        }
    }
    result
}
