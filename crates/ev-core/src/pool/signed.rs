//! Whether a host wrote an entry of the log. A quorum server has the log too, and can lead for a moment. It must not change the pool.

use serde::{Deserialize, Serialize};

use super::access::keys::KeyHash;
use super::state::PoolState;
use crate::ids::MemberId;

/// What the pool state remembers of signed entries.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SignedEntries {
    /// A command counts only if the pool master has signed it.
    pub needed: bool,
    /// The term in which the last command was signed.
    pub term: u64,
    /// The number of the last command in that term.
    pub number: u64,
}

/// What a valid signature shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signer {
    pub key: KeyHash,
    pub term: u64,
    /// Rises with each command of a term, so that none counts twice.
    pub number: u64,
}

/// Why a command does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unsigned {
    #[error("it has no valid signature")]
    Missing,
    #[error("its signature is not from the pool master of that time")]
    OtherWriter,
    #[error("it repeats an earlier command")]
    Repeated,
}

impl PoolState {
    /// Decides whether a command is valid that was written when `master` led. `None`: it has no valid signature.
    ///
    /// # Errors
    /// No member may apply the command.
    pub fn check_signer(&self, master: MemberId, signer: Option<&Signer>) -> Result<(), Unsigned> {
        if !self.signed_entries.needed {
            return Ok(());
        }
        let Signer { key, term, number } = signer.ok_or(Unsigned::Missing)?;
        if !self.hosts().any(|host| host.id == master) || self.key_of(master) != Some(key) {
            return Err(Unsigned::OtherWriter);
        }
        let last = &self.signed_entries;
        if (*term, *number) <= (last.term, last.number) { Err(Unsigned::Repeated) } else { Ok(()) }
    }

    /// Remembers a valid command, so that it is not applied again.
    pub fn note_signer(&mut self, signer: &Signer) {
        (self.signed_entries.term, self.signed_entries.number) = (signer.term, signer.number);
    }

    /// Signatures are needed in a pool with a quorum server, as soon as the pool knows the keys of all hosts. Elsewhere, one host can be the only voter. When
    /// it has to replace a damaged key, no other host could record the new one.
    pub(super) fn follow_hosts_keys(&mut self) {
        let knows_all = self.hosts().all(|host| self.key_of(host.id).is_some());
        let is_possible = self.hosts().count() > 1 && self.quorum_servers().next().is_some();
        self.signed_entries.needed = is_possible && (self.signed_entries.needed || knows_all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::Command;
    use crate::pool::fixtures::{H1, H2, QUORUM, pool, upgraded};

    /// What comes of a command that was written when `master` led, and is signed with this key.
    fn signed(state: &mut PoolState, master: MemberId, key: &str, term: u64, number: u64) -> Result<(), Unsigned> {
        let signer = Signer { key: KeyHash(key.to_owned()), term, number };
        state.check_signer(master, Some(&signer)).inspect(|()| state.note_signer(&signer))
    }

    fn tell_key(state: &mut PoolState, id: MemberId, key: &str) {
        state.must(Command::MemberKey { id, key: KeyHash(key.to_owned()) });
    }

    #[test]
    fn only_what_a_pool_master_signed_counts_and_only_once() {
        let mut state = upgraded(pool());
        tell_key(&mut state, QUORUM, "key of q3");
        tell_key(&mut state, H1, "key of h1");
        assert_eq!(state.check_signer(H1, None), Ok(()), "the key of h2 is not known yet");
        tell_key(&mut state, H2, "key of h2");
        assert_eq!(state.check_signer(H1, None), Err(Unsigned::Missing));
        assert_eq!(signed(&mut state, QUORUM, "key of q3", 7, 1), Err(Unsigned::OtherWriter));
        assert_eq!(signed(&mut state, H1, "key of q3", 7, 1), Err(Unsigned::OtherWriter));
        assert_eq!(signed(&mut state, H1, "key of h2", 7, 1), Err(Unsigned::OtherWriter));
        assert_eq!(signed(&mut state, H1, "key of h1", 7, 4), Ok(()));
        assert_eq!(signed(&mut state, H1, "key of h1", 7, 4), Err(Unsigned::Repeated));
        assert_eq!(signed(&mut state, H1, "key of h1", 7, 3), Err(Unsigned::Repeated));
        assert_eq!(signed(&mut state, H2, "key of h2", 8, 1), Ok(()), "another term begins at 1");
        assert_eq!(signed(&mut state, H1, "key of h1", 7, 5), Err(Unsigned::Repeated));
        tell_key(&mut state, H1, "new key of h1");
        assert_eq!(signed(&mut state, H1, "key of h1", 9, 1), Err(Unsigned::OtherWriter));
        assert_eq!(signed(&mut state, H1, "new key of h1", 9, 1), Ok(()));
    }

    #[test]
    fn a_host_may_replace_its_key_where_no_other_one_could_record_it() {
        let mut state = upgraded(pool());
        tell_key(&mut state, H1, "key of h1");
        tell_key(&mut state, H2, "key of h2");
        assert_eq!(signed(&mut state, H1, "new key of h1", 7, 1), Err(Unsigned::OtherWriter));
        let mut alone = state.clone();
        alone.must(Command::MemberRemove { id: H2 });
        assert_eq!(signed(&mut alone, H1, "new key of h1", 7, 1), Ok(()));
        state.must(Command::MemberRemove { id: QUORUM });
        assert_eq!(signed(&mut state, H1, "new key of h1", 7, 1), Ok(()), "only one of two hosts votes");
    }
}
