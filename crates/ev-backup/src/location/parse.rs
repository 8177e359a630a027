//! Finds the kind of a location, and splits it into its parts.
//!
//! The forms of SFTP, S3 and rest-server mean the same as in restic, which `internal/backend/*/config.go` of its source defines.

use super::parts::{self, clean, decode};
use super::{Kind, Location, LocationError};

type Result<T> = std::result::Result<T, LocationError>;

/// The pairs of quotes that people copy together with a location.
const QUOTES: [(char, char); 5] = [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('„', '“')];
/// Windows allows none of these in the name of a share. `mount.cifs` would take a comma for the start of an option.
const NOT_IN_SHARES: [char; 14] = [',', '"', '[', ']', ':', '|', '<', '>', '+', '=', ';', '*', '?', '\\'];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Typed,
    Stored,
}

pub fn location(text: &str, origin: Origin) -> Result<Location> {
    let text = text.trim_start_matches('\u{feff}').trim();
    let unquoted = QUOTES.iter().find_map(|(first, last)| text.strip_prefix(*first)?.strip_suffix(*last));
    let text = unquoted.unwrap_or(text).trim();
    if text.contains(char::is_control) {
        return Err(LocationError::ControlCharacter);
    }
    if text.starts_with('/') {
        return folder(text, origin);
    }
    if let Some(rest) = text.strip_prefix(r"\\") {
        return smb(&rest.replace('%', "%25").replace('#', "%23"));
    }
    let (scheme, rest) = text.split_once(':').ok_or(LocationError::Unknown)?;
    match (scheme.to_ascii_lowercase().as_str(), rest.strip_prefix("//")) {
        ("sftp", Some(url)) => sftp_url(url, origin),
        ("sftp", None) => short_sftp(rest, origin),
        ("s3", _) => s3(rest, origin),
        ("rest", _) => rest_server(rest, origin),
        ("nfs", url) => nfs(url.ok_or(LocationError::Form(Kind::Nfs))?),
        ("smb" | "cifs", url) => smb(url.ok_or(LocationError::Form(Kind::Smb))?),
        ("file", Some(path)) if path.starts_with('/') => folder(&decode(Kind::Folder, path)?, origin),
        ("ssh" | "scp", Some(url)) => Err(ssh_meanings(sftp_url(url, origin)?)),
        ("http" | "https", Some(_)) => Err(web_meanings(text, rest_server(text, Origin::Typed)?)),
        (_, None) if scheme.contains('@') => short_sftp(text, Origin::Typed),
        // One letter is a drive of Windows.
        (_, None) if rest.starts_with('/') && scheme.len() > 1 && !rest.contains('@') => {
            let sftp = short_sftp(text, origin).or(Err(LocationError::Unknown))?;
            let nfs = Location { kind: Kind::Nfs, ..sftp.clone() };
            Err(LocationError::Ambiguous(vec![("NFS", nfs.to_string()), ("SFTP", with_some_user(sftp))]))
        }
        _ => Err(LocationError::Unknown),
    }
}

fn empty(kind: Kind) -> Location {
    let (host, path) = (String::new(), String::new());
    Location { kind, is_plain_http: false, user: None, password: None, host, port: None, path }
}

fn folder(text: &str, origin: Origin) -> Result<Location> {
    let folder = Location { path: clean(text), ..empty(Kind::Folder) };
    match text.strip_prefix("//").filter(|_| origin == Origin::Typed).map(smb) {
        Some(Ok(share)) => {
            Err(LocationError::Ambiguous(vec![("a share", share.to_string()), ("a folder", folder.to_string())]))
        }
        Some(Err(LocationError::Password)) => Err(LocationError::Password),
        Some(Err(_)) | None => Ok(folder),
    }
}

