//! The pool's certificates for browsers: shown, set, removed, renewed.

use std::collections::BTreeSet;

use ev_api::certificate::{CertificateSet, CertificateView, OwnCertificateView, WebAuthorityView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{Command, KeyHash, OwnCertificate, WebAuthority};
use ev_wire::identity::{CertificateFault, check_certificate, key_of_certificate};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::errors::refuse;
use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::Call;
use crate::ops::alerts::receivers;
use crate::pool::web::{self, Key};

/// Every member keeps it in the pool state.
const BYTES_MAX: usize = 64 << 10;

pub fn show(call: &Call) -> CertificateView {
    let web = &call.state().web;
    let names = |names: &BTreeSet<String>| names.iter().cloned().collect();
    let own = web.certificate.as_ref();
    let authority = |authority: &WebAuthority| WebAuthorityView {
        certificate: authority.certificate.clone(),
        fingerprint: fingerprint(&authority.certificate),
        names: names(&authority.names),
        ends: timestamp(authority.ends_unix_ms),
    };
    CertificateView {
        own: own.map(|own| OwnCertificateView { names: names(&own.names), ends: timestamp(own.ends_unix_ms) }),
        authority: web.authority.as_ref().map(authority),
    }
}

/// As browsers show it.
fn fingerprint(certificate: &str) -> String {
    let Ok(certificate) = CertificateDer::from_pem_slice(certificate.as_bytes()) else { return String::new() };
    let hash = ring::digest::digest(&ring::digest::SHA256, &certificate);
    hash.as_ref().iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().join(":")
}

pub async fn set(call: &Call, given: CertificateSet) -> Result<Done, ApiError> {
    if given.chain.len() + given.key.len() > BYTES_MAX {
        let message = format!("certificates and key have more than {BYTES_MAX} bytes");
        return refuse(ErrorCode::Invalid, message, "give only the certificates that lead to the pool's own");
    }
    let checked = check_certificate(&given.chain, &given.key, unix_ms_now()).map_err(|fault| refusal(&fault))?;
    let state = call.state();
    let names = checked.names.iter().cloned().collect::<Vec<_>>().join(", ");
    if !state.is_named_by(&checked.names) {
        let message = format!("the certificate is for {names}, and none of these is a name or address of the pool");
        return Err(ApiError::new(ErrorCode::Invalid, message)
            .hint(format!(
                "if people reach the pool by one of these names, enter that name first: {}",
                state.how_to_allow("NAME")
            ))
            .field("chain"));
    }
    let mut generation = call.member.keys().shared.renewals.generation;
    // A removed host knows the key of that time, whatever the certificate says.
    if let Some(known) = state.web.certificate.as_ref().filter(|known| key_of(&known.chain) == key_of(&given.chain)) {
        generation = known.generation;
    }
    let certificate = OwnCertificate {
        chain: given.chain,
        key: receivers::seal(call, &given.key)?,
        names: checked.names,
        ends_unix_ms: checked.ends_unix_ms,
        generation,
    };
    call.propose(Command::CertificateSet { certificate: Some(Box::new(certificate)) }).await?;
    let alone = "the file does not have the certificate of the authority that issued yours. If browsers refuse yours, add it to the file";
    Ok(Done::noting(checked.is_alone.then(|| alone.to_owned()).into_iter().collect()))
}

fn key_of(chain: &str) -> Option<KeyHash> {
    key_of_certificate(&CertificateDer::from_pem_slice(chain.as_bytes()).ok()?).ok()
}

fn refusal(fault: &CertificateFault) -> ApiError {
    let field = match fault {
        CertificateFault::NoKey
        | CertificateFault::EncryptedKey
        | CertificateFault::OddKey
        | CertificateFault::OtherKey => "key",
        CertificateFault::NoCertificate
        | CertificateFault::Damaged(_)
        | CertificateFault::Ended
        | CertificateFault::NotYet
        | CertificateFault::Order(_)
        | CertificateFault::Chain(_)
        | CertificateFault::NoNames => "chain",
    };
    ApiError::new(ErrorCode::Invalid, fault.to_string()).field(field)
}

pub async fn remove(call: &Call) -> Result<Done, ApiError> {
    call.propose(Command::CertificateSet { certificate: None }).await?;
    Ok(Done::default())
}

/// Gives the pool a web authority with a new key.
pub async fn renew_authority(call: &Call) -> Result<Done, ApiError> {
    web::renew_authority(&call.app, &call.member, call.by.clone(), Key::New).await?;
    Ok(Done::default())
}

/// The web authority's certificate, as a file for browsers.
pub fn authority_file(call: &Call) -> Result<String, ApiError> {
    let Some(authority) = &call.state().web.authority else {
        return refuse(
            ErrorCode::NotFound,
            "the pool was made by an older version, and has no web authority yet",
            "an administrator can make one: ev certificate-authority --renew",
        );
    };
    Ok(authority.certificate.clone())
}
