//! Disks that no VM uses any more, of which nothing removes the last copy, and disks that came back in an older state.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use ev_api::ErrorCode;
use ev_api::event::{AlertView, EventView, EventsSince};
use ev_api::pool::SettingsView;
use ev_api::routes::{
    ChangeSettings, CreateVm, DeleteVm, ListAlerts, ListDeletedVms, ListEvents, ListHosts, PurgeVm, RestoreVm, ShowVm,
};
use ev_api::vm::{DeletedVmView, Done, VmRestore, VmView};

use crate::harness::{Host, eventually, is_code, refusal, small_vm};

const BYTES: &[u8] = b"the only copy of somebody's accounts";

/// Creates a VM and puts something on its disk. Availability Managers do not run here, so the test writes the file.
async fn vm_with_data(host: &Host, name: &str) -> PathBuf {
    let request = small_vm(name);
    let vm: VmView = host.local().ask(CreateVm { new: request.clone() }).await.unwrap().vm;
    let folder = host.state().join("vms").join(vm.uuid.to_string());
    eventually("the VM's folder", async || folder.join("am.json").exists().then_some(())).await;
    std::fs::write(folder.join("disk-0.raw"), BYTES).unwrap();
    folder
}

/// The disks that were put aside.
fn put_aside(host: &Host) -> Vec<PathBuf> {
    let folders = std::fs::read_dir(host.state().join("vms/.orphans")).into_iter().flatten().flatten();
    folders.map(|entry| entry.path().join("disk-0.raw")).filter(|disk| disk.exists()).collect()
}

fn read(disk: &Path) -> Vec<u8> {
    std::fs::read(disk).unwrap()
}

#[tokio::test]
async fn a_host_that_joins_another_pool_keeps_its_old_disks() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let folder = vm_with_data(&host, "db01").await;
    // An administrator installs the system again and keeps the disk with the VMs.
    host.kill();
    std::fs::remove_dir_all(host.state().join("pool")).unwrap();
    host.restart();
    host.create_pool().await;

    let disk = eventually("the old disk to be put aside or removed", async || {
        (!folder.exists()).then(|| put_aside(&host).pop().expect("the only copy of the disk is gone"))
    })
    .await;
    assert_eq!(read(&disk), BYTES);
    let alert = eventually("the alert", async || {
        let alerts: Vec<AlertView> = host.local().ask(ListAlerts {}).await.ok()?;
        alerts.into_iter().find(|alert| alert.message.contains("db01"))
    })
    .await;
    assert!(alert.message.contains("another pool") && alert.message.contains(".orphans"), "{alert:?}");
    assert!(alert.action.contains("ev vm-import"), "{alert:?}");
}

#[tokio::test]
async fn a_deleted_vm_is_restored_with_its_disks_until_it_is_purged() {
    let host = Host::start(1);
    host.create_pool().await;
    let client = host.local();
    let folder = vm_with_data(&host, "db01").await;
    let done: Done = client.ask(DeleteVm { vm: "db01".to_owned() }).await.unwrap();
    assert!(done.notes.iter().any(|note| note.contains("ev vm-restore db01")), "{done:?}");
    is_code(&refusal(client.ask(ShowVm { vm: "db01".to_owned() }).await), ErrorCode::NotFound, "ev vm-list");

    let listed = eventually("the space that the deleted VM takes", async || {
        let deleted: Vec<DeletedVmView> = client.ask(ListDeletedVms {}).await.ok()?;
        deleted.into_iter().find(|vm| vm.bytes.is_some_and(|bytes| bytes > 0))
    })
    .await;
    assert_eq!((listed.name.as_str(), listed.hosts.as_slice()), ("db01", ["host1".to_owned()].as_slice()));
    assert_eq!(listed.kept_until - listed.deleted, jiff::SignedDuration::from_hours(24));

    let restore = VmRestore { name: Some("db02".to_owned()) };
    let restored: VmView = client.ask(RestoreVm { vm: "db01".to_owned(), how: restore }).await.unwrap();
    assert_eq!((restored.name.as_str(), restored.uuid), ("db02", listed.uuid));
    assert_eq!(read(&folder.join("disk-0.raw")), BYTES);

    client.ask(DeleteVm { vm: "db02".to_owned() }).await.unwrap();
    client.ask(PurgeVm { vm: "db02".to_owned() }).await.unwrap();
    eventually("the disks to be removed", async || (!folder.exists()).then_some(())).await;
    assert_eq!(put_aside(&host), Vec::<PathBuf>::new());
    let again = client.ask(RestoreVm { vm: "db02".to_owned(), how: VmRestore::default() }).await;
    is_code(&refusal(again), ErrorCode::NotFound, "ev vm-list --deleted");
}

