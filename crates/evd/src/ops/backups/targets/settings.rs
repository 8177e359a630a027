//! Checks the settings that a caller gives a target, and seals their secrets.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::Uri;
use ev_api::backup::BackupTargetSet;
use ev_api::{ApiError, ErrorCode};
use ev_backup::location::{Kind, Location, LocationError};
use ev_core::pool::{BackupAccess, Sealed};
use tokio::time::timeout;

use super::open;
use crate::errors::refuse;
use crate::ops::Call;
use crate::ops::alerts::receivers::reseal;

/// A longer location, key or certificate is refused.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// A longer region is refused.
const REGION_BYTES_MAX: usize = 64;
/// The longest wait for the answer whether a folder or a server's name exists.
const LOOK_MAX: Duration = Duration::from_secs(5);
/// The length of a recovery key that Evenkeel has made.
const KEY_DIGITS: usize = 32;

/// A text without the marks that editors add.
pub fn plain(text: &str) -> Result<String, ApiError> {
    if text.len() > TEXT_BYTES_MAX {
        return refuse(ErrorCode::Invalid, format!("a value has more than {TEXT_BYTES_MAX} bytes"), "check the files");
    }
    let text = text.trim_start_matches('\u{feff}').trim().replace('\r', "");
    // SSH reads a key only if its last line is complete.
    Ok(if text.contains('\n') { text + "\n" } else { text })
}

