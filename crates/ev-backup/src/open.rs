//! Opens a repository, or makes a new one.

use ev_backup::order::{Answer, Cause};
use serde::Deserialize;

use crate::failure::Result;
use crate::restic::Restic;

pub fn run(restic: &Restic, create: bool) -> Result<Answer> {
    #[derive(Deserialize)]
    struct Config {
        id: String,
    }
    let read = |is_new| {
        restic.json(&["cat", "config"]).map(|Config { id }| Answer::Opened { repository: id, is_new, place: None })
    };
    match read(false) {
        Err(failure) if create && failure.cause == Cause::NoRepository => {
            restic.text(&["init", "--repository-version=2"])?;
            read(true)
        }
        outcome => outcome,
    }
}
