//! The certificates that browsers get from this host, and the web authority that signs them.
//!
//! The pool state has the authority's key, sealed: only hosts can open it. Each host makes a key and a certificate for itself, in memory. So nothing
//! has to be sent to a host, and a restart renews its certificate.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{Author, Command, PoolState, WebAuthority, is_dns_name, plain_name};
use ev_core::time::EARLIEST_UNIX_MS;
use ev_wire::identity::{
    AUTHORITY_LASTS, ForBrowsers, OwnShown, WebAuthorityPapers, read_certificate, web_authority, web_certificate,
};

use super::create::papers_fault;
use super::member::Member;
use crate::app::App;
use crate::errors::{internal, refuse};
use crate::host::clock::unix_ms_now;

/// How long a new authority takes to be in this host's copy of the state.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Before its end, the authority gets another certificate for the same key.
const RENEWED_BEFORE_MS: u64 = 365 * 24 * 3600 * 1000;

/// An authority that was made more than this time in the future had a wrong clock.
const EARLY_MAX: Duration = Duration::from_secs(3600);

/// Which key an authority's next certificate is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key {
    /// Browsers that know the earlier certificate still accept the hosts of that time.
    Same,
    New,
}

/// Whether the web authority must be renewed. A pool of an older version gets its first one only with new keys, or when a person asks for it: programs
/// that trust the pool's first authority alone would no longer accept the API.
#[must_use]
pub fn due(state: &PoolState, unix_ms: u64) -> Option<Key> {
    let authority = state.web.authority.as_ref()?;
    if authority.generation != state.shared_keys.generation {
        return Some(Key::New);
    }
    let ends = unix_ms.saturating_add(RENEWED_BEFORE_MS) >= authority.ends_unix_ms;
    let lasts = Duration::from_millis(authority.ends_unix_ms.saturating_sub(unix_ms));
    let is_of_future = lasts > AUTHORITY_LASTS + EARLY_MAX;
    let is_clock_sound = unix_ms >= EARLIEST_UNIX_MS && !state.has_wrong_clock();
    (((ends || is_of_future) && is_clock_sound) || authority.names != state.api_names()).then_some(Key::Same)
}

/// Gives the pool a web authority for its present names, and waits until this host knows it.
///
/// # Errors
/// This host does not have the pool's present keys, or the pool can't commit now.
pub async fn renew_authority(app: &App, member: &Member, by: Author, which: Key) -> Result<(), ApiError> {
    let state = member.state();
    let generation = state.shared_keys.generation;
    if member.keys().shared.renewals.generation != generation {
        let message = "this host does not have the pool's newest keys yet, and needs them to make a web authority";
        return refuse(ErrorCode::Refused, message, "try again in some seconds. ev host-list says what is wrong");
    }
    let seal = app.papers.seal().map_err(|error| papers_fault(&error))?;
    let known = state.web.authority.as_ref().filter(|_| which == Key::Same);
    let known = known.and_then(|known| Some((known.key.clone(), seal.open(&known.key)?)));
    let names = state.api_names();
    let papers = web_authority(&member.pool_name, known.as_ref().map(|(_, key)| key.as_str()), &names, unix_ms_now())
        .map_err(|error| internal("making the web authority", &error))?;
    let key = known.map(|(sealed, _)| sealed).or_else(|| seal.close(&papers.key));
    let key = key.ok_or_else(|| internal("sealing a key", &"this machine has no random numbers"))?;
    let WebAuthorityPapers { certificate, ends_unix_ms, .. } = papers;
    let authority = WebAuthority { certificate: certificate.clone(), key, names, ends_unix_ms, generation };
    member.propose_by(by, Command::WebAuthoritySet { authority: Box::new(authority) }).await?;
    let is_known = |state: &std::sync::Arc<PoolState>| {
        state.web.authority.as_ref().is_some_and(|authority| authority.certificate == certificate)
    };
    let _ = tokio::time::timeout(APPLY_TIMEOUT, member.states().wait_for(is_known)).await;
    Ok(())
}

