//! Changes the CDs of a running guest.
//!
//! A CD's block node is named after its drive and its file, and library files are named after their content. So QEMU itself tells
//! which CDs a guest has.

use std::collections::BTreeSet;
use std::path::Path;

use ev_types::vm::{CdDrive, VmConfig};
use serde_json::{Value, json};

use crate::guest::Guest;
use crate::qmp::{Qmp, QmpError};
use crate::spec::GuestPaths;

/// QEMU allows 31 characters in the name of a node.
const HASH_DIGITS: usize = 24;

/// Names of the CDs in those drives that can get others.
pub type CdNames = BTreeSet<String>;

/// Why a guest has not got its CD.
#[derive(Debug, thiserror::Error)]
pub enum CdError {
    /// QEMU refused, or did not answer.
    #[error(transparent)]
    Qmp(#[from] QmpError),
    /// The library of this host lacks the file, or can't be read.
    #[error("could not open {0}: {1}")]
    File(String, std::io::Error),
}

/// The CDs that a guest with this hardware must have.
#[must_use]
pub fn names(config: &VmConfig) -> CdNames {
    drives(config).filter_map(|drive| Some(node(drive, config.cd_in(drive)?.blake3.as_ref()))).collect()
}

fn drives(config: &VmConfig) -> impl Iterator<Item = CdDrive> {
    CdDrive::BOTH.into_iter().filter(|drive| config.has_tray(*drive))
}

pub(crate) fn device(drive: CdDrive) -> &'static str {
    match drive {
        CdDrive::First => "cd-0",
        CdDrive::Second => "cd-1",
    }
}

pub(crate) fn node(drive: CdDrive, file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let digits: String = name.chars().filter(char::is_ascii_alphanumeric).take(HASH_DIGITS).collect();
    format!("{}-{digits}", device(drive))
}

async fn node_in(qmp: &Qmp, drive: CdDrive) -> Result<Option<String>, QmpError> {
    let path = format!("/machine/peripheral/{}", device(drive));
    let name = qmp.execute("qom-get", json!({"path": path, "property": "drive"})).await?;
    Ok(Some(name.as_str().ok_or(QmpError::Protocol)?.to_owned()).filter(|name| !name.is_empty()))
}

/// Removes something that QEMU may not have.
async fn remove(qmp: &Qmp, command: &str, arguments: Value) -> Result<(), QmpError> {
    match qmp.execute(command, arguments).await {
        Ok(_) | Err(QmpError::Refused { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn insert(qmp: &Qmp, drive: CdDrive, node: &str, file: std::fs::File) -> Result<(), QmpError> {
    // The node of the CD that the guest was started with outlives its ejection.
    remove(qmp, "blockdev-del", json!({"node-name": node})).await?;
    let set = qmp.add_fd(file.into()).await?;
    let image = json!({"driver": "raw", "node-name": node, "file": crate::args::file_in_set(set)});
    // This must be one command. If the guest closed the tray between two, the drive would keep the size of the earlier CD
    // (`ide_cd_change_cb` in `hw/ide/core.c`).
    let change =
        json!({"id": device(drive), "filename": format!("json:{image}"), "read-only-mode": "read-only", "force": true});
    let changed = qmp.execute("blockdev-change-medium", change).await;
    remove(qmp, "remove-fd", json!({"fdset-id": set})).await?;
    changed.map(drop)
}

impl Guest {
    /// The CDs that it has.
    ///
    /// # Errors
    /// QEMU does not answer.
    pub async fn cds(&self) -> Result<CdNames, QmpError> {
        let (qmp, devices) = (self.qmp().await?, self.devices().await?);
        let mut names = CdNames::new();
        for drive in CdDrive::BOTH {
            if devices.contains(device(drive)) {
                names.extend(node_in(&qmp, drive).await?);
            }
        }
        Ok(names)
    }

    /// What another QEMU must have to continue this guest.
    ///
    /// # Errors
    /// QEMU does not answer.
    pub async fn devices_and_cds(&self) -> Result<BTreeSet<String>, QmpError> {
        let mut names = self.devices().await?;
        names.extend(self.cds().await?);
        Ok(names)
    }

    /// Gives it the CDs of `config`, also if it has locked a tray. Can be repeated after an interruption.
    ///
    /// # Errors
    /// A file can't be opened, or QEMU refuses or does not answer.
    pub async fn change_cds(&self, config: &VmConfig, paths: &GuestPaths) -> Result<(), CdError> {
        let qmp = self.qmp().await?;
        for drive in drives(config) {
            let old = node_in(&qmp, drive).await?;
            match config.cd_in(drive).map(|cd| (cd, node(drive, cd.blake3.as_ref()))) {
                Some((cd, new)) if old.as_ref() != Some(&new) => {
                    let file = tokio::fs::File::open(paths.library(&cd.blake3)).await;
                    let file = file.map_err(|error| CdError::File(cd.name.clone(), error))?;
                    insert(&qmp, drive, &new, file.into_std().await).await?;
                }
                None if old.is_some() => {
                    qmp.execute("eject", json!({"id": device(drive), "force": true})).await?;
                }
                Some(_) | None => continue,
            }
            if let Some(old) = old {
                // An open file would keep its room after it has left the library.
                remove(&qmp, "blockdev-del", json!({"node-name": old})).await?;
                remove(&qmp, "remove-fd", json!({"fdset-id": crate::args::set_of_cd(drive)})).await?;
            }
        }
        Ok(())
    }

    /// Presses the drive's eject button if the guest has locked the tray. Returns whether the tray is unlocked or open.
    ///
    /// # Errors
    /// The guest has no such drive, or QEMU does not answer.
    pub async fn ask_for_cd(&self, drive: CdDrive) -> Result<bool, QmpError> {
        let qmp = self.qmp().await?;
        let all = qmp.execute("query-block", json!({})).await?;
        let state = all.as_array().and_then(|all| all.iter().find(|one| one["qdev"] == device(drive)));
        let state = state.ok_or(QmpError::Protocol)?;
        let is_kept = state["locked"] == true && state["tray_open"] == false;
        if is_kept {
            qmp.execute("blockdev-open-tray", json!({"id": device(drive)})).await?;
        }
        Ok(!is_kept)
    }

    /// A CD that the guest has ejected is in the drive again afterwards.
    ///
    /// # Errors
    /// The guest has no such drive, or QEMU does not answer.
    pub async fn close_tray(&self, drive: CdDrive) -> Result<(), QmpError> {
        self.qmp().await?.execute("blockdev-close-tray", json!({"id": device(drive)})).await.map(drop)
    }
}
