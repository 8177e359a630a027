//! Guests that restart themselves. A reboot is no failure, so it has its own count, and no alert.
//!
//! QEMU ends when its guest resets the machine, and the next start is a new record. A guest that reboots without end must not keep the
//! whole pool busy with that: after some reboots in a row it waits before each further one.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::{Generation, VmId};
use crate::pool::{Command, EventKind, PoolState};
use crate::report::EndCause;
use crate::time::Instant;

/// So many reboots in a row come at once. Installing a system takes two or three.
const AT_ONCE_MAX: u32 = 5;
/// The wait before each further start.
const PAUSE: Duration = Duration::from_secs(10);
/// A guest that has run for longer since its last reboot begins a new row.
const FORGET: Duration = Duration::from_secs(60);

/// Reboots of one guest in a row.
#[derive(Debug, Clone, Copy)]
struct Row {
    in_a_row: u32,
    last: Instant,
    counted: Generation,
    told: bool,
    /// The last one was by its watchdog.
    has_hung: bool,
}

impl Row {
    fn must_wait(&self) -> bool {
        self.in_a_row > AT_ONCE_MAX
    }
}

#[derive(Debug, Default)]
pub(super) struct Reboots(BTreeMap<VmId, Row>);

impl Reboots {
    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        self.0.retain(|vm, _| state.vms.contains_key(vm));
    }

    /// Whether the guest, which ran under `since` and has rebooted, may start now.
    pub(super) fn may_reboot(&mut self, now: Instant, vm: VmId, since: Generation, cause: &EndCause) -> bool {
        let first = Row { in_a_row: 1, last: now, counted: since, told: false, has_hung: *cause == EndCause::Hung };
        let before = self.0.get(&vm).copied();
        let reboots = match before {
            Some(known) if known.counted == since => known,
            Some(known) if now.since(known.last) < FORGET => {
                Row { in_a_row: known.in_a_row.saturating_add(1), ..first }
            }
            Some(_) | None => first,
        };
        self.0.insert(vm, reboots);
        !reboots.must_wait() || now.since(reboots.last) >= PAUSE
    }

    /// One event for each reboot, beside that of the start.
    pub(super) fn tell(&mut self, state: &PoolState, out: &mut Vec<Command>) {
        for (id, reboots) in self.0.iter_mut().filter(|(_, reboots)| !reboots.told) {
            let Some(vm) = state.vms.get(id) else { continue };
            reboots.told = true;
            let kind = match reboots.must_wait() {
                _ if reboots.has_hung => EventKind::GuestHung,
                false => EventKind::GuestRebooted,
                true => EventKind::GuestRebootsAgainAndAgain { times: reboots.in_a_row, pause_s: PAUSE.as_secs() },
            };
            out.push(Command::event(vm.name.clone(), kind));
        }
    }
}
