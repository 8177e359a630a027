//! Files in the VMs' folder that no VM uses now: whose they are, how they are put aside, and how much space they take.
//!
//! | path below `<state>/vms/` | content |
//! |---|---|
//! | `.evenkeel-storage` | the identity of this storage: see `storage` |
//! | `<vm>/am.json` | names the pool, the host and the VM that the folder belongs to |
//! | `<vm>/adopted` | an uploaded image lies here, and no VM was made of it yet |
//! | `.staging/<host>/` | uploaded images: see `images`, and `own_files` for the name |
//! | `.backups/<host>/` | disks and files that are being restored: see `backups` |
//! | `.exports/<host>/` | exported snapshots: see `exports` |
//! | `.orphans/<time>-<vm>/` | a folder that was put aside, whole, with the log of its Availability Manager |
//! | `.orphans/<time>-<vm>/found.json` | [`Found`]: why |

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ev_core::ids::{HostId, PoolId, VmId};
use ev_core::pool::{FilesOwner, Stranger};
use ev_core::report::PutAside;
use ev_storage::durable;
use ev_storage::folder::owner_file;
use serde::{Deserialize, Serialize};

use super::snapshot_sizes::Sizes;
use crate::app::App;
use crate::host::storage::Away;
use crate::host::storage::Storage;
use crate::pool::member::Member;
use crate::pool::reports::Kept;
use crate::stores::files;

/// How often the folders are looked at.
const INTERVAL: Duration = Duration::from_secs(3);
/// A storage hangs if one write takes this long.
const HANGS_AFTER: Duration = Duration::from_secs(6);

/// `found.json`.
#[derive(Serialize, Deserialize)]
struct Found {
    name: String,
    why: Stranger,
}

/// The parts of `am.json` that say whose files lie beside it; those of a newer version are read as well. On a storage, `owner.json` has only
/// these.
#[derive(Deserialize)]
struct Identity {
    pool: PoolId,
    host: HostId,
    vm_id: VmId,
    vm: Named,
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

fn identity(folder: &Path) -> Option<Identity> {
    let text = std::fs::read(files::am_config(folder)).or_else(|_| std::fs::read(owner_file(folder)));
    serde_json::from_slice(&text.ok()?).ok()
}

/// Whose files lie in a VM's folder; `None`: nothing readable says so.
pub fn owner(folder: &Path) -> Option<FilesOwner> {
    identity(folder).map(|identity| FilesOwner { pool: identity.pool, host: identity.host, vm: identity.vm_id })
}

/// Whose files lie in a VM's folder, if they are not this host's and have to be put aside. While another storage is mounted here by mistake, they
/// have their right place.
pub fn other_owner(folder: &Path, own: &FilesOwner, storage: &Storage) -> Option<FilesOwner> {
    owner(folder).filter(|owner| owner != own && storage.check().is_ok())
}

fn orphans(vms: &Path) -> PathBuf {
    vms.join(".orphans")
}

/// Moves a VM's folder out of the way, with the log of its Availability Manager, and returns where it is now.
///
/// # Errors
/// The storage is full or faulty; then the folder is where it was.
pub fn put_aside(folder: &Path, log: &Path, why: Stranger) -> io::Result<PathBuf> {
    let (Some(vms), Some(id)) = (folder.parent(), folder.file_name().and_then(|name| name.to_str())) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let name = identity(folder).map_or_else(|| id.to_owned(), |identity| identity.vm.name);
    // A full disk must not stop this: without the file the alert gives no reason.
    let _ = durable::replace(&folder.join("found.json"), &serde_json::to_vec(&Found { name, why })?);
    let to = orphans(vms).join(format!("{}-{id}", jiff::ZonedDateTime::now().strftime("%Y-%m-%d-%H%M%S")));
    std::fs::create_dir_all(orphans(vms))?;
    std::fs::rename(folder, &to)?;
    durable::sync_folder(&orphans(vms))?;
    durable::sync_folder(vms)?;
    // It may be on another file system; without it the disks are still whole.
    if std::fs::copy(log, to.join("am.log")).is_ok() {
        durable::remove_all(log)?;
        durable::remove_all(&ev_vm::log::kept(log))?;
    }
    Ok(to)
}

/// Space that the files in a folder take on the disk.
pub fn taken_bytes(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.metadata().ok()).map(|metadata| files::taken_bytes(&metadata)).sum()
}

/// What lies in the folder of [`put_aside`].
pub fn list_put_aside(vms: &Path) -> Vec<PutAside> {
    let folders = std::fs::read_dir(orphans(vms)).into_iter().flatten().flatten().filter(|entry| entry.path().is_dir());
    let mut all: Vec<PutAside> = folders
        .map(|entry| {
            let folder = entry.path();
            let found =
                std::fs::read(folder.join("found.json")).ok().and_then(|text| serde_json::from_slice(&text).ok());
            let nameless = || Found { name: entry.file_name().to_string_lossy().into_owned(), why: Stranger::NoOwner };
            let Found { name, why } = found.unwrap_or_else(nameless);
            PutAside { name, folder: folder.display().to_string(), why, bytes: taken_bytes(&folder) }
        })
        .collect();
    all.sort_by(|a, b| a.folder.cmp(&b.folder));
    all
}

