//! Signatures of members, by which others see later that a member wrote something.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ev_types::keys::KeyHash;
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use rustls::SignatureScheme;
use serde::{Deserialize, Serialize};
use x509_parser::prelude::FromDer;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::Identity;
use super::known::{hash, public_key};

/// A member's signature, with the key that checks it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// The signer's public key as its certificate has it.
    key: String,
    signature: String,
}

impl Identity {
    /// Signs with this member's own key.
    ///
    /// # Panics
    /// Never: the members' keys are all of one kind, which signs so.
    #[must_use]
    pub fn sign(&self, message: &[u8]) -> Signature {
        let papers = self.shown.now();
        let signer = papers.key.choose_scheme(&[SignatureScheme::ECDSA_NISTP256_SHA256]);
        let signature = signer.and_then(|signer| signer.sign(message).ok()).expect("members have keys of this kind");
        let key = public_key(&papers.cert[0]).expect("it was read when the identity was loaded");
        Signature { key: STANDARD_NO_PAD.encode(key), signature: STANDARD_NO_PAD.encode(signature) }
    }
}

impl Signature {
    /// Whose signature this is. `None`: it is of another message, or damaged.
    #[must_use]
    pub fn signer(&self, message: &[u8]) -> Option<KeyHash> {
        let (key, signature) = (STANDARD_NO_PAD.decode(&self.key).ok()?, STANDARD_NO_PAD.decode(&self.signature).ok()?);
        let (_, parsed) = SubjectPublicKeyInfo::from_der(&key).ok()?;
        let point = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &parsed.subject_public_key.data);
        point.verify(message, &signature).ok()?;
        Some(hash(&key))
    }
}

#[cfg(test)]
mod tests {
    use ev_types::ids::{MemberId, PoolId};
    use uuid::Uuid;

    use super::*;
    use crate::identity::{Peer, Role, create_authority, new_key_and_request, sign_request};

    #[test]
    fn a_signature_shows_the_members_key_and_is_of_one_message() {
        let pool = PoolId(Uuid::new_v4());
        let authority = create_authority(pool).unwrap();
        let key = new_key_and_request().unwrap();
        let peer = Peer { pool, member: MemberId(1), role: Role::Host };
        let certificate = sign_request(&authority, &key.request_pem, peer, "h1", &[]).unwrap();
        let identity = Identity::from_pem(&certificate, &key.key_pem, authority.certificate_pem()).unwrap();
        let signature = identity.sign(b"a message");
        assert_eq!(signature.signer(b"a message"), Some(identity.key_hash()));
        assert_eq!(signature.signer(b"another one"), None);
        let damaged = Signature { key: signature.key.clone(), signature: "AAAA".to_owned() };
        assert_eq!(damaged.signer(b"a message"), None);
    }
}
