//! Says why a text is no location, and how to write it.

use super::Kind;

/// No message and no hint repeats the text, because it can have a password in it. Hints are made of checked parts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LocationError {
    #[error("this is no location of a backup target")]
    Unknown,
    #[error("the location has a line break or another control character in it")]
    ControlCharacter,
    #[error("the location has a password in it")]
    Password,
    #[error("the location does not have the form of its kind of target")]
    Form(Kind),
    #[error("the user in the location is not valid")]
    User(Kind),
    #[error("the location has no valid name or address of a server")]
    Host(Kind),
    #[error("the port in the location is not a number from 1 to 65535")]
    Port(Kind),
    #[error("the location has no valid {}", path_name(*.0))]
    Path(Kind),
    #[error("the path in the location has ? or # in it")]
    Query,
    #[error("the path in the location begins with ~, which SFTP does not know")]
    Tilde,
    /// Each meaning has a description, and our spelling.
    #[error("the location can have more than one meaning")]
    Ambiguous(Vec<(&'static str, String)>),
}

impl LocationError {
    /// Tells the person what to type.
    pub fn hint(&self) -> String {
        match self {
            Self::Unknown | Self::ControlCharacter => {
                let kinds = [Kind::Folder, Kind::Nfs, Kind::Smb, Kind::Sftp, Kind::S3];
                format!("give {} or {}", kinds.map(form).join(", "), form(Kind::Rest))
            }
            Self::Password => "leave it out, and use --user and --secret-file. Write an @ in a path as %40".to_owned(),
            Self::User(Kind::S3) => "leave it out, and give the access key with --user".to_owned(),
            Self::User(Kind::Nfs) => "leave it out. An NFS server admits hosts by their addresses".to_owned(),
            Self::Form(Kind::Sftp) | Self::Port(Kind::Sftp) => {
                format!("write {}, or with a port sftp://USER@HOST:PORT//PATH", form(Kind::Sftp))
            }
            Self::Form(kind) | Self::User(kind) | Self::Host(kind) | Self::Port(kind) | Self::Path(kind) => {
                format!("write {}", form(*kind))
            }
            Self::Query => "write ? as %3F, and # as %23".to_owned(),
            Self::Tilde => "leave out ~/. A path without a slash at its start begins in the user's home".to_owned(),
            Self::Ambiguous(meanings) => {
                let meanings: Vec<_> = meanings.iter().map(|(what, text)| format!("{text} for {what}")).collect();
                format!("write {}", meanings.join(", or "))
            }
        }
    }
}

fn form(kind: Kind) -> &'static str {
    match kind {
        Kind::Folder => "/FOLDER",
        Kind::Sftp => "sftp:USER@HOST:/PATH",
        Kind::S3 => "s3:https://HOST/BUCKET",
        Kind::Rest => "rest:https://HOST/PATH",
        Kind::Nfs => "nfs://HOST/EXPORT/PATH",
        Kind::Smb => "smb://HOST/SHARE/PATH",
    }
}

fn path_name(kind: Kind) -> &'static str {
    match kind {
        Kind::S3 => "bucket",
        Kind::Nfs => "export and path",
        Kind::Smb => "share and path",
        Kind::Folder | Kind::Sftp | Kind::Rest => "path",
    }
}
