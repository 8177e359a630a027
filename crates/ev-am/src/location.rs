//! Where the files of a disk are on this host, whether their storage is there, and which files may be created on it.
//!
//! | place of the replica | replica | metadata, and what belongs to it |
//! |---|---|---|
//! | none in particular | the VM's state folder | the same folder |
//! | a storage | the VM's folder on the storage | the same folder |
//! | a file or device that a person has named | that file or device | the VM's state folder |

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ev_core::ids::HostId;
use ev_core::replica_place::{GivenReplica, ReplicaPlace, StorageFolder};
use ev_core::vm::{DiskConfig, Level, Vm};
use ev_mirror::{DiskSpec, Initial, ReplicaOwner};
use ev_storage::known::{FindError, KnownDisk};
use ev_storage::{alone, durable, folder, look};
use ev_wire::am::AmConfig;
use ev_wire::storage_mark;
use rustix::fs::{Advice, fadvise};

use crate::paths::Paths;
use crate::storage;

/// Where one disk's files are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    /// Of this VM, for the metadata.
    folder: PathBuf,
    host: HostId,
    place: Option<ReplicaPlace>,
}

impl Location {
    pub fn of(config: &AmConfig, disk: &DiskConfig) -> Self {
        let place = disk.storages.get(&config.host).cloned();
        let folder = match &place {
            Some(ReplicaPlace::Storage(storage)) => folder::of_vm(storage, config.vm_id),
            Some(ReplicaPlace::Given(_)) | None => config.state_dir.clone(),
        };
        Self { folder, host: config.host, place }
    }

    /// The VM's folder with the metadata of the disk.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// `number` is the disk's place in the VM's configuration.
    pub fn spec(&self, config: &AmConfig, number: usize, disk: &DiskConfig) -> DiskSpec {
        let paths = Paths::new(&self.folder, &config.run_dir);
        let given = self.given();
        DiskSpec {
            pool: config.pool,
            vm: config.vm_id,
            disk: disk.id,
            host: config.host,
            size_bytes: disk.size_bytes,
            replica: given.map_or_else(|| paths.replica(number), |given| PathBuf::from(&given.path)),
            owner: if given.is_some() { ReplicaOwner::Person } else { ReplicaOwner::Evenkeel },
            device: given.and_then(|given| given.device.clone()),
            home: Paths::new(&config.state_dir, &config.run_dir).replica(number),
            metadata: paths.metadata(number),
            nbd_socket: Some(paths.nbd_socket(number)),
            instance: Some(paths.instance(number)),
            copy_rate_limit: config.copy_rate_limit,
            partner_timeout: Duration::from_millis(config.times.partner_timeout_ms),
            storage_timeout: Duration::from_millis(config.times.storage_timeout_ms),
        }
    }

    fn given(&self) -> Option<&GivenReplica> {
        match &self.place {
            Some(ReplicaPlace::Given(given)) => Some(given),
            Some(ReplicaPlace::Storage(_)) | None => None,
        }
    }

    /// How the replica of a disk begins that the VM is about to get: it is empty, or its data is here.
    ///
    /// # Errors
    /// A person's file or device that has other data can only get a copy.
    pub fn first(&self) -> Result<Initial, String> {
        match self.given() {
            None => Ok(Initial::EmptyOnBoth),
            Some(given) if given.overwrites.is_none() => Ok(Initial::Source),
            Some(given) => Err(format!("{} gets a copy from the other host", given.path)),
        }
    }

    /// The file with the mark that the storage must show at least.
    pub fn wanted_mark(&self, config: &AmConfig) -> Option<PathBuf> {
        let runs = config.run_dir.parent()?;
        Some(match &self.place {
            Some(ReplicaPlace::Storage(storage)) => storage_mark::wanted_of(runs, storage.id),
            Some(ReplicaPlace::Given(_)) | None => storage_mark::wanted(runs),
        })
    }

    /// Says so if the storage is not there, or is another one than before. Then nothing may be created on it, and nothing on it counts as lost.
    pub fn away(&self, config: &AmConfig) -> Option<String> {
        match &self.place {
            None => storage::away(config.storage.as_deref()),
            Some(ReplicaPlace::Storage(storage)) => storage_away(storage),
            Some(ReplicaPlace::Given(given)) => {
                storage::away(config.storage.as_deref()).or_else(|| given_away(given, config))
            }
        }
    }

