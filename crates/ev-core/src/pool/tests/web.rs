//! Which machines and web pages belong to the pool, and when its own certificate is an alert.

use std::collections::BTreeSet;

use super::super::fixtures::{H1, H2, pool, upgraded};
use super::super::*;

/// Hosts `h1` and `h2` at 192.0.2.1 and 192.0.2.2, with their API on port 7411.
fn web_pool() -> PoolState {
    let mut state = upgraded(pool());
    for id in [H1, H2] {
        let host = state.members.get_mut(&id).unwrap();
        host.api = Some((host.peer.ip(), 7411).into());
    }
    state.must(Command::ApiNames { names: names(&["Pool.Example.org."]) });
    state
}

fn names(all: &[&str]) -> BTreeSet<String> {
    all.iter().map(|name| (*name).to_owned()).collect()
}

fn own(all: &[&str]) -> OwnCertificate {
    let (chain, key) = (String::new(), Sealed(String::new()));
    OwnCertificate { chain, key, names: names(all), ends_unix_ms: u64::MAX, generation: 0 }
}

#[test]
fn only_names_and_addresses_of_the_pool_lead_a_browser_to_it() {
    let mut state = web_pool();
    for known in
        ["h1", "H1:7411", "h2.", "192.0.2.1:7411", "[::ffff:192.0.2.2]:7411", "pool.example.org", "localhost:80"]
    {
        assert!(state.is_called(known, true), "{known}");
    }
    for other in ["evil.example", "h1.evil.example:7411", "h3", "192.0.2.3:7411", "", ":7411", "h1:x", "[::1]:7411"] {
        assert!(!state.is_called(other, true), "{other}");
    }
    assert!(state.is_called("203.0.113.1:7411", false), "a router can translate addresses, and a program asks");
    assert!(!state.is_called("evil.example", false));
    state.must(Command::CertificateSet { certificate: Some(Box::new(own(&["*.example.net", "console.example.com"]))) });
    for known in ["h1.example.net", "console.example.com"] {
        assert!(state.is_called(known, true), "{known}");
    }
    for other in ["shop.example.net", "h1.x.example.net", "example.net"] {
        assert!(!state.is_called(other, true), "{other}");
    }
}

#[test]
fn only_pages_of_the_pool_may_send_requests() {
    let state = web_pool();
    let asked = "192.0.2.1:7411";
    for own in ["https://192.0.2.1:7411", "https://192.0.2.2:7411", "https://h2:7411", "https://pool.example.org"] {
        assert!(state.trusts_origin(own, asked), "{own}");
    }
    let others =
        ["https://evil.example", "null", "http://h2:7411", "https://h2:9090", "https://h2", "https://localhost:7411"];
    for other in others {
        assert!(!state.trusts_origin(other, asked), "{other}");
    }
    assert!(state.trusts_origin("https://localhost:8000", "localhost:8000"), "a page that came through a tunnel");
}

#[test]
fn a_name_that_no_browser_can_use_is_refused() {
    let mut state = web_pool();
    for bad in ["https://pool", "pool:7411", "a b", "-a", "a..b", "", "1.2.3", "*.example.org"] {
        let command = Command::ApiNames { names: names(&[bad]) };
        assert!(matches!(state.must_refuse(command), Refusal::BadApiName(_)), "{bad}");
    }
    let many: Vec<String> = (0..=API_NAMES_MAX).map(|number| format!("a{number}")).collect();
    let command = Command::ApiNames { names: many.into_iter().collect() };
    assert_eq!(state.must_refuse(command), Refusal::TooMany(API_NAMES_MAX));
}

#[test]
fn an_authority_of_the_keys_before_is_refused() {
    let mut state = web_pool();
    let authority = |generation| {
        let (certificate, key) = (String::new(), Sealed(String::new()));
        let authority = WebAuthority { certificate, key, names: BTreeSet::new(), ends_unix_ms: 0, generation };
        Command::WebAuthoritySet { authority: Box::new(authority) }
    };
    state.must(authority(0));
    let keys = SharedKeysInfo { generation: 1, fingerprint: "new".to_owned(), known_outside: false };
    state.must(Command::KeysRenewed { keys });
    assert_eq!(state.must_refuse(authority(0)), Refusal::KeysRenewedMeanwhile);
    state.must(authority(1));
}

#[test]
fn a_certificate_of_the_pool_names_a_host_or_an_entered_name() {
    let state = web_pool();
    for good in ["h1", "h2.example.com", "192.0.2.1", "*.example.org", "pool.example.org"] {
        assert!(state.is_named_by(&names(&["x", good])), "{good}");
    }
    for bad in ["shop.example.org", "*.example.com", "192.0.2.7"] {
        assert!(!state.is_named_by(&names(&[bad])), "{bad}");
    }
}

#[test]
fn a_limited_token_works_in_its_networks_alone_and_its_use_is_noted_now_and_then() {
    let mut state = web_pool();
    let rights = TokenRights { grant: crate::access::Grant::ADMINISTRATOR, expires_unix_ms: u64::MAX };
    let networks = vec!["192.0.2.0/24".parse().unwrap(), "2001:db8::5/128".parse().unwrap()];
    state.must(Command::LimitedTokenAdd { hash: "t".to_owned(), name: String::new(), rights, networks });
    let address = |text: &str| text.parse().unwrap();
    let token = |state: &PoolState| state.admin_tokens["t"].clone();
    for (from, works) in
        [("192.0.2.9", true), ("::ffff:192.0.2.9", true), ("2001:db8::5", true), ("2001:db8::6", false)]
    {
        assert_eq!(token(&state).works_from(address(from)), works, "{from}");
    }
    assert!(state.admin_tokens["hash"].works_from(address("203.0.113.1")), "it has no limit");
    let from = address("192.0.2.9");
    assert!(token(&state).is_use_news(0, from));
    state.must(Command::AdminTokenUse { hash: "t".to_owned(), from });
    assert!(!token(&state).is_use_news(500_000, from));
    assert!(token(&state).is_use_news(500_000, address("192.0.2.8")) && token(&state).is_use_news(1_000_000, from));
}

#[test]
fn people_are_warned_when_the_authority_is_renewed_before_its_end_and_not_when_it_only_gets_other_names() {
    let (mut state, year_ms) = (web_pool(), 365 * 24 * 3_600_000);
    let warnings = [10 * year_ms, 10 * year_ms + 1_000, 19 * year_ms].map(|ends_unix_ms| {
        let (certificate, key) = (String::new(), Sealed(String::new()));
        let authority = WebAuthority { certificate, key, names: BTreeSet::new(), ends_unix_ms, generation: 0 };
        state.must(Command::WebAuthoritySet { authority: Box::new(authority) });
        let is_warning =
            |event: &&std::sync::Arc<Event>| event.severity == Severity::Warning && event.text.contains("Import");
        state.events.iter().filter(is_warning).count()
    });
    assert_eq!(warnings, [0, 0, 1]);
}
