//! Compares the names of machines as certificates and browsers do.

use std::net::IpAddr;

/// Longest name in the DNS.
const DNS_NAME_BYTES_MAX: usize = 253;

/// A name or address as it is compared: in small letters, and without a dot at its end.
#[must_use]
pub fn plain_name(text: &str) -> String {
    let text = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    match text.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().to_string(),
        Err(_) => text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase(),
    }
}

/// Whether certificates and browsers can use this as the name of a machine.
#[must_use]
pub fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        (1..=63).contains(&label.len()) && !label.starts_with('-') && !label.ends_with('-') && label.bytes().all(inner)
    };
    // Browsers take a name whose last part is a number for an address.
    let ends_in_number = name.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    name.len() <= DNS_NAME_BYTES_MAX && !ends_in_number && name.split('.').all(is_label)
}

/// Whether a certificate for `pattern` is valid for `name`. `*.` at its beginning stands for one part of a name.
#[must_use]
pub fn covers(pattern: &str, name: &str) -> bool {
    match pattern.strip_prefix("*.") {
        Some(domain) => name.split_once('.').is_some_and(|(_, rest)| rest == domain),
        None => pattern == name,
    }
}
