//! Describes a target in the messages between `evd` and `ev-backup`.

use serde::{Deserialize, Serialize};

/// A repository, and the secrets that open it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Target {
    /// As restic writes it: a folder, `sftp:…`, `s3:…` or `rest:…`. It has no password in it.
    pub location: String,
    /// The recovery key, which is the repository's password.
    pub key: String,
    /// The access key of S3, or the user of a rest-server.
    pub user: Option<String>,
    /// The secret key of S3, the password of a rest-server, or the private key of SSH.
    pub secret: Option<String>,
    /// The server's lines of `known_hosts`, or the certificate of its authority as PEM.
    pub trust: Option<String>,
}

/// The file system of a target that is a folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub free_bytes: u64,
    pub total_bytes: u64,
    pub device: u64,
}
