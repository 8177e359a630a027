//! The one contract between `evd` and everything that steers it: types of the HTTP API, version 1, and a client.
//!
//! The fields here are what `ev … --output json` prints: they are only added to, never renamed, within version 1.

pub mod allowed;
pub mod audit;
pub mod backup;
pub mod browse;
pub mod certificate;
pub mod check;
pub mod client;
pub mod devices;
pub mod diagnostics;
pub mod download;
pub mod drill;
pub mod error;
pub mod event;
pub mod export;
pub mod forecast;
pub mod hardware;
pub mod history;
pub mod host;
pub mod inside;
pub mod job;
pub mod keys;
pub mod library;
pub mod licence;
pub mod lines;
pub mod maintenance;
pub mod measure;
pub mod network;
pub mod note;
pub mod openapi;
pub mod other_pool;
pub mod pool;
pub mod receiver;
pub mod rights;
pub mod route;
pub mod routes;
pub mod schedule;
mod schemas;
pub mod sensor;
pub mod site;
pub mod snapshot;
pub mod storage;
pub mod stream;
pub mod tls;
pub mod token;
pub mod typed;
pub mod upgrade;
pub mod upload;
pub mod user;
pub mod vm;

pub use error::{ApiError, ErrorCode};

/// Prefix of all paths.
pub const PREFIX: &str = "/v1";

/// The program that answers.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct VersionView {
    /// Version of the program.
    pub version: String,
    /// Version of this API.
    pub api: u32,
    /// Name of the host that answered.
    pub host: String,
    /// Whether this host belongs to a pool.
    pub member: bool,
    /// The feature level of the pool. 0: the host belongs to none, or is of an older version.
    #[serde(default)]
    pub features: u32,
}