    /// Makes the VM's folder on a storage, with a file that says whose it is.
    ///
    /// # Errors
    /// The storage is full or faulty.
    pub fn prepare(&self, config: &AmConfig) -> io::Result<()> {
        let Some(ReplicaPlace::Storage(_)) = &self.place else { return Ok(()) };
        let owner = folder::owner_file(&self.folder);
        if owner.exists() {
            return Ok(());
        }
        storage::make_folder(&self.folder)?;
        let text = serde_json::json!({
            "pool": config.pool, "host": config.host, "vm_id": config.vm_id, "vm": {"name": config.vm.name}
        });
        durable::replace(&owner, text.to_string().as_bytes())
    }

    /// How the replica begins if the other host has the data.
    ///
    /// # Errors
    /// A person's file or device has data that nobody has agreed to overwrite: what to do.
    pub fn target(&self, config: &AmConfig) -> Result<Initial, String> {
        let Some(given) = self.given() else { return Ok(Initial::Target) };
        let known = KnownDisk::of(given, self.host);
        let path = known.find().map_or_else(|_| given.path.clone(), |path| path.display().to_string());
        let ends = || {
            let file = known.open()?;
            look::ends(&file, alone::bytes(&file)?)
        };
        let (found, is_blank) = ends().map_err(|error| format!("cannot read {path}: {error}"))?;
        match &given.overwrites {
            _ if is_blank => Ok(Initial::SeemsBlank),
            Some(agreed) if *agreed == found => Ok(Initial::Overwritten),
            Some(_) | None => Err(format!(
                "{path} has data that nobody has agreed to overwrite, so nothing was copied to it. If the data is not needed: ev vm-protect {} \
                 --level {} --overwrite HOST:{path}, with the name of this host",
                config.vm.name,
                config.vm.level.number()
            )),
        }
    }

    /// What shows whether the storage of a failed replica works again. It may take as long as the storage hangs.
    pub fn probe(&self) -> impl FnOnce() -> io::Result<()> + Send + 'static {
        let (folder, given, host) = (self.folder.clone(), self.given().cloned(), self.host);
        move || {
            storage::probe(&folder)?;
            given.map_or(Ok(()), |given| probe_given(&KnownDisk::of(&given, host).find()?))
        }
    }
}

/// Nothing may be written to it, so it is read.
fn probe_given(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    fadvise(&file, 0, None, Advice::DontNeed)?;
    file.read_exact_at(&mut [0; 512], 0)
}

fn storage_away(storage: &StorageFolder) -> Option<String> {
    match folder::check(storage) {
        // Storage that fails is not away. A damaged identity is no failure of the storage: it can be any storage.
        Err(folder::Away::Io { source, .. }) if source.raw_os_error().is_some() => None,
        Err(away) => Some(away.to_string()),
        Ok(()) => None,
    }
}

fn given_away(given: &GivenReplica, config: &AmConfig) -> Option<String> {
    let path = &given.path;
    let (state, new) = match KnownDisk::of(given, config.host).find() {
        Ok(_) | Err(FindError::Io(_)) => return None,
        Err(several @ FindError::Several(_)) => return Some(format!("{path} is not used, because {several}")),
        Err(FindError::Missing) if !given.is_device() => {
            return Some(format!("{path} is not there: connect its drive, or mount its file system"));
        }
        Err(FindError::Other) if !given.is_device() => (
            "is another file than before: mount the earlier file system, or give the earlier file this name again",
            path.as_str(),
        ),
        // The old path can lead to the drive of another VM now.
        Err(FindError::Missing) => ("is not there, and no other device is this drive: connect it", "NEW-DRIVE"),
        Err(FindError::Other) => {
            ("is another device than before, and the earlier one is gone: connect it", "NEW-DRIVE")
        }
    };
    let command = after_replacement(new, &config.vm);
    Some(format!("{path} {state}. If you have replaced it: {command}, with the name of this host"))
}

/// The commands that let a VM use what a person has put in the place of its file or device.
fn after_replacement(path: &str, vm: &Vm) -> String {
    let name = &vm.name;
    if vm.level == Level::Unprotected {
        return format!("remove the disk (ev disk-remove {name}), then ev disk-add {name} --existing-disk HOST:{path}");
    }
    format!("ev vm-protect {name} --level {} --overwrite HOST:{path}", vm.level.number())
}

