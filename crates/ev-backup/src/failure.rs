//! Makes failures, and finds their cause in restic's messages. restic 0.14 has one exit code for all causes.

use std::fmt::Display;

use ev_backup::order::{Cause, Failure};

pub type Result<T> = std::result::Result<T, Failure>;

pub fn fail<T>(cause: Cause, text: impl Into<String>) -> Result<T> {
    Err(Failure { cause, text: text.into() })
}

pub trait Context<T> {
    /// `action` continues the words "could not".
    fn context(self, action: impl Display) -> Result<T>;
}

impl<T, E: Display> Context<T> for std::result::Result<T, E> {
    fn context(self, action: impl Display) -> Result<T> {
        self.or_else(|error| fail(Cause::Other, format!("could not {action}: {error}")))
    }
}

const FULL: &[&str] =
    &["no space left", "quota exceeded", "insufficient storage", "minimum free d", "(507)", "response: 507"];
const REFUSED: &[&str] =
    &["forbidden", "unauthorized", "(401)", "(403)", "access denied", "permission denied", "x509:"];
const UNREACHABLE: &[&str] =
    &["dial tcp", "connection reset", "connection lost", "ssh command exited", "unable to start the sftp", "timeout"];
const ABSENT: &[&str] = &["no such file", "not exist", "not found", "(404)"];
const DAMAGED: &[&str] = &[
    "ciphertext verification failed",
    "contains errors",
    "invalid data returned",
    "does not match, want",
    "no snapshot found",
    "no matching id",
    "too short",
];

fn has(text: &str, phrases: &[&str]) -> bool {
    let text = text.to_lowercase();
    phrases.iter().any(|phrase| text.contains(phrase))
}

/// Whether restic announces with this line that it repeats a request in vain. It would do so for up to 15 minutes.
pub fn is_hopeless(line: &str) -> bool {
    line.contains("retrying") && (has(line, FULL) || has(line, REFUSED) || line.contains("<config/") || is_lost(line))
}

fn is_lost(line: &str) -> bool {
    line.starts_with("Load(<data/") && (has(line, ABSENT) || line.ends_with(": EOF"))
}

pub fn cause_of(text: &str) -> Cause {
    if has(text, FULL) {
        Cause::Full
    } else if has(text, &["already locked"]) {
        Cause::Busy
    } else if has(text, REFUSED) || has(text, UNREACHABLE) {
        Cause::Other
    } else if has(text, &["wrong password"]) {
        Cause::WrongKey
    } else if has(text, &["unable to open config", "<config/", "repository does not exist"]) {
        if has(text, ABSENT) && !has(text, &["access key"]) { Cause::NoRepository } else { Cause::Other }
    } else if has(text, DAMAGED) || has(text, ABSENT) || text.lines().any(is_lost) {
        Cause::Damaged
    } else {
        Cause::Other
    }
}

pub fn explain(cause: Cause) -> &'static str {
    match cause {
        Cause::NoRepository => "the target has no repository. Check its location, and that its storage is mounted",
        Cause::WrongKey => "the recovery key does not open the repository",
        Cause::Full => "there is no room for more data",
        Cause::Damaged => "data in the target is missing or damaged",
        Cause::Busy => "another program has locked the repository. Try again later",
        Cause::OtherRepository => "the target has another repository than before",
        Cause::Unreachable => "the target can't be reached",
        Cause::Denied => "the target has refused the request",
        Cause::Unreadable => "a file in the target could not be read",
        Cause::HostFull => "a disk of this host is full",
        Cause::Stalled | Cause::Other => "the work with the target has failed",
    }
}
