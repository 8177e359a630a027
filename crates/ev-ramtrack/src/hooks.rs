//! The functions that QEMU calls instead of the C library's, and what runs when the library is loaded. One of the
//! files that may hold unsafe code: exported names can't be had otherwise.

use core::ffi::{c_int, c_ulong, c_void};
use std::sync::{Mutex, OnceLock};

use crate::clock::Clock;
use crate::config::{Config, Others};
use crate::report::{self, Mapping, Step, Way};
use crate::sys::{self, MapCall, PAGE_BYTES};
use crate::{log, pause, queues, tracked};

/// A file's name in a report line is cut beyond this.
const NAME_BYTES_MAX: usize = 128;

// linux/kvm.h. QEMU passes the number of a request as a signed integer, so only the lower 32 bits count.
const KVM_SET_CLOCK: c_ulong = 0x4030_ae7b;
const KVM_GET_CLOCK: c_ulong = 0x8030_ae7c;
const KVM_KVMCLOCK_CTRL: c_ulong = 0xaead;
const REQUEST_BITS: c_ulong = 0xffff_ffff;

struct Tracking {
    config: Config,
    uffd: c_int,
}

/// Empty: not asked to track, or not able to.
static TRACKING: OnceLock<Tracking> = OnceLock::new();

// SAFETY: the loader calls the functions in `.init_array` once, before `main`; `load` has the type that it expects
// (its arguments may be left out in the C calling convention).
#[used]
#[unsafe(link_section = ".init_array")]
static AT_LOAD: extern "C" fn() = load;

/// QEMU reads and sets the clock under its big lock, so nobody ever waits here.
static CLOCK: Mutex<Clock> = Mutex::new(Clock::new());

extern "C" fn load() {
    let Some(text) = sys::variable(c"EVENKEEL_RAMTRACK") else { return };
    let Some(config) = Config::parse(text, sys::variable(c"EVENKEEL_RAMTRACK_OFFERS").unwrap_or_default()) else {
        // Where to report to is not known; standard error is QEMU's log.
        report::failed(libc::STDERR_FILENO, Step::Variable, libc::EINVAL);
        return;
    };
    if config.knows_queues {
        report::queues(config.report, queues::speed_up());
    }
    if let Some(files) = config.pauses {
        pause::prepare(files, config.report);
    }
    let made = match config.uffd_device {
        Some(device) => sys::userfaultfd_by_device(device).map_err(|errno| (Step::UserfaultfdDevice, errno)),
        None => sys::userfaultfd_by_call().map_err(|errno| (Step::UserfaultfdCall, errno)),
    };
    let enabled = made.and_then(|uffd| match sys::enable(uffd) {
        Ok(()) => Ok(uffd),
        Err(errno) => Err((Step::Features, errno)),
    });
    match enabled {
        Ok(uffd) => {
            report::loaded(config.report);
            // Loaded once, so it was empty.
            let _ = TRACKING.set(Tracking { config, uffd });
        }
        Err((step, errno)) => report::failed(config.report, step, errno),
    }
}

/// Takes the place of ioctl(2). The C library's takes any number of arguments; the kernel's takes one, which comes in the same register.
// SAFETY: same name and behaviour as the C library's, but for the guest's clock and the calls of `log`.
#[unsafe(no_mangle)]
extern "C" fn ioctl(fd: c_int, request: c_ulong, argument: *mut c_void) -> c_int {
    match (request & REQUEST_BITS, TRACKING.get()) {
        (KVM_GET_CLOCK, Some(_)) => {
            let result = sys::ioctl(fd, request, argument);
            if result == 0
                && let Ok(mut clock) = CLOCK.try_lock()
            {
                clock.was_read(sys::clock_of(argument), sys::boot_time());
            }
            result
        }
        (KVM_SET_CLOCK, Some(tracking)) => {
            if let Ok(mut clock) = CLOCK.try_lock() {
                let checkpoint_at = tracking.config.clock.and_then(sys::number_in);
                sys::set_clock_of(argument, clock.next_value(sys::clock_of(argument), checkpoint_at, sys::boot_time()));
            }
            sys::ioctl(fd, request, argument)
        }
        (KVM_KVMCLOCK_CTRL, Some(_)) if CLOCK.try_lock().is_ok_and(|clock| !clock.was_paused_for_long()) => 0,
        (known, _) => match log::ioctl(fd, known, argument) {
            None => sys::ioctl(fd, request, argument),
            Some(Ok(())) => 0,
            Some(Err(errno)) => {
                sys::set_errno(errno);
                -1
            }
        },
    }
}

