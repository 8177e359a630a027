//! Judges the clone of a state that came from another site. The test guest writes only to that clone, so rounds continue.

use super::actions::{Action, Answer, Cue, Facts, Turn};
use super::{Happened, Skip, TestedCopy};
use crate::ids::VmId;

pub(super) fn turn(facts: &Facts<'_>, vm: VmId, copy: &TestedCopy, cue: Cue) -> Turn {
    let (host, state) = (facts.own_name(), copy.name.clone());
    Turn::Over(match cue {
        Cue::Answer(Answer::Restored { .. }) => Happened::Cloned { host, state },
        _ if !facts.state.vms.contains_key(&vm) => Skip::VmDeleted.into(),
        Cue::Answer(other) => Happened::CloneFailed { host, state, fault: other.into_fault() },
        _ if facts.host.is_low_on_space => Skip::LowSpace { host }.into(),
        Cue::Announced { .. } => return Turn::Do(Action::Clone { vm, state: copy.id }),
        Cue::Tick => return Turn::Wait,
    })
}
