//! Decides whether a voter may vote after its disk came back in an older state.
//!
//! Consensus relies on voters that never forget what they confirmed. A quorum server that was restored from a backup has forgotten it.
//! It would elect a host that lacks the newest changes, and old data would be served.
//!
//! Each voter therefore has a *pulse*: a number on its disk that rises while the voter runs. All members remember the newest pulse that
//! they have heard of each other member. A voter that shows a lower pulse than others remember was set back.
//!
//! ```text
//!   started ──► Unsure ── a pool master, or a person, brings it up to date ──► Sure ── runs: the pulse rises
//!                 │ ▲                                                           │
//!                 ▼ └── a member remembers a higher pulse ◄─────────────────────┘
//!              SetBack ── a pool master, or a person, brings it up to date ──► Sure
//! ```
//!
//! After a start a voter cannot know whether it was set back. Then it votes only for a candidate that was in touch with it until the end,
//! because such a candidate knows its present pulse. This is so when a whole site loses its power.

use std::collections::BTreeMap;

use ev_types::ids::MemberId;
use ev_types::keys::MemberKind;
use serde::{Deserialize, Serialize};

/// Counts the time that a voter has run. 0: it has never been up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Pulse(pub u64);

impl Pulse {
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// The newest pulse heard of each member.
pub type Heard = BTreeMap<MemberId, Pulse>;

/// What a voter keeps on its disk.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PulseRecord {
    /// Its own pulse. Nobody hears of a pulse before it is on the disk.
    #[serde(default)]
    pub own: Pulse,
    #[serde(default)]
    pub heard: Heard,
}

/// Whether a member's state holds everything that the member has confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Certainty {
    Sure,
    /// It was started, and nobody has brought it up to date since.
    Unsure,
    /// Another member remembers a newer state of it.
    SetBack,
}

/// What one member shows to another one before an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shown {
    pub certainty: Certainty,
    pub own: Pulse,
    /// The newest pulse that it has heard of the other one.
    pub of_other: Pulse,
}

/// Why a voter must not vote for a candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    #[error("the voter's copy of the pool's state is older than what it had confirmed")]
    VoterSetBack,
    #[error("the candidate's copy of the pool's state is older than what it had confirmed")]
    CandidateSetBack,
    #[error("the candidate was away before the voter was stopped, so the voter may know of no newer changes")]
    VoterUnsure,
    #[error("the voter was away before the candidate was stopped, so the candidate may lack newer changes")]
    CandidateUnsure,
}

/// The rule. Both sides apply it: the candidate before it stands for election, and the voter before it votes.
///
/// # Errors
/// The reason why the vote could cost changes that the pool has confirmed.
pub fn may_vote(voter: &Shown, candidate: &Shown) -> Result<(), Doubt> {
    if voter.certainty == Certainty::SetBack || candidate.of_other > voter.own {
        return Err(Doubt::VoterSetBack);
    }
    if candidate.certainty == Certainty::SetBack || voter.of_other > candidate.own {
        return Err(Doubt::CandidateSetBack);
    }
    // The last pulse before a power failure may not have reached the other side.
    let in_touch = |one: &Shown, other: &Shown| one.certainty == Certainty::Sure || other.of_other.next() >= one.own;
    if !in_touch(voter, candidate) {
        return Err(Doubt::VoterUnsure);
    }
    if !in_touch(candidate, voter) {
        return Err(Doubt::CandidateUnsure);
    }
    Ok(())
}

/// The pulses that one member has heard. They show whether the member's own disk was set back.
#[derive(Debug, Clone)]
pub struct Pulses {
    me: MemberId,
    /// As it is on the disk.
    saved: PulseRecord,
    heard: Heard,
    /// The present state holds everything that was confirmed up to this pulse.
    state: Pulse,
    /// The newest pulse that others remember of this member.
    remembered: Pulse,
    is_sure: bool,
    /// A person accepts the present state, whatever others remember.
    is_trusted: bool,
}

impl Pulses {
    /// After a start, with what was on the disk.
    #[must_use]
    pub fn after_start(me: MemberId, saved: PulseRecord) -> Self {
        let (heard, state) = (saved.heard.clone(), saved.own);
        Self { me, saved, heard, state, remembered: state, is_sure: false, is_trusted: false }
    }

