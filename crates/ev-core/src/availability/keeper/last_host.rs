//! Whether this host may run its guest without a lease, because no other host can get the VM (ADR 88).
//!
//! A record that names only this host's replicas is not enough, because a newer record can exist. But another replica becomes good only
//! by a proposal of this host, and a proposal holds for one generation. So the record is enough if nothing was proposed under it.

use crate::authority::Authority;
use crate::ids::{Generation, HostId};

#[derive(Debug, Clone)]
pub(super) struct LastHost {
    /// All members of the pool know the rule.
    is_allowed: bool,
    /// Earlier processes have proposed no good replica under this record, or under a newer one. `None`: that is not known of any record.
    clear_from: Option<Generation>,
    /// The newest record under which this process has proposed a good replica, or is about to.
    offered: Generation,
    /// The record that was noted last for the next process.
    noted: Generation,
}

impl LastHost {
    pub(super) fn new() -> Self {
        Self { is_allowed: false, clear_from: None, offered: Generation::NONE, noted: Generation::NONE }
    }

    pub(super) fn allow(&mut self) {
        self.is_allowed = true;
    }

    pub(super) fn is_allowed(&self) -> bool {
        self.is_allowed
    }

    /// A pool master has named the present record. Earlier processes can have known no newer one.
    pub(super) fn heard(&mut self, generation: Generation) {
        self.clear_from.get_or_insert(generation.next());
    }

    /// An earlier process has noted this record. It would have removed the note before a proposal.
    pub(super) fn inherit(&mut self, generation: Generation) {
        (self.is_allowed, self.clear_from, self.noted) = (true, Some(generation), generation);
    }

    pub(super) fn offer(&mut self, generation: Generation) {
        self.offered = generation;
    }

    /// Whether `host` is the last host by this record, and by each newer one that can exist.
    pub(super) fn holds(&self, record: &Authority, host: HostId) -> bool {
        let is_clear =
            self.clear_from.is_some_and(|from| from <= record.generation) && self.offered < record.generation;
        self.is_allowed && is_clear && record.last_host() == Some(host)
    }

    /// Whether only a newer record is missing for [`Self::holds`].
    pub(super) fn needs_newer_record(&self, record: &Authority, host: HostId) -> bool {
        self.is_allowed && self.clear_from.is_some() && record.last_host() == Some(host) && !self.holds(record, host)
    }

    /// Returns whether this record was not noted before.
    pub(super) fn note(&mut self, generation: Generation) -> bool {
        std::mem::replace(&mut self.noted, generation) != generation
    }
}
