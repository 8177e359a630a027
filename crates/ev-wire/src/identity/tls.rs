//! TLS configurations of pool members: version 1.3, both sides with a certificate, which [`super::known`] checks.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use ev_types::ids::PoolId;
use ev_types::keys::KeyHash;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};

use super::known::{KnownPeers, MemberVerifier, key_of_certificate};
use super::shown::{BrowserCertificates, ShownByApi};
use super::{Fingerprint, NotAMember, Peer, authority};

/// Why an identity can't be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("reading {} failed: {source}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("the certificate or key is not in PEM form: restore the file, or have this machine join the pool again")]
    NotPem,
    #[error(transparent)]
    NotAMember(#[from] NotAMember),
    #[error("the certificate is of pool {of}, the authority of another: have this machine join the pool again")]
    OtherPool { of: PoolId },
    #[error(
        "the certificate, its key and the pool's authority don't fit together ({0}): have this machine join the pool again"
    )]
    Unfit(String),
}

/// A member's certificate with its key, and the authority of its pool.
pub struct Identity {
    peer: Peer,
    pub(super) shown: Shown,
    known: KnownPeers,
    browsers: BrowserCertificates,
}

/// What this member shows on its connections. It can change while configurations that were made of it are in use.
#[derive(Debug, Clone)]
pub(super) struct Shown(Arc<RwLock<Arc<CertifiedKey>>>);

impl Shown {
    pub(super) fn now(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn set(&self, papers: Arc<CertifiedKey>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = papers;
    }
}

impl ResolvesClientCert for Shown {
    fn resolve(&self, _authorities: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.now())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ResolvesServerCert for Shown {
    fn resolve(&self, _client: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.now())
    }
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("peer", &self.peer).finish_non_exhaustive()
    }
}

impl Identity {
    /// From PEM files.
    ///
    /// # Errors
    /// See [`IdentityError`].
    pub fn load(certificate: &Path, key: &Path, authority_certificate: &Path) -> Result<Self, IdentityError> {
        let read = |path: &Path| {
            std::fs::read_to_string(path).map_err(|source| IdentityError::Read { path: path.to_owned(), source })
        };
        Self::from_pem(&read(certificate)?, &read(key)?, &read(authority_certificate)?)
    }