    /// What the member kept is gone, although it was up to date before. No other member needs to remember its pulse to know that.
    pub fn lost_everything(&mut self) {
        self.remembered = self.remembered.max(self.state.next());
    }

    #[must_use]
    pub fn me(&self) -> MemberId {
        self.me
    }

    #[must_use]
    pub fn certainty(&self) -> Certainty {
        if self.remembered > self.state {
            Certainty::SetBack
        } else if self.is_sure {
            Certainty::Sure
        } else {
            Certainty::Unsure
        }
    }

    /// A person accepts the present state. Others may still tell how much newer it was, until a pool master has brought it up to date.
    pub fn trusted_by_a_person(&mut self) {
        self.brought_up_to_date();
        self.is_trusted = true;
    }

    /// A pool master has sent everything that is committed, or a majority has elected this member.
    /// Returns the older pulse if the state had been set back.
    pub fn brought_up_to_date(&mut self) -> Option<Pulse> {
        let was = (self.certainty() == Certainty::SetBack).then_some(self.state);
        if was.is_some() {
            // Together with the rise that follows, this is more than any host that is away can take for the present pulse.
            self.remembered = self.remembered.next();
        }
        self.is_sure = true;
        self.is_trusted = false;
        self.state = self.remembered;
        was
    }

    /// Takes over what another member remembers. Returns whether this shows, for the first time, that this member was set back.
    pub fn hear(&mut self, heard: &Heard) -> bool {
        let before = self.certainty();
        for (member, pulse) in heard {
            if *member == self.me {
                self.remembered = self.remembered.max(*pulse);
            } else {
                let known = self.heard.entry(*member).or_default();
                *known = (*known).max(*pulse);
            }
        }
        if self.is_trusted {
            self.state = self.state.max(self.remembered);
        }
        // It may have been a running machine that was set back, together with its memory.
        let is_set_back = self.remembered > self.state;
        self.is_sure &= !is_set_back;
        is_set_back && before != Certainty::SetBack
    }

    /// What others may hear. Not the own pulse of a member that is unsure: they would take an older state for the newest one.
    #[must_use]
    pub fn told(&self) -> Heard {
        let mut told = self.heard.clone();
        if self.certainty() == Certainty::Sure {
            told.insert(self.me, self.saved.own);
        }
        told
    }

    #[must_use]
    pub fn shown_to(&self, other: MemberId) -> Shown {
        let of_other = self.heard.get(&other).copied().unwrap_or_default();
        Shown { certainty: self.certainty(), own: self.state, of_other }
    }

    /// The same, when this member stands for election. A host may stand while it is unsure: hosts are often stopped one after the other,
    /// and must come up again without the quorum server. A quorum server must be certain.
    #[must_use]
    pub fn stands_before(&self, voter: MemberId, kind: MemberKind) -> Shown {
        let shown = self.shown_to(voter);
        match (kind, shown.certainty) {
            (MemberKind::Host, Certainty::Unsure) => Shown { certainty: Certainty::Sure, ..shown },
            (MemberKind::Host | MemberKind::QuorumServer, _) => shown,
        }
    }

    /// What to write to the disk, if anything. The own pulse rises when its time has come, and at once after the state was brought up to date.
    #[must_use]
    pub fn to_save(&self, is_time: bool) -> Option<PulseRecord> {
        let rises = self.certainty() == Certainty::Sure
            && (is_time || self.state > self.saved.own || self.saved.own == Pulse::default());
        let own = if rises { self.state.next() } else { self.saved.own };
        let record = PulseRecord { own, heard: self.heard.clone() };
        (record != self.saved).then_some(record)
    }

    /// The record is on the disk.
    pub fn saved(&mut self, record: PulseRecord) {
        if record.own > self.saved.own {
            self.state = self.state.max(record.own);
            self.remembered = self.remembered.max(record.own);
        }
        self.saved = record;
    }

    /// Forgets members that the pool no longer has.
    pub fn retain(&mut self, is_member: impl Fn(MemberId) -> bool) {
        self.heard.retain(|member, _| is_member(*member));
    }
}

#[cfg(test)]
mod tests;