/// Splits `USER:PASSWORD@HOST:PORT/PATH`. The path keeps its first slash and its encoding.
fn url(kind: Kind, text: &str, origin: Origin) -> Result<Location> {
    let (authority, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let (account, server) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = account.split_once(':').map_or((account, None), |(user, password)| (user, Some(password)));
    // A password with a slash in it looks like a port and a path.
    let has_port = server.rsplit(']').next().is_some_and(|end| end.contains(':'));
    let is_in_path = path.rsplit_once('@').is_some_and(|(before, _)| has_port || before.contains(':'));
    if origin == Origin::Typed && (password.is_some() || is_in_path) {
        return Err(LocationError::Password);
    }
    let (host, port) = parts::server(kind, server)?;
    let path = match path.split_once(['?', '#']) {
        Some(_) if origin == Origin::Typed => return Err(LocationError::Query),
        Some((path, _)) => path,
        None => path,
    };
    // restic ignores the account in a URL of S3, and the password in one of SFTP.
    let user =
        if (kind, origin) == (Kind::S3, Origin::Stored) { None } else { parts::user(kind, &decode(kind, user)?)? };
    let password = password.filter(|_| kind == Kind::Rest).map(|password| decode(kind, password)).transpose()?;
    Ok(Location { user, password, host, port, path: path.to_owned(), ..empty(kind) })
}

fn sftp_url(text: &str, origin: Origin) -> Result<Location> {
    let url = url(Kind::Sftp, text, origin)?;
    let path = url.path.strip_prefix('/').ok_or(LocationError::Form(Kind::Sftp))?;
    Ok(Location { path: sftp_path(&decode(Kind::Sftp, path)?)?, ..url })
}

/// Splits `USER@HOST:PATH`.
fn short_sftp(text: &str, origin: Origin) -> Result<Location> {
    let (authority, path) = text.split_once(':').ok_or(LocationError::Form(Kind::Sftp))?;
    if origin == Origin::Typed && may_hide_password(path) {
        return Err(LocationError::Password);
    }
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    // Only the other form can have an IPv6 address.
    if host.starts_with('[') {
        return Err(LocationError::Form(Kind::Sftp));
    }
    let (user, host) = (parts::user(Kind::Sftp, user)?, parts::host(Kind::Sftp, host)?);
    let location = Location { user, host, path: sftp_path(path)?, ..empty(Kind::Sftp) };
    let Some((port, rest)) = port_before_path(path).filter(|_| origin == Origin::Typed) else { return Ok(location) };
    let with_port = Location { port: Some(port), path: sftp_path(rest)?, ..location.clone() };
    Err(LocationError::Ambiguous(vec![("a port", with_port.to_string()), ("a folder", location.to_string())]))
}

/// Whether the path in `USER@HOST:PATH` can be the end of `USER:PASSWORD@HOST:PATH` or `USER:PASSWORD@HOST/PATH`.
pub fn may_hide_password(path: &str) -> bool {
    path.split_once('@').is_some_and(|(before, after)| !before.starts_with('/') || after.contains(':'))
}

/// Splits the path in `USER@HOST:PATH` if it is like `23:/srv`.
pub fn port_before_path(path: &str) -> Option<(u16, &str)> {
    let (port, rest) = path.split_once(':')?;
    Some((parts::port(port)?, rest))
}

fn sftp_path(path: &str) -> Result<String> {
    Some(clean(path)).filter(|path| !path.starts_with('~')).ok_or(LocationError::Tilde)
}

/// For git and borg, the path in `ssh://HOST/PATH` is absolute. For restic, that in `sftp://HOST/PATH` is not.
fn ssh_meanings(relative: Location) -> LocationError {
    let absolute = Location { path: clean(&format!("/{}", relative.path)), ..relative.clone() };
    let mut meanings = vec![("a path from the server's root", absolute.to_string())];
    meanings.extend((relative != absolute).then(|| ("a path in the user's home", relative.to_string())));
    LocationError::Ambiguous(meanings)
}

fn with_some_user(location: Location) -> String {
    Location { user: Some("USER".to_owned()), ..location }.to_string()
}

fn web_meanings(text: &str, rest: Location) -> LocationError {
    let any_bucket = Location { kind: Kind::S3, path: "BUCKET".to_owned(), ..rest.clone() };
    let s3 = s3(text, Origin::Typed).unwrap_or(any_bucket);
    LocationError::Ambiguous(vec![("S3", s3.to_string()), ("a rest-server", rest.to_string())])
}

/// Splits off `http://` or `https://`, and returns whether it was the first one.
fn web<'a>(text: &'a str, suffix: &str) -> Option<(bool, &'a str)> {
    let (scheme, rest) = text.split_once("://")?;
    match scheme.to_ascii_lowercase().strip_suffix(suffix)? {
        "http" => Some((true, rest)),
        "https" => Some((false, rest)),
        _ => None,
    }
}