/// The key as Evenkeel printed it, if a person has copied it in capitals or in groups.
pub fn as_printed(key: &str) -> Option<String> {
    let digits = key.replace(|letter: char| letter.is_whitespace() || letter == '-', "").to_ascii_lowercase();
    (digits != key && digits.len() == KEY_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .then_some(digits)
}

fn invalid(error: &LocationError) -> ApiError {
    ApiError::new(ErrorCode::Invalid, error.to_string()).hint(error.hint()).field("location")
}

/// The location of a target that the pool has accepted.
pub fn location_of(access: &BackupAccess) -> Result<Location, ApiError> {
    Location::parse_stored(&access.location).map_err(|error| invalid(&error))
}

/// What release 0.2 made of a location that can mean two places.
fn meaning_of_0_2(typed: &str) -> Option<Location> {
    Location::parse_stored(typed).ok().filter(|_| matches!(Location::parse(typed), Err(LocationError::Ambiguous(_))))
}

/// Release 0.2 took `//mnt/nas` for a folder, and `s3://minio/vms` for a server. They keep that meaning where it exists.
async fn with_meaning_of_0_2(typed: String) -> String {
    let Some(old) = meaning_of_0_2(&typed) else { return typed };
    let exists = match old.kind() {
        Kind::Folder => {
            let top: PathBuf = Path::new(old.path()).components().take(2).collect();
            // Only a mount that exists can hang.
            timeout(LOOK_MAX, tokio::fs::metadata(top)).await.map_or(true, |top| top.is_ok_and(|top| top.is_dir()))
        }
        Kind::S3 => matches!(timeout(LOOK_MAX, tokio::net::lookup_host((old.host(), 0))).await, Ok(Ok(_))),
        Kind::Nfs | Kind::Smb | Kind::Sftp | Kind::Rest => false,
    };
    if exists { old.to_string() } else { typed }
}

/// The text to store. Another spelling of the old location is no new place.
fn location(old: &str, typed: Option<String>) -> Result<String, ApiError> {
    let Some(typed) = typed.filter(|typed| old.is_empty() || typed != old).or_else(|| old.is_empty().then(String::new))
    else {
        return Ok(old.to_owned());
    };
    let new = Location::parse(&typed).map_err(|error| invalid(&error))?;
    Ok(if Location::parse_stored(old).is_ok_and(|old| old == new) { old.to_owned() } else { new.to_string() })
}

/// The messages do not repeat the proxy, because it may have a password in it.
fn proxy(typed: &str) -> Result<String, ApiError> {
    let wrong = |message: &str, hint: &str| ApiError::new(ErrorCode::Invalid, message).hint(hint).field("proxy");
    if typed.contains('@') {
        let hint = "let the proxy accept the addresses of the hosts without a password";
        return Err(wrong("the proxy has a user or a password in it, which every viewer could read", hint));
    }
    let url = if typed.contains("://") { typed.parse::<Uri>() } else { format!("http://{typed}").parse() };
    let parts = url.ok().filter(|url| url.path() == "/" && url.query().is_none()).and_then(|url| {
        let scheme = url.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
        Some(format!("{scheme}://{}:{}", url.host().filter(|host| !host.is_empty())?, url.port_u16()?))
    });
    parts.ok_or_else(|| {
        wrong("this is no address of a proxy", "give http://SERVER:PORT, such as http://proxy.example.org:3128")
    })
}

fn region(typed: &str) -> Result<String, ApiError> {
    if typed.len() <= REGION_BYTES_MAX
        && typed.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    {
        return Ok(typed.to_owned());
    }
    Err(ApiError::new(ErrorCode::Invalid, "this is no region of S3")
        .hint("give its code, such as eu-central-1")
        .field("region"))
}

/// An absent setting stays if it still applies, and an empty one is removed.
fn option(
    (old, typed): (Option<String>, Option<String>),
    (applies, refusal): (bool, &str),
    read: fn(&str) -> Result<String, ApiError>,
) -> Result<Option<String>, ApiError> {
    match typed.as_deref().map(str::trim) {
        None => Ok(old.filter(|_| applies)),
        Some("") => Ok(None),
        Some(typed) if applies => read(typed).map(Some),
        Some(_) => refuse(ErrorCode::Invalid, refusal, "leave it out"),
    }
}

/// The access with the caller's changes. A new target has an empty location in `old`.
///
/// Release 0.2 took the `23:` in `sftp:nas:23:/srv` for a folder. It keeps that meaning if the key opens a repository there.
pub async fn changed(call: &Call, old: BackupAccess, how: BackupTargetSet) -> Result<BackupAccess, ApiError> {
    let folder = how.location.as_deref().and_then(meaning_of_0_2).filter(|folder| folder.kind() == Kind::Sftp);
    let mut closed = String::new();
    if let Some(folder) = folder.filter(|_| how.key.is_some() || !old.location.is_empty()) {
        let how = BackupTargetSet { location: Some(folder.to_string()), ..how.clone() };
        let new = Box::pin(with_changes(call, old.clone(), how)).await?;
        match open(call, call.member.host, &new, false).await {
            Ok(_) => return Ok(new),
            Err(error) => closed = format!(". As {folder}, it could not be opened: {}", error.message),
        }
    }
    let new = Box::pin(with_changes(call, old, how)).await;
    new.map_err(|error| ApiError { message: error.message + &closed, ..error })
}

async fn with_changes(call: &Call, old: BackupAccess, how: BackupTargetSet) -> Result<BackupAccess, ApiError> {
    let text = |given: Option<String>| given.as_deref().map(plain).transpose();
    let sealed =
        |given: Option<String>, old: Option<&Sealed>| text(given)?.map(|text| reseal(call, &text, old)).transpose();
    let typed = match text(how.location)? {
        Some(typed) => Some(with_meaning_of_0_2(typed).await),
        None => None,
    };
    let mut new = BackupAccess {
        location: location(&old.location, typed)?,
        key: sealed(how.key.clone(), Some(&old.key))?.unwrap_or_else(|| old.key.clone()),
        user: text(how.user)?.or_else(|| old.user.clone()),
        trust: text(how.trust)?.or_else(|| old.trust.clone()),
        ..old.clone()
    };
    let kind = location_of(&new)?.kind();
    let (is_s3, is_http) = (kind == Kind::S3, matches!(kind, Kind::S3 | Kind::Rest));
    new.region = option((old.region.clone(), how.region), (is_s3, "only S3 has a region"), region)?;
    new.proxy = option((old.proxy.clone(), how.proxy), (is_http, "only S3 and rest-servers can have a proxy"), proxy)?;
    if how.is_virtual_host == Some(true) && !is_s3 {
        return refuse(ErrorCode::Invalid, "only S3 has virtual hosts", "leave --virtual-host out");
    }
    new.is_virtual_host = is_s3 && how.is_virtual_host.unwrap_or(old.is_virtual_host);
    // Another server or proxy must not get the old password.
    let is_same_way = new.location == old.location && (new.proxy.is_none() || new.proxy == old.proxy);
    new.secret = sealed(how.secret, old.secret.as_ref())?.or_else(|| old.secret.clone().filter(|_| is_same_way));
    let Some(key) = text(how.key)?.as_deref().and_then(as_printed) else { return Ok(new) };
    // A repository that a person has made can have a password that only looks like such a copy.
    let printed = BackupAccess { key: reseal(call, &key, Some(&old.key))?, ..new.clone() };
    Ok(if open(call, call.member.host, &printed, false).await.is_ok() { printed } else { new })
}

/// A warning if others on the network can read the password.
pub fn warning(access: &BackupAccess, location: &Location) -> Option<String> {
    (location.kind() == Kind::Rest && location.is_plain_http() && access.secret.is_some()).then(|| {
        "with http://, others on the network can read the password, and delete backups with it: use https://".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_with_a_password_or_an_option_is_refused_without_repeating_it() {
        for good in ["/mnt/my nas", "sftp:ev@nas:/srv", "sftp://ev@nas:22//srv", "s3:https://nas:9000/vms"] {
            assert!(location("", Some(good.to_owned())).is_ok(), "{good}");
        }
        let with_passwords =
            ["rest:https://ev:hush@nas/", "https://ev:hush@nas/", "rest:http://anna@example.org:hush@nas/b"];
        for bad in with_passwords.into_iter().chain(["", "mnt", "/a\nb", "sftp://[-V]//x"]) {
            let error = location("", Some(bad.to_owned())).unwrap_err();
            assert!(!format!("{error:?}").contains("hush"), "{error:?}");
        }
        assert!(location("", None).is_err());
    }

    #[test]
    fn another_spelling_of_the_old_location_is_no_new_place() {
        for typed in [None, Some("/mnt/nas/"), Some("/mnt/nas")] {
            assert_eq!(location("/mnt/nas/", typed.map(str::to_owned)).unwrap(), "/mnt/nas/");
        }
    }

    #[tokio::test]
    async fn a_spelling_of_release_0_2_works_where_its_place_exists() {
        let stored = async |typed: &str| location("", Some(with_meaning_of_0_2(typed.to_owned()).await));
        assert_eq!(stored("//var/backups").await.unwrap(), "/var/backups");
        let server = Location::parse(&stored("s3://localhost/vms").await.unwrap()).unwrap();
        assert_eq!((server.host(), server.path()), ("localhost", "vms"));
        assert!(format!("{:?}", stored("//some-nas/backups").await.unwrap_err()).contains("smb://some-nas/backups"));
    }

    #[test]
    fn a_proxy_needs_a_port_and_has_no_password() {
        for good in ["proxy:3128", "http://proxy:3128", "http://proxy:3128/"] {
            assert_eq!(proxy(good).unwrap(), "http://proxy:3128");
        }
        assert_eq!(proxy("https://[2001:db8::1]:8443").unwrap(), "https://[2001:db8::1]:8443");
        for bad in ["http://ev:hush@proxy:3128", "proxy", "ftp://proxy:21", "http://proxy:1/hush", "a b:1"] {
            assert!(!format!("{:?}", proxy(bad).unwrap_err()).contains("hush"));
        }
    }

    #[test]
    fn a_key_that_windows_has_saved_is_the_same_key() {
        assert_eq!(plain("\u{feff}abc \r\n").unwrap(), "abc");
        assert_eq!(plain("BEGIN\r\nEND").unwrap(), "BEGIN\nEND\n");
    }
}