/// All authorities that a certificate of the API can be signed by, PEM, for programs that check it. The pool's first one is the first.
#[must_use]
pub fn authorities(member: &Member) -> String {
    let of_web = member.state().web.authority.as_ref().map(|authority| authority.certificate.clone());
    member.keys().shared.authority_certificate.clone() + &of_web.unwrap_or_default()
}

/// The name and address of this host, as far as the web authority may sign for them.
fn own_names(member: &Member, state: &PoolState, authority: &WebAuthority) -> BTreeSet<String> {
    let own = state.members.get(&member.host);
    let name = own.map(|own| plain_name(&own.name)).filter(|name| is_dns_name(name));
    let address = own.and_then(|own| Some(own.api?.ip().to_canonical().to_string()));
    name.into_iter().chain(address).filter(|name| authority.names.contains(name)).collect()
}

/// Makes the certificates that browsers get from this host. If the one that a person has given can't be used here, also says why. Browsers then get the
/// one of the web authority.
///
/// # Errors
/// The web authority's key can't be opened: this host may not have the pool's present keys yet.
pub fn certificates(app: &App, member: &Member, state: &PoolState) -> Result<(ForBrowsers, Option<String>), String> {
    let seal = app.papers.seal().map_err(|error| error.to_string())?;
    let open = |sealed| seal.open(sealed).ok_or("it was sealed with keys that this host does not have");
    let given = state.web.certificate.as_ref().map(|own| -> Result<OwnShown, String> {
        let read = read_certificate(&own.chain, &open(&own.key)?).map_err(|error| error.to_string())?;
        Ok(OwnShown { papers: read.papers, names: own.names.clone(), ends_unix_ms: own.ends_unix_ms })
    });
    let (own, trouble) = match given.transpose() {
        Ok(own) => (own, None),
        Err(why) => (None, Some(why)),
    };
    let mut certificates = ForBrowsers { own, address: Some(app.config.management_address), ..ForBrowsers::default() };
    if let Some(authority) = &state.web.authority {
        let (certificate, key) = (authority.certificate.clone(), open(&authority.key)?);
        let papers = WebAuthorityPapers { certificate, key, ends_unix_ms: authority.ends_unix_ms };
        let sign = |names: &BTreeSet<String>| {
            web_certificate(&papers, names, unix_ms_now()).map_err(|error| error.to_string())
        };
        // The pool master is about to renew the authority for the name of a host that has just joined.
        let own_names = own_names(member, state, authority);
        certificates.of_pool = if own_names.is_empty() { None } else { Some(sign(&own_names)?) };
        for name in state.web.names.intersection(&authority.names) {
            certificates.named.insert(name.clone(), sign(&BTreeSet::from([name.clone()]))?);
        }
    }
    Ok((certificates, trouble))
}

#[cfg(test)]
mod tests {
    use ev_core::pool::Sealed;

    use super::*;

    #[test]
    fn an_authority_is_renewed_for_new_keys_new_names_and_wrong_dates_and_never_made_unasked() {
        const YEAR_MS: u64 = RENEWED_BEFORE_MS;
        let mut state = PoolState::default();
        assert_eq!(due(&state, 0), None, "a pool of version 0.1");
        let (certificate, key, names) = (String::new(), Sealed(String::new()), BTreeSet::new());
        state.web.authority = Some(WebAuthority { certificate, key, names, ends_unix_ms: 70 * YEAR_MS, generation: 0 });
        assert_eq!((due(&state, 68 * YEAR_MS), due(&state, 69 * YEAR_MS)), (None, Some(Key::Same)));
        assert_eq!(
            (due(&state, 60 * YEAR_MS), due(&state, 59 * YEAR_MS)),
            (None, Some(Key::Same)),
            "it was made in year 60"
        );
        assert_eq!(due(&state, YEAR_MS), None, "this clock is in the past");
        state.web.names.insert("pool.example.org".to_owned());
        assert_eq!(due(&state, 0), Some(Key::Same));
        state.shared_keys.generation = 1;
        assert_eq!(due(&state, 0), Some(Key::New));
    }
}
