//! Recognises a block device or a file by its identity, not by its path. Names such as `/dev/sdb` can mean another drive after a restart, and the
//! path of a file leads to another file while another file system is mounted there.
//!
//! | device | its own name | file below `/sys/dev/block/<number>` |
//! |---|---|---|
//! | logical volume, multipath device | UUID | `dm/uuid` |
//! | SCSI, SATA or NVMe drive | WWN, or serial number | `wwid`, `device/wwid` |
//! | virtual drive | serial number | `serial` |
//! | loop device | path of its file | `loop/backing_file` |
//! | partition | the name of its drive, and its number | `partition` |
//!
//! A file is known by its number in its file system and by the time when it was made.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use ev_types::ids::HostId;
use ev_types::replica_place::FILE;

const DEVICES: &str = "/sys/dev/block";
/// Names that no other device in the world has. All others are unique on one host only.
const WORLDWIDE: [&str; 5] = ["LVM-", "mpath-", "naa.", "eui.", "uuid."];

/// Why a device has no name of its own.
#[derive(Debug, thiserror::Error)]
pub enum NameError {
    #[error(
        "{} has no serial number, so nothing tells it from other drives after a restart: make a logical volume or a file system on it, and \
         use that", path.display()
    )]
    Nameless { path: PathBuf },
    #[error("cannot look at {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// The name by which the pool knows a file or block device of this host. `None`: it is a file, and its file system does not keep when a file was made.
///
/// # Errors
/// The file or device does not exist, or the device has no name of its own.
pub fn name(path: &Path, host: HostId) -> Result<Option<String>, NameError> {
    let metadata = fs::metadata(path).map_err(|source| NameError::Io { path: path.to_owned(), source })?;
    name_of(&metadata, path, host)
}

/// The same for what `path` led to when `metadata` was read.
pub(crate) fn name_of(metadata: &Metadata, path: &Path, host: HostId) -> Result<Option<String>, NameError> {
    if !metadata.file_type().is_block_device() {
        let made = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        return Ok(made.map(|made| format!("{FILE}{}, made at {} ns (host {host})", metadata.ino(), made.as_nanos())));
    }
    let number = format!("{}:{}", libc::major(metadata.rdev()), libc::minor(metadata.rdev()));
    let folder = fs::canonicalize(Path::new(DEVICES).join(number))
        .map_err(|source| NameError::Io { path: path.to_owned(), source })?;
    let name = name_on(&folder, host).map_err(|source| NameError::Io { path: path.to_owned(), source })?;
    name.map(Some).ok_or_else(|| NameError::Nameless { path: path.to_owned() })
}

/// The nodes in `/dev` of all block devices that have this name.
///
/// # Errors
/// None has it, but the name of some device could not be read.
pub(crate) fn nodes_of(name: &str, host: HostId) -> io::Result<Vec<PathBuf>> {
    nodes_in(Path::new(DEVICES), name, host)
}

fn nodes_in(devices: &Path, name: &str, host: HostId) -> io::Result<Vec<PathBuf>> {
    let (mut nodes, mut unknown) = (Vec::new(), None);
    for entry in fs::read_dir(devices)? {
        // A device can vanish meanwhile.
        let Ok(folder) = fs::canonicalize(entry?.path()) else { continue };
        match name_on(&folder, host) {
            Ok(found) if found.as_deref() == Some(name) => nodes.extend(node_of(&folder)),
            Ok(_) => {}
            Err(error) => unknown = Some(error),
        }
    }
    nodes.sort();
    unknown.filter(|_| nodes.is_empty()).map_or(Ok(nodes), Err)
}

fn node_of(folder: &Path) -> Option<PathBuf> {
    let mapped = fs::read_to_string(folder.join("dm/name")).ok();
    let mapped = mapped.map(|name| Path::new("/dev/mapper").join(name.trim())).filter(|node| node.exists());
    mapped.or_else(|| {
        let facts = fs::read_to_string(folder.join("uevent")).ok()?;
        Some(Path::new("/dev").join(facts.lines().find_map(|line| line.strip_prefix("DEVNAME="))?))
    })
}

fn name_on(folder: &Path, host: HostId) -> io::Result<Option<String>> {
    let is_worldwide = |own: &str| WORLDWIDE.iter().any(|start| own.starts_with(start));
    Ok(name_in(folder)?.map(|own| if is_worldwide(&own) { own } else { format!("{own} (host {host})") }))
}

