//! Sends one request by HTTP or HTTPS. The time and the part of the answer that is read are limited, and no redirect is followed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ev_core::notify::Retry;
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Method, StatusCode, Uri, header};
use reqwest::{Client, Proxy, RequestBuilder, Response, Url, redirect};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use crate::causes::{advice_on_trust, in_one_line, with_causes};

/// Longest URL, in bytes.
const URL_BYTES_MAX: usize = 2_000;
/// How long a connection may take to be made. The addresses of a server share this time, so one that is silent does not use it up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a server may take to answer a request with content.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// The library takes no address with a zone, such as `[fe80::1%eth0]`. It gets this name instead, and is told the address.
const NAME_FOR_ZONE: &str = "link-local.invalid";
/// How long the text of an answer may take after its status has arrived. The rest is not read.
const TEXT_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of an answer that are read. The rest is not. An access token, or a message that a chat repeats, must fit.
const TEXT_BYTES_MAX: usize = 64_000;
/// Most characters of an answer that are shown.
const SHOWN_MAX: usize = 200;

/// The place that a URL names.
pub struct Place {
    pub is_tls: bool,
    uri: Uri,
    /// The URL as the library gets it.
    url: Url,
    host: String,
    port: u16,
    proxy: Option<Box<Self>>,
}

pub struct Answer {
    pub status: StatusCode,
    /// The server that a redirect leads to, without the path: a path can contain a secret.
    pub redirect: Option<String>,
    /// The beginning, in one line.
    pub text: String,
    /// `Null` if the answer is not JSON. It can contain secrets.
    pub json: serde_json::Value,
    /// The pause that the server asks for.
    retry_after: Option<Duration>,
}

impl Answer {
    /// The status and the text of the answer, for messages to people.
    pub fn said(&self) -> String {
        let text: String = self.text.chars().take(SHOWN_MAX).collect();
        if text.is_empty() { self.status.to_string() } else { format!("{}: {text}", self.status) }
    }

    /// What a refusal says about another attempt.
    pub fn retry(&self) -> Retry {
        let is_about_content = matches!(
            self.status,
            StatusCode::BAD_REQUEST
                | StatusCode::PAYLOAD_TOO_LARGE
                | StatusCode::UNSUPPORTED_MEDIA_TYPE
                | StatusCode::UNPROCESSABLE_ENTITY
        );
        self.retry_after.map_or(if is_about_content { Retry::Refused } else { Retry::Usual }, Retry::NotBefore)
    }

    /// What to do if the server redirects to another one.
    pub fn advice_on_redirect(&self) -> Option<String> {
        let server = self.redirect.as_ref()?;
        Some(format!(
            "It redirects to {server}, and redirects are not followed. If that is right, give the new URL (notify-add)"
        ))
    }
}

