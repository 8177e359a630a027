//! Lists all ways in which a test of a drill can end, and what each of them proves.

use derive_more::Display;

use super::{BootSign, Verdict};
use crate::candidacy::LINK_MIN_MBIT_PER_S;
use crate::troubles::PathFault;

/// Why a promise is not tested.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
pub enum Skip {
    #[display("the drill was cancelled")]
    Cancelled,
    #[display("the pool is being upgraded")]
    Upgrade,
    #[display("{host} is in maintenance")]
    Maintenance { host: String },
    #[display("the host was removed")]
    HostRemoved,
    #[display("the receiver was removed")]
    ReceiverRemoved,
    #[display("the VM was deleted")]
    VmDeleted,
    #[display("the VM is off, is shutting down, or has left Level 3")]
    NotAtLevel3,
    #[display("job {job} is changing the VM")]
    Busy { job: u64 },
    #[display("its Availability Manager on {host} is too old for a safe takeover: ev pool-upgrade")]
    OldManager { host: String },
    #[display("{host} has a newer QEMU, so the guest could not return: ev pool-upgrade")]
    NewerQemu { host: String },
    #[display("{vm} is not protected again after its own takeover")]
    OtherUnprotected { vm: String },
    #[display("the pool could not record the host to which the VM must return")]
    NotRecorded,
    #[display("the VM has changed its host meanwhile")]
    HostChanged,
    /// Somebody has asked for another move. `text` is the end of the drill's own job.
    #[display("{text}")]
    Replaced { text: String },
    #[display("the drill has not moved the guest")]
    NotMoved,
    #[display("{home} is not the VM's standby, so the VM stays where it is")]
    NotStandby { home: String },
    #[display("the VM has no backup")]
    NoBackup,
    #[display("the VM's backups are unknown, because a target has not been listed yet")]
    BackupsUnknown,
    #[display("the backup was deleted meanwhile")]
    BackupDeleted,
    #[display("no backup was restored")]
    NotRestored,
    #[display("this site has no complete copy of the VM")]
    NoCopy,
    #[display("no state was cloned")]
    NotCloned,
    #[display("the storage of {host} is nearly full")]
    LowSpace { host: String },
    #[display("{host} can't spare {guest_mib} MiB of memory beside its VMs")]
    LowMemory { host: String, guest_mib: u64 },
}

/// Why an action of a drill has no result.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
pub enum Fault {
    /// The message of the part that has failed.
    #[display("{_0}")]
    Error(String),
    #[display("it did not end within {limit_s} s")]
    Late { limit_s: u64 },
}

/// The end of one test.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
pub enum Happened {
    #[display("{_0}")]
    Skipped(Skip),
    #[display("{_0}")]
    Failed(Fault),
    #[display("it did not answer")]
    Silent,
    #[display("it answered in {} ms", tenths(*round_trip_us))]
    Votes { round_trip_us: u64 },
    #[display("it answered in {} ms, but the pool does not get its vote: {why}", tenths(*round_trip_us))]
    NoVote { round_trip_us: u64, why: String },
    #[display("it carried {mbit_per_s} Mbit/s")]
    Carried { mbit_per_s: u64 },
    #[display("it {_0}")]
    LinkFaulty(PathFault),
    #[display("it accepted the message: {answer}")]
    Accepted { answer: String },
    #[display("a trap was sent. SNMP does not confirm traps, but it confirms informs")]
    TrapSent,
    #[display("{host} is down or cut off")]
    HostDown { host: String },
    #[display("no standby held the guest's memory within {limit_s} s: ev vm-show says why")]
    NoStandby { limit_s: u64 },
    #[display("job {job} did not end within {limit_s} s")]
    SwitchLate { job: u64, limit_s: u64 },
    #[display("the guest was restarted on {host}")]
    Restarted { host: String },
    #[display("{host} continued the guest after a pause {}", pause(*pause_ms))]
    Continued { host: String, pause_ms: Option<u64> },
    #[display("the VM was not moved to {home}: {why}")]
    NotReturned { home: String, why: Box<Self> },
    /// The guest has returned. `then` says whether Level 3 has protected it again.
    #[display("{switch}; {then}")]
    Returned { switch: Box<Self>, then: Box<Self> },
    #[display("Level 3 protected it again {} s later", tenths(*after_ms))]
    Protected { after_ms: u64 },
    #[display("{host} restored {backup} in {} s", tenths(*after_ms))]
    Restored { host: String, backup: String, after_ms: u64 },
    #[display("{host} could not restore {backup}: {fault}")]
    RestoreFailed { host: String, backup: String, fault: Fault },
    #[display("{host} cloned the state {state}")]
    Cloned { host: String, state: String },
    #[display("{host} could not clone the state {state}: {fault}")]
    CloneFailed { host: String, state: String, fault: Fault },
    #[display("the test guest could not be run: {_0}")]
    BootFailed(Fault),
    #[display("after {after_s} s, {sign}")]
    Booted { after_s: u64, sign: BootSign },
}

/// 1,250 thousandths are `1.2`.
fn tenths(thousandths: u64) -> String {
    format!("{}.{}", thousandths / 1_000, thousandths % 1_000 / 100)
}

fn pause(pause_ms: Option<u64>) -> String {
    pause_ms.map_or_else(|| "that was not measured".to_owned(), |ms| format!("of {ms} ms"))
}

impl From<Skip> for Happened {
    fn from(why: Skip) -> Self {
        Self::Skipped(why)
    }
}

impl Happened {
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        match self {
            Self::Skipped(_) => Verdict::Skipped,
            Self::TrapSent => Verdict::Unproven,
            Self::Carried { mbit_per_s } if *mbit_per_s < LINK_MIN_MBIT_PER_S => Verdict::Broken,
            Self::Votes { .. }
            | Self::Carried { .. }
            | Self::Accepted { .. }
            | Self::Continued { .. }
            | Self::Protected { .. }
            | Self::Cloned { .. }
            | Self::Restored { .. } => Verdict::Kept,
            Self::Failed(_)
            | Self::Silent
            | Self::NoVote { .. }
            | Self::LinkFaulty(_)
            | Self::HostDown { .. }
            | Self::NoStandby { .. }
            | Self::SwitchLate { .. }
            | Self::Restarted { .. }
            | Self::CloneFailed { .. }
            | Self::RestoreFailed { .. }
            | Self::BootFailed(_) => Verdict::Broken,
            Self::NotReturned { why: last, .. } | Self::Returned { then: last, .. } => last.verdict(),
            Self::Booted { sign, .. } => sign.verdict(),
        }
    }

    /// From the guest's last checkpoint to its first instruction on the other host.
    #[must_use]
    pub fn pause_ms(&self) -> Option<u64> {
        match self {
            Self::Continued { pause_ms, .. } => *pause_ms,
            Self::Returned { switch, .. } => switch.pause_ms(),
            _ => None,
        }
    }
}
