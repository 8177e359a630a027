//! Opens a repository, or makes a new one.

use ev_backup::order::{Answer, Cause};

use crate::failure::Result;
use crate::restic::Restic;
use crate::target::Folder;

pub fn run(restic: &Restic, create: bool) -> Result<Answer> {
    restic.accept_any_repository();
    let (repository, is_new) = match restic.repository() {
        Err(failure) if create && failure.cause == Cause::NoRepository => {
            restic.local().map_or(Ok(()), Folder::create)?;
            restic.text(&["init", "--repository-version=2"])?;
            (restic.repository()?, true)
        }
        outcome => (outcome?, false),
    };
    Ok(Answer::Opened { repository, is_new, place: restic.local().map(Folder::place).transpose()? })
}