/// Called with each mapping that the kernel has made.
fn look_at(tracking: &Tracking, call: MapCall, start: usize) {
    let shared = call.flags & libc::MAP_TYPE != libc::MAP_PRIVATE && call.flags & libc::MAP_ANONYMOUS == 0;
    if call.fd < 0 || !shared || call.protection & libc::PROT_WRITE == 0 {
        return;
    }
    let Some(file) = sys::file_id(call.fd) else { return };
    let mut room = [0; NAME_BYTES_MAX];
    let name = sys::file_name(call.fd, &mut room).unwrap_or("?");
    let wanted = match tracking.config.others {
        Others::Track => tracking.config.names(file) || name.starts_with("/memfd:"),
        Others::Leave => tracking.config.names(file),
    };
    if !wanted {
        return;
    }
    let length = call.length.next_multiple_of(PAGE_BYTES);
    let result = sys::register(tracking.uffd, start, length);
    if result.is_ok() {
        tracked::add(start, length);
        // A hint only: where it fails, there are no huge pages.
        sys::madvise(core::ptr::with_exposed_provenance_mut(start), length, libc::MADV_NOHUGEPAGE);
    }
    let board = tracking.config.board.filter(|_| tracking.config.names(file));
    let is_logged = || board.is_some_and(|board| log::prepare(board, tracking.uffd, call, start).is_ok());
    let way = result.map(|()| if is_logged() { Way::Logged } else { Way::Tracked });
    report::mapped(tracking.config.report, Mapping { file, start, length, offset: call.offset, name }, way);
}

fn map(call: MapCall) -> *mut c_void {
    let address = sys::mmap(call);
    if address != libc::MAP_FAILED
        && let Some(tracking) = TRACKING.get()
    {
        let errno = sys::errno();
        look_at(tracking, call, address.expose_provenance());
        sys::set_errno(errno);
    }
    address
}

/// Takes the place of mmap(2).
// SAFETY: same name, arguments and behaviour as the C library's.
#[unsafe(no_mangle)]
extern "C" fn mmap(
    address: *mut c_void,
    length: usize,
    protection: c_int,
    flags: c_int,
    fd: c_int,
    offset: i64,
) -> *mut c_void {
    map(MapCall { address, length, protection, flags, fd, offset })
}

/// The name under which programs with 64-bit file offsets call it.
// SAFETY: as above.
#[unsafe(no_mangle)]
extern "C" fn mmap64(
    address: *mut c_void,
    length: usize,
    protection: c_int,
    flags: c_int,
    fd: c_int,
    offset: i64,
) -> *mut c_void {
    map(MapCall { address, length, protection, flags, fd, offset })
}

/// Takes the place of madvise(2): as long as guest memory is tracked, it has no huge pages. A huge page is reported as
/// written as a whole; and one that was written and then unmapped by the kernel would not be reported at all.
// SAFETY: same name, arguments and behaviour as the C library's, but for leaving a hint out.
#[unsafe(no_mangle)]
extern "C" fn madvise(address: *mut c_void, length: usize, advice: c_int) -> c_int {
    if advice == libc::MADV_HUGEPAGE && tracked::overlaps(address.expose_provenance(), length) {
        return 0;
    }
    sys::madvise(address, length, advice)
}