/// Whether two names mean the same file or device. Some file systems, such as exFAT, number their files differently each time they are mounted.
/// So the time when a file was made decides.
#[must_use]
pub fn is_same(one: &str, other: &str) -> bool {
    one == other || made_at(one).is_some_and(|time| made_at(other) == Some(time))
}

fn made_at(name: &str) -> Option<&str> {
    Some(name.strip_prefix(FILE)?.split_once(", made at ")?.1)
}

fn name_in(folder: &Path) -> io::Result<Option<String>> {
    if let Some((number, drive)) = attribute(folder, "partition")?.zip(folder.parent()) {
        return Ok(name_in(drive)?.map(|drive| format!("{drive}, partition {number}")));
    }
    let files = ["dm/uuid", "wwid", "device/wwid", "serial", "loop/backing_file"];
    files.into_iter().find_map(|file| attribute(folder, file).transpose()).transpose()
}

/// `None`: the device has no such attribute.
fn attribute(folder: &Path, file: &str) -> io::Result<Option<String>> {
    let path = folder.join(file);
    // A SCSI drive without an identity has the file, and answers ENXIO or EINVAL (`scsi_vpd_lun_id`).
    let has_none = |code| [libc::ENOENT, libc::ENODEV, libc::ENXIO, libc::EINVAL].contains(&code);
    match fs::read(&path) {
        Ok(bytes) => {
            Ok(String::from_utf8(bytes).ok().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty()))
        }
        Err(error) if error.raw_os_error().is_some_and(has_none) => Ok(None),
        Err(error) => Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_named_after_its_drive() {
        let folder = tempfile::tempdir().unwrap();
        let drive = folder.path().join("sda");
        fs::create_dir_all(drive.join("sda2")).unwrap();
        assert_eq!(name_in(&drive).unwrap(), None);
        fs::create_dir(drive.join("device")).unwrap();
        fs::write(drive.join("device/wwid"), "naa.5000c500a1b2c3d4\n").unwrap();
        fs::write(drive.join("sda2/partition"), "2\n").unwrap();
        assert_eq!(name_in(&drive).unwrap().unwrap(), "naa.5000c500a1b2c3d4");
        assert_eq!(name_in(&drive.join("sda2")).unwrap().unwrap(), "naa.5000c500a1b2c3d4, partition 2");
    }

    #[test]
    fn a_drive_is_not_called_absent_while_the_name_of_a_device_can_not_be_read() {
        let (devices, host) = (tempfile::tempdir().unwrap(), ev_types::ids::MemberId(1));
        fs::create_dir(devices.path().join("8:0")).unwrap();
        fs::write(devices.path().join("8:0/wwid"), "naa.1\n").unwrap();
        fs::write(devices.path().join("8:0/uevent"), "DEVNAME=sda\n").unwrap();
        assert_eq!(nodes_in(devices.path(), "naa.2", host).unwrap(), Vec::<PathBuf>::new());
        // To read a folder fails also for root.
        fs::create_dir_all(devices.path().join("8:16/wwid")).unwrap();
        assert!(nodes_in(devices.path(), "naa.2", host).unwrap_err().to_string().contains("8:16/wwid"));
        assert_eq!(nodes_in(devices.path(), "naa.1", host).unwrap(), [PathBuf::from("/dev/sda")]);
    }

    #[test]
    fn a_file_keeps_its_name_when_it_is_written_to_and_another_file_at_its_path_has_another_one() {
        let folder = tempfile::tempdir().unwrap();
        let [path, other] = ["disk.raw", "other.raw"].map(|file| folder.path().join(file));
        let name = |path: &Path| name(path, ev_types::ids::MemberId(1)).unwrap();
        fs::write(&path, [1; 512]).unwrap();
        let first = name(&path);
        assert!(first.is_some(), "this file system does not keep when a file was made: set TMPDIR to another one");
        fs::write(&path, [2; 1024]).unwrap();
        assert_eq!(name(&path), first);
        fs::write(&other, [1; 512]).unwrap();
        fs::rename(&other, &path).unwrap();
        assert_ne!(name(&path), first);
    }

    #[test]
    fn a_file_with_another_number_is_the_same_if_it_was_made_at_the_same_time() {
        assert!(is_same("file 17, made at 5 ns (host 1)", "file 18, made at 5 ns (host 1)"));
        assert!(!is_same("file 17, made at 5 ns (host 1)", "file 17, made at 6 ns (host 1)"));
        assert!(!is_same("naa.1", "naa.2"));
    }
}
