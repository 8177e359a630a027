//! Defines what the engine of a drill is told, and what it asks its host to do.

use std::collections::{BTreeMap, BTreeSet};

use super::{BootSign, Fault, Findings, Happened, Managers, Promise, Skip};
use crate::ids::{HostId, MemberId, SnapshotId, VmId};
use crate::pool::{BackupId, Command, PoolState};

const MINUTE_MS: u64 = 60_000;
/// Longest time for a change of the pool state, or for the test of a quorum server, a link or a receiver.
const ANSWER_MS_MAX: u64 = 2 * MINUTE_MS;
/// A backup that takes longer to restore has broken its promise.
const RESTORE_MS_MAX: u64 = 24 * 60 * MINUTE_MS;
/// Longest time to start and end a test guest, or to remove its disks.
const CHORE_MS_MAX: u64 = 10 * MINUTE_MS;

/// What the pool master knows now.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    pub state: &'a PoolState,
    /// Of a clock that never jumps.
    pub now_ms: u64,
    pub online: &'a BTreeSet<HostId>,
    /// Of the chosen VMs at Level 3.
    pub guests: &'a BTreeMap<VmId, Guest>,
    pub host: OwnHost,
}

/// What the hosts of a VM have reported lately.
#[derive(Debug, Clone, Default)]
pub struct Guest {
    pub managers: Managers,
    /// The pause with which the guest came to its active host.
    pub pause_us: Option<u64>,
}

/// The host that runs the drill and its test guests.
#[derive(Debug, Clone, Copy)]
pub struct OwnHost {
    pub id: HostId,
    pub memory_mib: u64,
    /// `None`: the host could not read it.
    pub available_mib: Option<u64>,
    /// Its storage has less than twice its reserve. Below the reserve, the pool deletes old snapshots and deleted VMs.
    pub is_low_on_space: bool,
}

/// What the host must do. It first stops the action before, whose answer the engine then must not get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Records what the drill waits for, and the host to which a VM must return. Answer: `Done`.
    Announce { text: String, away: Option<(VmId, HostId)> },
    /// Answer: `Quorum` or `Silent`.
    AskQuorum(MemberId),
    /// Answer: `Link`.
    MeasureLink { from: HostId, to: HostId, number: u8 },
    /// Answer: `Accepted`.
    TestReceiver(String),
    /// Begins a job that hands the guest over with this command. Answer: `Job`.
    Switch { vm: VmId, to: HostId, command: Box<Command> },
    /// Answer: `Restored`.
    Restore { vm: VmId, backup: BackupId },
    /// Answer: `Restored`.
    Clone { vm: VmId, state: SnapshotId },
    /// Runs a test guest from the restored disks. Answer: `Booted`.
    Boot { vm: VmId, limit_s: u64 },
    /// Removes the test guest and the restored disks. Answer: `Done`.
    Clear,
    /// Ends the job. No action follows.
    End(Ending),
}

/// How a drill ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    Report(Findings),
    /// The results of an earlier pool master are lost. Has the return of the VM that was away, if one was.
    Interrupted(Option<(Promise, Happened)>),
}

/// The result of an action. Each action can end with `Failed`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Done,
    Failed(Fault),
    Silent,
    Quorum { round_trip_us: u64, confirms: bool, stopped: Option<String> },
    Link { mbit_per_s: u64 },
    Accepted(String),
    Job(u64),
    Restored { guest_mib: u64 },
    Booted { after_s: u64, sign: BootSign },
}

impl Action {
    /// After this time without an answer, the action has failed.
    pub(super) fn limit_ms(&self) -> u64 {
        match self {
            Self::Restore { .. } | Self::Clone { .. } => RESTORE_MS_MAX,
            Self::Boot { limit_s, .. } => limit_s.saturating_mul(1_000).saturating_add(CHORE_MS_MAX),
            Self::Clear => CHORE_MS_MAX,
            Self::Announce { .. }
            | Self::AskQuorum(_)
            | Self::MeasureLink { .. }
            | Self::TestReceiver(_)
            | Self::Switch { .. }
            | Self::End(_) => ANSWER_MS_MAX,
        }
    }
}

/// Why a test gets its turn.
#[derive(Debug)]
pub(super) enum Cue {
    /// The announcement of its stage is over.
    Announced {
        is_recorded: bool,
    },
    Answer(Answer),
    Tick,
}

/// What a test does with its turn.
#[derive(Debug)]
pub(super) enum Turn {
    Wait,
    /// It has entered a new stage.
    Announce,
    Do(Action),
    Over(Happened),
}

impl Turn {
    pub(super) fn skip(why: Skip) -> Self {
        Self::Over(why.into())
    }
}

impl Answer {
    /// Of an answer that is not the expected one.
    pub(super) fn into_fault(self) -> Fault {
        let Self::Failed(fault) = self else { panic!("{self:?} answers another action") };
        fault
    }
}

impl Facts<'_> {
    /// By `ev drill --cancel` or `ev job-cancel`. A job that is over needs no further tests either.
    pub(super) fn is_cancelled(&self, job: u64) -> bool {
        self.state.running_drill().is_none_or(|drill| drill.job != job || drill.is_cancelled)
            || self.state.jobs.get(&job).is_some_and(|job| job.is_cancelled)
    }

    pub(super) fn managers(&self, vm: Option<VmId>) -> &Managers {
        static NONE: Managers = Managers::new();
        vm.and_then(|vm| self.guests.get(&vm)).map_or(&NONE, |guest| &guest.managers)
    }

    pub(super) fn active(&self, vm: VmId) -> Option<HostId> {
        self.state.vms.get(&vm)?.authority.active
    }

    pub(super) fn own_name(&self) -> String {
        self.state.member_name(self.host.id)
    }
}
