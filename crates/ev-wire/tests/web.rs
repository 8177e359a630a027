//! What the API shows to `ev`, to hosts and to browsers, and what the pool's web authority can't sign.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ev_types::ids::{MemberId, PoolId};
use ev_wire::identity::{
    API_SERVER_NAME, CertificateFault, ForBrowsers, Identity, OwnShown, Peer, Role, WebAuthorityPapers,
    check_certificate, create_authority, new_key_and_request, sign_request, web_authority, web_certificate,
};
use rcgen::{CertificateParams, Issuer, KeyPair};
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConnection};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};

/// What browsers and curl offer.
const BROWSER: &[&[u8]] = &[b"h2", b"http/1.1"];

fn now() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    u64::try_from(now.as_millis()).unwrap()
}

fn names(all: &[&str]) -> BTreeSet<String> {
    all.iter().map(|name| (*name).to_owned()).collect()
}

fn authority(all: &[&str]) -> WebAuthorityPapers {
    web_authority("office", None, &names(all), now()).unwrap()
}

/// A client that trusts one authority, as browsers do.
fn browser(trusted: &str, protocols: &[&[u8]]) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(trusted.as_bytes()).unwrap()).unwrap();
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, and stays (ADR 106)")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    config
}

/// A handshake in memory.
fn connect(host: &Identity, config: ClientConfig, asked: &str) -> Result<(), rustls::Error> {
    let name = ServerName::try_from(asked.to_owned()).unwrap();
    let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
    let mut server = ServerConnection::new(host.api_server_config()).unwrap();
    while client.is_handshaking() || server.is_handshaking() {
        let (mut there, mut back) = (Vec::new(), Vec::new());
        while client.wants_write() {
            client.write_tls(&mut there).unwrap();
        }
        let mut rest = there.as_slice();
        while !rest.is_empty() {
            server.read_tls(&mut rest).unwrap();
            server.process_new_packets()?;
        }
        while server.wants_write() {
            server.write_tls(&mut back).unwrap();
        }
        let mut rest = back.as_slice();
        while !rest.is_empty() {
            client.read_tls(&mut rest).unwrap();
            client.process_new_packets()?;
        }
    }
    Ok(())
}

/// A host at 192.0.2.1, and the certificate of the pool's first authority.
fn host() -> (Identity, String) {
    let pool = PoolId(uuid::Uuid::from_u128(7));
    let (authority, key) = (create_authority(pool).unwrap(), new_key_and_request().unwrap());
    let peer = Peer { pool, member: MemberId(1), role: Role::Host };
    let address = "192.0.2.1".parse().unwrap();
    let certificate = sign_request(&authority, &key.request_pem, peer, "alpha", &[address]).unwrap();
    let identity = Identity::from_pem(&certificate, &key.key_pem, authority.certificate_pem()).unwrap();
    (identity, authority.certificate_pem().to_owned())
}

struct Signed {
    chain: String,
    key: String,
    authority: String,
}

