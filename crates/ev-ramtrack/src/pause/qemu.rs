//! The functions of QEMU that a pause needs. QEMU exports them for its modules. This file may hold unsafe code, to call them.
//!
//! [`Qemu::stop`] is `do_vm_stop` of `cpus.c` without its event and its flush. [`Qemu::resume`] is `vm_start` without its event.
//! So each device is told what it is told by `stop` and `cont`. Except for [`Qemu::find`] and [`Qemu::when_built`], all of this is
//! for the main thread, while it has QEMU's big lock.

use core::ffi::{CStr, c_char, c_int, c_void};
use core::ptr::{self, NonNull};

use super::gaps::{self, Gaps};
use crate::program::Program;
use crate::sys::{self, Errno};

type Plain = unsafe extern "C" fn();
type Handler = extern "C" fn(*mut c_void);

/// QEMU's `Notifier` (`qemu/notify.h`), followed by our function `then`, which `notify` calls.
#[repr(C)]
struct Notifier {
    notify: extern "C" fn(&Notifier, *mut c_void),
    list: [usize; 2],
    then: fn(),
}

pub(super) struct Qemu {
    add_notifier: unsafe extern "C" fn(*mut Notifier),
    set_fd_handler: unsafe extern "C" fn(c_int, Option<Handler>, Option<Handler>, *mut c_void),
    check_state: unsafe extern "C" fn(c_int) -> bool,
    set_state: unsafe extern "C" fn(c_int),
    tell_devices: unsafe extern "C" fn(bool, c_int),
    running: c_int,
    paused: c_int,
    disable_ticks: Plain,
    enable_ticks: Plain,
    pause_processors: Plain,
    resume_processors: Plain,
    drain_disks: Plain,
    store_running: Plain,
    new_channel: unsafe extern "C" fn(c_int) -> *mut c_void,
    unref: unsafe extern "C" fn(*mut c_void),
    new_file: unsafe extern "C" fn(*mut c_void) -> *mut c_void,
    save_devices: unsafe extern "C" fn(*mut c_void) -> c_int,
    /// What QEMU 10 returns is in `file_error` too.
    flush_file: unsafe extern "C" fn(*mut c_void),
    file_error: unsafe extern "C" fn(*mut c_void) -> c_int,
    close_file: unsafe extern "C" fn(*mut c_void) -> c_int,
    position: unsafe extern "C" fn(*mut c_void) -> u64,
}

/// The type is that of the field which gets the function.
macro_rules! function {
    ($($name:literal),+) => {{
        let address = [$($name),+].into_iter().find_map(Program::symbol)?;
        // SAFETY: the headers of the versions for which the variable asks for this declare it with that type.
        unsafe { core::mem::transmute_copy(&address) }
    }};
}

/// The number that this QEMU has for a run state.
fn run_state(name: &CStr) -> Option<c_int> {
    let parse: unsafe extern "C" fn(*const c_void, *const c_char, c_int, *mut c_void) -> c_int =
        function!(c"qapi_enum_parse");
    let names = Program::symbol(c"RunState_lookup")?;
    // SAFETY: it only compares the name with those of a constant table. The last argument may be null.
    Some(unsafe { parse(names, name.as_ptr(), -1, ptr::null_mut()) }).filter(|number| *number >= 0)
}

fn call(function: Plain) {
    // SAFETY: these functions take nothing, and need only the main thread with the big lock.
    unsafe { function() }
}

impl Qemu {
    pub(super) fn find() -> Option<Self> {
        Some(Self {
            add_notifier: function!(c"qemu_add_machine_init_done_notifier"),
            set_fd_handler: function!(c"qemu_set_fd_handler"),
            check_state: function!(c"runstate_check"),
            set_state: function!(c"runstate_set"),
            tell_devices: function!(c"vm_state_notify"),
            running: run_state(c"running")?,
            paused: run_state(c"paused")?,
            disable_ticks: function!(c"cpu_disable_ticks"),
            enable_ticks: function!(c"cpu_enable_ticks"),
            pause_processors: function!(c"pause_all_vcpus"),
            resume_processors: function!(c"resume_all_vcpus"),
            drain_disks: function!(c"bdrv_drain_all"),
            store_running: function!(c"global_state_store_running"),
            new_channel: function!(c"qio_channel_file_new_fd"),
            unref: function!(c"object_unref"),
            new_file: function!(c"qemu_file_new_output"),
            save_devices: function!(c"qemu_save_device_state"),
            flush_file: function!(c"qemu_fflush"),
            file_error: function!(c"qemu_file_get_error"),
            close_file: function!(c"qemu_fclose"),
            position: function!(c"qemu_file_total_transferred_fast", c"qemu_file_transferred"),
        })
    }

