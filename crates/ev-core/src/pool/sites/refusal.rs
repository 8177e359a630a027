//! Why a change that concerns another site is refused.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum SiteRefusal {
    #[error("this pool has no standby site {0}: see ev standby-list")]
    NoSuchStandby(String),
    #[error("this pool keeps no copies from {0}: see ev standby-list")]
    NoSuchSource(String),
    #[error("the token is one of this pool. Run ev standby-add on the other site, which must be a pool of its own")]
    OwnPool,
    #[error("this pool already keeps copies from that pool, under the name {0}: use ev standby-set {0}")]
    SourceKnown(String),
    #[error("another pool uses this token: make one for each standby site (ev standby-token)")]
    TokenOfOtherPool,
    #[error("{0} is only a copy on this site: see ev standby-list. For a failover, use ev standby-start")]
    IsCopy(String),
    #[error("{0} belongs to this site already")]
    IsOwn(String),
    #[error("the standby site {site} has no copy of {vm} yet: see ev standby-list there")]
    NotCopied { vm: String, site: String },
    #[error("both sites claim {0}. Choose one, and run ev standby-yield {0} on the other")]
    Conflict(String),
    #[error("this site has no complete state of {0} for this start: see ev snapshot-list {0}")]
    NoState(String),
    #[error(
        "the other site has not handed {0} over. Run ev standby-hand-over {0} there, and wait until the VM is off. After a \
         disaster, add --other-site-is-off"
    )]
    NotHandedOver(String),
    #[error("the role of {0} on this site has changed meanwhile: see ev standby-list")]
    Overtaken(String),
}
