//! File systems of a host that are not mounted when the daemon starts, or are read-only.

use std::path::Path;
use std::process::Command;

use ev_api::event::AlertView;
use ev_api::routes::{CreateVm, ListAlerts, ListVms};
use ev_api::vm::VmView;

use crate::harness::{Host, eventually, small_vm};

fn run(program: &str, arguments: &[&str]) {
    let status = Command::new(program).args(arguments).status().unwrap();
    assert!(status.success(), "{program} {arguments:?}: {status}");
}

/// A mounted file system; unmounted when dropped.
struct Mounted<'a>(&'a Path);

impl<'a> Mounted<'a> {
    fn new(point: &'a Path, arguments: &[&str]) -> Self {
        std::fs::create_dir_all(point).unwrap();
        run("mount", &[arguments, &[point.to_str().unwrap()]].concat());
        Self(point)
    }
}

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.0).status();
    }
}

async fn alert_of_storage(host: &Host) -> Option<AlertView> {
    let alerts: Vec<AlertView> = host.local().ask(ListAlerts {}).await.ok()?;
    alerts.into_iter().find(|alert| alert.message.contains("not mounted"))
}

#[tokio::test]
async fn disks_come_back_when_their_storage_is_mounted_and_nothing_is_created_before() {
    let disk = tempfile::tempdir().unwrap();
    let _disk = Mounted::new(disk.path(), &["-t", "tmpfs", "tmpfs"]);
    let mut host = Host::start(1);
    host.kill();
    let vms = host.state().join("vms");
    std::fs::remove_dir_all(&vms).ok();
    let bind = ["--bind", disk.path().to_str().unwrap()];
    let mounted = Mounted::new(&vms, &bind);
    host.restart();
    host.create_pool().await;
    let request = small_vm("db01");
    let vm: VmView = host.local().ask(CreateVm { new: request.clone() }).await.unwrap().vm;
    let folder = vms.join(vm.uuid.to_string());
    eventually("the VM's folder", async || folder.join("am.json").exists().then_some(())).await;

    host.kill();
    drop(mounted);
    host.restart();
    let alert = eventually("the alert", async || alert_of_storage(&host).await).await;
    assert!(alert.message.contains(vms.to_str().unwrap()), "it says where to mount it: {alert:?}");
    assert_eq!(std::fs::read_dir(&vms).unwrap().count(), 0, "something was created where the storage belongs");

    let _mounted = Mounted::new(&vms, &bind);
    eventually("the end of the alert", async || alert_of_storage(&host).await.is_none().then_some(())).await;
    assert!(folder.join("am.json").exists());
}

#[tokio::test]
async fn a_host_whose_own_disk_was_read_only_returns_to_its_pool_without_a_reboot() {
    let mut host = Host::start(1);
    host.create_pool().await;
    host.local().ask(CreateVm { new: small_vm("db01") }).await.unwrap();
    host.kill();
    let state = host.state();
    let path = state.to_str().unwrap();
    let _mounted = Mounted::new(&state, &["--bind", path]);
    run("mount", &["-o", "remount,bind,ro", path]);
    // It may end or wait. systemd starts one that has ended again every second.
    let mut started = Command::new("timeout");
    started.args(["--signal=KILL", "5", env!("CARGO_BIN_EXE_evd"), "--config"]).arg(state.with_file_name("evd.toml"));
    assert!(!started.status().unwrap().success());

    run("mount", &["-o", "remount,bind,rw", path]);
    host.restart();
    host.finds_pool_master().await;
    assert_eq!(host.local().ask(ListVms {}).await.unwrap().len(), 1);
}
