//! What this host does for the VM: nothing, stand by, take over, or run it.
//!
//! ```text
//!          the guest is started here, or was found running
//!  Idle ──────────────────────────────────────────────────► Running ──► Idle: QEMU is gone
//!   │                                                          ▲
//!   │ Level 3, and the guest runs on the other host            │ it continues
//!   └──► Standby ──► TakingOver ───────► Continuing ───────────┴──────► Idle: it could not
//!                │               │
//!                │               └ the keeper wants it to continue
//!                └ a record says that the guest continues here, from its memory
//! ```

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ev_core::report::EndCause;
use ev_net::OutputHold;
use ev_vm::Guest;
use tokio::sync::oneshot;

use super::cds::Cds;
use crate::checkpoint::active::{Active, Measurement, Origin, Wish};
use crate::checkpoint::waiting::{TakenOver, Waiting};
use crate::guest::GuestTask;
use crate::nics::Nics;

/// See the module's picture.
pub(super) enum Part {
    Idle,
    /// The guest's memory is kept here, or is on its way.
    Standby(Waiting),
    /// The standby finishes what was decided; `found` then has the guest. The disks tell `standby` what they have applied.
    TakingOver {
        standby: Waiting,
        found: oneshot::Receiver<Result<TakenOver, String>>,
    },
    /// The guest is on its way into its QEMU. Its NICs are connected already.
    Continuing {
        standby: Waiting,
        nics: Nics,
        hold: Arc<OutputHold>,
        /// It is to be ended as soon as it runs.
        end_wanted: Option<EndCause>,
    },
    Running(Box<RunningGuest>),
}

/// The guest that this process keeps.
pub(super) struct RunningGuest {
    pub(super) task: GuestTask,
    /// Its QEMU, once that answers.
    pub(super) qemu: Option<Guest>,
    /// The version of that QEMU.
    pub(super) version: Arc<OnceLock<String>>,
    pub(super) nics: Nics,
    pub(super) cds: Cds,
    /// Level 3's output commit.
    pub(super) hold: Arc<OutputHold>,
    pub(super) level3: Option<Active>,
    /// The last one, also if it is over.
    pub(super) measurement: Option<Measurement>,
    pub(super) wish: Option<Wish>,
    pub(super) origin: Origin,
    /// For how long it stood still when it continued here from its memory.
    pub(super) blackout: Option<Duration>,
    pub(super) accelerator: Option<String>,
    pub(super) inside: Option<crate::guest::inside::InsideWatch>,
    /// Why it is being ended, if it is.
    pub(super) ending: Option<EndCause>,
}

impl RunningGuest {
    pub(super) fn new(task: GuestTask, nics: Nics, hold: Arc<OutputHold>, origin: Origin) -> Self {
        Self {
            task,
            qemu: None,
            cds: Cds::default(),
            version: Arc::default(),
            nics,
            hold,
            level3: None,
            measurement: None,
            wish: None,
            origin,
            blackout: None,
            accelerator: None,
            inside: None,
            ending: None,
        }
    }
}

impl Part {
    pub(super) fn guest(&self) -> Option<&RunningGuest> {
        if let Self::Running(guest) = self { Some(guest) } else { None }
    }

    pub(super) fn guest_mut(&mut self) -> Option<&mut RunningGuest> {
        if let Self::Running(guest) = self { Some(guest) } else { None }
    }

    /// Whether the guest runs here, or is about to continue here from its memory. Its QEMU would keep running if this
    /// process ended.
    pub(super) fn has_guest(&self) -> bool {
        match self {
            Self::Continuing { .. } | Self::Running(_) => true,
            Self::Idle | Self::Standby(_) | Self::TakingOver { .. } => false,
        }
    }

    /// The checkpoints of the guest that runs here.
    pub(super) fn checkpoints(&self) -> Option<&Active> {
        self.guest()?.level3.as_ref()
    }

    /// The standby, as long as it is one.
    pub(super) fn standby(&self) -> Option<&Waiting> {
        if let Self::Standby(standby) = self { Some(standby) } else { None }
    }

    /// Whoever waits to hear what the disks have applied.
    pub(super) fn hears_disks(&self) -> Option<&Waiting> {
        match self {
            Self::Standby(standby) | Self::TakingOver { standby, .. } | Self::Continuing { standby, .. } => {
                Some(standby)
            }
            Self::Idle | Self::Running(_) => None,
        }
    }

    /// This host is the standby no longer.
    pub(super) fn take_standby(&mut self) -> Option<Waiting> {
        match std::mem::replace(self, Self::Idle) {
            Self::Standby(standby) => Some(standby),
            other => {
                *self = other;
                None
            }
        }
    }

    /// The guest's QEMU is gone.
    pub(super) fn take_guest(&mut self) -> Option<RunningGuest> {
        match std::mem::replace(self, Self::Idle) {
            Self::Running(guest) => Some(*guest),
            other => {
                *self = other;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ev_vm::Qemu;
    use tokio::sync::mpsc;

    use super::*;
    use crate::am::apply::guest_paths;
    use crate::checkpoint::waiting::{MakeSpec, WaitingSpec};
    use crate::config::tests::sample;

    #[tokio::test]
    async fn a_guest_that_is_about_to_continue_here_keeps_its_availability_manager_from_ending() {
        let (config, storage_timeout) = (sample(), Duration::from_secs(1));
        let make_spec: MakeSpec = Box::new(|| Err("not needed".to_owned()));
        let qemu = Qemu::at(Path::new("/bin/false"), None);
        let spec = WaitingSpec {
            qemu,
            make_spec,
            disks: Vec::new(),
            storage_timeout,
            heard: None,
            alive: tokio::sync::watch::Sender::new(()),
            firmware_disk: None,
        };
        let standby = Waiting::start(spec, mpsc::channel(1).0);
        assert!(!Part::Idle.has_guest());
        let hold = OutputHold::new();
        let nics = Nics::connect(
            &config.vm,
            &guest_paths(&config),
            Arc::new(|| true),
            Arc::clone(&hold),
            &crate::nics::Filters::default(),
        )
        .await;
        assert!(Part::Continuing { standby, nics, hold, end_wanted: None }.has_guest());
    }
}