/// A certificate of somebody else's authority.
fn bought(all: &[&str], change: impl Fn(&mut CertificateParams)) -> Signed {
    let (root_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let mut root = CertificateParams::new(Vec::new()).unwrap();
    root.distinguished_name.push(rcgen::DnType::CommonName, "a company");
    root.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let authority = root.self_signed(&root_key).unwrap().pem();
    let mut params = CertificateParams::new(all.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap();
    change(&mut params);
    let own = params.signed_by(&key, &Issuer::from_params(&root, &root_key)).unwrap().pem();
    Signed { chain: own + &authority, key: key.serialize_pem(), authority }
}

#[test]
fn each_client_gets_the_certificate_that_it_can_check() {
    let (host, first) = host();
    assert_eq!(connect(&host, browser(&first, BROWSER), "192.0.2.1"), Ok(()), "the pool has no web authority yet");
    let web = authority(&["alpha", "192.0.2.1", "pool.example.org"]);
    let of_pool = web_certificate(&web, &names(&["alpha", "192.0.2.1"]), now()).unwrap();
    let other_name = web_certificate(&web, &names(&["pool.example.org"]), now()).unwrap();
    let named = BTreeMap::from([("pool.example.org".to_owned(), other_name)]);
    let address = Some("192.0.2.1".parse().unwrap());
    host.browsers().set(ForBrowsers { own: None, of_pool: Some(Arc::clone(&of_pool)), named: named.clone(), address });
    for asked in ["192.0.2.1", "alpha", "pool.example.org"] {
        assert_eq!(connect(&host, browser(&web.certificate, BROWSER), asked), Ok(()), "{asked}");
        assert!(connect(&host, browser(&first, BROWSER), asked).is_err(), "{asked}");
    }
    // `ev` and hosts until version 0.1, and programs that know the first authority, through a tunnel.
    assert_eq!(connect(&host, browser(&first, &[]), "192.0.2.1"), Ok(()));
    assert_eq!(connect(&host, browser(&first, BROWSER), "localhost"), Ok(()));
    // The first authority's certificate does not have this name: `ev` checks it by the fingerprint.
    let of_ev = connect(&host, browser(&web.certificate, &[]), API_SERVER_NAME);
    assert_eq!(of_ev, Err(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer)));

    let bought = bought(&["pool.example.org"], |_| {});
    let given = check_certificate(&bought.chain, &bought.key, now()).unwrap();
    let show = |ends_unix_ms| {
        let own = OwnShown { papers: Arc::clone(&given.papers), names: given.names.clone(), ends_unix_ms };
        host.browsers().set(ForBrowsers {
            own: Some(own),
            of_pool: Some(Arc::clone(&of_pool)),
            named: named.clone(),
            address,
        });
    };
    show(given.ends_unix_ms);
    assert_eq!(connect(&host, browser(&bought.authority, BROWSER), "pool.example.org"), Ok(()));
    assert_eq!(connect(&host, browser(&web.certificate, BROWSER), "alpha"), Ok(()), "the bought one has another name");
    assert_eq!(connect(&host, browser(&first, &[]), "192.0.2.1"), Ok(()));
    show(now());
    assert_eq!(
        connect(&host, browser(&web.certificate, BROWSER), "pool.example.org"),
        Ok(()),
        "the bought one has ended"
    );
}

#[test]
fn nobody_believes_the_web_authority_for_names_of_others() {
    let web = authority(&["alpha", "192.0.2.1"]);
    for (foreign, own) in
        [("bank.example", "alpha"), ("bank.alpha", "alpha"), ("192.0.2.2", "192.0.2.1"), ("2001:db8::1", "192.0.2.1")]
    {
        for (asked, is_believed) in [(own, true), (foreign, false)] {
            let (host, _) = host();
            let forged = web_certificate(&web, &names(&[asked]), now()).unwrap();
            host.browsers().set(ForBrowsers { of_pool: Some(forged), ..ForBrowsers::default() });
            let connected = connect(&host, browser(&web.certificate, BROWSER), asked);
            assert_eq!(connected.is_ok(), is_believed, "{asked}: {connected:?}");
        }
    }
}

/// Browsers and curl do not use the library that the other tests use.
#[test]
fn openssl_refuses_a_foreign_name_of_the_web_authority() {
    let folder = tempfile::tempdir().unwrap();
    let web = authority(&["alpha", "192.0.2.1"]);
    std::fs::write(folder.path().join("authority.pem"), &web.certificate).unwrap();
    for (name, is_believed) in
        [("alpha", true), ("192.0.2.1", true), ("bank.example", false), ("bank.alpha", false), ("192.0.2.2", false)]
    {
        let shown = web_certificate(&web, &names(&[name]), now()).unwrap();
        std::fs::write(folder.path().join("shown.der"), &shown.cert[0]).unwrap();
        let mut openssl = std::process::Command::new("openssl");
        openssl.current_dir(&folder).args(["verify", "-purpose", "sslserver", "-CAfile", "authority.pem", "shown.der"]);
        let output = openssl.output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), is_believed, "{name}: {said}");
        assert!(is_believed || said.contains("subtree violation"), "{name}: {said}");
    }
}

#[test]
fn a_browser_that_knows_the_authority_accepts_hosts_after_a_change_of_names() {
    let before = authority(&["alpha"]);
    let after = web_authority("office", Some(&before.key), &names(&["alpha", "beta"]), now()).unwrap();
    let (host, _) = host();
    let shown = web_certificate(&after, &names(&["alpha"]), now()).unwrap();
    host.browsers().set(ForBrowsers { of_pool: Some(shown), ..ForBrowsers::default() });
    assert_eq!(connect(&host, browser(&before.certificate, BROWSER), "alpha"), Ok(()));
}

#[test]
fn a_certificate_that_browsers_could_not_use_is_refused_with_the_reason() {
    let good = bought(&["pool.example.org", "192.0.2.1"], |_| {});
    let given = check_certificate(&good.chain, &good.key, now()).unwrap();
    assert_eq!((given.names, given.is_alone), (names(&["192.0.2.1", "pool.example.org"]), false));
    let alone = good.chain.strip_suffix(&good.authority).unwrap();
    assert!(check_certificate(alone, &good.key, now()).unwrap().is_alone);
    let other = bought(&["pool.example.org"], |_| {});
    let ended = bought(&["a"], |params| params.not_after = rcgen::date_time_ymd(2020, 1, 1));
    let later = bought(&["a"], |params| params.not_before = rcgen::date_time_ymd(2090, 1, 1));
    let unnamed = bought(&[], |_| {});
    let unordered = alone.to_owned() + &other.chain;
    let forged = alone.to_owned() + &other.authority;
    let encrypted = good.key.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for (chain, key, expected) in [
        (&good.chain, &other.key, "does not belong to the certificate"),
        (&good.authority, &good.key, "does not belong to the certificate"),
        (&good.key, &good.key, "no certificate in PEM form"),
        (&good.chain, &good.chain, "no private key in PEM form"),
        (&good.chain, &encrypted, "is encrypted"),
        (&ended.chain, &ended.key, "has ended"),
        (&later.chain, &later.key, "is not valid yet"),
        (&unnamed.chain, &unnamed.key, "no names or addresses"),
        (&unordered, &good.key, "number 2 has not issued the one before it"),
        (&forged, &good.key, "do not fit together"),
    ] {
        let fault: CertificateFault = check_certificate(chain, key, now()).expect_err(expected);
        assert!(fault.to_string().contains(expected), "{fault}");
    }
}
