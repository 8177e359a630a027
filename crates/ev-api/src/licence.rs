//! The licence of a pool: a signed name. It is checked without asking anybody, and nothing depends on it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::civil::Date;
use ring::signature::{ED25519, Ed25519KeyPair, UnparsedPublicKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The private key that belongs to the default public key. Everybody knows both: they are the first test in RFC 8032, section 7.1.
pub const TEST_KEY: &str = "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";

/// Who sells licences builds Evenkeel with another key.
const PUBLIC_KEY: &str = match option_env!("EVENKEEL_LICENCE_KEY") {
    Some(key) => key,
    None => "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a",
};

/// A licence, as it is in its file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Licence {
    pub holder: String,
    /// The last day.
    #[schemars(with = "crate::schemas::Date")]
    pub ends: Date,
    /// Ed25519, in Base64.
    pub signature: String,
}

/// What the pool has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LicenceView {
    /// Absent: none, which is no fault.
    #[serde(default)]
    pub licence: Option<Licence>,
}

impl Licence {
    /// Signs a licence with a private key of 64 hexadecimal digits. `None`: it is no such key.
    #[must_use]
    pub fn signed(holder: &str, ends: Date, private_key: &str) -> Option<Self> {
        let seed = blake3::Hash::from_hex(private_key).ok()?;
        let signature = Ed25519KeyPair::from_seed_unchecked(seed.as_bytes()).ok()?.sign(&message(holder, ends));
        Some(Self { holder: holder.to_owned(), ends, signature: STANDARD.encode(signature) })
    }

    /// Whether its signature is that of the seller, and nobody has changed it since.
    #[must_use]
    pub fn is_genuine(&self) -> bool {
        let (Ok(key), Ok(signature)) = (blake3::Hash::from_hex(PUBLIC_KEY), STANDARD.decode(&self.signature)) else {
            return false;
        };
        let key = UnparsedPublicKey::new(&ED25519, key.as_bytes());
        key.verify(&message(&self.holder, self.ends), &signature).is_ok()
    }
}

fn message(holder: &str, ends: Date) -> Vec<u8> {
    format!("Evenkeel licence until {ends} for {holder}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_licence_that_somebody_has_changed_is_not_genuine() {
        let licence = Licence::signed("Example Ltd", "2027-12-31".parse().unwrap(), TEST_KEY).unwrap();
        assert!(licence.is_genuine());
        assert!(!Licence { holder: "Other Ltd".to_owned(), ..licence.clone() }.is_genuine());
        assert!(!Licence { ends: "2037-12-31".parse().unwrap(), ..licence.clone() }.is_genuine());
        assert!(!Licence { signature: "AAAA".to_owned(), ..licence }.is_genuine());
        let other = Licence::signed("Example Ltd", "2027-12-31".parse().unwrap(), &"7".repeat(64)).unwrap();
        assert!(!other.is_genuine());
    }
}
