//! Finds the events that end an earlier warning. A receiver that got the warning also gets its end, which is only information.

use crate::pool::{Event, EventKind, PoolState, Severity};

/// What a VM can lose, and get back.
#[derive(Debug, Clone, Copy)]
enum Part {
    Replica(usize),
    Memory,
    Guest,
}

impl Part {
    fn returned_by(kind: &EventKind) -> Option<Self> {
        match kind {
            EventKind::ReplicaGood { disk, .. } => Some(Self::Replica(*disk)),
            EventKind::MemoryHeld { .. } => Some(Self::Memory),
            EventKind::VmStarted { .. } => Some(Self::Guest),
            _ => None,
        }
    }

    /// Whether the event says that this part was lost, or has returned.
    fn is_named_by(self, kind: &EventKind) -> bool {
        match (self, kind) {
            (Self::Replica(own), EventKind::ReplicaLost { disk, .. } | EventKind::ReplicaGood { disk, .. }) => {
                own == *disk
            }
            (
                Self::Replica(_) | Self::Memory,
                EventKind::StandbyLost { .. } | EventKind::VmContinued { .. } | EventKind::VmTakenOver { .. },
            )
            | (Self::Memory, EventKind::MemoryHeld { .. })
            | (Self::Guest, EventKind::VmEnded { .. } | EventKind::GuestHung | EventKind::VmStarted { .. }) => true,
            _ => false,
        }
    }
}

/// The severity of the event that this one ends.
pub(super) fn ended_by(state: &PoolState, event: &Event) -> Option<Severity> {
    let part = Part::returned_by(event.kind.as_ref()?)?;
    let earlier = state.events.iter().rev().filter(|one| one.number < event.number && one.object == event.object);
    let mut about_part = earlier.filter(|one| one.kind.as_ref().is_some_and(|kind| part.is_named_by(kind)));
    about_part.next().map(|one| one.severity)
}
