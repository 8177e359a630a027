//! The commands for storages, and the options that say where the replicas of new disks are.

use clap::{Args, Subcommand};
use ev_api::storage::{DiskPlaces, HostPath};

#[derive(Debug, Subcommand)]
pub enum StorageCommand {
    /// Add a storage: a folder in which hosts keep disks of VMs
    #[command(
        name = "storage-add",
        after_help = "Examples:
  ev storage-add fast --path /srv/fast
  ev storage-add big --path /srv/big --host beta

Mount the file system there first. Run the command again for a host if its storage is mounted elsewhere
now, or if its drive was replaced by an empty one."
    )]
    Add {
        /// Name of the storage
        name: String,
        /// A folder that exists
        #[arg(long, value_name = "FOLDER")]
        path: String,
        /// The only host that has this folder. If not given, all hosts have it
        #[arg(long)]
        host: Option<String>,
        /// The earlier drive is lost for good, with the only copy of some disks
        #[arg(long)]
        disks_are_lost: bool,
    },
    /// List the storages with their folders and free space
    #[command(name = "storage-list")]
    List,
    /// Remove a storage that holds no disks. Its folder stays as it is
    #[command(name = "storage-remove")]
    Remove {
        /// As `ev storage-list` shows it
        name: String,
        /// Only from this host
        #[arg(long)]
        host: Option<String>,
    },
}

/// Where the replicas of a new disk are.
#[derive(Debug, Args)]
pub struct PlaceArgs {
    /// Storage for the replicas, as `ev storage-list` shows it
    #[arg(long, value_name = "NAME")]
    pub storage: Option<String>,
    /// Blank file, volume or drive for the second replica
    #[arg(long, value_name = "HOST:PATH", value_parser = host_path)]
    pub replica: Option<HostPath>,
    /// File, volume or drive with data for the second replica. The data is lost when the first copy has ended
    #[arg(long, value_name = "HOST:PATH", value_parser = host_path, conflicts_with = "replica")]
    pub overwrite: Option<HostPath>,
}

impl PlaceArgs {
    /// `existing` has the disk's data already.
    pub fn places(&self, existing: Option<HostPath>) -> DiskPlaces {
        let replica = self.overwrite.as_ref().or(self.replica.as_ref()).cloned();
        DiskPlaces { storage: self.storage.clone(), existing, replica, overwrite: self.overwrite.is_some() }
    }
}

/// A file or block device in full, such as `alpha:/dev/vg0/web01`.
pub fn host_path(text: &str) -> Result<HostPath, String> {
    let (host, path) = text.split_once(":/").unwrap_or_default();
    if host.is_empty() {
        return Err(format!(
            "{text:?} names no file or device of a host: give HOST:PATH, such as alpha:/dev/vg0/web01"
        ));
    }
    Ok(HostPath { host: host.to_owned(), path: format!("/{path}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_or_device_is_named_with_its_host() {
        let named = host_path("alpha:/dev/disk/by-id/a:b").unwrap();
        assert_eq!((named.host.as_str(), named.path.as_str()), ("alpha", "/dev/disk/by-id/a:b"));
        for bad in ["", "/dev/sda", ":/dev/sda", "alpha", "alpha:disk.raw"] {
            assert!(host_path(bad).is_err(), "{bad}");
        }
    }
}
