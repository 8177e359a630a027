//! Checks a certificate that a person gives to the pool, before browsers get it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ev_types::names::plain_name;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::tls;

/// Why a certificate can't be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CertificateFault {
    #[error("the first file has no certificate in PEM form: it must begin with -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    #[error("certificate {0} of the file is damaged: get the file again from the authority that issued it")]
    Damaged(usize),
    #[error("the second file has no private key in PEM form: it must begin with -----BEGIN PRIVATE KEY-----")]
    NoKey,
    #[error("the private key is encrypted: decrypt it with openssl pkey -in KEY -out PLAIN, and give that file")]
    EncryptedKey,
    #[error("this kind of key can't be used: use an RSA key of 2048 bits or more, or an ECDSA key (P-256 or P-384)")]
    OddKey,
    #[error(
        "the private key does not belong to the certificate: give the key that the certificate was requested with. If the file has several \
         certificates, the pool's own must be the first"
    )]
    OtherKey,
    #[error("the certificate has ended: have it renewed")]
    Ended,
    #[error("the certificate is not valid yet: check the clock of this host, or wait")]
    NotYet,
    #[error(
        "the certificates are not in order: number {0} has not issued the one before it. Put the pool's own certificate first, and after each one \
         the certificate of the authority that has issued it"
    )]
    Order(usize),
    #[error("the certificates do not fit together ({0}): get the whole chain again from the authority that issued it")]
    Chain(String),
    #[error(
        "the certificate has no names or addresses in its subject alternative names, which browsers need: request one that has them"
    )]
    NoNames,
}

/// A certificate that can be used.
#[derive(Debug, Clone)]
pub struct GivenCertificate {
    pub papers: Arc<CertifiedKey>,
    /// Names and addresses, as they are compared.
    pub names: BTreeSet<String>,
    pub ends_unix_ms: u64,
    /// The file lacks the certificate of the authority that issued this one. Browsers may need it.
    pub is_alone: bool,
}

/// Reads a chain of certificates and its key, both PEM, and checks that browsers can use them.
///
/// # Errors
/// What is wrong, and what to do about it.
pub fn check_certificate(chain: &str, key: &str, unix_ms: u64) -> Result<GivenCertificate, CertificateFault> {
    let given = read_certificate(chain, key)?;
    let now = Duration::from_millis(unix_ms);
    let certificates = &given.papers.cert;
    let parsed = parse_all(certificates)?;
    let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if parsed.iter().any(|one| one.validity().not_after.timestamp() <= seconds) {
        return Err(CertificateFault::Ended);
    }
    if parsed.iter().any(|one| one.validity().not_before.timestamp() > seconds) {
        return Err(CertificateFault::NotYet);
    }
    let breaks = parsed.windows(2).position(|pair| pair[0].issuer().as_raw() != pair[1].subject().as_raw());
    if let Some(place) = breaks {
        return Err(CertificateFault::Order(place + 2));
    }
    if let [own, between @ .., last] = certificates.as_slice() {
        let roots = tls::roots_of(last.clone()).map_err(|error| CertificateFault::Chain(error.to_string()))?;
        let algorithms = tls::provider().signature_verification_algorithms.all;
        ParsedCertificate::try_from(own)
            .and_then(|own| {
                verify_server_cert_signed_by_trust_anchor(
                    &own,
                    &roots,
                    between,
                    UnixTime::since_unix_epoch(now),
                    algorithms,
                )
            })
            .map_err(|error| CertificateFault::Chain(error.to_string()))?;
    }
    if given.names.is_empty() { Err(CertificateFault::NoNames) } else { Ok(given) }
}

/// Reads a chain and its key that were checked before.
///
/// # Errors
/// They are damaged, or do not belong together.
pub fn read_certificate(chain: &str, key: &str) -> Result<GivenCertificate, CertificateFault> {
    let certificates: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(chain.as_bytes())
        .enumerate()
        .map(|(place, certificate)| certificate.map_err(|_| CertificateFault::Damaged(place + 1)))
        .collect::<Result<_, _>>()?;
    if certificates.is_empty() {
        return Err(CertificateFault::NoCertificate);
    }
    if key.contains("ENCRYPTED") {
        return Err(CertificateFault::EncryptedKey);
    }
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| CertificateFault::NoKey)?;
    let (names, ends_unix_ms, is_alone) = {
        let parsed = parse_all(&certificates)?;
        let own = &parsed[0];
        let ends_s = u64::try_from(own.validity().not_after.timestamp()).unwrap_or_default();
        let is_alone = parsed.len() == 1 && own.issuer().as_raw() != own.subject().as_raw();
        (names(own), ends_s.saturating_mul(1000), is_alone)
    };
    let papers = CertifiedKey::from_der(certificates, key, &tls::provider()).map_err(|error| match error {
        Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => CertificateFault::OtherKey,
        _ => CertificateFault::OddKey,
    })?;
    Ok(GivenCertificate { papers: Arc::new(papers), names, ends_unix_ms, is_alone })
}

fn parse_all<'a>(certificates: &'a [CertificateDer<'_>]) -> Result<Vec<X509Certificate<'a>>, CertificateFault> {
    let parse = |(place, certificate): (usize, &'a CertificateDer<'_>)| {
        X509Certificate::from_der(certificate).map(|(_, one)| one).map_err(|_| CertificateFault::Damaged(place + 1))
    };
    certificates.iter().enumerate().map(parse).collect()
}

fn names(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return BTreeSet::new() };
    let name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(plain_name(name)),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?;
            Some(address.to_canonical().to_string())
        }
        _ => None,
    };
    names.value.general_names.iter().filter_map(name).collect()
}