impl Place {
    /// # Errors
    /// Why no request can be sent to this URL.
    pub fn of(url: &str) -> Result<Self, String> {
        if url.len() > URL_BYTES_MAX {
            return Err(format!("the URL has more than {URL_BYTES_MAX} bytes: give a shorter one"));
        }
        let is_tls = url.starts_with("https://");
        if !is_tls && !url.starts_with("http://") {
            return Err("the URL must begin with https:// or http://".to_owned());
        }
        let uri: Uri = url.parse().map_err(|error| format!("this is not a URL ({error}): {url:?}"))?;
        if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
            return Err(
                "the URL contains a user or a password: leave them out, because Evenkeel does not send them".to_owned()
            );
        }
        // An IPv6 address is in brackets.
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        if host.is_empty() {
            return Err(format!("this URL names no server: {url:?}"));
        }
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let without_zone =
            if host.contains('%') { url.replacen(&format!("[{host}]"), NAME_FOR_ZONE, 1) } else { url.to_owned() };
        let url = without_zone.parse().map_err(|error| format!("this is not a URL ({error}): {url:?}"))?;
        Ok(Self { is_tls, uri, url, host, port, proxy: None })
    }

    /// Sends all requests through this proxy, if there is one.
    ///
    /// # Errors
    /// Why it can't be used.
    pub fn through(self, proxy: Option<&str>) -> Result<Self, String> {
        let Some(proxy) = proxy else { return Ok(self) };
        let proxy = Self::of(proxy).map_err(|why| format!("the proxy can't be used: {why}"))?;
        if proxy.is_tls || proxy.uri.port().is_none() || proxy.uri.path() != "/" {
            return Err("give the proxy as http://SERVER:PORT, for example http://proxy.example.org:3128".to_owned());
        }
        // Behind a proxy, the library can't check the certificate of an IPv6 address.
        if self.host.contains('%') || (self.is_tls && self.host.contains(':')) {
            return Err("this IPv6 address can't be reached through a proxy: give the server by its name".to_owned());
        }
        Ok(Self { proxy: Some(Box::new(proxy)), ..self })
    }

    /// Adds a parameter to the URL, unless the URL has one of that name.
    pub fn with_parameter(mut self, name: &str, value: &str) -> Self {
        if !self.url.query_pairs().any(|(known, _)| known == name) {
            self.url.query_pairs_mut().append_pair(name, value);
        }
        self
    }

    /// The path with its parameters.
    pub fn path(&self) -> &str {
        self.uri.path_and_query().map_or("/", |path| path.as_str())
    }

    /// Sends the fields of a form.
    ///
    /// # Errors
    /// As [`Self::post`].
    pub async fn post_form(&self, authority: Option<&str>, fields: &[(&str, &str)]) -> Result<Answer, String> {
        let mut encoded = self.url.clone();
        encoded.query_pairs_mut().clear().extend_pairs(fields);
        let kind = (header::CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        self.post(authority, HeaderMap::from_iter([kind]), encoded.query().unwrap_or_default().into()).await
    }

    /// Sends JSON, unless the headers name another type. `authority` is a certificate in PEM that is trusted beside those of the system.
    ///
    /// # Errors
    /// Why no answer came.
    pub async fn post(&self, authority: Option<&str>, headers: HeaderMap, json: Vec<u8>) -> Result<Answer, String> {
        let request = self.request(Method::POST, authority).await?.header(header::CONTENT_TYPE, "application/json");
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, self.send(request.headers(headers).body(json))).await;
        answer.unwrap_or_else(|_| Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())))
    }

    /// Sends a request without content.
    ///
    /// # Errors
    /// As [`Self::post`].
    pub async fn get(&self, authority: Option<&str>) -> Result<Answer, String> {
        self.send(self.request(Method::GET, authority).await?).await
    }

    async fn request(&self, method: Method, authority: Option<&str>) -> Result<RequestBuilder, String> {
        let unusable = |error: &dyn std::error::Error| format!("the request can't be written: {}", with_causes(error));
        let (is_tls, authority) = (self.is_tls, authority.map(str::to_owned));
        // The certificates of the system are files, and a disk can hang.
        let tls = tokio::task::spawn_blocking(move || tls(is_tls, authority.as_deref())).await;
        // Only the receiver's own proxy is used, not one that the environment names.
        let mut client = Client::builder()
            .no_proxy()
            .redirect(redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .user_agent(concat!("Evenkeel/", env!("CARGO_PKG_VERSION")))
            .tls_backend_preconfigured(tls.map_err(|error| unusable(&error))??);
        if let Some(proxy) = &self.proxy {
            client = client.proxy(Proxy::all(proxy.url.clone()).map_err(|error| unusable(&error))?);
        }
        // The library would count the time of a slow name server as time to connect.
        let next = self.proxy.as_deref().unwrap_or(self);
        if let Some(name) = next.url.domain() {
            let addresses = tokio::net::lookup_host((next.host.as_str(), next.port)).await;
            let addresses: Vec<SocketAddr> = addresses.map_err(|error| self.failure(&error, true))?.collect();
            client = client.resolve_to_addrs(name, &addresses);
        }
        let request = client.build().map_err(|error| unusable(&error))?.request(method, self.url.clone());
        let host = self.uri.authority().map_or("", |authority| authority.as_str());
        Ok(request.header(header::HOST, host).header(header::CONNECTION, HeaderValue::from_static("close")))
    }

    async fn send(&self, request: RequestBuilder) -> Result<Answer, String> {
        let response = request.send().await.map_err(reqwest::Error::without_url);
        let mut response = response.map_err(|error| self.failure(&error, error.is_connect()))?;
        let mut text = beginning(&mut response).await;
        let json = serde_json::from_str(&text).unwrap_or_default();
        // Many servers repeat the path in an error, as it was sent or decoded. For some services it is a secret.
        let sent = [Some(self.url.path()), self.url.query()].into_iter().flatten().collect::<Vec<_>>().join("?");
        for path in [sent.as_str(), self.path()].into_iter().filter(|path| path.len() > 1) {
            text = text.replace(path, "(path)");
        }
        let redirect = response.headers().get(header::LOCATION).filter(|_| response.status().is_redirection());
        let retry_after = response.headers().get(header::RETRY_AFTER).and_then(|value| pause_of(value.to_str().ok()?));
        Ok(Answer { status: response.status(), redirect: redirect.map(server_of), text, json, retry_after })
    }

    /// Says why no answer came, and what to do.
    fn failure(&self, error: &dyn std::error::Error, is_connecting: bool) -> String {
        // The outer errors only say that a request has failed.
        let mut cause = error;
        while let Some(inner) = cause.source() {
            cause = inner;
        }
        let cause = cause.to_string();
        let (server, advice) = (format!("{}:{}", self.host, self.port), advice_on_trust(&cause));
        match self.proxy.as_ref().filter(|_| is_connecting && !cause.contains("certificate")) {
            Some(proxy) => format!(
                "no connection to {server} through the proxy {}:{}: {cause}. The proxy must let this machine reach that server \
                 without a password",
                proxy.host, proxy.port
            ),
            None => format!("{server}: {cause}{advice}"),
        }
    }
}

