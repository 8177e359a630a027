//! Other pools that the console shows beside its own.

use std::net::SocketAddr;

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The header with which the console sends the token for the other pool. `authorization` has the one for the pool that passes the request on.
pub const OTHER_TOKEN: &str = "evenkeel-other-token";
/// The header in which a host names its own pool when it passes a request on to another one.
pub const THROUGH: &str = "evenkeel-through";

/// Where another pool is, and how it is recognised.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OtherPoolSet {
    /// API addresses of its hosts. With all of them, the console finds the pool while one of its hosts is down.
    pub addresses: Vec<SocketAddr>,
    /// Fingerprint of its authority, as `ev pool-show` prints it there.
    pub fingerprint: String,
}

/// Another pool that the console shows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OtherPoolView {
    /// What it is called here.
    pub name: String,
    pub addresses: Vec<SocketAddr>,
    pub fingerprint: String,
    /// When one of its hosts last answered. Absent: none has answered since this host's evd was started.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub heard: Option<Timestamp>,
    /// Why it does not answer now. Absent: it does.
    pub trouble: Option<String>,
}
