//! The web authority: it signs the certificates that browsers get, and is limited to the names and addresses of one pool.
//!
//! People import its certificate into their browsers. If somebody steals its key, these browsers still do not believe a certificate of his for any
//! other web site. The pool's first authority has no such limits, so nobody should import that one.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, NameConstraints, PublicKeyData, SanType, date_time_ymd,
};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::authority::{new_key, random_serial};
use super::{AuthorityError, tls};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// People import the authority's certificate by hand, so it lasts.
pub const AUTHORITY_LASTS: Duration = DAY.saturating_mul(3650);
/// Browsers refuse certificates that last for much longer.
const CERTIFICATE_LASTS: Duration = DAY.saturating_mul(365);
/// The clock of a browser can be slow.
const BEFORE: Duration = DAY.saturating_mul(2);

/// The web authority of a pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebAuthorityPapers {
    /// PEM.
    pub certificate: String,
    /// PEM (PKCS #8).
    pub key: String,
    pub ends_unix_ms: u64,
}

/// Makes the certificate of a web authority for these names and addresses. With the `key` that it had before, browsers that know the earlier
/// certificate still accept the hosts of that time.
///
/// # Errors
/// The key is damaged, or a name can't be in a certificate.
pub fn web_authority(
    pool_name: &str,
    key: Option<&str>,
    names: &BTreeSet<String>,
    unix_ms: u64,
) -> Result<WebAuthorityPapers, AuthorityError> {
    let key = key.map_or_else(new_key, KeyPair::from_pem)?;
    // A browser that knows several authorities of one name would try the wrong one.
    let mark = blake3::hash(&key.subject_public_key_info()).to_hex();
    let mut params = lasting(unix_ms, AUTHORITY_LASTS);
    params.distinguished_name.push(DnType::CommonName, format!("Evenkeel web pages of {pool_name} ({})", &mark[..8]));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.name_constraints =
        Some(NameConstraints { permitted_subtrees: permitted(names), excluded_subtrees: excluded(names) });
    let certificate = params.self_signed(&key)?.pem();
    let ends_unix_ms = unix_ms.saturating_add(milliseconds(AUTHORITY_LASTS));
    Ok(WebAuthorityPapers { certificate, key: key.serialize_pem(), ends_unix_ms })
}

/// A kind of name without an entry would not be limited at all. So there is always one of each kind that a browser looks at.
fn permitted(names: &BTreeSet<String>) -> Vec<GeneralSubtree> {
    let subtree = |name: &String| match name.parse::<IpAddr>() {
        Ok(address) => GeneralSubtree::IpAddress(one_address(address)),
        Err(_) => GeneralSubtree::DnsName(name.clone()),
    };
    let mut all: Vec<GeneralSubtree> = names.iter().map(subtree).collect();
    if !all.iter().any(|one| matches!(one, GeneralSubtree::DnsName(_))) {
        all.push(GeneralSubtree::DnsName("none.evenkeel.invalid".to_owned()));
    }
    if !all.iter().any(|one| matches!(one, GeneralSubtree::IpAddress(_))) {
        all.push(GeneralSubtree::IpAddress(one_address(IpAddr::from([0, 0, 0, 0]))));
    }
    all
}

/// Permission for a name holds for all names below it, too. A host can be called `dev`, and `github.dev` is somebody else's.
fn excluded(names: &BTreeSet<String>) -> Vec<GeneralSubtree> {
    let is_name = |name: &&String| name.parse::<IpAddr>().is_err();
    let below = |name: &String| format!(".{name}");
    let has_none_below = |name: &&String| !names.iter().any(|other| other.ends_with(&below(name)));
    names.iter().filter(is_name).filter(has_none_below).map(|name| GeneralSubtree::DnsName(below(name))).collect()
}

fn one_address(address: IpAddr) -> CidrSubnet {
    match address {
        IpAddr::V4(address) => CidrSubnet::V4(address.octets(), [u8::MAX; 4]),
        IpAddr::V6(address) => CidrSubnet::V6(address.octets(), [u8::MAX; 16]),
    }
}

/// Makes a key and a certificate with which a host can show itself to browsers for a year.
///
/// # Errors
/// The authority's certificate or key is damaged, or a name can't be in a certificate.
pub fn web_certificate(
    authority: &WebAuthorityPapers,
    names: &BTreeSet<String>,
    unix_ms: u64,
) -> Result<Arc<CertifiedKey>, AuthorityError> {
    let issuer_key = KeyPair::from_pem(&authority.key)?;
    let issuer_certificate =
        CertificateDer::from_pem_slice(authority.certificate.as_bytes()).map_err(|_| AuthorityError::BadAuthority)?;
    let key = new_key()?;
    let mut params = lasting(unix_ms, CERTIFICATE_LASTS);
    params.serial_number = Some(random_serial());
    params.subject_alt_names = names
        .iter()
        .map(|name| match name.parse::<IpAddr>() {
            Ok(address) => Ok(SanType::IpAddress(address)),
            Err(_) => Ia5String::try_from(name.clone()).map(SanType::DnsName),
        })
        .collect::<Result<_, _>>()?;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let certificate = params.signed_by(&key, &Issuer::from_ca_cert_der(&issuer_certificate, &issuer_key)?)?;
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let shown = CertifiedKey::from_der(vec![certificate.der().clone()], key, &tls::provider());
    Ok(Arc::new(shown.map_err(|_| AuthorityError::BadAuthority)?))
}

fn lasting(unix_ms: u64, time: Duration) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(unix_ms);
    let mut params = CertificateParams::default();
    params.not_before = now - BEFORE;
    params.not_after = now + time;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.serial_number = Some(random_serial());
    params
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
