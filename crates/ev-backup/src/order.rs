//! The messages between `evd` and the program `ev-backup`.
//!
//! The program reads one [`Order`] as a line of JSON, and prints lines of [`Said`]. The last line is `Done` or `Failed`.
//! It ends with all its children when its standard input is closed.

mod target;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use target::*;

/// One piece of work with one repository.
#[derive(Clone, Serialize, Deserialize)]
pub struct Order {
    pub target: Target,
    /// A folder of this host for caches and temporary files. Several programs can use it at once.
    pub cache: PathBuf,
    /// The work fails if it makes no progress for this time.
    pub stall_s: u64,
    pub work: Work,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Work {
    /// Opens the repository. With `create`, makes it if the place has none. Answer: `Opened`.
    Open { create: bool },
    /// Answer: `Stored`. A backup that is incomplete is never listed.
    Store {
        /// Identifies the VM in the repository.
        vm: String,
        unix_ms: u64,
        /// A short text that `List` returns.
        summary: String,
        /// A text that `Describe` and `Restore` return. It is the file `vm.json` of the backup.
        description: String,
        /// Files that do not change, by their names in the backup, such as `disk-0`.
        files: BTreeMap<String, PathBuf>,
        /// An earlier backup of this VM. If it or its files are gone, everything is read.
        base: Option<Base>,
        /// The pool knows of damage in the target, so the new backup is read back before it is listed.
        #[serde(default)]
        has_damage: bool,
        /// Identifies the pool that makes the backup.
        #[serde(default)]
        pool: Option<String>,
        /// The sizes that some of `files` must have. Another size fails the work before anything is sent.
        #[serde(default)]
        sizes: BTreeMap<String, u64>,
    },
    /// Answer: `Listed`, with only the backups that have no flaw.
    List,
    /// Answer: `Surveyed`. If the target can't be listed or the connection fails, the work fails. The list is never shorter.
    Survey {
        /// Reads each file from the target. Otherwise, files that this host has read before come from its cache.
        is_proof: bool,
    },
    /// Answer: `Described`.
    Describe { id: String },
    /// Creates these files, sparse and durable, and checks their content. Answer: `Described`.
    Restore { id: String, files: BTreeMap<String, PathBuf> },
    /// Writes files or folders of the guest into a tar file. Answer: `Nothing`.
    Extract {
        id: String,
        /// The guest's disks, in order.
        disks: Vec<String>,
        /// Such as `/dev/sda2`. `None`: the file systems of the system that is installed on the disks.
        file_system: Option<String>,
        paths: Vec<String>,
        /// An empty folder. It gets the parts of the disks that are read.
        scratch: PathBuf,
        /// The unprivileged user that reads the guest's file systems.
        uid: u32,
        /// Whether this host's KVM runs guests. guestfish would use a KVM that only exists, and hang.
        has_kvm: bool,
        into: PathBuf,
    },
    /// Answers [questions](crate::browse) about the guest's files until the program is ended. It creates `mailbox`. The other
    /// fields are those of `Extract`.
    Browse { id: String, disks: Vec<String>, scratch: PathBuf, uid: u32, has_kvm: bool, mailbox: PathBuf },
    /// Deletes the backups `ids`, with or without a flaw, and no others. Answer: `Nothing`.
    /// It deletes nothing unless all of `kept` are there with all their data.
    Forget {
        ids: Vec<String>,
        kept: Vec<String>,
        /// Interrupted backups. Each is deleted too, if it still has no seal.
        #[serde(default)]
        remains: Vec<String>,
    },
    /// Checks the structure, and reads this share of the data. Answer: `Nothing`. After damage, the next `Store` is whole.
    Verify { percent: u8 },
    /// Makes `new` open the repository instead of the target's key. It can be cut off and repeated. Answer: `Nothing`.
    /// If the target refuses deletions, the work fails with `Denied`, and both keys open the repository.
    ReplaceKey { new: String },
}

/// An earlier backup, and the files that it was made of, as far as this host still has them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Base {
    pub id: String,
    pub files: BTreeMap<String, PathBuf>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Said {
    Progress {
        done_bytes: u64,
        total_bytes: u64,
        #[serde(default)]
        step: Step,
    },
    Done(Answer),
    Failed(Failure),
}

/// What the program does at the moment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    #[default]
    Working,
    /// It has read `done` of the target's `total` snapshot files. A backup has two.
    Listing { done: u64, total: u64 },
    /// It waits for another program's lock. `holder` is one short line for people.
    Locked { holder: String },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Answer {
    Opened {
        repository: String,
        is_new: bool,
        /// `None`: the target is no folder.
        #[serde(default)]
        place: Option<Place>,
    },
    /// `can_be_base`: the files share blocks with others, so that keeping them costs little and saves reading.
    Stored {
        id: String,
        read_bytes: u64,
        sent_bytes: u64,
        can_be_base: bool,
    },
    Listed(Vec<Listed>),
    Surveyed(Survey),
    /// `files` has the size of each file.
    Described {
        description: String,
        files: BTreeMap<String, u64>,
    },
    Nothing,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Survey {
    /// The oldest first, with and without a flaw.
    pub backups: Vec<Listed>,
    /// The files in the target's folder `snapshots` that exist, but could not be read or decoded.
    pub unreadable: Vec<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Listed {
    /// It stays the same after `restic copy` and `restic tag`.
    pub id: String,
    pub vm: String,
    /// Higher than that of each earlier backup of the VM in the target, whatever the clocks said.
    #[serde(default)]
    pub number: u64,
    pub unix_ms: u64,
    pub summary: String,
    /// The pool that made the backup. Release 0.2 did not record it.
    #[serde(default)]
    pub pool: Option<String>,
    #[serde(default)]
    pub flaw: Option<Flaw>,
}

/// Which of a backup's two snapshots is missing or unreadable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Flaw {
    /// The seal is lost, or the backup is still running, or it was interrupted. A restore works if the disks are complete.
    /// If release 0.2 made the backup, its number is 0 and its summary is empty.
    NoSeal,
    /// The backup can't be restored.
    NoDisks,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Failure {
    pub cause: Cause,
    /// For people. It has no secret in it.
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    NoRepository,
    /// The place has another repository than the expected one.
    OtherRepository,
    WrongKey,
    /// The server's name, the connection or TLS has failed.
    Unreachable,
    /// The target refuses the credentials, or it is append-only and refuses a deletion.
    Denied,
    /// A file is there, but reading it has failed. This does not prove damage.
    Unreadable,
    Stalled,
    /// The target is full.
    Full,
    /// A disk of this host is full.
    HostFull,
    /// The target has lost or changed data.
    Damaged,
    /// Another program has locked the repository.
    Busy,
    Other,
}
