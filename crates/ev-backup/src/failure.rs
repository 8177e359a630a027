//! Makes failures, and finds their cause in restic's messages. restic 0.14 has one exit code for all causes.

use std::fmt::Display;

use ev_backup::order::{Cause, Failure};

pub type Result<T> = std::result::Result<T, Failure>;

pub fn fail<T>(cause: Cause, text: impl Into<String>) -> Result<T> {
    Err(Failure { cause, text: text.into() })
}

pub trait Context<T> {
    /// `action` continues the words "could not". It happens on this host, not in the target.
    fn context(self, action: impl Display) -> Result<T>;
}

impl<T, E: Display> Context<T> for std::result::Result<T, E> {
    fn context(self, action: impl Display) -> Result<T> {
        self.or_else(|error| {
            let cause = if has(&error.to_string(), FULL) { Cause::HostFull } else { Cause::Other };
            fail(cause, format!("could not {action}: {error}"))
        })
    }
}

/// restic's pause grows with each attempt. A pause of more than this means that a request has failed at least twice.
const SECOND_PAUSE_S: f32 = 1.5;
/// A pause of more than this means that a request has failed for about a quarter of a minute.
const LATE_PAUSE_S: f32 = 8.0;

const FULL: &[&str] =
    &["no space left", "quota exceeded", "insufficient storage", "minimum free d", "(507)", "response: 507"];
/// restic's temporary files and its cache. To load a file, restic writes only into its cache.
const ON_HOST: &[&str] = &["restic-temp-pack", "restic-check-cache", "/tmp-", "open cache", "load(<"];
const DENIED: &[&str] = &[
    "forbidden",
    "unauthorized",
    "(401)",
    "(403)",
    "access denied",
    "permission denied",
    "read-only file system",
    "signature we calculated",
    "access key",
];
/// Go puts a URL in quotes before an error of the connection.
const UNREACHABLE: &[&str] = &[
    "\": eof",
    "\": unexpected eof",
    "client.do:",
    "client.head:",
    "dial tcp",
    "connection reset",
    "connection lost",
    "connection closed",
    "server closed",
    "broken pipe",
    "host is down",
    "http2:",
    "stream error",
    "bad gateway",
    "service unavailable",
    "timeout",
    "timed out",
    "tls:",
    "x509:",
    "ssh command exited",
    "unable to start the sftp",
];
const ABSENT: &[&str] = &["no such file", "not exist", "not found", "(404)"];
const SHORT: &[&str] = &["too short", "(416)", "range is not satisfiable"];
const KEY: &[&str] = &["fatal: unmarshal", "<key/", "only supported kdf", "crypto.kdf"];
const DAMAGED: &[&str] = &[
    "ciphertext verification failed",
    "contains errors",
    "returned errors",
    "invalid data returned",
    "does not match, want",
    "no matching id",
    "is damaged",
    "zero size",
    "unexpected eof",
];

fn has(text: &str, phrases: &[&str]) -> bool {
    // With `--json`, restic 0.18 prints its last error as JSON.
    let text = text.to_lowercase().replace("\\u003c", "<");
    phrases.iter().any(|phrase| text.contains(phrase))
}

/// The pause that restic announces in this line before it repeats a request.
pub fn pause_s(line: &str) -> Option<f32> {
    let (pause, _) = line.split_once(" returned error, retrying after ")?.1.split_once(':')?;
    Some(match pause.strip_suffix('s')? {
        fraction if fraction.ends_with('m') => 0.0,
        // Otherwise it has minutes.
        seconds => seconds.parse().unwrap_or(60.0),
    })
}

/// Whether restic announces with this line that it repeats a request in vain. It would do so for up to 15 minutes.
///
/// A connection can come back, so its errors count only while restic opens the repository, and has no work to lose.
pub fn is_hopeless(line: &str) -> bool {
    // restic 0.18 can hang after it has given up saving a pack.
    let Some(pause_s) = pause_s(line) else { return line.starts_with("Save(<data/") && line.contains(") failed: ") };
    if is_full(line) || has(line, DENIED) || has(line, &["x509:"]) {
        true
    } else if line.contains("<config/") {
        pause_s > SECOND_PAUSE_S
    } else if has(line, UNREACHABLE) || !is_reading(line) {
        false
    } else if has(line, ABSENT) || has(line, SHORT) || has(line, &[" a directory"]) {
        true
    } else {
        pause_s > if line.ends_with("EOF") { SECOND_PAUSE_S } else { LATE_PAUSE_S }
    }
}

/// If restic can't make the folder for a pack, it reports only that the pack's file is missing. It has just written its lock.
fn is_full(line: &str) -> bool {
    has(line, FULL) || (line.starts_with("Save(<data/") && line.contains("-tmp-") && has(line, ABSENT))
}

fn is_reading(line: &str) -> bool {
    line.starts_with("Load(<") || line.starts_with("List(")
}

/// The line says that the target has answered, but could not read a file or a folder that it has.
pub fn is_read_error(line: &str) -> bool {
    let has_failed = pause_s(line).is_some() || line.contains(") failed: ");
    let is_other = [ABSENT, SHORT, UNREACHABLE, FULL].iter().any(|phrases| has(line, phrases)) || line.ends_with("EOF");
    is_reading(line) && has_failed && !is_other && (!has(line, DENIED) || has(line, &["permission denied"]))
}

