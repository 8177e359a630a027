//! Real-time scheduling for one thread, which then runs before all ordinary ones.
//!
//! This file is allowed to have unsafe code, because neither `rustix` nor `nix` has this call.

use std::io;

/// The lowest one: the kernel's threads for interrupts must run before it.
const PRIORITY: libc::c_int = 1;

/// Gives this thread real-time priority. It must do only a bounded amount of work between two sleeps.
///
/// # Errors
/// The process lacks `CAP_SYS_NICE`, or its control group has no real-time budget.
pub fn enter() -> io::Result<()> {
    let parameters = libc::sched_param { sched_priority: PRIORITY };
    // SAFETY: the call only reads `parameters`, which outlives it. The id 0 means this thread.
    let result =
        unsafe { libc::sched_setscheduler(0, libc::SCHED_FIFO | libc::SCHED_RESET_ON_FORK, &raw const parameters) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Tries [`enter`] on a thread that ends at once.
///
/// # Errors
/// The same as there.
pub fn try_out() -> io::Result<()> {
    let thread = std::thread::Builder::new().spawn(enter)?;
    thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread of the trial has failed")))
}
