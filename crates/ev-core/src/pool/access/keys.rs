//! Members are known by their own keys, so that a signature of the pool's authority alone opens nothing. Its key is on every host, also on
//! one that was removed or stolen.

pub use ev_types::keys::{Impostor, KeyHash, KnownMembers, Proof};
use serde::{Deserialize, Serialize};

use crate::features::FeatureLevel;
use crate::ids::MemberId;
use crate::pool::command::Outcome;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// Most keys of former members that are kept. With its key a former member is told that it was removed.
const FORMER_KEYS_MAX: usize = 64;

/// Keys of a member that are accepted. When it had to make a new one, connections that it opened with the old one go on.
const KEYS_OF_MEMBER_MAX: usize = 2;

/// The keys that all hosts of the pool share: its certificate authority's, and the one for heartbeats.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SharedKeysInfo {
    /// How often they were renewed.
    pub generation: u64,
    /// Fingerprint of the authority's certificate; empty before the first renewal.
    pub fingerprint: String,
    /// A host has left that knows them. They are to be renewed.
    #[serde(default)]
    pub known_outside: bool,
}

impl PoolState {
    /// The key that a member has now, if the pool knows it.
    #[must_use]
    pub fn key_of(&self, id: MemberId) -> Option<&KeyHash> {
        self.member_keys.get(&id)?.last()
    }

    /// The members and their keys.
    #[must_use]
    pub fn known_members(&self) -> KnownMembers {
        KnownMembers {
            kinds: self.members.iter().map(|(id, member)| (*id, member.kind)).collect(),
            keys: self.member_keys.clone(),
            next_member: self.next_member,
            may_be_old: false,
            takes_new_keys: false,
        }
    }

    pub(in crate::pool) fn set_member_key(&mut self, id: MemberId, key: KeyHash) -> Result<Outcome, Refusal> {
        if !self.members.contains_key(&id) {
            return Err(Refusal::NoSuchMember);
        }
        let keys = self.member_keys.entry(id).or_default();
        keys.retain(|known| *known != key);
        keys.push(key);
        keys.drain(..keys.len().saturating_sub(KEYS_OF_MEMBER_MAX));
        let former: Vec<MemberId> =
            self.member_keys.keys().copied().filter(|known| !self.members.contains_key(known)).collect();
        for id in former.iter().take(former.len().saturating_sub(FORMER_KEYS_MAX)) {
            self.member_keys.remove(id);
        }
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn renew_keys(&mut self, keys: SharedKeysInfo) -> Result<Outcome, Refusal> {
        if keys.generation != self.shared_keys.generation + 1 {
            return Err(Refusal::KeysRenewedMeanwhile);
        }
        self.shared_keys = keys;
        // Members of earlier releases keep no such list.
        if self.features >= FeatureLevel::SAFE_BACKUPS {
            self.expose_secrets();
        }
        // Somebody who has the old keys can pretend to be the pool. Programs and people that believe him have sent him their tokens and passwords.
        self.admin_tokens.clear();
        self.sites.end_tokens();
        self.sessions.clear();
        self.tokens.retain(|_, token| token.used);
        self.users.values_mut().for_each(|user| user.invitation = None);
        for keys in self.member_keys.values_mut() {
            keys.drain(..keys.len().saturating_sub(1));
        }
        Ok(Outcome::Done)
    }
}
