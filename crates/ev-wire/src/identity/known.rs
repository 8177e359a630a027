//! Whom a member of a pool accepts on its connections: the members that the pool state names, by their keys.

use std::sync::{Arc, PoisonError, RwLock};

use ev_types::ids::PoolId;
use ev_types::keys::{Impostor, KeyHash, KnownMembers, MemberKind, Proof};
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error, OtherError, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate, X509CertificationRequest};

use super::signatures::signature_checks;
use super::{Fingerprint, NotAMember, Peer, Role, tls};

/// Shared by all connections of an identity. Whoever follows the pool state keeps it true.
#[derive(Debug, Clone)]
pub struct KnownPeers(Arc<RwLock<Known>>);

#[derive(Debug)]
struct Known {
    members: KnownMembers,
    authority: Fingerprint,
    roots: Arc<RootCertStore>,
}

impl KnownPeers {
    pub(super) fn new(authority: Fingerprint, roots: Arc<RootCertStore>) -> Self {
        Self(Arc::new(RwLock::new(Known { members: KnownMembers::default(), authority, roots })))
    }

    /// The fingerprint of the pool's authority, as far as this member knows.
    #[must_use]
    pub fn authority(&self) -> Fingerprint {
        self.0.read().unwrap_or_else(PoisonError::into_inner).authority
    }

    /// From now on, these are the members.
    pub fn set(&self, members: KnownMembers) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).members = members;
    }

    /// From now on, this is the pool's authority.
    pub(super) fn take_authority_of(&self, other: &Self) {
        let (authority, roots) = {
            let other = other.0.read().unwrap_or_else(PoisonError::into_inner);
            (other.authority, Arc::clone(&other.roots))
        };
        let mut known = self.0.write().unwrap_or_else(PoisonError::into_inner);
        (known.authority, known.roots) = (authority, roots);
    }

    fn judge(&self, peer: Peer, key: &KeyHash) -> Result<Option<Arc<RootCertStore>>, Impostor> {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let kind = match peer.role {
            Role::Host => MemberKind::Host,
            Role::Quorum => MemberKind::QuorumServer,
        };
        Ok(match known.members.judge(peer.member, kind, key)? {
            Proof::Key => None,
            Proof::Signature => Some(Arc::clone(&known.roots)),
        })
    }
}

/// The hash of a certificate's public key.
///
/// # Errors
/// It is not a certificate.
pub fn key_of_certificate(certificate: &CertificateDer<'_>) -> Result<KeyHash, NotAMember> {
    Ok(hash(&public_key(certificate)?))
}

/// The public key with its algorithm, DER.
pub(super) fn public_key(certificate: &CertificateDer<'_>) -> Result<Vec<u8>, NotAMember> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| NotAMember)?;
    Ok(parsed.public_key().raw.to_vec())
}

/// The hash of the public key that a certificate is requested for. `None`: it is no request.
#[must_use]
pub fn key_of_request(request_pem: &str) -> Option<KeyHash> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(request_pem.as_bytes()).ok()?;
    let (_, parsed) = X509CertificationRequest::from_der(&pem.contents).ok()?;
    Some(hash(parsed.certification_request_info.subject_pki.raw))
}

pub(super) fn hash(public_key: &[u8]) -> KeyHash {
    KeyHash(blake3::hash(public_key).to_hex().to_string())
}

#[derive(Debug, thiserror::Error)]
#[error("the certificate is of another pool")]
struct OtherPool;

/// Checks the other end of a connection, whichever end that is.
#[derive(Debug)]
pub(super) struct MemberVerifier {
    pool: PoolId,
    known: KnownPeers,
    algorithms: WebPkiSupportedAlgorithms,
    /// Programs and people show no certificate to the API.
    is_certificate_required: bool,
}

impl MemberVerifier {
    pub(super) fn new(pool: PoolId, known: KnownPeers, is_certificate_required: bool) -> Arc<Self> {
        let algorithms = tls::provider().signature_verification_algorithms;
        Arc::new(Self { pool, known, algorithms, is_certificate_required })
    }

    fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let peer = Peer::of_certificate(certificate).map_err(refused)?;
        if peer.pool != self.pool {
            return Err(refused(OtherPool));
        }
        let key = key_of_certificate(certificate).map_err(refused)?;
        match self.known.judge(peer, &key).map_err(refused)? {
            None => Ok(()),
            // Certificates of members are for both ends of a connection.
            Some(roots) => verify_server_cert_signed_by_trust_anchor(
                &ParsedCertificate::try_from(certificate)?,
                &roots,
                intermediates,
                now,
                self.algorithms.all,
            ),
        }
    }
}

fn refused(why: impl std::error::Error + Send + Sync + 'static) -> Error {
    tracing::debug!("refused a connection: {why}");
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(why))))
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(end_entity, intermediates, now).map(|()| ServerCertVerified::assertion())
    }

    signature_checks!();
}

impl ClientCertVerifier for MemberVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_certificate_required
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(end_entity, intermediates, now).map(|()| ClientCertVerified::assertion())
    }

    signature_checks!();
}
