//! Checks whether the storages of this host are there and how much room they have, and finds files on them that belong to no VM.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ev_core::availability::master::FolderView;
use ev_core::ids::{StorageId, VmId};
use ev_core::replica_place::StorageFolder;
use ev_storage::folder;
use tokio::task::JoinHandle;

use super::found::Found;
use super::kept;
use crate::app::App;
use crate::pool::host_status;
use crate::pool::member::Member;

/// How often each storage is looked at.
const INTERVAL: Duration = Duration::from_secs(3);
/// A storage that takes longer hangs. The others are looked at all the same.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Keeps [`App::folders`] up to date until the task is ended.
pub async fn watch(app: Arc<App>, member: Arc<Member>) {
    // At most one check runs for each storage, because a check can hang.
    let mut looks: BTreeMap<StorageId, JoinHandle<Found>> = BTreeMap::new();
    loop {
        let state = member.state();
        let mut found = BTreeMap::new();
        for (_, folder) in state.folders_on(member.host) {
            let look = looks.entry(folder.id).or_insert_with(|| {
                let (folder, deleted) = (folder.clone(), state.deleted.keys().copied().collect());
                tokio::task::spawn_blocking(move || look(&folder, deleted))
            });
            match tokio::time::timeout(ANSWER_TIME_MAX, look).await {
                Ok(answer) => {
                    looks.remove(&folder.id);
                    found.insert(folder.id, answer.unwrap_or_else(|error| away(error.to_string())));
                }
                Err(_) => {
                    let why = format!("the storage at {} does not answer: check its drives", folder.path);
                    found.insert(folder.id, away(why));
                }
            }
        }
        app.folders.send_replace(found);
        tokio::time::sleep(INTERVAL).await;
    }
}

fn away(why: String) -> Found {
    Found { view: FolderView { away: Some(why), room: None }, ..Found::default() }
}

fn look(storage: &StorageFolder, deleted: Vec<VmId>) -> Found {
    if let Err(why) = folder::check(storage) {
        return away(why.to_string());
    }
    let vms = folder::vms(storage);
    let entries = std::fs::read_dir(&vms).into_iter().flatten().flatten();
    let owned = entries.filter(|entry| folder::owner_file(&entry.path()).exists());
    let taken = |vm: VmId| Some(folder::of_vm(storage, vm)).filter(|of_vm| of_vm.exists()).map(|of_vm| (vm, of_vm));
    Found {
        view: FolderView { away: None, room: host_status::storage(storage.path.as_ref()) },
        vms: owned.filter_map(|entry| Some(VmId(entry.file_name().to_str()?.parse().ok()?))).collect(),
        put_aside: kept::list_put_aside(&vms),
        deleted_bytes: deleted
            .into_iter()
            .filter_map(taken)
            .map(|(vm, of_vm)| (vm, kept::taken_bytes(&of_vm)))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_storage_is_away_until_its_folder_shows_its_identity() {
        let outer = tempfile::tempdir().unwrap();
        let id = StorageId(Uuid::from_u128(1));
        let storage = StorageFolder { id, path: outer.path().display().to_string() };
        assert!(look(&storage, Vec::new()).view.away.is_some());
        std::fs::write(folder::identity_file(outer.path()), serde_json::to_vec(&id).unwrap()).unwrap();
        let vm = VmId(Uuid::from_u128(2));
        std::fs::create_dir_all(folder::of_vm(&storage, vm)).unwrap();
        std::fs::write(folder::of_vm(&storage, vm).join("disk-0.raw"), vec![1; 10_000]).unwrap();
        let found = look(&storage, vec![vm, VmId(Uuid::from_u128(3))]);
        assert!(found.view.away.is_none() && found.view.room.is_some());
        assert_eq!(found.deleted_bytes.keys().copied().collect::<Vec<_>>(), [vm]);
        assert!(found.deleted_bytes[&vm] >= 10_000);
    }
}
