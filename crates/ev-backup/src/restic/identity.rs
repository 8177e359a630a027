//! Checks that a location still has the target's own repository, because a drive or a share can be exchanged.
//!
//! Only the key opens the file `config` with the repository's ID, and that takes half a second. So this host remembers the
//! hash of that file for folders and shares. restic never changes the file.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::process::Command;
use std::sync::atomic::Ordering::SeqCst;

use ev_backup::order::{Cause, Failure};
use serde::Deserialize;

use super::{Restic, tool};
use crate::failure::{Context, Result, fail};
use crate::manifest::hash;
use crate::watchdog;

/// The part of `config` that is hashed. The file has less than 200 bytes.
const CONFIG_MAX_BYTES: usize = 4096;
const KEY: &str = "RESTIC_PASSWORD";

#[derive(Deserialize)]
struct Config {
    id: String,
}

impl Restic {
    /// Reads the ID of whichever repository the location has.
    pub fn repository(&self) -> Result<String> {
        read_id(self, self.target.key.as_ref())
    }

    /// Lets children use whichever repository the location has.
    pub fn accept_any_repository(&self) {
        self.is_identified.store(true, SeqCst);
    }

    /// Fails unless the location has the expected repository. It must come before a command that [`Self::run`] does not start.
    ///
    /// `next` is that command. While the recovery key is being replaced, it can have the only key that works.
    pub fn identify(&self, next: &Command) -> Result<()> {
        if self.is_identified.load(SeqCst) {
            return Ok(());
        }
        let key = next.get_envs().find(|(name, _)| *name == KEY).and_then(|(_, key)| key);
        check(self, key.filter(|key| **key != *self.target.key)).map(|()| self.accept_any_repository())
    }
}

fn check(restic: &Restic, second_key: Option<&OsStr>) -> Result<()> {
    let Some(expected) = &restic.target.repository else { return Ok(()) };
    let path = restic.cache.join("identity");
    let seen = config_hash(restic)?.map(|config| format!("{expected} {config}"));
    if seen.is_some() && fs::read_to_string(&path).ok() == seen {
        return Ok(());
    }
    let other = format!("another repository is there, at {}", restic.location);
    let cure = "Connect the target's own drive or share, or correct the location";
    let found = restic.repository().or_else(|failure| match second_key {
        Some(key) if failure.cause == Cause::WrongKey => read_id(restic, key),
        _ => Err(failure),
    });
    match found {
        Ok(id) if id == *expected => {
            // Without this note, the next work only takes longer.
            let _ = seen.map(|seen| fs::write(&path, seen));
            Ok(())
        }
        Ok(_) => fail(Cause::OtherRepository, format!("{other}. {cure}")),
        Err(Failure { cause: Cause::WrongKey, .. }) => {
            let doubt = "the recovery key does not open it. If it is the right one, its key was replaced or is damaged";
            fail(Cause::OtherRepository, format!("{other}: {doubt}. {cure}"))
        }
        Err(failure) => Err(failure),
    }
}

fn read_id(restic: &Restic, key: &OsStr) -> Result<String> {
    let mut command = restic.command(&restic.cache, &[], &["--no-lock", "--quiet", "cat", "config"]);
    command.env(KEY, key);
    let text = restic.run_unchecked(command, |output| io::read_to_string(output).context("read restic's answer")).0?;
    serde_json::from_str(&text).map(|Config { id }| id).context("understand the answer of `restic cat config`")
}

/// `None`: the target is a server, or the file can't be read.
fn config_hash(restic: &Restic) -> Result<Option<String>> {
    let Some(folder) = restic.local_folder() else { return Ok(None) };
    let head =
        tool::run(watchdog::command("head").arg(format!("--bytes={CONFIG_MAX_BYTES}")).arg(folder.join("config")))?;
    Ok(head.is_success.then(|| hash(&head.output)))
}
