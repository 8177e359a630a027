//! Under KVM: finds the pages that the guest's processors have written in KVM's own dirty log (ADR 66).
//!
//! ```text
//! memory file ─┬─ QEMU's view ── userfaultfd notes what devices write
//!              └─ KVM's view ─── KVM notes what processors write ─► a thread of this library ─► the board ─► ev-am
//! ```
//!
//! KVM answers only QEMU's process, so the thread is needed. While nobody follows the guest, it gives the guest huge pages.

mod board;
mod huge;
mod kvm;
mod notifiers;
mod slots;
mod views;

use core::ffi::{c_int, c_ulong, c_void};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use board::{Board, Order};
use huge::HugePages;
use notifiers::Notifiers;
use slots::Slots;
use views::Views;

use crate::sys::{self, Errno, MapCall};

/// How often the thread looks whether anybody still follows the guest, and for new memory that can get huge pages.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

struct Log {
    board: Board,
    views: Views,
    slots: Mutex<Slots>,
    notifiers: Mutex<Notifiers>,
}

static LOG: OnceLock<Log> = OnceLock::new();

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// QEMU has mapped the guest's main memory at `start`. After an error, KVM will use QEMU's view.
pub(crate) fn prepare(board: c_int, uffd: c_int, call: MapCall, start: usize) -> Result<(), Errno> {
    if LOG.get().is_some() || call.offset != 0 {
        return Err(libc::EEXIST);
    }
    let board = Board::open(board, call.length / sys::PAGE_BYTES)?;
    let views = Views::new(call.fd, uffd, start, call.length)?;
    let thread = std::thread::Builder::new().name("evenkeel-log".to_owned());
    sys::without_signals(|| thread.spawn(|| LOG.wait().serve())).map_err(|_| libc::EAGAIN)?;
    LOG.set(Log { board, views, slots: Mutex::default(), notifiers: Mutex::default() }).map_err(|_| libc::EEXIST)
}

/// Carries out one of QEMU's calls into KVM. `None`: the call is none of this module's business.
pub(crate) fn ioctl(vm: c_int, request: c_ulong, argument: *mut c_void) -> Option<Result<(), Errno>> {
    match request {
        kvm::SET_USER_MEMORY_REGION | kvm::SET_USER_MEMORY_REGION2 => {
            let log = LOG.get()?;
            let call = |region| kvm::set_region_in(vm, request, argument, region);
            Some(locked(&log.slots).set(vm, kvm::region_of(argument), &log.views, &log.board, call))
        }
        kvm::IOEVENTFD => Some(locked(&LOG.get()?.notifiers).change(vm, kvm::notifier_of(argument))),
        _ => None,
    }
}

impl Log {
    fn serve(&self) {
        let (mut huge, mut is_followed) = (HugePages::new(&self.views), false);
        loop {
            let bell = self.board.bell();
            for (order, number) in self.board.orders() {
                is_followed |= order == Order::Start;
                self.board.answer(order, number, self.carry_out(order));
            }
            if self.board.wait(bell, LOOK_INTERVAL) {
                continue;
            }
            if is_followed && !self.board.has_reader() {
                self.stop();
                (huge, is_followed) = (HugePages::new(&self.views), false);
            }
            if !is_followed {
                huge.add(&self.views, || self.board.bell() != bell);
            }
        }
    }

    fn carry_out(&self, order: Order) -> Result<(), Errno> {
        match order {
            Order::Renew => self.views.renew(),
            Order::Collect => locked(&self.slots).collect(&self.board),
            Order::Start => {
                // To make a huge page, Linux unmaps the small ones from all views, and so forgets that a device wrote them.
                self.views.advise_kvms(libc::MADV_NOHUGEPAGE);
                self.views.empty_qemus();
                self.views.renew()?;
                locked(&self.notifiers).withhold();
                locked(&self.slots).start()
            }
        }
    }

    fn stop(&self) {
        locked(&self.slots).stop();
        locked(&self.notifiers).hand_over();
        self.views.advise_kvms(libc::MADV_HUGEPAGE);
    }
}
