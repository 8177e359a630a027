//! A guest that has taken over its QEMU has the rights of that QEMU's user, and can't reach another VM with them.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

use ev_vm::{Guest, GuestPaths, QemuUser};

use crate::support::{DiskServer, Ending, Folders, qemus, tcg};

const ONE: u32 = 70_010;
const TWO: u32 = 70_011;

/// Whether this shell command succeeds as a user, beginning in `folder`.
fn succeeds(user: u32, folder: &Path, command: &str) -> bool {
    let user = user.to_string();
    let setpriv = ["--reuid", &user, "--regid", &user, "--clear-groups", "sh", "-c", command];
    // The folder is entered by root, as it is for a QEMU.
    Command::new("setpriv").args(setpriv).current_dir(folder).output().unwrap().status.success()
}

/// A guest of a user of its own, with its run folder in `vms`.
async fn start(folders: &Folders, vms: &Path, name: &str, user: u32) -> (Ending, GuestPaths, DiskServer) {
    let qemu = &qemus()[0];
    let machine = qemu.probe().await.unwrap().newest_machine().unwrap().to_owned();
    let run_dir = vms.join(name);
    fs::create_dir(&run_dir).unwrap();
    let paths = GuestPaths { run_dir, ..folders.paths.clone() };
    let server = DiskServer::start(&folders.boot_disk(), &paths.nbd(0)).await;
    let mut spec = folders.spec(&machine);
    spec.disks[0].nbd_socket = paths.nbd(0);
    (spec.paths, spec.user) = (paths.clone(), QemuUser::Own(user));
    (Ending(Guest::start(qemu, &tcg(), &spec).await.unwrap()), paths, server)
}

#[tokio::test]
async fn the_user_of_one_guests_qemu_reaches_nothing_of_another_guest() {
    let (first, second) = (Folders::new(), Folders::new());
    // More open than on a host, where only root can enter the folder of all VMs.
    let vms = tempfile::tempdir().unwrap();
    fs::set_permissions(vms.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let (one, one_paths, _one_disk) = start(&first, vms.path(), "one", ONE).await;
    let (two, two_paths, _two_disk) = start(&second, vms.path(), "two", TWO).await;
    let own_folder = one_paths.qemu_dir();
    for process in [one.pid(), two.pid()] {
        assert!(fs::metadata(format!("/proc/{process}")).unwrap().uid() >= ONE);
    }
    let nbd = |socket: &str| format!("qemu-img info 'nbd+unix:///?socket={socket}'");
    let socket = |name: &str| format!("test -S {name}");
    let attempts = |process: u32, run: &str| {
        [
            ("signal", format!("kill -0 {process}")),
            ("trace", format!(": < /proc/{process}/mem")),
            ("read its files", format!("ls /proc/{process}/fd/")),
            ("connect to its disk", nbd(&format!("{run}/nbd-0.sock"))),
            ("reach its control socket", socket(&format!("{run}/qemu/qmp.sock"))),
            ("write to its folder", format!("touch {run}/qemu/new")),
        ]
    };
    for (what, command) in attempts(one.pid(), "..") {
        assert!(succeeds(ONE, &own_folder, &command), "it can {what} of its own VM: {command}");
    }
    for (what, command) in attempts(two.pid(), "../../two") {
        assert!(!succeeds(ONE, &own_folder, &command), "it can {what} of another VM: {command}");
    }
    let mode = fs::metadata(&two_paths.run_dir).unwrap();
    assert_eq!((mode.uid(), mode.gid(), mode.mode() & 0o777), (0, TWO, 0o710));
}

#[tokio::test]
async fn a_disk_is_served_to_a_qemu_of_the_user_from_before_an_upgrade_and_then_to_the_next_one() {
    let folders = Folders::new();
    let qemu = &qemus()[0];
    let machine = qemu.probe().await.unwrap().newest_machine().unwrap().to_owned();
    let disk = folders.boot_disk();
    let mut spec = folders.spec(&machine);
    let server = DiskServer::start(&disk, &folders.paths.nbd(0)).await;
    let old = Ending(Guest::start(qemu, &tcg(), &spec).await.unwrap());
    let group = || fs::metadata(folders.paths.nbd(0)).unwrap().gid();
    let shared = group();
    // A new Availability Manager serves the disk again, and knows the new user.
    server.kill();
    let _server = DiskServer::start(&disk, &folders.paths.nbd(0)).await;
    ev_vm::guest::allow_connect(&folders.paths.nbd(0), &QemuUser::Own(ONE)).unwrap();
    assert_eq!(group(), shared, "the running QEMU can connect again");
    old.kill().unwrap();
    old.exited().await;
    spec.user = QemuUser::Own(ONE);
    let _new = Ending(Guest::start(qemu, &tcg(), &spec).await.unwrap());
    assert_eq!(group(), ONE);
}

#[tokio::test]
async fn a_process_with_the_identity_and_namespaces_of_qemu_sees_no_network_and_no_file_of_the_host() {
    let (folders, vms) = (Folders::new(), tempfile::tempdir().unwrap());
    fs::set_permissions(vms.path(), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(vms.path().join("notes"), "for all users").unwrap();
    let (guest, paths, _disk) = start(&folders, vms.path(), "one", 70_012).await;
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let pid = guest.pid().to_string();
    let is_possible = |namespaces: &[&str], command: &str| {
        let identity = ["--target", &pid, "--wd", "--setuid", "70012", "--setgid", "70012"];
        let output = Command::new("nsenter").args(namespaces).args(identity).args(["bash", "-c", command]).output();
        output.unwrap().status.success()
    };
    let own_ipc = fs::read_link("/proc/self/ns/ipc").unwrap();
    for command in [
        format!(": </dev/tcp/127.0.0.1/{}", server.local_addr().unwrap().port()),
        format!("cat {}/notes", vms.path().display()),
        "cat /etc/passwd".to_owned(),
        "ls /sys/class || ls /var/lib".to_owned(),
        format!("cat /proc/{0}/cmdline || cat /proc/own/{0}/cmdline", std::process::id()),
        "cat /proc/cmdline".to_owned(),
        format!("[ $(readlink /proc/self/ns/ipc) = '{}' ]", own_ipc.display()),
        "cd /dev/shm && touch $$ && rm $$".to_owned(),
    ] {
        assert!(is_possible(&[], &command), "the user alone can do this: {command}");
        assert!(!is_possible(&["--mount", "--net", "--ipc"], &command), "{command}");
    }
    assert!(!is_possible(&["--mount"], "cat ../../../../../../etc/passwd"));
    assert!(is_possible(&["--mount", "--net", "--ipc"], "touch new") && paths.qemu_dir().join("new").exists());
}