/// `Retry-After` has seconds or a date.
fn pause_of(retry_after: &str) -> Option<Duration> {
    retry_after.trim().parse().ok().map(Duration::from_secs).or_else(|| {
        let until = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(retry_after).ok()?;
        until.duration_since(jiff::Timestamp::now()).try_into().ok()
    })
}

/// A redirect to a path alone leads to the same server.
fn server_of(location: &header::HeaderValue) -> String {
    let uri = location.to_str().ok().and_then(|text| text.parse::<Uri>().ok());
    let server = uri.as_ref().and_then(|uri| Some(format!("{}://{}", uri.scheme_str()?, uri.authority()?)));
    server.unwrap_or_else(|| "another path".to_owned())
}

async fn beginning(response: &mut Response) -> String {
    let mut bytes = Vec::new();
    let read = async {
        while bytes.len() < TEXT_BYTES_MAX
            && let Ok(Some(part)) = response.chunk().await
        {
            bytes.extend(part);
        }
    };
    // A server that has accepted the message and then says nothing more has accepted it.
    let _ = tokio::time::timeout(TEXT_TIMEOUT, read).await;
    bytes.truncate(TEXT_BYTES_MAX);
    in_one_line(&String::from_utf8_lossy(&bytes))
}

/// Without `is_used`, it trusts nobody, and no file is read.
fn tls(is_used: bool, authority: Option<&str>) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    if is_used {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    if let Some(authority) = authority.filter(|_| is_used) {
        let unreadable = |error: &dyn std::error::Error| format!("the authority's certificate can't be read: {error}");
        let certificate = CertificateDer::from_pem_slice(authority.as_bytes()).map_err(|error| unreadable(&error))?;
        roots.add(certificate).map_err(|error| unreadable(&error))?;
    }
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, and stays (ADR 106)")]
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| format!("TLS can't be used: {error}"))?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_server_and_a_port() {
        let place = |url| Place::of(url).map(|place| (place.host, place.port, place.is_tls));
        assert_eq!(place("https://example.org/hook?a=b"), Ok(("example.org".to_owned(), 443, true)));
        assert_eq!(place("http://[::1]:8080"), Ok(("::1".to_owned(), 8080, false)));
        for (url, part) in [
            ("example.org/hook", "must begin with"),
            ("ftp://example.org", "must begin with"),
            ("https://", "not a URL"),
            ("https://anna:secret@example.org", "leave them out"),
            (&format!("https://example.org/{}", "x".repeat(URL_BYTES_MAX)), "shorter"),
        ] {
            let why = place(url).unwrap_err();
            assert!(why.contains(part), "{url}: {why}");
        }
    }

    #[test]
    fn an_ipv6_address_that_no_proxy_would_reach_is_refused() {
        let through = |url| Place::of(url).and_then(|place| place.through(Some("http://proxy:3128"))).map(drop);
        assert_eq!(through("http://[2001:db8::1]/hook"), Ok(()));
        for url in ["https://[2001:db8::1]/hook", "http://[fe80::1%eth0]/hook"] {
            assert!(through(url).is_err_and(|why| why.contains("by its name")), "{url}");
        }
    }

    #[test]
    fn a_redirect_is_told_without_its_path() {
        let server = |text| server_of(&header::HeaderValue::from_static(text));
        assert_eq!(server("https://other.example/hook/secret"), "https://other.example");
        assert_eq!(server("/hook/"), "another path");
    }
}