fn s3(text: &str, origin: Origin) -> Result<Location> {
    let (is_plain_http, url) = match web(text, "") {
        Some((is_plain_http, rest)) => (is_plain_http, url(Kind::S3, rest, origin)?),
        // restic does not decode this form.
        None => {
            let rest = text.strip_prefix("//").unwrap_or(text);
            (false, url(Kind::S3, &rest.replace('%', "%25").replace('?', "%3F").replace('#', "%23"), origin)?)
        }
    };
    let path = decode(Kind::S3, url.path.strip_prefix('/').unwrap_or_default())?;
    let (bucket, prefix) = path.split_once('/').unwrap_or((&path, ""));
    let path = if prefix.is_empty() { bucket.to_owned() } else { format!("{bucket}/{}", clean(prefix)) };
    let has_bucket = !bucket.is_empty();
    let location = Location { is_plain_http, path, ..url };
    let is_server = has_bucket && (location.port.is_some() || location.host.contains(['.', ':']));
    if origin == Origin::Typed && text.starts_with("//") && !is_server && location.port.is_none() {
        // In the tools of Amazon, the first name is the bucket.
        let path = format!("{}/{}", location.host, location.path).trim_end_matches('/').to_owned();
        let amazon = Location { host: "s3.amazonaws.com".to_owned(), path, ..location.clone() };
        let mut meanings = vec![("a bucket at Amazon", amazon.to_string())];
        meanings.extend(has_bucket.then(|| ("a server of your own", location.to_string())));
        return Err(LocationError::Ambiguous(meanings));
    }
    if has_bucket { Ok(location) } else { Err(LocationError::Path(Kind::S3)) }
}

/// The path keeps its encoding, because only the server knows what it means.
fn rest_server(text: &str, origin: Origin) -> Result<Location> {
    let (is_plain_http, url) = match (web(text, ""), web(text, "+unix")) {
        (Some((is_plain_http, rest)), _) => (is_plain_http, url(Kind::Rest, rest, origin)?),
        (_, Some((is_plain_http, path))) if path.starts_with('/') && path.contains(":/") => {
            (is_plain_http, Location { path: path.to_owned(), ..empty(Kind::Rest) })
        }
        _ => return Err(LocationError::Form(Kind::Rest)),
    };
    let end = if url.path.ends_with('/') { "" } else { "/" };
    Ok(Location { is_plain_http, path: format!("{}{end}", url.path), ..url })
}

fn nfs(text: &str) -> Result<Location> {
    let url = url(Kind::Nfs, text, Origin::Typed)?;
    Ok(Location { path: share_path(Kind::Nfs, &decode(Kind::Nfs, &url.path)?)?, ..url })
}

fn smb(text: &str) -> Result<Location> {
    // A backslash before an @ is that of DOMAIN\USER.
    let account = text.split('/').next().and_then(|authority| authority.rfind('@'));
    let (account, rest) = text.split_at(account.filter(|end| text[..*end].matches('\\').count() <= 1).unwrap_or(0));
    let url = url(Kind::Smb, &format!("{account}{}", rest.replace('\\', "/")), Origin::Typed)?;
    let path = share_path(Kind::Smb, &decode(Kind::Smb, &url.path)?.replace('\\', "/"))?.split_off(1);
    let share = path.split('/').next().unwrap_or_default();
    if share.is_empty() || share.contains(NOT_IN_SHARES) {
        return Err(LocationError::Path(Kind::Smb));
    }
    Ok(Location { path, ..url })
}

/// An absolute path that can't leave the mount of its share.
fn share_path(kind: Kind, path: &str) -> Result<String> {
    let is_valid = path.starts_with('/') && !path.split('/').any(|name| name == "..");
    is_valid.then(|| clean(path)).ok_or(LocationError::Path(kind))
}
