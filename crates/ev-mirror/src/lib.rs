//! One disk on two hosts: what carries out the decisions of `ev_engines::mirror` — NBD server, link, replica, metadata.

mod barriers;
pub mod buffer;
mod cache;
pub mod disk;
pub mod extent;
pub mod gate;
pub mod link;
mod memory;
pub mod metadata;
pub mod nbd;
mod pipe;
pub mod receive;
pub mod replaced;
mod sharing;
pub mod snapshot;
pub mod trim;
pub mod undo;

pub use disk::{
    CloseError, CommandError, CreateError, DeleteError, Disk, DiskEvent, DiskRole, DiskSpec, ForgetHistoryError,
    GrowError, Initial, LinkStream, LinkTls, MarkError, OpenError, PendingAnswer, PendingMark, ReplicaOwner,
    RestoreError, RevertError, Reverted, Settling, SnapshotError, WhenDurable, Withheld,
};
pub use gate::Gate;
pub use replaced::{PutBack, PutBackError};
pub use snapshot::{Filling, FillingState};
