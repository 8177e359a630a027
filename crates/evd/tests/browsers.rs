//! What browsers and programs such as curl get from a real pool: certificates that they can check, and refusals for pages of other web sites.

use std::path::Path;

use ev_api::ErrorCode;
use ev_api::audit::AuditNewest;
use ev_api::certificate::CertificateSet;
use ev_api::pool::{Role, SettingsView, TokenCreate};
use ev_api::routes::{
    ChangeSettings, CreateToken, ListAudit, ListTokens, RemoveCertificate, RenewKeys, RenewWebAuthority,
    SetCertificate, ShowCertificate, ShowPool,
};

use crate::harness::{Host, curl, eventually, is_code, refusal, url};

fn is_answered(said: &str) -> bool {
    said.starts_with("HTTP/2 200")
}

/// Asks a host as a browser does that trusts this authority.
async fn trusts(authority: &Path, url: &str, more: &[&str]) -> bool {
    let arguments = ["--cacert", authority.to_str().unwrap(), url];
    is_answered(&curl(&[&arguments, more].concat()).await)
}

/// Two hosts of one pool, and a folder for the test.
async fn pool() -> (Host, Host, tempfile::TempDir) {
    let (a, b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    (a, b, tempfile::tempdir().unwrap())
}

async fn authority(host: &Host) -> String {
    host.local().ask(ShowCertificate {}).await.unwrap().authority.unwrap().certificate
}

#[tokio::test]
async fn browsers_trust_all_hosts_with_the_web_authority_until_the_pool_has_new_keys() {
    let (a, b, folder) = pool().await;
    let file = folder.path().join("authority.pem");
    let names = async || {
        let authority = a.local().ask(ShowCertificate {}).await.ok()?.authority?;
        authority.names.contains(&"host2".to_owned()).then_some(authority)
    };
    let shown = eventually("a web authority that can sign for both hosts", names).await;
    let both = ["host1".to_owned(), "host2".to_owned(), a.address.to_string(), b.address.to_string()];
    assert!(shown.names.len() == 4 && both.iter().all(|name| shown.names.contains(name)), "{:?}", shown.names);
    let import = curl(&["--insecure", &url(&b, "/v1/certificate/authority.pem")]).await;
    assert!(import.contains("application/x-x509-ca-cert") && import.ends_with(&shown.certificate), "{import}");
    std::fs::write(&file, &shown.certificate).unwrap();
    for host in [&a, &b] {
        eventually("a certificate for the address", async || {
            trusts(&file, &url(host, "/v1/version"), &[]).await.then_some(())
        })
        .await;
        let place = format!("{}:7411:{}", host.name, host.address);
        let by_name = format!("https://{}:7411/v1/version", host.name);
        assert!(trusts(&file, &by_name, &["--resolve", &place]).await, "{by_name}");
    }
    // Programs keep one file for all certificates of the API.
    let for_programs = folder.path().join("programs.pem");
    std::fs::write(&for_programs, a.local().ask(ShowPool {}).await.unwrap().authority_certificate).unwrap();
    assert!(trusts(&for_programs, &url(&a, "/v1/version"), &[]).await);

    a.local().ask(RenewKeys {}).await.unwrap();
    eventually("another web authority", async || (authority(&a).await != shown.certificate).then_some(())).await;
    for host in [&a, &b] {
        let is_refused = async || (!trusts(&file, &url(host, "/v1/version"), &[]).await).then_some(());
        eventually("an end of the old web authority, whose key a removed host can know", is_refused).await;
    }
    let before = authority(&a).await;
    a.local().ask(RenewWebAuthority {}).await.unwrap();
    assert_ne!(authority(&a).await, before);
}

/// A certificate that it signed itself.
fn certificate(names: &[&str]) -> CertificateSet {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let made = rcgen::generate_simple_self_signed(names).unwrap();
    CertificateSet { chain: made.cert.pem(), key: made.signing_key.serialize_pem() }
}

#[tokio::test]
async fn all_hosts_show_the_certificate_that_a_person_has_given_without_a_restart() {
    let (a, b, folder) = pool().await;
    let set = async |certificate| a.local().ask(SetCertificate { certificate }).await;
    let own = certificate(&["pool.example.org"]);
    is_code(&refusal(set(own.clone()).await), ErrorCode::Invalid, "ev pool-set --api-name");
    let other_key = CertificateSet { key: certificate(&["a"]).key, ..own.clone() };
    let refused = refusal(set(other_key).await);
    is_code(&refused, ErrorCode::Invalid, "does not belong to the certificate");
    assert_eq!(refused.field.as_deref(), Some("key"));
    let change = SettingsView { api_names: Some(vec!["pool.example.org".to_owned()]), ..SettingsView::default() };
    a.local().ask(ChangeSettings { change }).await.unwrap();
    set(own.clone()).await.unwrap();
    let file = folder.path().join("own.pem");
    std::fs::write(&file, &own.chain).unwrap();
    let asks = async |host: &Host| {
        let place = format!("pool.example.org:7411:{}", host.address);
        trusts(&file, "https://pool.example.org:7411/v1/version", &["--resolve", &place]).await
    };
    for host in [&a, &b] {
        eventually("the given certificate", async || asks(host).await.then_some(())).await;
    }
    // Quorum servers have the pool state, too.
    let state = std::fs::read(a.state().join("pool/raft.redb")).unwrap();
    let secret = own.key.lines().nth(1).unwrap().as_bytes();
    assert!(!state.windows(secret.len()).any(|part| part == secret), "the key can be read in the pool state");
    a.local().ask(RemoveCertificate {}).await.unwrap();
    for host in [&a, &b] {
        eventually("the pool's own certificate", async || (!asks(host).await).then_some(())).await;
    }
    is_code(&refusal(a.local().ask(RemoveCertificate {}).await), ErrorCode::NotFound, "none to remove");
}

#[tokio::test]
async fn the_page_may_load_only_its_own_files_and_ask_only_the_pools_hosts() {
    let (a, b, _folder) = pool().await;
    let hosts = [&a, &b].map(|host| format!(" https://{0}:7411 wss://{0}:7411", host.address)).concat();
    let policy = format!(
        "content-security-policy: default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; \
         img-src 'self' data: blob:; connect-src 'self'{hosts}; frame-src 'self'; form-action 'none'; base-uri 'none'; \
         frame-ancestors 'none'; require-trusted-types-for 'script'"
    );
    for host in [&a, &b] {
        let sends =
            async || curl(&["--insecure", &url(host, "/")]).await.lines().any(|line| line == policy).then_some(());
        eventually(&policy, sends).await;
    }
}

#[tokio::test]
async fn pages_of_other_web_sites_are_refused() {
    let host = Host::start(1);
    let created = host.create_pool().await;
    let (token, address) = (format!("authorization: Bearer {}", created.token), url(&host, "/v1/vms"));
    let ask = async |more: &[&str]| curl(&[&["--insecure", "--header", &token, &address], more].concat()).await;
    assert!(is_answered(&ask(&[]).await));
    let rebound = ask(&["--header", "host: evil.example:7411"]).await;
    assert!(rebound.starts_with("HTTP/2 403") && rebound.contains("ev pool-set --api-name"), "{rebound}");
    let foreign = ask(&["--header", "origin: https://evil.example"]).await;
    assert!(foreign.starts_with("HTTP/2 403") && !foreign.contains("access-control"), "{foreign}");
    let question = ["--request", "OPTIONS", "--header", "access-control-request-method: PUT"];
    let foreign = ask(&[&question[..], &["--header", "origin: https://evil.example"]].concat()).await;
    assert!(foreign.starts_with("HTTP/2 403") && !foreign.contains("access-control"), "{foreign}");

    let own = "origin: https://host1:7411";
    let allowed = ask(&["--header", own]).await;
    assert!(is_answered(&allowed) && allowed.contains("access-control-allow-origin: https://host1:7411"), "{allowed}");
    let answer = ask(&[&question[..], &["--header", own]].concat()).await;
    assert!(
        answer.starts_with("HTTP/2 204") && answer.contains("access-control-allow-headers: authorization"),
        "{answer}"
    );

    // A browser that has a host's certificate gets no rights by it.
    let papers = host.state().join("pool");
    let [certificate, key] = ["host.pem", "host.key"].map(|name| papers.join(name).display().to_string());
    let status = url(&host, "/v1/local/status");
    let as_host = ["--insecure", "--cert", &certificate, "--key", &key, &status];
    assert!(is_answered(&curl(&as_host).await));
    for of_page in [own, "sec-fetch-site: cross-site"] {
        let refused = curl(&[&as_host[..], &["--header", of_page]].concat()).await;
        assert!(refused.starts_with("HTTP/2 401"), "{of_page}: {refused}");
    }
    let trail = async || {
        let records = host.local().ask(ListAudit { which: AuditNewest { newest: 100 } }).await.unwrap();
        records.into_iter().find(|record| record.action == "AskFromElsewhere")
    };
    eventually("a record of the refusals", trail).await;
}

#[tokio::test]
async fn a_token_for_one_network_works_only_there_also_through_another_host() {
    const INSIDE: &str = "127.9.9.9";
    let (a, b, _folder) = pool().await;
    let from =
        |from: &str| TokenCreate { role: Some(Role::Viewer), from: vec![from.to_owned()], ..TokenCreate::default() };
    let refused = refusal(a.local().ask(CreateToken { token: from("here") }).await);
    assert_eq!((refused.error, refused.field.as_deref()), (ErrorCode::Invalid, Some("from")), "{refused:?}");
    let token = a.local().ask(CreateToken { token: from("127.9.9.0/24") }).await.unwrap().token;
    let token = format!("authorization: Bearer {token}");
    let ask = async |host: &Host, more: &[&str]| {
        let address = url(host, "/metrics");
        curl(&[&["--insecure", "--header", &token, &address], more].concat()).await
    };
    // The second host asks the pool master for the metrics.
    for host in [&b, &a] {
        let works = async || {
            let said = ask(host, &["--interface", INSIDE]).await;
            (is_answered(&said) && said.contains("evenkeel_host_master")).then_some(())
        };
        eventually("metrics", works).await;
        for more in [&[][..], &["--header", "evenkeel-for: 127.9.9.9"]] {
            let refused = ask(host, more).await;
            assert!(
                refused.starts_with("HTTP/2 403") && refused.contains("does not work from the address"),
                "{refused}"
            );
        }
        let used = async || {
            let tokens = a.local().ask(ListTokens {}).await.ok()?;
            let token = tokens.into_iter().find(|token| token.from == ["127.9.9.0/24"])?;
            token.last_used.and(token.last_used_from)
        };
        assert_eq!(eventually("the last use of the token", used).await.to_string(), INSIDE);
    }
    let trail = async || {
        let records = a.local().ask(ListAudit { which: AuditNewest { newest: 100 } }).await.unwrap();
        let is_refusal = |outcome: &str| outcome.contains("does not work from the address");
        records.into_iter().find(|record| is_refusal(&record.outcome) && record.from.as_deref() == Some("127.0.0.1"))
    };
    eventually("a record of the refusal", trail).await;
}

/// curl 7.88 drops an answer if the server resets the stream while curl still sends the request's body.
#[tokio::test]
async fn curl_gets_each_refusal_that_the_host_sends_before_it_has_read_the_body() {
    let host = Host::start(1);
    host.create_pool().await;
    let body = format!(r#"{{"name": "{}"}}"#, "x".repeat(30_000));
    for attempt in 0..30 {
        let said = curl(&["--insecure", "--data", &body, &url(&host, "/v1/vms")]).await;
        assert!(said.starts_with("HTTP/2 401") && said.ends_with('}'), "attempt {attempt}: {said}");
    }
}

/// This body is longer than the stream's window, so an early refusal always finds curl still sending.
#[tokio::test]
async fn a_refusal_waits_until_curl_has_sent_a_short_body() {
    let host = Host::start(1);
    host.create_pool().await;
    let body = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&body, "x".repeat(600_000)).unwrap();
    let (file, address) = (format!("@{}", body.path().display()), url(&host, "/v1/vms"));
    let said = curl(&["--insecure", "--write-out", " sent %{size_upload}", "--data", &file, &address]).await;
    assert!(said.starts_with("HTTP/2 401") && said.ends_with("} sent 600000"), "{said}");
}
