//! Tokens in the making: secrets, of which the pool keeps only the hashes, and rights.

use ev_api::ApiError;
use ev_api::token::Fingerprint;
use ev_core::access::Grant;
use ev_core::pool::TokenRights;
use uuid::Uuid;

use crate::errors::internal;
use crate::host::clock::unix_ms_now;

/// How long a token for the API is valid unless somebody says otherwise: 90 days.
pub const API_TOKEN_VALID_S: u64 = 90 * 24 * 3600;

/// These rights from now on.
#[must_use]
pub fn rights(grant: Grant, valid_s: u64) -> TokenRights {
    TokenRights { grant, expires_unix_ms: unix_ms_now().saturating_add(valid_s.saturating_mul(1000)) }
}

/// 32 random hexadecimal digits.
#[must_use]
pub fn secret() -> String {
    Uuid::new_v4().simple().to_string()
}

/// What the pool keeps of a secret.
#[must_use]
pub fn hash(secret: &str) -> String {
    blake3::hash(secret.as_bytes()).to_hex().to_string()
}

/// The fingerprint of a certificate in PEM.
///
/// # Errors
/// It is not one.
pub fn fingerprint(certificate_pem: &str) -> Result<Fingerprint, ApiError> {
    use rustls::pki_types::pem::PemObject;
    let certificate = rustls::pki_types::CertificateDer::from_pem_slice(certificate_pem.as_bytes())
        .map_err(|error| internal("reading the pool's certificate", &error))?;
    Ok(Fingerprint::of(&certificate))
}