/// The kind of the last file that restic could not load, such as `data`, and the first digits of its name.
pub fn unloaded_file(text: &str) -> Option<(&str, &str)> {
    let (file, _) = text.rsplit_once("Load(<")?.1.split_once('>')?;
    file.split_once('/').filter(|(_, name)| name.len() >= 8 && name.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

pub fn cause_of(text: &str) -> Cause {
    // A request that restic has repeated may have worked afterwards.
    let last_words: Vec<_> = text.lines().filter(|line| pause_s(line).is_none() || is_hopeless(line)).collect();
    match cause_in(&last_words.join("\n")) {
        Cause::Other => cause_in(text),
        cause => cause,
    }
}

fn cause_in(text: &str) -> Cause {
    let any = |test: fn(&str) -> bool| text.lines().any(test);
    let is_about_lock = |line: &str| line.starts_with("Load(<lock/") && !has(line, UNREACHABLE);
    if any(is_full) {
        if any(|line| is_full(line) && !has(line, ON_HOST)) { Cause::Full } else { Cause::HostFull }
    } else if has(text, &["already locked", "invalid lock file"]) || any(is_about_lock) {
        Cause::Busy
    } else if has(text, DENIED) && !any(is_read_error) {
        Cause::Denied
    } else if has(text, UNREACHABLE) {
        Cause::Unreachable
    } else if any(is_read_error) {
        Cause::Unreadable
    } else if has(text, &["wrong password"]) {
        Cause::WrongKey
    } else if has(text, &["unable to open config", "<config/", "repository does not exist"]) {
        if has(text, ABSENT) && !has(text, DAMAGED) { Cause::NoRepository } else { damaged_or_other(text) }
    } else {
        damaged_or_other(text)
    }
}

fn damaged_or_other(text: &str) -> Cause {
    let is_cut_short = text.lines().any(|line| is_reading(line) && line.ends_with("EOF"));
    let is_damaged = is_cut_short || [DAMAGED, ABSENT, SHORT, KEY].iter().any(|phrases| has(text, phrases));
    if is_damaged { Cause::Damaged } else { Cause::Other }
}

/// A file in the target seems to be the cause. Only a second reading proves that.
pub fn is_bad_file(failure: &Failure) -> bool {
    matches!(failure.cause, Cause::Damaged | Cause::Unreadable)
}

pub fn is_bad_key(failure: &Failure) -> bool {
    is_bad_file(failure) && has(&failure.text, KEY)
}

/// An index file is bad or lost. An index file that vanishes during the reading was only replaced by another program.
pub fn is_bad_index(failure: &Failure) -> bool {
    let lacks_entry = has(&failure.text, &["not found in repository", "not found in index"]);
    is_bad_file(failure) && (lacks_entry || names_index_file(failure))
}

pub fn names_index_file(failure: &Failure) -> bool {
    is_bad_file(failure) && has(&failure.text, &["<index/"]) && !has(&failure.text, ABSENT)
}

pub fn explain(cause: Cause) -> &'static str {
    match cause {
        Cause::NoRepository => "the target has no repository. Check its location, and that its storage is mounted",
        Cause::OtherRepository => "the target has another repository than before",
        Cause::WrongKey => "the recovery key does not open the repository",
        Cause::Unreachable => "the connection to the target has failed",
        Cause::Denied => "the target has refused the request",
        Cause::Unreadable => "a file in the target could not be read",
        Cause::Full => "there is no room for more data",
        Cause::HostFull => "a disk of this host is full",
        Cause::Damaged => "data in the target is missing or damaged",
        Cause::Busy => "another program has locked the repository. Try again later",
        Cause::Stalled | Cause::Other => "the work with the target has failed",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retry(request: &str, pause: &str, error: &str) -> String {
        format!("{request} returned error, retrying after {pause}: {error}")
    }

    #[test]
    fn an_error_of_the_connection_neither_interrupts_restic_nor_counts_as_damage() {
        let errors = [
            "client.Do: Get \"http://nas/data/0123456789\": EOF",
            "Get \"http://nas/data/0123456789\": EOF",
            "Get \"http://nas/data/0123456789\": dial tcp 192.0.2.1:80: connect: connection refused",
            "unexpected HTTP response (502): 502 Bad Gateway",
            "connection lost",
        ];
        for (error, pause) in errors.into_iter().flat_map(|error| ["552.3ms", "9.1s", "1m2.5s"].map(|at| (error, at))) {
            let line = retry("Load(<data/0123456789>, 10, 0)", pause, error);
            assert!(!is_hopeless(&line), "{line}");
            assert_eq!(cause_of(&format!("{line}\nFatal: repository contains errors: {error}")), Cause::Unreachable);
        }
    }

    #[test]
    fn a_short_or_unreadable_file_interrupts_restic_only_after_a_repetition() {
        for (error, late, cause) in
            [("unexpected EOF", "1.6s", Cause::Damaged), ("read /nas/a: input/output error", "1m2s", Cause::Unreadable)]
        {
            let line = |pause| retry("Load(<data/0123456789>, 10, 0)", pause, error);
            assert!(!is_hopeless(&line("720ms")) && is_hopeless(&line(late)));
            assert_eq!(cause_of(&line(late)), cause);
            assert_eq!(unloaded_file(&line(late)), Some(("data", "0123456789")));
        }
    }

    #[test]
    fn a_connection_that_has_come_back_does_not_hide_damage() {
        let line = retry("Load(<data/0123456789>, 10, 0)", "1s", "Get \"http://nas/\": EOF");
        assert_eq!(cause_of(&format!("{line}\nFatal: repository contains errors")), Cause::Damaged);
    }
}
