//! Describes a target in the messages between `evd` and `ev-backup`.

use serde::{Deserialize, Serialize};

/// A repository, and the secrets that open it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Target {
    /// A text that [`crate::location::Location::parse_stored`] accepts.
    pub location: String,
    /// The recovery key, which is the repository's password.
    pub key: String,
    /// The access key of S3, or the user of a rest-server or an SMB share.
    pub user: Option<String>,
    /// The secret key of S3, the password of a rest-server or an SMB share, or the private key of SSH.
    pub secret: Option<String>,
    /// The server's lines of `known_hosts`, or the certificate of its authority as PEM.
    pub trust: Option<String>,
    /// The region of an S3 bucket. Without it, `AWS_DEFAULT_REGION` applies, or restic asks the server.
    #[serde(default)]
    pub region: Option<String>,
    /// The proxy for S3 or a rest-server, such as `http://proxy:3128`. Without it, `HTTPS_PROXY` and its relatives apply.
    #[serde(default)]
    pub proxy: Option<String>,
    /// Whether the S3 server needs the bucket in its host name, as in `BUCKET.HOST`.
    #[serde(default)]
    pub is_virtual_host: bool,
    /// The ID of the repository. If the location has another one, each work except `Open` fails with `OtherRepository`
    /// and changes nothing.
    #[serde(default)]
    pub repository: Option<String>,
}

/// The file system of a folder, or of an NFS or SMB share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// `st_dev` of the folder. That of a share differs from work to work.
    pub device: u64,
}
