//! Decides which certificate the API shows to a client.
//!
//! | the client | gets |
//! |---|---|
//! | asks for a name that ends in `.evenkeel.invalid`, or for `localhost` | the member's certificate, which the pool's first authority has signed |
//! | names no host and no protocol (ALPN), as `ev` and hosts did until version 0.1 | the same |
//! | anybody else, such as a browser | the certificate that a person has given to the pool, if it has the name or address that is asked for |
//! | | otherwise, one that the pool's web authority has signed |
//!
//! A client that asks for an address sends no name. It then gets a certificate for the address of this host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{SystemTime, UNIX_EPOCH};

use ev_types::names::{covers, plain_name};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::tls::Shown;

/// What `ev` and hosts ask for. No machine has this name.
pub const API_SERVER_NAME: &str = "api.evenkeel.invalid";

const OWN_DOMAIN: &str = ".evenkeel.invalid";

/// A certificate that a person has given to the pool.
#[derive(Debug, Clone)]
pub struct OwnShown {
    pub papers: Arc<CertifiedKey>,
    pub names: BTreeSet<String>,
    pub ends_unix_ms: u64,
}

/// What browsers get from this host.
#[derive(Debug, Clone, Default)]
pub struct ForBrowsers {
    pub own: Option<OwnShown>,
    /// Signed by the web authority, for the host's own name and address. `None`: the pool has none yet.
    pub of_pool: Option<Arc<CertifiedKey>>,
    /// The same for each other name of the API. A browser that has imported the authority before a name was entered refuses each certificate with
    /// that name.
    pub named: BTreeMap<String, Arc<CertifiedKey>>,
    /// Of this host's API.
    pub address: Option<IpAddr>,
}

/// Shared by all connections of an identity. It can change at any time.
#[derive(Debug, Clone, Default)]
pub struct BrowserCertificates(Arc<RwLock<Arc<ForBrowsers>>>);

impl BrowserCertificates {
    /// From now on, browsers get these.
    pub fn set(&self, certificates: ForBrowsers) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(certificates);
    }

    fn now(&self) -> Arc<ForBrowsers> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl ForBrowsers {
    /// `None`: the client gets the member's certificate.
    fn choose(&self, asked: Option<&str>, names_protocol: bool, unix_ms: u64) -> Option<Arc<CertifiedKey>> {
        let asked = asked.map(plain_name);
        let is_of_evenkeel = |name: &String| name.ends_with(OWN_DOMAIN) || name == "localhost";
        if asked.as_ref().map_or(!names_protocol, is_of_evenkeel) {
            return None;
        }
        let wanted = asked.or_else(|| Some(self.address?.to_canonical().to_string()));
        let is_valid = |own: &&OwnShown| unix_ms < own.ends_unix_ms;
        let has_name = |own: &&OwnShown| {
            let wanted = wanted.as_ref();
            wanted.is_some_and(|wanted| own.names.iter().any(|pattern| covers(pattern, wanted)))
        };
        let own = self.own.as_ref().filter(is_valid).filter(has_name).map(|own| Arc::clone(&own.papers));
        let named = wanted.as_ref().and_then(|wanted| self.named.get(wanted));
        own.or_else(|| named.or(self.of_pool.as_ref()).cloned())
    }
}

/// For the API's port.
#[derive(Debug)]
pub(super) struct ShownByApi {
    pub member: Shown,
    pub browsers: BrowserCertificates,
}

impl ResolvesServerCert for ShownByApi {
    fn resolve(&self, client: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let unix_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let unix_ms = u64::try_from(unix_ms).unwrap_or(u64::MAX);
        let chosen = self.browsers.now().choose(client.server_name(), client.alpn().is_some(), unix_ms);
        Some(chosen.unwrap_or_else(|| self.member.now()))
    }
}
