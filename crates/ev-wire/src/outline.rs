//! Reads the number and the name of a message that is otherwise not understood, so that it can be answered.

use std::fmt;

use ev_types::features::FeatureLevel;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// A [`crate::peer::PeerCall`] with a request that this program cannot read.
#[derive(Debug, Deserialize)]
pub(crate) struct CallOutline {
    pub id: u64,
    #[serde(default)]
    pub features: FeatureLevel,
    pub request: VariantName,
}

/// A [`crate::peer::PeerAnswer`] that this program cannot read.
#[derive(Debug, Deserialize)]
pub(crate) struct AnswerOutline {
    pub id: u64,
    #[serde(default)]
    pub features: FeatureLevel,
    pub answer: VariantName,
}

/// The name of an enum's variant. What the variant holds is skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VariantName(pub String);

impl<'de> Deserialize<'de> for VariantName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct NameVisitor;

        impl<'de> Visitor<'de> for NameVisitor {
            type Value = VariantName;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the name of a variant, alone or with its content")
            }

            fn visit_str<E: serde::de::Error>(self, name: &str) -> Result<VariantName, E> {
                Ok(VariantName(name.to_owned()))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<VariantName, A::Error> {
                let entry = map.next_entry::<String, IgnoredAny>()?;
                let (name, _) = entry.ok_or_else(|| serde::de::Error::invalid_length(0, &self))?;
                Ok(VariantName(name))
            }
        }

        deserializer.deserialize_any(NameVisitor)
    }
}