#[tokio::test]
async fn the_files_of_a_vm_stay_while_a_persons_drive_is_missing_and_the_host_says_what_to_do() {
    let folder = tempfile::tempdir().unwrap();
    let manager = folder.path().join("manager");
    std::fs::write(&manager, "#!/bin/sh\necho 'connect the drive'\nexit 1\n").unwrap();
    std::fs::set_permissions(&manager, std::fs::Permissions::from_mode(0o755)).unwrap();
    let more = format!("am_program = '{}'\n", manager.display());
    let host = Host::start_as(1, Path::new(env!("CARGO_BIN_EXE_evd")), &more);
    host.create_pool().await;
    let vm = vm_with_data(&host, "db01").await;
    let client = host.local();
    client.ask(DeleteVm { vm: "db01".to_owned() }).await.unwrap();
    // Change the configuration as if a person had named a drive for this disk.
    let number = client.ask(ListHosts {}).await.unwrap()[0].id;
    let mut config: serde_json::Value = serde_json::from_slice(&read(&vm.join("am.json"))).unwrap();
    let drive = serde_json::json!({ "given": { "path": "/dev/vg0/gone", "overwrites": "agreed" } });
    config["vm"]["config"]["disks"][0]["storages"] = serde_json::json!({ number.to_string(): drive });
    std::fs::write(vm.join("am.json"), config.to_string()).unwrap();
    client.ask(PurgeVm { vm: "db01".to_owned() }).await.unwrap();

    let says_so = async || {
        let hosts = client.ask(ListHosts {}).await.ok()?;
        Some(hosts[0].troubles.iter().any(|trouble| trouble == "connect the drive"))
    };
    eventually("the host to say what to do", async || says_so().await?.then_some(())).await;
    assert!(vm.join("disk-0.raw").exists());

    std::fs::write(&manager, "#!/bin/sh\n").unwrap();
    eventually("the files to be removed", async || (!vm.exists()).then_some(())).await;
    eventually("the host to have nothing more to say", async || (!says_so().await?).then_some(())).await;
}

#[tokio::test]
async fn disks_of_deleted_vms_go_at_once_if_the_pool_is_set_so() {
    let host = Host::start(1);
    host.create_pool().await;
    let folder = vm_with_data(&host, "db01").await;
    let change = SettingsView { deleted_kept_s: Some(0), ..SettingsView::default() };
    let settings: SettingsView = host.local().ask(ChangeSettings { change }).await.unwrap();
    assert_eq!(settings.deleted_kept_s, Some(0));
    host.local().ask(DeleteVm { vm: "db01".to_owned() }).await.unwrap();
    eventually("the disks to be removed", async || (!folder.exists()).then_some(())).await;
    assert_eq!(put_aside(&host), Vec::<PathBuf>::new());
}

#[tokio::test]
async fn replicas_are_compared_as_a_whole_after_their_storage_was_set_back() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let folder = vm_with_data(&host, "db01").await;
    let (mark, set_back) = (host.state().join("vms/.storage-mark"), folder.join("set-back"));
    // The storage has each mark a little before the pool knows it, and an older state is told by what the pool knows.
    let marks = |host: &Host| host.log().matches("the pool knows the mark").count();
    eventually("the mark", async || (marks(&host) > 0).then_some(())).await;
    let old = std::fs::read(&mark).unwrap();
    let known = async |host: &Host| {
        let events: Vec<EventView> = host.local().ask(ListEvents { since: EventsSince::default() }).await.ok()?;
        Some(events.into_iter().filter(|event| event.message.contains("older state")).count())
    };

    // A reboot raises the mark, and finds nothing wrong.
    host.reboot();
    eventually("a higher mark", async || (marks(&host) > 1).then_some(())).await;
    assert_ne!(std::fs::read(&mark).unwrap(), old);
    assert_eq!((known(&host).await, set_back.exists()), (Some(0), false));

    host.kill();
    std::fs::write(&mark, &old).unwrap();
    host.reboot();
    eventually("the event", async || (known(&host).await? > 0).then_some(())).await;
    assert!(set_back.exists(), "the Availability Manager would take the replica for its newest state");
    eventually("a mark that is newer than all before", async || {
        let number = |text: &[u8]| std::str::from_utf8(text).unwrap().parse::<u64>().unwrap();
        (number(&std::fs::read(&mark).ok()?) > number(&old) + 1).then_some(())
    })
    .await;
    assert_eq!(read(&folder.join("disk-0.raw")), BYTES);
}
