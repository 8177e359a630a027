//! Decides whether the copies of a VM's disks on one host make a complete snapshot.
//!
//! ```text
//!   all disks marked ─► all copies saved and flushed ─► the instant is settled ─► they are moved to their place together
//!          └──────────────────────┴───────────────────────────┴────► dropped together
//! ```
//! Each disk is marked while the writes to all disks are held. So copies with the same mark show one instant, whatever else has become of the attempt.

use std::time::Duration;

/// All disks are marked within milliseconds. One that is not marked after this time took no part.
const MARKS_TIME_MAX: Duration = Duration::from_secs(5);

/// How far the copy of one disk is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskCopy {
    /// No copy was begun yet.
    NotMarked,
    Filling,
    Saved,
    /// Why.
    Dropped(String),
}

/// Whether the guest's past contains the moment that they show. At Level 3 that is open until the standby has confirmed the checkpoint: if it goes on from
/// an earlier one, the guest does again what it did in between, and not in the same way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    Open,
    Settled,
    Undone,
}

/// What follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    Wait,
    Complete,
    /// Why.
    Drop(String),
}

/// `age`: since the first of them was begun.
#[must_use]
pub fn next(disks: &[DiskCopy], moment: Moment, age: Duration) -> Next {
    let dropped = disks.iter().find_map(|disk| if let DiskCopy::Dropped(why) = disk { Some(why) } else { None });
    if let Some(why) = dropped {
        return Next::Drop(why.clone());
    }
    if disks.contains(&DiskCopy::NotMarked) {
        let why =
            "this host could not take a snapshot of all disks: see the disks' state (ev disk-show), and try again";
        return if age < MARKS_TIME_MAX { Next::Wait } else { Next::Drop(why.to_owned()) };
    }
    match moment {
        Moment::Undone => Next::Drop("the guest has continued on the other host, from a moment before it".to_owned()),
        Moment::Settled if disks.iter().all(|disk| *disk == DiskCopy::Saved) => Next::Complete,
        Moment::Open | Moment::Settled => Next::Wait,
    }
}

#[cfg(test)]
mod tests {
    use super::DiskCopy::{Dropped, Filling, NotMarked, Saved};
    use super::*;

    #[test]
    fn a_snapshot_is_complete_when_all_disks_are_saved_and_the_instant_is_settled() {
        let soon = Duration::from_secs(1);
        assert_eq!(next(&[Saved, Saved], Moment::Settled, soon), Next::Complete);
        for (disks, moment) in
            [([Saved, Filling], Moment::Settled), ([Saved, NotMarked], Moment::Settled), ([Saved, Saved], Moment::Open)]
        {
            assert_eq!(next(&disks, moment, soon), Next::Wait, "{disks:?} {moment:?}");
        }
    }

    #[test]
    fn a_snapshot_that_lacks_a_disk_or_whose_instant_never_was_is_dropped() {
        let soon = Duration::from_secs(1);
        let full = Dropped("no room".to_owned());
        assert_eq!(next(&[Saved, full], Moment::Settled, soon), Next::Drop("no room".to_owned()));
        assert!(matches!(next(&[Saved, Saved], Moment::Undone, soon), Next::Drop(_)));
        assert!(matches!(next(&[Saved, NotMarked], Moment::Settled, MARKS_TIME_MAX), Next::Drop(_)));
    }
}
