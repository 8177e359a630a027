//! Measures backups, compared with restic on the raw file (`crates/ev-backup/examples/backup.rs`).

use std::process::Command;

use anyhow::Result;

use super::Output;
use super::lab::printed;
use crate::run::target;
use crate::setup;
use crate::steps::heading;

const ON_XFS: &str = "truncate -s 16G image; mkfs.xfs -q -m reflink=1 image; mkdir xfs; mount -o loop image xfs; rm image; cd xfs; \"$@\"";

pub fn run(output: Output) -> Result<()> {
    setup::for_lab()?;
    let program = super::build().program("ev-backup")?;
    let example = super::build().example("backup")?;
    heading("backing up disks of 4 GiB and 40 GiB");
    let folder = tempfile::tempdir_in(target())?;
    let mut command = Command::new("unshare");
    command.args(["--mount", "--propagation", "slave", "sh", "-ec", ON_XFS, "sh"]).arg(example).arg(program);
    super::print(&super::figures(&printed(command.current_dir(folder.path()))?)?, output);
    Ok(())
}
