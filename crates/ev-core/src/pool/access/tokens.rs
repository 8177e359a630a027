//! Tokens: one-time ones that let members in, and those of administrators. The pool state has only hashes of their secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Deserializer, Serialize};

use crate::access::{Grant, highest_role};
use crate::pool::author::Author;
use crate::pool::command::Outcome;
use crate::pool::names::NAME_BYTES_MAX;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// Most one-time tokens that were neither used nor have expired; one more is refused.
pub const TOKENS_MAX: usize = 100;
/// Most API tokens of administrators; one more is refused.
pub const ADMIN_TOKENS_MAX: usize = 100;

/// Most networks that a token can be limited to.
pub const NETWORKS_OF_TOKEN_MAX: usize = 20;
/// The use of a token is noted when the last one that was noted is older than that.
const USE_NOTED_MS: u64 = 15 * 60_000;
/// From another address, this is enough.
const USE_ELSEWHERE_NOTED_MS: u64 = 60_000;

/// What a one-time token lets its bearer do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TokenPurpose {
    JoinHost,
    JoinQuorumServer,
}

/// A one-time token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub purpose: TokenPurpose,
    /// Not valid from this time on, in milliseconds since 1970.
    pub expires_unix_ms: u64,
    pub used: bool,
    /// Who used it; `None`: nobody yet, or somebody before that was kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_by: Option<UsedBy>,
}

/// The host that has used a token. Only to it the answer is given once more, if the first one was lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedBy {
    /// Hash of its request for a certificate, which is made with its key.
    pub request: String,
    pub unix_ms: u64,
}

/// Length of a token's id. That is enough to tell all tokens apart, and nobody can sign in with it.
pub const TOKEN_ID_DIGITS: usize = 12;

/// The id by which people name a token: the start of its hash.
#[must_use]
pub fn token_id(hash: &str) -> String {
    hash.chars().take(TOKEN_ID_DIGITS).collect()
}

/// What the pool state keeps about an administrator's token, beside the hash of its secret.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AdminTokenInfo {
    /// Who uses it, or for what; empty if nobody said.
    pub name: String,
    /// When it was made, in milliseconds since 1970; `None`: before that was kept.
    pub created_unix_ms: Option<u64>,
    /// `None`: it was made before tokens had rights. It is an administrator's, and does not end.
    #[serde(default)]
    pub rights: Option<TokenRights>,
    /// The user who made it. It allows no more than he may do, and ends with him. `None`: root made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// It works only from there. Empty: from everywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<IpNet>,
    /// The last use, as of some minutes ago.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_use: Option<TokenUse>,
}

/// When and from where a token was used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenUse {
    pub unix_ms: u64,
    pub from: IpAddr,
}

/// What a program may do with a token, and until when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRights {
    pub grant: Grant,
    /// Not valid from this time on, in milliseconds since 1970.
    pub expires_unix_ms: u64,
}

impl AdminTokenInfo {
    /// What it lets a program do now; `None`: it has ended.
    #[must_use]
    pub fn grant(&self, unix_ms: u64) -> Option<Grant> {
        match &self.rights {
            Some(rights) => (unix_ms < rights.expires_unix_ms).then(|| rights.grant.clone()),
            None => Some(Grant::ADMINISTRATOR),
        }
    }

    /// Whether a program at this address may use it.
    #[must_use]
    pub fn works_from(&self, address: IpAddr) -> bool {
        self.networks.is_empty() || self.networks.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// Whether the pool state should be told that it is used now from this address.
    #[must_use]
    pub fn is_use_news(&self, unix_ms: u64, from: IpAddr) -> bool {
        self.last_use.is_none_or(|last| {
            let pause_ms = if last.from == from { USE_NOTED_MS } else { USE_ELSEWHERE_NOTED_MS };
            unix_ms >= last.unix_ms.saturating_add(pause_ms)
        })
    }
}

pub(in crate::pool) fn admin_tokens<'de, D: Deserializer<'de>>(
    source: D,
) -> Result<BTreeMap<String, AdminTokenInfo>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Form {
        Known(BTreeMap<String, AdminTokenInfo>),
        HashesAlone(BTreeSet<String>),
    }
    Ok(match Form::deserialize(source)? {
        Form::Known(tokens) => tokens,
        Form::HashesAlone(hashes) => hashes.into_iter().map(|hash| (hash, AdminTokenInfo::default())).collect(),
    })
}

impl PoolState {
    /// What a token lets a program do now; `None`: it has ended, or its owner may do none of it.
    #[must_use]
    pub fn grant_of(&self, token: &AdminTokenInfo, unix_ms: u64) -> Option<Grant> {
        let mut grant = token.grant(unix_ms)?;
        if let Some(owner) = &token.owner {
            let most = highest_role(&self.users.get(owner)?.grants, self.object(&grant.on))?;
            grant.role = grant.role.min(most);
        }
        Some(grant)
    }

    /// Adds a token, or gives one that is there other rights.
    pub(in crate::pool) fn add_admin_token(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        hash: String,
        (name, rights): (String, Option<TokenRights>),
    ) -> Result<Outcome, Refusal> {
        if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
            return Err(Refusal::BadTokenName(NAME_BYTES_MAX));
        }
        self.admin_tokens.retain(|_, old| old.grant(unix_ms).is_some());
        if self.admin_tokens.len() >= ADMIN_TOKENS_MAX {
            return Err(Refusal::TooMany(ADMIN_TOKENS_MAX));
        }
        let owner = if let Some(Author::User(user)) = by { Some(user.clone()) } else { None };
        let info = AdminTokenInfo { name, created_unix_ms: Some(unix_ms), rights, owner, ..AdminTokenInfo::default() };
        self.admin_tokens.insert(hash, info);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn add_limited_token(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        hash: String,
        (name, rights): (String, TokenRights),
        networks: Vec<IpNet>,
    ) -> Result<Outcome, Refusal> {
        if networks.len() > NETWORKS_OF_TOKEN_MAX {
            return Err(Refusal::TooMany(NETWORKS_OF_TOKEN_MAX));
        }
        let outcome = self.add_admin_token(unix_ms, by, hash.clone(), (name, Some(rights)))?;
        if let Some(token) = self.admin_tokens.get_mut(&hash) {
            token.networks = networks;
        }
        Ok(outcome)
    }

    pub(in crate::pool) fn note_token_use(&mut self, unix_ms: u64, hash: &str, from: IpAddr) -> Outcome {
        if let Some(token) = self.admin_tokens.get_mut(hash) {
            token.last_use = Some(TokenUse { unix_ms, from });
        }
        Outcome::Done
    }

    pub(in crate::pool) fn revoke_admin_token(&mut self, hash_start: &str) -> Result<Outcome, Refusal> {
        let mut meant = self.admin_tokens.keys().filter(|hash| hash.starts_with(hash_start));
        match (meant.next().cloned(), meant.next()) {
            (Some(hash), None) => self.admin_tokens.remove(&hash),
            (None, _) | (Some(_), Some(_)) => return Err(Refusal::NoSuchAdminToken(hash_start.to_owned())),
        };
        Ok(Outcome::Done)
    }

    /// Drops tokens that can never be used again, so that their number stays small.
    pub(in crate::pool) fn add_token(&mut self, unix_ms: u64, hash: String, token: Token) -> Result<Outcome, Refusal> {
        self.tokens.retain(|_, old| !old.used && unix_ms < old.expires_unix_ms);
        if self.tokens.len() >= TOKENS_MAX {
            return Err(Refusal::TooMany(TOKENS_MAX));
        }
        self.tokens.insert(hash, token);
        Ok(Outcome::Done)
    }
}
