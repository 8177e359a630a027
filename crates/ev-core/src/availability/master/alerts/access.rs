//! Alerts about tokens and certificates that end.

use super::Wanted;
use crate::features::FeatureLevel;
use crate::pool::{AlertKind, PoolState, token_id};

const DAY_MS: u64 = 24 * 3600 * 1000;
/// Programs stop working when their token ends, so that is told some days before.
const TOKEN_ENDS_MS: u64 = 7 * DAY_MS;
/// Whoever makes a token for less time than this expects its end.
const LONG_TOKEN_MS: u64 = 20 * DAY_MS;

pub(super) fn add_tokens(state: &PoolState, wanted: &mut Wanted) {
    if state.features_at(wanted.unix_ms) < FeatureLevel::FLOOR {
        // A token with an end can't be made yet.
        return;
    }
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    for (hash, token) in &state.admin_tokens {
        let (id, name) = (token_id(hash), token.name.clone());
        let Some(rights) = &token.rights else {
            wanted.add(pool, AlertKind::TokenWithoutEnd { id, name });
            continue;
        };
        let life_ms = rights.expires_unix_ms.saturating_sub(token.created_unix_ms.unwrap_or_default());
        if life_ms < LONG_TOKEN_MS {
            continue;
        }
        match rights.expires_unix_ms.checked_sub(wanted.unix_ms) {
            Some(0) | None => wanted.add(pool, AlertKind::TokenEnded { id, name }),
            Some(left_ms) if left_ms <= TOKEN_ENDS_MS => wanted.add(pool, AlertKind::TokenEnds { id, name }),
            Some(_) => {}
        }
    }
}

/// To get a certificate can take people some weeks.
const CERTIFICATE_ENDS_MS: u64 = 30 * DAY_MS;

pub(super) fn add_certificate(state: &PoolState, wanted: &mut Wanted) {
    let Some(own) = &state.web.certificate else { return };
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    match own.ends_unix_ms.checked_sub(wanted.unix_ms) {
        Some(0) | None => wanted.add(pool, AlertKind::CertificateEnded),
        Some(left_ms) if left_ms <= CERTIFICATE_ENDS_MS => wanted.add(pool, AlertKind::CertificateEnds),
        Some(_) => {}
    }
    if own.generation < state.shared_keys.generation {
        wanted.add(pool, AlertKind::CertificateKeyKnown);
    }
}