    /// The process must have one thread.
    pub(super) fn when_built(&self, then: fn()) {
        extern "C" fn notify(notifier: &Notifier, _: *mut c_void) {
            (notifier.then)();
        }
        let notifier = Box::into_raw(Box::new(Notifier { notify, list: [0; 2], then }));
        // SAFETY: it only puts the notifier into a list that is static. The notifier is never freed.
        unsafe { (self.add_notifier)(notifier) }
    }

    pub(super) fn when_readable(&self, fd: c_int, then: fn()) {
        extern "C" fn handle(then: *mut c_void) {
            // SAFETY: QEMU passes what it was given below.
            let then = unsafe { *then.cast::<fn()>() };
            then();
        }
        // SAFETY: the descriptor stays open, and the box is never freed.
        unsafe { (self.set_fd_handler)(fd, Some(handle), None, Box::into_raw(Box::new(then)).cast()) }
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_in(self.running)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_in(self.paused)
    }

    fn is_in(&self, state: c_int) -> bool {
        // SAFETY: it compares two numbers.
        unsafe { (self.check_state)(state) }
    }

    /// The guest must run.
    pub(super) fn stop(&self) {
        // SAFETY: QEMU allows this change of the state.
        unsafe { (self.set_state)(self.paused) };
        call(self.disable_ticks);
        call(self.pause_processors);
        // SAFETY: the state and the processors are as QEMU has them for this call.
        unsafe { (self.tell_devices)(false, self.paused) };
        call(self.drain_disks);
    }

    /// The guest must be paused.
    pub(super) fn resume(&self) {
        call(self.enable_ticks);
        // SAFETY: QEMU allows this change of the state.
        unsafe { (self.set_state)(self.running) };
        // SAFETY: the state and the processors are as QEMU has them for this call.
        unsafe { (self.tell_devices)(true, self.running) };
        call(self.resume_processors);
    }
}

fn position(file: *mut c_void) -> u64 {
    // SAFETY: the file is open, and is being written on this thread.
    super::PAUSES.get().map_or(0, |pauses| unsafe { (pauses.qemu.position)(file) })
}

/// QEMU's `QEMUFile` for the device state. It stays open from one pause to the next.
#[derive(Default)]
pub(super) struct Saver(Option<NonNull<c_void>>);

// SAFETY: only the main thread uses it.
unsafe impl Send for Saver {}

impl Saver {
    /// Writes over the beginning of the file `state`. Returns how many bytes, and what is left out of them.
    pub(super) fn save(&mut self, qemu: &Qemu, state: c_int) -> Result<(u32, Gaps), Errno> {
        sys::seek(state, 0, libc::SEEK_SET)?;
        let open = self.0.take().map_or_else(|| open(qemu, state), Ok)?;
        let file = open.as_ptr();
        call(qemu.store_running);
        // SAFETY: the file is open, and the guest is paused.
        let (saved, gaps) = gaps::allowed(file, position, || unsafe { (qemu.save_devices)(file) });
        // SAFETY: the file is open.
        unsafe { (qemu.flush_file)(file) };
        // SAFETY: likewise.
        if saved != 0 || unsafe { (qemu.file_error)(file) } != 0 {
            // SAFETY: nothing keeps the file. It would repeat its error for ever.
            unsafe { (qemu.close_file)(file) };
            return Err(libc::EIO);
        }
        self.0 = Some(open);
        let length = u32::try_from(sys::seek(state, 0, libc::SEEK_CUR)?).map_err(|_| libc::EFBIG)?;
        Ok((length, gaps))
    }
}

fn open(qemu: &Qemu, state: c_int) -> Result<NonNull<c_void>, Errno> {
    // The copy has the same position.
    let copy = sys::duplicate(state)?;
    // SAFETY: the channel owns the copy from here on.
    let channel = unsafe { (qemu.new_channel)(copy) };
    // SAFETY: QEMU returns a channel, or ends for lack of memory.
    let file = unsafe { (qemu.new_file)(channel) };
    // SAFETY: the file has its own reference.
    unsafe { (qemu.unref)(channel) };
    NonNull::new(file).ok_or(libc::ENOMEM)
}