#[cfg(test)]
mod tests {
    use ev_core::ids::{DiskId, StorageId};
    use uuid::Uuid;

    use super::*;
    use crate::config::tests::sample;

    fn disk(config: &AmConfig, place: ReplicaPlace) -> DiskConfig {
        let mut disk = DiskConfig::new(0, DiskId(Uuid::nil()), 512);
        disk.storages.insert(config.host, place);
        disk
    }

    fn at(place: ReplicaPlace) -> (Location, AmConfig) {
        let config = sample();
        (Location::of(&config, &disk(&config, place)), config)
    }

    #[test]
    fn nothing_is_made_on_a_storage_that_is_not_mounted() {
        let outer = tempfile::tempdir().unwrap();
        let id = StorageId(Uuid::from_u128(1));
        let path = outer.path().display().to_string();
        let (location, config) = at(ReplicaPlace::Storage(StorageFolder { id, path }));
        assert!(location.away(&config).unwrap().contains("not mounted"));
        location.prepare(&config).unwrap_err();
        assert_eq!(std::fs::read_dir(outer.path()).unwrap().count(), 0, "it was unmounted after the look");
        std::fs::write(folder::identity_file(outer.path()), b"").unwrap();
        assert!(location.away(&config).is_some(), "nobody can say which storage it is");
        std::fs::write(folder::identity_file(outer.path()), serde_json::to_vec(&id).unwrap()).unwrap();
        std::fs::create_dir(outer.path().join("vms")).unwrap();
        assert_eq!(location.away(&config), None);
        location.prepare(&config).unwrap();
        assert!(location.folder().starts_with(outer.path().join("vms")));
        assert!(folder::owner_file(location.folder()).exists());
    }

    #[test]
    fn a_persons_file_is_overwritten_only_as_it_was_when_the_person_agreed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().display().to_string();
        let given = |overwrites: Option<String>| {
            let (location, config) =
                at(ReplicaPlace::Given(GivenReplica { path: path.clone(), device: None, overwrites }));
            assert_eq!(location.away(&config), None);
            location.target(&config)
        };
        std::fs::write(file.path(), [0; 1024]).unwrap();
        assert_eq!(given(None), Ok(Initial::SeemsBlank));
        std::fs::write(file.path(), [7; 1024]).unwrap();
        let refused = given(None).unwrap_err();
        assert!(refused.contains("--overwrite") && refused.contains(&path), "{refused}");
        let (agreed, _) = look::ends(file.as_file(), 1024).unwrap();
        assert_eq!(given(Some(agreed.clone())), Ok(Initial::Overwritten));
        std::fs::write(file.path(), [8; 1024]).unwrap();
        assert!(given(Some(agreed)).is_err(), "it has changed since");
    }

    #[test]
    fn a_file_at_the_same_path_on_another_file_system_is_not_taken_for_the_disk() {
        let outer = tempfile::tempdir().unwrap();
        let path = outer.path().join("disk.raw");
        std::fs::write(&path, [7; 1024]).unwrap();
        let device = ev_storage::device::name(&path, sample().host).unwrap();
        let given = GivenReplica { path: path.display().to_string(), device, overwrites: None };
        let (location, config) = at(ReplicaPlace::Given(given));
        assert_eq!(location.away(&config), None);
        // File systems keep the time when a file was made in steps of 10 ms or less.
        std::thread::sleep(Duration::from_millis(20));
        // An older copy of the disk, on a drive that was mounted in place of the right one.
        std::fs::rename(&path, outer.path().join("unmounted")).unwrap();
        std::fs::write(&path, [6; 1024]).unwrap();
        let why = location.away(&config).unwrap();
        assert!(why.contains("another file") && why.contains("ev vm-protect web01 --level 2 --overwrite"), "{why}");
    }

    #[test]
    fn a_missing_file_or_device_is_away_and_not_lost() {
        let given =
            GivenReplica { path: "/dev/vg0/none".to_owned(), device: Some("LVM-1".to_owned()), overwrites: None };
        let (location, config) = at(ReplicaPlace::Given(given.clone()));
        assert!(location.away(&config).unwrap().contains("not there"));
        assert_eq!(location.first(), Ok(Initial::Source));
        let spec = location.spec(&config, 0, &disk(&config, ReplicaPlace::Given(given)));
        assert_eq!((spec.owner, spec.metadata), (ReplicaOwner::Person, config.state_dir.join("disk-0.meta")));
    }
}
