//! Unpacks the restic of Debian 13 beside the installed one of Debian 12. The tests of `ev-backup` run with both.

use std::fs;

use anyhow::Result;

use crate::packages;
use crate::run::target;
use crate::steps::step;

const SUITE: &str = "trixie";

/// Unpacks it if it is not there.
pub fn ensure() -> Result<()> {
    let folder = target().join("restic-of-debian-13");
    if folder.exists() {
        return Ok(());
    }
    step("unpacking a second restic beside the installed one", 10, || {
        let scratch = tempfile::tempdir_in(target())?;
        let options = packages::private_apt(&scratch.path().join("apt"), &packages::debian_source()?, &[SUITE])?;
        packages::update_lists(&options)?;
        let root = scratch.path().join("root");
        packages::with_patience(|| packages::unpack(&[format!("restic/{SUITE}")], &options, &root))?;
        Ok(fs::rename(root, &folder)?)
    })
}
