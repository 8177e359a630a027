//! The guest's QEMU on a host that runs out of memory: how late Linux kills it, and whether it has.

use ev_core::report::EndCause;
use ev_core::vm::Level;
use ev_priority::memory::{Kills, Worth, set_worth};
use ev_vm::Exit;

use super::Am;

const SIGKILL: i32 = rustix::process::Signal::KILL.as_raw();

#[derive(Debug)]
pub(super) struct MemoryWatch(Kills);

impl MemoryWatch {
    pub(super) fn new() -> Self {
        let mut kills = Kills::default();
        kills.look();
        Self(kills)
    }

    pub(super) fn look(&mut self) {
        self.0.look();
    }

    /// Linux does not tell a process's parent why it has killed it. A QEMU that was taken up has no known exit at all.
    pub(super) fn blame(&self, exit: Exit, cause: EndCause) -> EndCause {
        let is_killed = matches!(exit, Exit::Signal(SIGKILL) | Exit::Unknown) && matches!(cause, EndCause::Crashed(_));
        if is_killed && self.0.were_lately() { EndCause::OutOfMemory } else { cause }
    }
}

impl Am {
    /// To be called when QEMU runs, and when the VM's level may have changed.
    pub(super) fn rank_guest(&self) {
        let worth = if self.vm().level == Level::Unprotected { Worth::UnprotectedGuest } else { Worth::ProtectedGuest };
        if let Some(qemu) = self.part.guest().and_then(|guest| guest.qemu.as_ref()) {
            set_worth(qemu.pid(), worth);
        }
    }
}
