//! Stops the guest, saves its devices and lets it continue, by direct calls on QEMU's main thread (ADR 90).
//!
//! `ev-am` sends orders through a socket that keeps the bounds of messages. QEMU's main loop watches it. Between two orders that loop
//! runs as it does between two commands of QMP. All numbers are little-endian u32.
//!
//! | message | content |
//! |---|---|
//! | order | its number; 1 to stop, 2 to save the devices, 3 to resume |
//! | answer | the order's number; 0 or an errno. `ESRCH`: the guest is in another state than the order needs |
//! | answer after a save | likewise, then the length of the state in its file, then the two numbers of each gap (`gaps.rs`) |
//! | answer after a resume | likewise, then the low 32 bits of the boot-time clock in microseconds |

pub(crate) mod gaps;
mod qemu;

use core::ffi::c_int;
use std::sync::{Mutex, OnceLock, PoisonError};

use qemu::{Qemu, Saver};

use crate::config::PauseFiles;
use crate::report;
use crate::sys::{self, Errno};

const STOP: u32 = 1;
const SAVE: u32 = 2;
const RESUME: u32 = 3;
const NUMBER_BYTES: usize = size_of::<u32>();
const ANSWER_NUMBERS_MAX: usize = 3 + 2 * gaps::GAPS_MAX;

struct Pauses {
    qemu: Qemu,
    files: PauseFiles,
    report: c_int,
    /// Only the main thread takes this lock.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last order to stop has stopped the guest, and none to resume has followed.
    has_stopped: bool,
    saver: Saver,
}

static PAUSES: OnceLock<Pauses> = OnceLock::new();

/// Takes orders as soon as QEMU has built its machine. Does nothing if QEMU lacks a function. The process must have one thread.
pub(crate) fn prepare(files: PauseFiles, report: c_int) {
    let Some(qemu) = Qemu::find() else { return };
    PAUSES.get_or_init(|| Pauses { qemu, files, report, state: Mutex::default() }).qemu.when_built(listen);
}

fn listen() {
    let Some(pauses) = PAUSES.get() else { return };
    pauses.qemu.when_readable(pauses.files.inner, serve);
    report::pauses(pauses.report, pauses.files.outer);
}

fn serve() {
    let Some(pauses) = PAUSES.get() else { return };
    let mut state = pauses.state.lock().unwrap_or_else(PoisonError::into_inner);
    let mut order = [[0; NUMBER_BYTES]; 2];
    while let Ok(length @ 1..) = sys::receive(pauses.files.inner, order.as_flattened_mut()) {
        let [number, kind] = order.map(u32::from_le_bytes);
        let mut answer = Answer { numbers: [[0; NUMBER_BYTES]; ANSWER_NUMBERS_MAX], count: 2 };
        let is_whole = length == size_of_val(&order);
        let outcome = if is_whole { pauses.carry_out(kind, &mut state, &mut answer) } else { Err(libc::EINVAL) };
        answer.numbers[0] = number.to_le_bytes();
        answer.numbers[1] = outcome.err().unwrap_or(0).to_le_bytes();
        sys::send(pauses.files.inner, answer.numbers[..answer.count].as_flattened());
    }
}

struct Answer {
    numbers: [[u8; NUMBER_BYTES]; ANSWER_NUMBERS_MAX],
    count: usize,
}

impl Answer {
    fn push(&mut self, number: u32) {
        if let Some(place) = self.numbers.get_mut(self.count) {
            *place = number.to_le_bytes();
            self.count += 1;
        }
    }
}

impl Pauses {
    fn carry_out(&self, kind: u32, state: &mut State, answer: &mut Answer) -> Result<(), Errno> {
        let needs = |holds: bool| if holds { Ok(()) } else { Err(libc::ESRCH) };
        match kind {
            STOP => {
                state.has_stopped = self.qemu.is_running();
                needs(state.has_stopped)?;
                self.qemu.stop();
                // While it waits for its disks, QEMU 7.2 can carry out a command of QMP.
                needs(self.qemu.is_paused())
            }
            SAVE => {
                needs(state.has_stopped && self.qemu.is_paused())?;
                let (length, gaps) = state.saver.save(&self.qemu, self.files.state)?;
                answer.push(length);
                gaps.each_number().for_each(|number| answer.push(number));
                // Likewise while it waits for its TPM.
                needs(self.qemu.is_paused())
            }
            RESUME => {
                if std::mem::take(&mut state.has_stopped) && self.qemu.is_paused() {
                    self.qemu.resume();
                }
                answer.push(u32::try_from(sys::boot_time() / 1_000 % (1 << 32)).unwrap_or_default());
                Ok(())
            }
            _ => Err(libc::EINVAL),
        }
    }
}
