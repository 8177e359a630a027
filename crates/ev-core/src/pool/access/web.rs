//! How web browsers reach the pool: names of the API, the certificate that a person has given, and the web authority, which signs the others.

use std::collections::BTreeSet;
use std::net::IpAddr;

pub use ev_types::names::{covers, is_dns_name, plain_name};
use serde::{Deserialize, Serialize};

use crate::pool::command::Outcome;
use crate::pool::events::receivers::Sealed;
use crate::pool::members::Member;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// Most names that people can enter for the API; one more is refused.
pub const API_NAMES_MAX: usize = 20;

/// The port of a web address that names none.
const HTTPS_PORT: u16 = 443;

/// What the pool state has for web browsers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Web {
    /// Names and addresses of the API that an administrator has entered, beside those of the hosts.
    #[serde(default)]
    pub names: BTreeSet<String>,
    /// `None`: the pool was made by an older version, and its keys were not renewed since.
    #[serde(default)]
    pub authority: Option<WebAuthority>,
    /// The certificate that a person has given to the pool.
    #[serde(default)]
    pub certificate: Option<OwnCertificate>,
}

/// The authority that signs certificates for browsers, and nothing else.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebAuthority {
    /// PEM.
    pub certificate: String,
    pub key: Sealed,
    /// The names and addresses that the authority is limited to.
    pub names: BTreeSet<String>,
    pub ends_unix_ms: u64,
    /// Generation of the shared keys at that time. A host that was removed since knows the key.
    pub generation: u64,
}

/// A certificate that a person has given to the pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnCertificate {
    /// PEM: the certificate itself, then those of the authorities that lead to it.
    pub chain: String,
    pub key: Sealed,
    /// The names and addresses that it is valid for. One can begin with `*.`.
    pub names: BTreeSet<String>,
    pub ends_unix_ms: u64,
    /// Generation of the shared keys at that time. A host that was removed since knows the key.
    pub generation: u64,
}

/// Name and port of `alpha:7411` or `[2001:db8::1]:7411`.
fn parts(authority: &str) -> Option<(String, Option<u16>)> {
    let has_port = !authority.ends_with(']') && authority.contains(':');
    let (name, port) = if has_port { authority.rsplit_once(':')? } else { (authority, "") };
    let port = if port.is_empty() { None } else { Some(port.parse().ok()?) };
    Some((plain_name(name), port))
}

impl Member {
    /// Whether this is the host's name, or the address of its API.
    fn is_at(&self, name: &str) -> bool {
        let is_address = |api: std::net::SocketAddr| api.ip().to_canonical().to_string() == name;
        self.api.is_some_and(is_address) || self.name.eq_ignore_ascii_case(name)
    }

    /// Whether this is the host's name with a domain, such as `alpha.example.org`.
    fn is_called_with_domain(&self, name: &str) -> bool {
        name.split_once('.').is_some_and(|(first, _)| self.name.eq_ignore_ascii_case(first))
    }
}

impl PoolState {
    /// What the web authority may sign for: the hosts' names and addresses, and the names that an administrator has entered.
    #[must_use]
    pub fn api_names(&self) -> BTreeSet<String> {
        let names = self.hosts().map(|host| plain_name(&host.name)).filter(|name| is_dns_name(name));
        let addresses = self.hosts().filter_map(|host| Some(host.api?.ip().to_canonical().to_string()));
        names.chain(addresses).chain(self.web.names.iter().cloned()).collect()
    }

    /// Whether somebody who asks for `host`, as a request's `Host` says it, means this pool. A web page can give a name of its own the address
    /// of a host (DNS rebinding). Browsers would then let it read the answers.
    ///
    /// Programs can also use addresses that the pool does not know, since a router on the way may translate them. Nobody can rebind an address.
    #[must_use]
    pub fn is_called(&self, host: &str, by_page: bool) -> bool {
        let Some((name, _)) = parts(host) else { return false };
        // Only a machine itself can answer for `localhost`: it is the way through a tunnel.
        name == "localhost" || self.has_name(&name) || (!by_page && name.parse::<IpAddr>().is_ok())
    }

    /// The command that lets browsers use one more name. It replaces the names that were entered before, so it has them all.
    #[must_use]
    pub fn how_to_allow(&self, name: &str) -> String {
        let name = parts(name).map_or_else(|| name.to_owned(), |(name, _)| name);
        let names = self.web.names.iter().chain([&name]).map(|name| format!(" --api-name {name}"));
        format!("ev pool-set{}", names.collect::<String>())
    }

    fn has_name(&self, name: &str) -> bool {
        let is_certified = || {
            let names = self.web.certificate.iter().flat_map(|own| &own.names);
            let is_host = || self.hosts().any(|host| host.is_called_with_domain(name));
            // A certificate for `*.example.org` says nothing about each machine of that domain.
            names.into_iter().any(|pattern| pattern == name || (covers(pattern, name) && is_host()))
        };
        self.hosts().any(|host| host.is_at(name)) || self.web.names.contains(name) || is_certified()
    }

    /// Whether a web page of this origin may send requests. `host` is the request's `Host`, for which [`Self::is_called`] is true.
    #[must_use]
    pub fn trusts_origin(&self, origin: &str, host: &str) -> bool {
        let Some(authority) = origin.strip_prefix("https://") else { return false };
        let (Some((name, port)), Some(asked)) = (parts(authority), parts(host)) else { return false };
        let port = port.unwrap_or(HTTPS_PORT);
        // The page came from here, perhaps through a tunnel or a proxy.
        let is_same = (&name, port) == (&asked.0, asked.1.unwrap_or(HTTPS_PORT));
        // Another port of a host can be another program's.
        let is_api = || self.hosts().any(|host| host.api.is_some_and(|api| api.port() == port));
        let is_proxy = || port == HTTPS_PORT && self.web.names.contains(&name);
        is_same || (self.has_name(&name) && is_api()) || is_proxy()
    }

    /// Whether a certificate for these names is of use: browsers reach a host by one of them.
    #[must_use]
    pub fn is_named_by(&self, names: &BTreeSet<String>) -> bool {
        let is_entered = |pattern: &String| self.web.names.iter().any(|name| covers(pattern, name));
        let is_of_host =
            |pattern: &String| self.hosts().any(|host| host.is_at(pattern) || host.is_called_with_domain(pattern));
        names.iter().any(|pattern| is_entered(pattern) || is_of_host(pattern))
    }

    pub(in crate::pool) fn set_api_names(&mut self, names: BTreeSet<String>) -> Result<Outcome, Refusal> {
        if names.len() > API_NAMES_MAX {
            return Err(Refusal::TooMany(API_NAMES_MAX));
        }
        let names: BTreeSet<String> = names.iter().map(|name| plain_name(name)).collect();
        if let Some(bad) = names.iter().find(|name| !is_dns_name(name) && name.parse::<IpAddr>().is_err()) {
            return Err(Refusal::BadApiName(bad.clone()));
        }
        self.web.names = names;
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn set_web_authority(&mut self, authority: WebAuthority) -> Result<Outcome, Refusal> {
        // A removed host could know its key.
        if authority.generation != self.shared_keys.generation {
            return Err(Refusal::KeysRenewedMeanwhile);
        }
        self.web.authority = Some(authority);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn set_certificate(&mut self, certificate: Option<OwnCertificate>) -> Result<Outcome, Refusal> {
        if certificate.is_none() && self.web.certificate.is_none() {
            return Err(Refusal::NoCertificate);
        }
        self.web.certificate = certificate;
        Ok(Outcome::Done)
    }
}
