//! Reads public keys of SSH, also after a mail program or a terminal has broken their lines.

use base64::Engine;

use super::{SeedError, decoded};

/// A key that is not whole with this many characters is refused. An RSA key of 16,384 bits has under 3,000.
const KEY_CHARACTERS_MAX: usize = 16 << 10;

/// The public keys in a file, each as a line of `authorized_keys`. The file can be OpenSSH's, or PuTTY's (RFC 4716).
///
/// # Errors
/// It has none, a part of one, or a private key.
pub fn public_keys(bytes: &[u8]) -> Result<Vec<String>, SeedError> {
    let text = decoded(bytes)?.replace("\\\n", "");
    if text.contains("PRIVATE KEY-") || text.contains("PuTTY-User-Key-File") {
        return Err(SeedError::PrivateKey);
    }
    let mut lines = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.starts_with('#'));
    let mut keys = Vec::new();
    while let Some((line, number)) = lines.next() {
        let rest = lines.by_ref().map(|(line, _)| line);
        let key = if line.contains("BEGIN SSH2 PUBLIC KEY") {
            let key: String =
                rest.take_while(|line| !line.starts_with("----")).filter(|line| !line.contains(':')).collect();
            kind_of_whole(&key).map(|kind| format!("{kind} {key}"))
        } else if line.split_whitespace().any(|word| is_kind(word) || word.starts_with("AAAA")) {
            joined(line, rest)
        } else {
            continue;
        };
        keys.push(key.ok_or(SeedError::BrokenKey(number))?);
    }
    if keys.is_empty() { Err(SeedError::NoKey) } else { Ok(keys) }
}

fn is_kind(word: &str) -> bool {
    ["ssh-", "ecdsa-", "sk-"].iter().any(|beginning| word.starts_with(beginning))
}

/// Takes further lines until the key is whole.
fn joined<'a>(first: &str, mut rest: impl Iterator<Item = &'a str>) -> Option<String> {
    let mut line = first.to_owned();
    while line.len() < KEY_CHARACTERS_MAX {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.iter().position(|word| word.starts_with("AAAA")) {
            None => line.push(' '),
            Some(place) => match kind_of_whole(words[place]) {
                Some(kind) if place == 0 => return Some(format!("{kind} {line}")),
                Some(kind) => return (words[place - 1] == kind).then_some(line),
                None if place + 1 < words.len() => return None,
                None => {}
            },
        }
        line.push_str(rest.next()?);
    }
    None
}

/// A key is a row of fields that each begin with their length. The first one names its kind (RFC 4253, 6.6).
fn kind_of_whole(word: &str) -> Option<String> {
    let key = base64::engine::general_purpose::STANDARD.decode(word).ok()?;
    let mut rest = &key[..];
    let mut field = || {
        let length = u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
        rest.split_off(..usize::try_from(length).ok()?)
    };
    let kind = std::str::from_utf8(field()?).ok().filter(|kind| is_kind(kind))?;
    let fields = match kind {
        "ssh-dss" => 4,
        "sk-ecdsa-sha2-nistp256@openssh.com" => 3,
        _ if kind == "ssh-rsa" || !kind.starts_with("ssh-") => 2,
        _ => 1,
    };
    (0..fields).all(|_| field().is_some()).then(|| kind.to_owned())
}
