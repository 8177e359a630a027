//! Checks, cleans and encodes the single parts of a location.

use std::net::Ipv6Addr;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode, utf8_percent_encode};

use super::{Kind, LocationError};

const ENCODED_IN_USERS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// `ssh` can put the user into the shell command of a `ProxyCommand`. Newer releases of OpenSSH refuse these themselves.
const NOT_IN_SSH_USERS: [char; 12] = ['\'', '`', '"', ';', '&', '<', '>', '|', '(', ')', '{', '}'];

/// Splits `HOST:PORT` or `[ADDRESS]:PORT`. The port is optional.
pub fn server(kind: Kind, text: &str) -> Result<(String, Option<u16>), LocationError> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (address, port) = rest.split_once(']').ok_or(LocationError::Host(kind))?;
            let port = if port.is_empty() { port } else { port.strip_prefix(':').ok_or(LocationError::Host(kind))? };
            (ipv6(address).ok_or(LocationError::Host(kind))?, port)
        }
        None => {
            let (name, port) = text.split_once(':').unwrap_or((text, ""));
            (host(kind, name)?, port)
        }
    };
    Ok((host, if port.is_empty() { None } else { Some(self::port(port).ok_or(LocationError::Port(kind))?) }))
}

pub fn port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port != 0 && text.bytes().all(|byte| byte.is_ascii_digit()))
}

/// No program can take such a name for an option. The configuration of `ssh` tells capitals from small letters.
pub fn host(kind: Kind, name: &str) -> Result<String, LocationError> {
    if !is_name(name) {
        return Err(LocationError::Host(kind));
    }
    Ok(if kind == Kind::Sftp { name.to_owned() } else { name.to_ascii_lowercase() })
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_alphanumeric() || first == '_')
        && text.chars().all(|letter| letter.is_alphanumeric() || "._-+".contains(letter))
}

/// A link-local address has `%25` and its interface at its end.
fn ipv6(text: &str) -> Option<String> {
    match text.split_once("%25") {
        Some((address, zone)) => is_name(zone).then_some(format!("{}%{zone}", address.parse::<Ipv6Addr>().ok()?)),
        None => Some(text.parse::<Ipv6Addr>().ok()?.to_string()),
    }
}

/// `None`: the text is empty.
pub fn user(kind: Kind, name: &str) -> Result<Option<String>, LocationError> {
    let is_valid = match kind {
        Kind::Sftp => !name.starts_with('-') && !name.contains(" -") && !name.contains(NOT_IN_SSH_USERS),
        Kind::Rest | Kind::Smb => true,
        Kind::Folder | Kind::S3 | Kind::Nfs => name.is_empty(),
    };
    if !is_valid || name.contains(':') {
        return Err(LocationError::User(kind));
    }
    Ok((!name.is_empty()).then(|| name.to_owned()))
}

pub fn decode(kind: Kind, text: &str) -> Result<String, LocationError> {
    let decoded = percent_decode_str(text).decode_utf8().or(Err(LocationError::Form(kind)))?;
    if decoded.contains(char::is_control) { Err(LocationError::ControlCharacter) } else { Ok(decoded.into_owned()) }
}

pub fn encode_user(text: &str) -> String {
    utf8_percent_encode(text, ENCODED_IN_USERS).to_string()
}

/// Letters of all languages stay readable.
pub fn encode_path(path: &str) -> String {
    let encode = |letter: char| {
        let text = letter.to_string();
        let is_special = letter.is_whitespace() || "%?#@".contains(letter);
        if is_special { percent_encode(text.as_bytes(), NON_ALPHANUMERIC).to_string() } else { text }
    };
    path.chars().map(encode).collect()
}

/// The shortest spelling of a path. Like restic, this resolves `..` without looking at any folder.
pub fn clean(path: &str) -> String {
    let (is_absolute, mut names) = (path.starts_with('/'), Vec::new());
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." if names.last().is_some_and(|last| *last != "..") => drop(names.pop()),
            ".." if is_absolute => {}
            name => names.push(name),
        }
    }
    match (is_absolute, names.join("/")) {
        (true, path) => format!("/{path}"),
        (false, path) if path.is_empty() => ".".to_owned(),
        (false, path) => path,
    }
}
