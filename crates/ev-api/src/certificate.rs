//! Certificates that browsers get from the API.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A certificate for browsers, which the pool is to use.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateSet {
    /// PEM: the certificate itself, then those of the authorities that lead to it.
    pub chain: String,
    /// Its private key, PEM. The pool keeps it encrypted.
    pub key: String,
}

/// Which certificates browsers get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateView {
    /// The one that a person has given to the pool. Absent: nobody has.
    pub own: Option<OwnCertificateView>,
    /// It signs the certificates for all other names and addresses. Absent: the pool was made by an older version, and has none yet.
    pub authority: Option<WebAuthorityView>,
}

/// A certificate that a person has given to the pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OwnCertificateView {
    /// Names and addresses that it is valid for.
    pub names: Vec<String>,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub ends: Timestamp,
}

/// The pool's authority for browsers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebAuthorityView {
    /// Its certificate, PEM. People can import it into their browsers.
    pub certificate: String,
    /// SHA-256 of the certificate, as browsers show it.
    pub fingerprint: String,
    /// The only names and addresses that it can sign for.
    pub names: Vec<String>,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub ends: Timestamp,
}
