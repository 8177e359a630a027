//! Judges the tests of quorum servers, private links and receivers. Each of them is one action.

use super::actions::{Action, Answer, Cue, Facts, Turn};
use super::{Happened, Skip};
use crate::ids::{HostId, MemberId};
use crate::pool::Way;

pub(super) fn quorum(facts: &Facts<'_>, server: MemberId, cue: Cue) -> Turn {
    Turn::Over(match cue {
        Cue::Tick => return Turn::Wait,
        Cue::Announced { .. } => return Turn::Do(Action::AskQuorum(server)),
        Cue::Answer(Answer::Silent) => Happened::Silent,
        Cue::Answer(Answer::Quorum { round_trip_us, confirms: true, .. }) if facts.state.gets_vote_of(server) => {
            Happened::Votes { round_trip_us }
        }
        Cue::Answer(Answer::Quorum { round_trip_us, stopped, .. }) => {
            Happened::NoVote { round_trip_us, why: stopped.unwrap_or_else(|| "see ev alert-list".to_owned()) }
        }
        Cue::Answer(other) => Happened::Failed(other.into_fault()),
    })
}

pub(super) fn link(facts: &Facts<'_>, (from, to, number): (HostId, HostId, u8), cue: Cue) -> Turn {
    Turn::Over(match cue {
        _ if [from, to].iter().any(|host| !facts.state.members.contains_key(host)) => Skip::HostRemoved.into(),
        Cue::Tick => return Turn::Wait,
        Cue::Announced { .. } => return Turn::Do(Action::MeasureLink { from, to, number }),
        Cue::Answer(Answer::Link { mbit_per_s }) => {
            facts.state.fault_of_path(from, number).map_or(Happened::Carried { mbit_per_s }, Happened::LinkFaulty)
        }
        Cue::Answer(other) => Happened::Failed(other.into_fault()),
    })
}

pub(super) fn receiver(facts: &Facts<'_>, name: &str, cue: Cue) -> Turn {
    let Some(receiver) = facts.state.receivers.get(name) else { return Turn::skip(Skip::ReceiverRemoved) };
    let gets_traps = matches!(&receiver.to.way, Way::Snmp(snmp) if !snmp.is_confirmed);
    Turn::Over(match cue {
        Cue::Tick => return Turn::Wait,
        Cue::Announced { .. } => return Turn::Do(Action::TestReceiver(name.to_owned())),
        Cue::Answer(Answer::Accepted(_)) if gets_traps => Happened::TrapSent,
        Cue::Answer(Answer::Accepted(answer)) => Happened::Accepted { answer },
        Cue::Answer(other) => Happened::Failed(other.into_fault()),
    })
}
