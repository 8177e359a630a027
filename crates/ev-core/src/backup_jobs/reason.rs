//! Says how a job with backups has ended.

use std::fmt;

use crate::pool::{BackupId, BackupRun, PoolState, Refusal};
use crate::size::DiskSize;

/// The kinds of failure that lead to different decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The host finds no repository at the target's location, or another one.
    Absent,
    /// The host does not reach the target's server.
    Unreachable,
    /// The target has lost or changed data.
    Damaged,
    /// Another program has locked the repository.
    Busy,
    /// A host of the pool does not answer.
    HostAway,
    /// The pool has changed meanwhile, or nobody knows whether a command was committed.
    Passing,
    /// A host or the pool state has refused the request.
    Refused,
    Other,
}

/// The failure of a task, a deed or a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub cause: Cause,
    /// For people, with the cure if there is one.
    pub text: String,
}

/// Why a job has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("it was cancelled")]
    Cancelled,
    #[error("{}", .0.text)]
    Failed(Fault),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("{0} does not answer; repeat the command when it is back")]
    Silent(String),
    #[error("no host with the snapshot answers; see ev host-list")]
    NoHost,
    #[error("the replicas differed when the snapshot was taken; see ev alert-list")]
    ReplicasDiffer,
    #[error("the target {0} was replaced; repeat the command")]
    TargetReplaced(String),
    #[error("the drive of {0} is away; connect it, mount it, and repeat the command")]
    Away(String),
    #[error("damaged or vanished backups: {0}; ev backup-list shows them")]
    DamagedBackups(usize),
    #[error(
        "disk {number} of {vm} is another disk than in the backup, so nothing was restored; restore the backup as a new VM \
         (--name), or add --overwrite-disk {number}"
    )]
    OtherDisk { vm: String, number: usize },
    #[error(
        "{0}; if the present content of the disks is lost or not needed, restore a backup with --over --give-up-present"
    )]
    PresentNotKept(Box<Self>),
    #[error("{why}. The fetched disks stay as a snapshot, until you delete it: ev snapshot-delete {vm} {snapshot}")]
    SnapshotStays { vm: String, snapshot: String, why: Box<Self> },
    #[error("{why}. The disks of {vm} are unchanged, and it can start")]
    Unchanged { vm: String, why: Box<Self> },
    #[error(
        "the disks of {vm} are not restored yet: {why}; until they are, the VM can't start. Repeat this: ev snapshot-revert \
         {vm} {snapshot}. Or go back to another snapshot, such as the newest before-revert (ev snapshot-list {vm}). If all \
         hosts with a copy of the snapshot are lost for good, choose the host whose disks {vm} keeps as they are now: ev \
         vm-revert {vm} --host HOST"
    )]
    Unfinished { vm: String, snapshot: String, why: Box<Self> },
    #[error("a host gave an unexpected answer; install one release on all hosts")]
    Unexpected,
}

impl Reason {
    pub(super) fn cause(&self) -> Option<Cause> {
        match self {
            Self::Failed(fault) => Some(fault.cause),
            Self::Silent(_) => Some(Cause::HostAway),
            _ => None,
        }
    }

    /// A drive that takes turns with others is only away if a host does not find it.
    pub(super) fn or_away(self, state: &PoolState, target: &str) -> Self {
        let takes_turns = state.targets_in_turn(target).len() > 1;
        if takes_turns && self.cause() == Some(Cause::Absent) { Self::Away(target.to_owned()) } else { self }
    }

    /// The text of the damage, if that is the reason.
    pub(super) fn damage(&self) -> Option<String> {
        (self.cause() == Some(Cause::Damaged)).then(|| self.to_string())
    }
}

/// What a job has achieved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Success {
    Made {
        id: BackupId,
        run: BackupRun,
    },
    Listed {
        target: String,
        vms: usize,
        flawed: usize,
    },
    Checked {
        percent: u8,
    },
    Deleted,
    Fetched,
    Extracted,
    NewVm {
        name: String,
    },
    /// The command that has ended the return also ends the job.
    Reverted,
}

impl fmt::Display for Success {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Made { id, run } => {
                let (read, sent) = (DiskSize(run.read_bytes), DiskSize(run.sent_bytes));
                write!(f, "backup {} is complete: {read} read, {sent} sent", id.short())
            }
            Self::Listed { target, vms, flawed } => {
                write!(f, "VMs with backups in {target}: {vms}. To restore them: ev backup-restore-all {target}")?;
                if *flawed > 0 {
                    write!(f, ". Damaged backups or unreadable files: {flawed}; see ev backup-list")?;
                }
                Ok(())
            }
            Self::Checked { percent } => {
                write!(f, "no damage was found in the structure, and in {percent} % of the data")
            }
            Self::Deleted => f.write_str("it is deleted"),
            Self::Fetched | Self::Reverted => f.write_str("the disks are restored"),
            Self::Extracted => f.write_str("the files can be downloaded for an hour"),
            Self::NewVm { name } => write!(f, "{name} is restored. To start it: ev vm-start {name}"),
        }
    }
}
