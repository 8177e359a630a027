//! The memory of a running guest, from `ev-ram`, and a trial of its tracking with a real QEMU.

mod trial;

pub use ev_ram::{
    BlockLayout, FaultCount, FileId, Found, GuestMemory, Headroom, LINUX_MIN, PAGE_BYTES, PAGES_MAX, PARTS_MAX,
    PageBytes, PageNumber, PartlyDone, PassError, PassReport, RamFile, RamLayout, RamTracker, StagedPage, Staging,
    TrackError, TrackedMemory, Tracking, Writes, find_library, linux_version,
};
pub use trial::{TrialError, try_checkpoints, try_tracking};
