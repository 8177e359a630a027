//! What the library is told, by two environment variables.
//!
//! `EVENKEEL_RAMTRACK=1 report=FD clock=FD uffd=FD others=track|leave ram=DEV:INO ram=DEV:INO …`
//!
//! - `1`: version of this format.
//! - `report`: inherited descriptor, open for appending, for the report lines (see `report.rs`).
//! - `clock`: inherited descriptor of a file. Its first 8 bytes (little-endian) say when the guest was stopped for the checkpoint that this
//!   QEMU continues, in nanoseconds of the host's boot-time clock. 0, or an empty file: it continues none.
//! - `uffd`: inherited descriptor of `/dev/userfaultfd`; left out: the system call is tried.
//! - `others`: whether other memory files (memfd) that QEMU maps shared and writable are guest memory too: so they are
//!   with `-machine aux-ram-share=on`.
//! - `ram`: a file of guest memory, by its `st_dev` and `st_ino` in decimal digits.
//!
//! `EVENKEEL_RAMTRACK_OFFERS=queues=fast board=FD pauses=FD,FD,FD` has what a library may ignore. So an earlier library still works after a downgrade.
//!
//! - `queues`: this version of QEMU has the tables that `queues.rs` knows. Left out: they stay as they are.
//! - `board`: inherited descriptor of the file of `log/board.rs`. Left out: KVM's dirty log is not used.
//! - `pauses`: this version of QEMU has the functions that `pause/` knows. The inherited descriptors are those of [`PauseFiles`].

use crate::sys::FileId;

/// Files that may be named; more are refused as a malformed variable.
const FILES_MAX: usize = 8;
const FORMAT_VERSION: &str = "1";

/// What to do with memory files that were not named.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Others {
    Track,
    Leave,
}

/// What direct calls need.
#[derive(Clone, Copy)]
pub(crate) struct PauseFiles {
    /// The socket on which orders arrive.
    pub inner: i32,
    /// Its other end. QEMU keeps it for `ev-am`, which can be replaced.
    pub outer: i32,
    /// The file for the device state.
    pub state: i32,
}

impl PauseFiles {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(',').map(|number| number.parse().ok());
        Some(Self { inner: numbers.next()??, outer: numbers.next()??, state: numbers.next()?? })
    }
}

pub(crate) struct Config {
    pub report: i32,
    pub clock: Option<i32>,
    pub uffd_device: Option<i32>,
    pub board: Option<i32>,
    pub pauses: Option<PauseFiles>,
    pub others: Others,
    pub knows_queues: bool,
    files: [Option<FileId>; FILES_MAX],
}

impl Config {
    /// `None`: malformed.
    pub(crate) fn parse(text: &str, offers: &str) -> Option<Self> {
        let mut words = text.split(' ');
        if words.next() != Some(FORMAT_VERSION) {
            return None;
        }
        let mut report = None;
        let files = [None; FILES_MAX];
        let board = offers.split(' ').find_map(|word| word.strip_prefix("board=")?.parse().ok());
        let knows_queues = offers.split(' ').any(|word| word == "queues=fast");
        let pauses = offers.split(' ').find_map(|word| PauseFiles::parse(word.strip_prefix("pauses=")?));
        let others = Others::Leave;
        let mut config =
            Self { report: -1, clock: None, uffd_device: None, board, pauses, others, knows_queues, files };
        for word in words {
            let (name, value) = word.split_once('=')?;
            match name {
                "report" => report = Some(value.parse().ok()?),
                "clock" => config.clock = Some(value.parse().ok()?),
                "uffd" => config.uffd_device = Some(value.parse().ok()?),
                "others" if value == "track" => config.others = Others::Track,
                "others" if value == "leave" => config.others = Others::Leave,
                "ram" => {
                    let (device, inode) = value.split_once(':')?;
                    let file = FileId { device: device.parse().ok()?, inode: inode.parse().ok()? };
                    *config.files.iter_mut().find(|place| place.is_none())? = Some(file);
                }
                _ => return None,
            }
        }
        config.report = report?;
        Some(config)
    }

    pub(crate) fn names(&self, file: FileId) -> bool {
        self.files.contains(&Some(file))
    }
}