/// Returns when the storage has answered a write. If that takes long, [`App::kept`] says so meanwhile.
async fn wait_for_storage(app: &Arc<App>) {
    let own = Arc::clone(app);
    // The next look finds a storage that fails.
    let mut touched = tokio::task::spawn_blocking(move || drop(own.storage.touch()));
    if tokio::time::timeout(HANGS_AFTER, &mut touched).await.is_err() {
        let hangs = Away::Hangs { folder: app.config.state_dir.join("vms") };
        app.kept.send_modify(|kept| kept.storage_away = Some(hangs.to_string()));
        drop(touched.await);
    }
}

/// Keeps [`App::kept`] up to date until the task is ended. One look at a time: storage can hang.
pub async fn watch(app: Arc<App>, member: Arc<Member>) {
    let mut sizes = Sizes::default();
    loop {
        let deleted: Vec<VmId> = member.state().deleted.keys().copied().collect();
        // Reads can come from the cache while the storage hangs. An Availability Manager that hangs with it reports nothing.
        let is_in_doubt = member.state().vms_on(member.host).any(|vm| !vm.authority.holds_all_good(member.host));
        if is_in_doubt {
            wait_for_storage(&app).await;
        }
        let own = Arc::clone(&app);
        let look = tokio::task::spawn_blocking(move || {
            let vms = own.config.state_dir.join("vms");
            let kept = Kept {
                put_aside: list_put_aside(&vms),
                deleted_bytes: deleted
                    .into_iter()
                    .filter(|vm| own.vm_state(*vm).exists())
                    .map(|vm| (vm, taken_bytes(&own.vm_state(vm))))
                    .collect(),
                storage_away: own.storage.check().err().map(|away| away.to_string()),
                snapshot_bytes: sizes.look(&vms),
            };
            (kept, sizes)
        });
        sizes = match look.await {
            Ok((mut kept, sizes)) => {
                for found in app.folders.borrow().values() {
                    kept.put_aside.extend(found.put_aside.iter().cloned());
                    for (vm, bytes) in &found.deleted_bytes {
                        *kept.deleted_bytes.entry(*vm).or_default() += bytes;
                    }
                }
                app.kept.send_replace(kept);
                sizes
            }
            Err(_) => Sizes::default(),
        };
        tokio::time::sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use ev_core::ids::MemberId;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_disks_of_another_host_stay_in_place_while_its_storage_is_mounted_here() {
        let state = tempfile::tempdir().unwrap();
        let storage = Storage::new(state.path());
        storage.check().unwrap();
        let owner = |host| FilesOwner { pool: PoolId(Uuid::nil()), host: MemberId(host), vm: VmId(Uuid::nil()) };
        let folder = state.path().join("vms").join(Uuid::nil().to_string());
        std::fs::create_dir(&folder).unwrap();
        let of_second = serde_json::json!({
            "pool": PoolId(Uuid::nil()), "host": MemberId(2), "vm_id": VmId(Uuid::nil()), "vm": {"name": "web01"}
        });
        std::fs::write(files::am_config(&folder), of_second.to_string()).unwrap();
        assert_eq!(other_owner(&folder, &owner(2), &storage), None);
        assert_eq!(other_owner(&folder, &owner(1), &storage), Some(owner(2)), "this host had another number");
        let another = serde_json::to_vec(&Uuid::from_u128(1)).unwrap();
        std::fs::write(storage.identity_file(), another).unwrap();
        assert_eq!(other_owner(&folder, &owner(1), &storage), None);
    }

    #[test]
    fn a_folder_that_is_put_aside_keeps_its_disks_and_says_why() {
        let state = tempfile::tempdir().unwrap();
        let vms = state.path().join("vms");
        let (folder, log) = (vms.join("5f0c2ab9"), state.path().join("log"));
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("disk-0.raw"), vec![7; 100_000]).unwrap();
        std::fs::write(&log, "the last words").unwrap();
        let to = put_aside(&folder, &log, Stranger::UnknownVm).unwrap();
        assert!(!folder.exists() && !log.exists());
        assert_eq!(std::fs::read(to.join("disk-0.raw")).unwrap(), vec![7; 100_000]);
        assert_eq!(std::fs::read_to_string(to.join("am.log")).unwrap(), "the last words");
        let listed = list_put_aside(&vms);
        let [one] = listed.as_slice() else { panic!("{listed:?}") };
        assert_eq!((one.name.as_str(), one.why), ("5f0c2ab9", Stranger::UnknownVm));
        assert!(one.bytes >= 100_000 && Path::new(&one.folder) == to, "{one:?}");
    }
}
