//! Reads values that a newer program may have written in a way that this one does not know.

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

#[derive(Deserialize)]
#[serde(untagged)]
enum Form<T> {
    Known(T),
    Newer(IgnoredAny),
}

/// For `#[serde(deserialize_with)]`: a value that this program does not know becomes the default. For reports, whose other
/// fields are of use all the same. Of the pool state, only for what no decision depends on: members would decide differently.
///
/// # Errors
/// The bytes are damaged.
pub fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Ok(match Form::deserialize(deserializer)? {
        Form::Known(value) => value,
        Form::Newer(IgnoredAny) => T::default(),
    })
}
