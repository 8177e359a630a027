//! Preloaded into QEMU 7.2 with one emulated processor, this lets COLO run. Only `cargo xtask bench peers` uses it.
//!
//! 1. COLO's checkpoint waits for the processor without holding QEMU's big lock (`colo_do_checkpoint_transaction`). The wait would
//!    return with the lock held, and QEMU would hang. So a wait on a lock that the thread does not hold becomes a short sleep.
//! 2. After a checkpoint, the emulated TLB still lets the guest write to pages without marking them. The secondary then differs from
//!    the primary, and crashes. So the TLB is flushed each time the guest continues.

use std::ffi::{CStr, c_int, c_void};
use std::mem::transmute;
use std::sync::OnceLock;
use std::time::Duration;

use libc::{pthread_cond_t, pthread_mutex_t};

/// glibc's mutex begins with three 32-bit words: lock, count, and the thread that owns it.
const OWNER_WORD: usize = 2;
const SLEEP: Duration = Duration::from_micros(20);

type Wait = extern "C" fn(*mut pthread_cond_t, *mut pthread_mutex_t) -> c_int;
type OfProcessor = extern "C" fn(*mut c_void);
type FindProcessor = extern "C" fn(c_int) -> *mut c_void;
type StateHandler = extern "C" fn(*mut c_void, bool, c_int);
type AddHandler = extern "C" fn(StateHandler, *mut c_void) -> *mut c_void;

/// `None`: this program is not QEMU.
fn of_qemu(name: &CStr) -> Option<*mut c_void> {
    // SAFETY: the name ends with a zero byte.
    Some(unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) }).filter(|address| !address.is_null())
}

/// Calls a function of QEMU whose only argument is a processor.
fn tell_processor(name: &CStr) {
    let (Some(find), Some(function)) = (of_qemu(c"qemu_get_cpu"), of_qemu(name)) else { return };
    // SAFETY: `CPUState *qemu_get_cpu(int index)` in `include/hw/core/cpu.h`.
    let processor = unsafe { transmute::<*mut c_void, FindProcessor>(find) }(0);
    if !processor.is_null() {
        // SAFETY: both callers name a function `void f(CPUState *)`.
        let function = unsafe { transmute::<*mut c_void, OfProcessor>(function) };
        function(processor);
    }
}

// SAFETY: the same name and behaviour as the C library's, which may return early too.
#[unsafe(no_mangle)]
extern "C" fn pthread_cond_wait(condition: *mut pthread_cond_t, lock: *mut pthread_mutex_t) -> c_int {
    static NEXT: OnceLock<Wait> = OnceLock::new();
    thread_local!(static THREAD: c_int = rustix::thread::gettid().as_raw_nonzero().get());
    // SAFETY: the caller passes a mutex, which is longer than three words.
    let owner = unsafe { lock.cast::<c_int>().wrapping_add(OWNER_WORD).read_volatile() };
    if owner != THREAD.with(|thread| *thread) {
        // Without the lock, the processor can have missed its call.
        tell_processor(c"qemu_cpu_kick");
        std::thread::sleep(SLEEP);
        return 0;
    }
    NEXT.get_or_init(|| {
        // SAFETY: both names end with a zero byte. Without a version, this could find the function for an older layout.
        let next = unsafe { libc::dlvsym(libc::RTLD_NEXT, c"pthread_cond_wait".as_ptr(), c"GLIBC_2.3.2".as_ptr()) };
        // SAFETY: glibc for x86-64 has this function, with these arguments.
        unsafe { transmute::<*mut c_void, Wait>(next) }
    })(condition, lock)
}

extern "C" fn state_changed(_: *mut c_void, runs: bool, _: c_int) {
    if runs {
        tell_processor(c"tlb_flush");
    }
}

extern "C" fn begin() {
    if let Some(add) = of_qemu(c"qemu_add_vm_change_state_handler") {
        // SAFETY: its declaration is in `include/sysemu/runstate.h`. It only adds to a list, so it works before QEMU's `main`.
        let add = unsafe { transmute::<*mut c_void, AddHandler>(add) };
        add(state_changed, std::ptr::null_mut());
    }
}

#[used]
// SAFETY: the loader calls each function of this section once, before `main`.
#[unsafe(link_section = ".init_array")]
static BEGIN: extern "C" fn() = begin;
