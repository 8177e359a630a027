//! Keeps the instance number of a replica in the run folder, for the next process that opens the replica.
//!
//! A partner that knows the number continues without a copy (`ev_engines::mirror::Hello::instance`). So a process may use the number of the
//! last one only if no write was lost in between. All of this must hold:
//!
//! - The file with the number is there. It is written when the replica begins to take its writes from a coordinator. It is removed when
//!   the storage fails, when this host becomes the coordinator, and when the replica is created or reverted. The run folder does not
//!   survive a reboot.
//! - The file names the present boot of the host.
//! - The kernel has kept the replica in memory since then ([`cache::is_marked`]): its file system was not mounted again.
//! - All that the last process wrote can be made durable now.
//!
//! One gap remains: a process that is killed in the microseconds between the error of a flush and the removal of the file.
//!
//! A second file, on the host with the guest, names the partner's number while the partner's replica alone is good. A process that takes up the
//! guest there must find the same number. Otherwise the partner may have lost writes that the guest was told are done.
//!
//! Format of both, version 1: `1 BOOT NUMBER`, as text.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use ev_wire::lease::kernel_boot;

use super::spec::DiskSpec;
use crate::cache;

const VERSION: &str = "1";

/// The number for this opening of the replica. What the page cache holds is not trusted from here on.
pub fn of_opening(spec: &DiskSpec, replica: &File) -> io::Result<u64> {
    let kept = spec.instance.as_deref().and_then(|path| read(path).ok()?).filter(|_| cache::is_marked(replica));
    if let Some(number) = kept {
        match cache::forget_all(replica) {
            Ok(()) => return Ok(number),
            Err(error) => tracing::warn!(disk = %spec.disk, %error, "this replica lost writes of the last process"),
        }
    }
    forget(spec);
    cache::forget_clean(replica)?;
    Ok(drawn())
}

/// From now on the next process may use this number.
pub fn keep(spec: &DiskSpec, replica: &File, number: u64) {
    let Some(path) = &spec.instance else { return };
    let kept = cache::mark(replica).and_then(|()| write(path, number));
    if let Err(error) = kept {
        forget(spec);
        tracing::info!(disk = %spec.disk, %error, "after a restart of ev-am this replica will be copied to");
    }
}

/// The next process must use another number.
///
/// # Panics
/// If the file cannot be removed: the partner would then continue with a replica that lacks writes.
pub fn forget(spec: &DiskSpec) {
    let Some(path) = &spec.instance else { return };
    let removed = fs::remove_file(path);
    assert!(
        removed.as_ref().err().is_none_or(|error| error.kind() == io::ErrorKind::NotFound),
        "cannot remove {}: {removed:?}; check the run folder",
        path.display()
    );
}

/// The instance of the partner's replica on which the running guest relies, as the last process on this host has noted.
///
/// If the note can't be read, this is a number that no partner has. So a guest that relies on the partner starts again.
pub fn relied_on(spec: &DiskSpec) -> Option<u64> {
    let path = partners(spec)?;
    read(&path).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read on which replica the guest relies");
        Some(drawn())
    })
}

/// Notes it for the next process. `None`: the guest does not rely on the partner.
///
/// # Errors
/// The run folder can't be written to.
pub fn rely_on(spec: &DiskSpec, partner: Option<u64>) -> io::Result<()> {
    let Some(path) = partners(spec) else { return Ok(()) };
    match partner {
        Some(number) => write(&path, number),
        None => match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        },
    }
}

fn partners(spec: &DiskSpec) -> Option<PathBuf> {
    Some(spec.instance.as_deref()?.with_extension("partner"))
}

fn write(path: &Path, number: u64) -> io::Result<()> {
    // Never a part of it: a process can be killed at any moment.
    let mut aside = path.as_os_str().to_owned();
    aside.push(".new");
    fs::write(&aside, format!("{VERSION} {} {number}", kernel_boot()?))?;
    fs::rename(&aside, path)
}

/// `None`: there is no such file of the present boot.
fn read(path: &Path) -> io::Result<Option<u64>> {
    let text = match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text?,
    };
    let [VERSION, boot, number] = text.split(' ').collect::<Vec<_>>()[..] else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    let number = number.parse().map_err(io::Error::other)?;
    Ok((boot == kernel_boot()?.to_string()).then_some(number))
}

/// A number that no other opening of a replica has.
fn drawn() -> u64 {
    let mut bytes = [0; 8];
    let read = File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes));
    read.expect("the kernel has random numbers");
    u64::from_ne_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ev_types::ids::{DiskId, MemberId, PoolId, VmId};
    use uuid::Uuid;

    use super::super::spec::ReplicaOwner;
    use super::*;

    fn replica() -> (tempfile::TempDir, DiskSpec) {
        let folder = tempfile::tempdir().unwrap();
        let spec = DiskSpec {
            pool: PoolId(Uuid::nil()),
            vm: VmId(Uuid::nil()),
            disk: DiskId(Uuid::nil()),
            host: MemberId(1),
            size_bytes: 512,
            replica: folder.path().join("disk-0.raw"),
            owner: ReplicaOwner::Evenkeel,
            device: None,
            home: folder.path().join("disk-0.raw"),
            metadata: folder.path().join("disk-0.meta"),
            nbd_socket: None,
            instance: Some(folder.path().join("disk-0.instance")),
            copy_rate_limit: None,
            partner_timeout: Duration::from_secs(1),
            storage_timeout: Duration::from_secs(60),
        };
        fs::write(&spec.replica, [0; 512]).unwrap();
        (folder, spec)
    }

    fn open(spec: &DiskSpec) -> (File, u64) {
        let file = File::options().read(true).write(true).open(&spec.replica).unwrap();
        let number = of_opening(spec, &file).unwrap();
        (file, number)
    }

    #[test]
    fn the_next_process_has_the_same_number_until_it_is_forgotten() {
        let (_folder, spec) = replica();
        let (file, number) = open(&spec);
        keep(&spec, &file, number);
        drop(file);
        assert_eq!(open(&spec).1, number);
        assert_eq!(open(&spec).1, number);
        forget(&spec);
        assert_ne!(open(&spec).1, number);
    }

    #[test]
    fn a_damaged_note_of_the_partners_number_is_not_taken_for_none() {
        let (_folder, spec) = replica();
        assert_eq!(relied_on(&spec), None);
        rely_on(&spec, Some(7)).unwrap();
        assert_eq!(relied_on(&spec), Some(7));
        for damaged in [&b""[..], b"1 boot", b"1 boot x", b"2 boot 7", b"\xff"] {
            fs::write(partners(&spec).unwrap(), damaged).unwrap();
            assert!(relied_on(&spec).is_some_and(|number| number != 7), "{damaged:?}");
        }
    }

    #[test]
    fn a_replica_of_another_boot_or_of_a_file_system_that_was_mounted_again_has_another_number() {
        let (_folder, spec) = replica();
        let (file, number) = open(&spec);
        keep(&spec, &file, number);
        let path = spec.instance.as_ref().unwrap();
        let kept = fs::read_to_string(path).unwrap();
        fs::write(path, kept.replace(&kernel_boot().unwrap().to_string(), "another")).unwrap();
        assert_ne!(open(&spec).1, number);

        keep(&spec, &file, number);
        // To the kernel it is a new file then too.
        let copy = spec.replica.with_extension("copy");
        fs::copy(&spec.replica, &copy).unwrap();
        fs::rename(&copy, &spec.replica).unwrap();
        assert_ne!(open(&spec).1, number);
    }
}