    /// From PEM texts.
    ///
    /// # Errors
    /// See [`IdentityError`].
    pub fn from_pem(certificate: &str, key: &str, authority_certificate: &str) -> Result<Self, IdentityError> {
        let leaf = CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|_| IdentityError::NotPem)?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| IdentityError::NotPem)?;
        let authority =
            CertificateDer::from_pem_slice(authority_certificate.as_bytes()).map_err(|_| IdentityError::NotPem)?;
        let peer = Peer::of_certificate(&leaf)?;
        if authority::pool_of_authority(&authority) != Some(peer.pool) {
            return Err(IdentityError::OtherPool { of: peer.pool });
        }
        let known = KnownPeers::new(Fingerprint::of(&authority), roots_of(authority.clone())?);
        let papers = CertifiedKey::from_der(vec![leaf, authority], key, &provider())
            .map_err(|error| IdentityError::Unfit(error.to_string()))?;
        let browsers = BrowserCertificates::default();
        Ok(Self { peer, shown: Shown(Arc::new(RwLock::new(Arc::new(papers)))), known, browsers })
    }

    /// Who this is.
    #[must_use]
    pub fn peer(&self) -> Peer {
        self.peer
    }

    /// Whom this member accepts.
    #[must_use]
    pub fn known(&self) -> &KnownPeers {
        &self.known
    }

    /// What browsers get from the API.
    #[must_use]
    pub fn browsers(&self) -> &BrowserCertificates {
        &self.browsers
    }

    /// The hash of this member's public key.
    ///
    /// # Panics
    /// Never: the certificate was read when the identity was loaded.
    #[must_use]
    pub fn key_hash(&self) -> KeyHash {
        key_of_certificate(&self.shown.now().cert[0]).expect("it was read when the identity was loaded")
    }

    /// With the certificates by which earlier authorities of the pool vouch for this one. Members that were away need them.
    ///
    /// # Errors
    /// When the text contains something else.
    pub fn with_succession(self, succession_pem: &str) -> Result<Self, IdentityError> {
        let mut papers = CertifiedKey::clone(&self.shown.now());
        // The order is: the member's own certificate, the vouchers, the authority's certificate. A member that needs the vouchers does not know this
        // authority, so it would look at its certificate in vain first.
        for (at, certificate) in (1..).zip(CertificateDer::pem_slice_iter(succession_pem.as_bytes())) {
            papers.cert.insert(at, certificate.map_err(|_| IdentityError::NotPem)?);
        }
        self.shown.set(Arc::new(papers));
        Ok(self)
    }

    /// Shows the certificate of another identity of this member from now on, and believes that one's authority. This holds for new connections,
    /// also of configurations that are in use.
    pub fn take_over(&self, newer: &Self) {
        self.shown.set(newer.shown.now());
        self.known.take_authority_of(&newer.known);
    }

    /// Fingerprint of the pool's authority.
    #[must_use]
    pub fn authority_fingerprint(&self) -> Fingerprint {
        self.known.authority()
    }

    /// For serving members: TLS 1.3, a member's certificate required.
    #[must_use]
    pub fn server_config(&self) -> Arc<ServerConfig> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the provider knows TLS 1.3")
            .with_client_cert_verifier(self.verifier(true))
            .with_cert_resolver(Arc::new(self.shown.clone()));
        forget_sessions(&mut config);
        Arc::new(config)
    }

    /// For connecting to members: TLS 1.3, own certificate shown, a member's required.
    /// The server name to ask for is [`server_name`].
    #[must_use]
    pub fn client_config(&self) -> Arc<ClientConfig> {
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the provider knows TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(self.verifier(true))
            .with_client_cert_resolver(Arc::new(self.shown.clone()));
        Arc::new(config)
    }

    /// For the HTTPS API: a member's certificate is taken (other hosts show theirs) and none is required (a token is, by the API); TLS 1.2
    /// for older clients.
    #[must_use]
    pub fn api_server_config(&self) -> Arc<ServerConfig> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider knows the default versions")
            .with_client_cert_verifier(self.verifier(false))
            .with_cert_resolver(Arc::new(ShownByApi { member: self.shown.clone(), browsers: self.browsers.clone() }));
        forget_sessions(&mut config);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Arc::new(config)
    }

    fn verifier(&self, is_certificate_required: bool) -> Arc<MemberVerifier> {
        MemberVerifier::new(self.peer.pool, self.known.clone(), is_certificate_required)
    }
}

/// A session that goes on would not be checked again.
fn forget_sessions(config: &mut ServerConfig) {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
}

/// The fingerprint of a certificate in PEM form.
///
/// # Errors
/// When the text is not a certificate.
pub fn fingerprint_of_pem(certificate: &str) -> Result<Fingerprint, IdentityError> {
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|_| IdentityError::NotPem)?;
    Ok(Fingerprint::of(&certificate))
}

/// For a server that belongs to no pool yet, with a certificate that its clients know by fingerprint.
///
/// # Errors
/// When certificate and key are damaged or don't fit.
pub fn server_config_for(certificate_pem: &str, key_pem: &str) -> Result<Arc<ServerConfig>, IdentityError> {
    let leaf = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).map_err(|_| IdentityError::NotPem)?;
    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).map_err(|_| IdentityError::NotPem)?;
    let config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider knows TLS 1.3")
        .with_no_client_auth()
        .with_single_cert(vec![leaf], key)
        .map_err(|error| IdentityError::Unfit(error.to_string()))?;
    Ok(Arc::new(config))
}

/// The name to ask a member of `pool` for, whatever its address.
#[must_use]
pub fn server_name(pool: PoolId) -> ServerName<'static> {
    ServerName::try_from(server_name_text(pool)).expect("a UUID and a fixed ending are a DNS name")
}

pub(super) fn server_name_text(pool: PoolId) -> String {
    format!("{pool}.evenkeel.invalid")
}

/// Who is at the other end of a finished handshake, from the certificates that it showed.
///
/// # Errors
/// When it showed none, or one that names no member.
pub fn peer_of_certificates(certificates: Option<&[CertificateDer<'_>]>) -> Result<Peer, NotAMember> {
    Peer::of_certificate(certificates.and_then(<[_]>::first).ok_or(NotAMember)?)
}

#[expect(deprecated, reason = "ring has no post-quantum key exchange, and stays (ADR 106)")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub(super) fn roots_of(authority: CertificateDer<'static>) -> Result<Arc<RootCertStore>, IdentityError> {
    let mut roots = RootCertStore::empty();
    roots.add(authority).map_err(|error| IdentityError::Unfit(error.to_string()))?;
    Ok(Arc::new(roots))
}
