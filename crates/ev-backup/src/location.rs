//! Parses the location of a target into checked parts. restic, `ssh` and the mount helpers get only texts that are made of these parts.
//!
//! | kind | canonical text |
//! |---|---|
//! | folder | `/PATH` |
//! | SFTP | `sftp:USER@HOST:PATH`, or with a port `sftp://USER@HOST:PORT/PATH`. In both, an absolute `PATH` has its own slash |
//! | S3 | `s3:https://HOST:PORT/BUCKET/PREFIX` |
//! | rest-server | `rest:https://USER@HOST:PORT/PATH/` |
//! | NFS | `nfs://HOST:PORT/EXPORT/PATH` |
//! | SMB | `smb://USER@HOST:PORT/SHARE/PATH` |

mod error;
mod parse;
mod parts;
#[cfg(test)]
mod tests;

use std::fmt::{self, Display, Formatter};

pub use self::error::LocationError;
use self::parse::Origin;
use self::parts::{encode_path, encode_user};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Folder,
    Sftp,
    S3,
    Rest,
    Nfs,
    Smb,
}

/// Where a repository is. `Display` gives the canonical text, which has no password.
#[derive(Clone, PartialEq, Eq)]
pub struct Location {
    kind: Kind,
    is_plain_http: bool,
    user: Option<String>,
    /// Only a stored location of a rest-server can have one.
    password: Option<String>,
    /// An IPv6 address has no brackets here. Empty for a folder, and for a rest-server behind a socket of this host.
    host: String,
    port: Option<u16>,
    /// Decoded, except for a rest-server. That of S3 begins with the bucket, and that of SMB with the share.
    path: String,
}

impl Location {
    /// Parses a text that a person has typed.
    ///
    /// # Errors
    /// The text is no location, has a password in it, or has two meanings.
    pub fn parse(text: &str) -> Result<Self, LocationError> {
        parse::location(text, Origin::Typed)
    }

    /// Parses the location of an existing target. Release 0.2 stored some texts that [`Self::parse`] refuses, such as
    /// `//mnt/nas`. They keep the meaning that restic gave them.
    ///
    /// # Errors
    /// The text is no location.
    pub fn parse_stored(text: &str) -> Result<Self, LocationError> {
        parse::location(text, Origin::Stored)
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Whether this is a folder that each host has mounted. It is false for NFS and SMB, which Evenkeel mounts.
    pub fn is_folder(&self) -> bool {
        self.kind == Kind::Folder
    }

    /// Whether requests travel over the network without TLS.
    pub fn is_plain_http(&self) -> bool {
        self.is_plain_http && !self.host.is_empty()
    }

    /// The server's name or address, and the port if the location has one. `None`: the target is on the host itself.
    pub fn server(&self) -> Option<String> {
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        let host = self.host.replace('%', "%25");
        (!host.is_empty()).then(|| if host.contains(':') { format!("[{host}]{port}") } else { host + &port })
    }

    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// An IPv6 address has no brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn port(&self) -> Option<u16> {
        self.port
    }

    /// The path of S3 begins with the bucket, and that of SMB with the share.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The socket of a rest-server that runs on the host itself: `rest:http+unix://SOCKET:/PATH`, since restic 0.17.
    pub fn socket(&self) -> Option<&str> {
        let (socket, _) = self.path.split_once(':')?;
        (self.kind == Kind::Rest && self.host.is_empty()).then_some(socket)
    }

    /// The text for restic. That of a rest-server has the password in it. `user` and `password` replace those of the location.
    pub fn for_restic(&self, user: Option<&str>, password: Option<&str>) -> String {
        match (self.kind, user.or(self.user()), password.or(self.password.as_deref())) {
            (Kind::Rest, Some(user), Some(password)) => {
                self.text(&format!("{}:{}@", encode_user(user), encode_user(password)))
            }
            _ => self.to_string(),
        }
    }

    /// `account` is the part of a URL before the host.
    fn text(&self, account: &str) -> String {
        let (server, path) = (self.server().unwrap_or_default(), &self.path);
        let scheme = if self.is_plain_http { "http" } else { "https" };
        // The parser drops spaces at the end of a text.
        let end = if path.ends_with(char::is_whitespace) { "/" } else { "" };
        match self.kind {
            Kind::Folder => format!("{path}{end}"),
            Kind::Sftp if self.fits_short_sftp_form() => {
                let user = self.user().map(|user| format!("{user}@")).unwrap_or_default();
                format!("sftp:{user}{server}:{path}{end}")
            }
            Kind::Sftp => format!("sftp://{account}{server}/{}", encode_path(path)),
            Kind::S3 => format!("s3:{scheme}://{server}/{}", encode_path(path)),
            Kind::Rest if server.is_empty() => format!("rest:{scheme}+unix://{account}{path}"),
            Kind::Rest => format!("rest:{scheme}://{account}{server}{path}"),
            Kind::Nfs => format!("nfs://{server}{}", encode_path(path)),
            Kind::Smb => format!("smb://{account}{server}/{}", encode_path(path)),
        }
    }

    /// restic ends the user at the second `@`, and the host at the first colon.
    fn fits_short_sftp_form(&self) -> bool {
        let is_plain_user = self.user().is_none_or(|user| user.matches('@').count() <= 1 && !user.contains('/'));
        let is_plain_path = !parse::may_hide_password(&self.path) && parse::port_before_path(&self.path).is_none();
        self.port.is_none() && !self.host.contains(':') && is_plain_user && is_plain_path
    }
}

impl Display for Location {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text(&self.user().map(|user| encode_user(user) + "@").unwrap_or_default()))
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        Display::fmt(self, formatter)
    }
}
