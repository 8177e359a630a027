//! Decides by its key whether the other side of a connection is the member that it claims to be.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::MemberId;

/// What kind of member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberKind {
    Host,
    QuorumServer,
}

/// BLAKE3 of a public key, 64 hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyHash(pub String);

/// What a connection is checked by: the members, as one of them knows them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KnownMembers {
    pub kinds: BTreeMap<MemberId, MemberKind>,
    /// Also of former members.
    pub keys: BTreeMap<MemberId, Vec<KeyHash>>,
    /// The number that the next member gets; 0: nothing is known yet.
    pub next_member: u64,
    /// There can be newer members than those that are known here.
    #[serde(skip)]
    pub may_be_old: bool,
    /// A host whose key was damaged may come with a new one that the pool's present authority has signed.
    #[serde(skip)]
    pub takes_new_keys: bool,
}

/// What shows that somebody is the member that he says he is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    /// The key is the member's. Who signed the certificate does not matter.
    Key,
    /// The certificate must be signed by the pool's authority.
    Signature,
}

/// Why somebody is not let in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Impostor {
    #[error("the certificate names member {0}, and its key is another one than that member's")]
    OtherKey(MemberId),
    #[error("the certificate names member {0}, which is of another kind")]
    OtherKind(MemberId),
    #[error("the certificate names member {0}, which the pool does not have")]
    NoMember(MemberId),
}

impl KnownMembers {
    /// Decides what somebody must show who says that he is this member.
    ///
    /// # Errors
    /// The key shows that he is not that member. A signature of the pool's authority does not help him.
    pub fn judge(&self, id: MemberId, kind: MemberKind, key: &KeyHash) -> Result<Proof, Impostor> {
        if self.next_member == 0 {
            return Ok(Proof::Signature);
        }
        match (self.kinds.get(&id), self.keys.get(&id)) {
            (Some(known), _) if *known != kind => Err(Impostor::OtherKind(id)),
            (_, Some(known)) if known.contains(key) => Ok(Proof::Key),
            (Some(MemberKind::Host), Some(_)) if self.takes_new_keys => Ok(Proof::Signature),
            (_, Some(_)) => Err(Impostor::OtherKey(id)),
            (Some(_), None) => Ok(Proof::Signature),
            // A former member: it is told so, and gets nothing else.
            (None, None) if id.0 < self.next_member => Ok(Proof::Signature),
            (None, None) if self.may_be_old => Ok(Proof::Signature),
            (None, None) => Err(Impostor::NoMember(id)),
        }
    }
}
