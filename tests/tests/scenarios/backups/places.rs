//! Targets that are append-only, local, nearly full or added again, and secrets that a removed host knew.

use std::path::Path;
use std::process::Command;

use ev_lab::DiskKind;
use ev_tests::{Pool, TestLab, eventually};

use super::restores::refusal;
use super::thief::{root, rows, wait_for_rest, wait_for_run};
use super::{LIMIT, add_target, back_up, listed, text, wait_for_alert};

fn restic(repository: &Path, key: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new("restic");
    command.args(["--no-cache", "--quiet", "--repo", text(repository)]).args(arguments).env("RESTIC_PASSWORD", key);
    command.output().expect("restic runs").status.success()
}

#[test]
fn the_server_of_an_append_only_target_removes_expired_backups_without_an_alert() {
    let lab = TestLab::up(1, 0);
    let (pool, nas) = (Pool::create(&lab), lab.outside("nas"));
    root(pool, "vm-create shop --disk 4M");
    let key = root(pool, &format!("backup-target-add nas {} --append-only", text(&nas)));
    root(pool, "schedule-add often backup --vm shop --to nas --every 5s --keep-last 1");
    let deleted = || rows(pool, "backup-list --deleted").len();
    eventually("a backup to expire", LIMIT, || if deleted() > 0 { Ok(()) } else { Err("none has") });
    root(pool, "schedule-set often --every month");
    wait_for_rest(pool);
    eventually("the last expiry", LIMIT, || if listed(pool).len() == 1 { Ok(()) } else { Err("two are listed") });
    let files = std::fs::read_dir(nas.join("snapshots")).expect("a repository").count();
    assert_eq!(files, 2 * (deleted() + 1), "each backup still has its disks and its seal");

    assert!(restic(&nas, &key, &["forget", "--group-by", "", "--keep-last", "2"]));
    root(pool, "backup-verify nas --percent 0 --wait");
    assert_eq!((listed(pool).len(), deleted()), (1, 0));
    let alerts = root(pool, "alert-list --output json");
    assert!(!alerts.contains("backups-damaged") && !alerts.contains("backups-not-deleted"), "{alerts}");
}

#[test]
fn old_backups_expire_after_their_target_was_removed_and_added_again() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    root(pool, "vm-create shop --disk 4M");
    add_target(pool, &folder);
    root(pool, "schedule-add often backup --vm shop --to nas --every 20s --keep-last 1");
    wait_for_run(pool);
    wait_for_rest(pool);
    let old = listed(pool).remove(0).id;
    root(pool, "backup-target-remove nas --yes");
    root(pool, &format!("backup-target-add nas {0}/nas --key-file {0}/key", text(&folder)));
    eventually("the old backup to expire", LIMIT, || {
        let backups = listed(pool);
        if backups.is_empty() || backups.iter().any(|backup| backup.id == old) {
            Err(format!("{backups:?}"))
        } else {
            Ok(())
        }
    });
    root(pool, "vm-delete shop --yes");
    wait_for_alert(pool, "no VM belongs to it", true);
}

#[test]
fn a_folder_needs_a_confirmation_on_a_hosts_drive_and_shows_its_room_and_its_last_failure() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    root(pool, "vm-create shop --disk 4M");
    let add = |name: &str, folder: &Path, flag| pool.ev("h1", &["backup-target-add", name, text(folder), flag]);
    let local = lab.outside("local").join("nas");
    let refusal = add("local", &local, "--allow-local=false").expect_err("it is on the system disk");
    assert!(refusal.message.contains("the system disk of") && !local.exists(), "{refusal}");
    root(pool, &format!("backup-target-add local {}", text(&local)));
    wait_for_alert(pool, "backup-target-local", true);
    root(pool, "backup-target-confirm local");
    wait_for_alert(pool, "backup-target-local", false);

    let nas = lab.further("h2", "nas");
    add("nas", &nas, "--allow-local=false").expect("it has a drive of its own");
    let target = || rows(pool, "backup-target-list").pop().expect("it is listed");
    assert!(target()["free_bytes"].as_u64() > Some(64 << 20), "{}", target());
    lab.fill_disk("h2", DiskKind::Further, 32 << 20).expect("fills");
    root(pool, "vm-backup shop --to nas --wait");
    wait_for_alert(pool, "the backup target nas has less than", true);
    lab.unfill_disk("h2", DiskKind::Further).expect("empties");
    assert_eq!(root(pool, "backup-target-list").matches("not yet").count(), 2, "no target was checked");
    root(pool, "backup-verify nas --percent 0 --wait");
    assert_eq!(root(pool, "backup-target-list").matches("not yet").count(), 1);
    wait_for_alert(pool, "the backup target nas has less than", false);

    let away = lab.further("h2", "away");
    std::fs::rename(&nas, &away).expect("it is there");
    pool.ev("h1", &["vm-backup", "shop", "--to", "nas", "--wait"]).expect_err("the target is away");
    assert!(root(pool, "backup-target-list").contains("shop: cannot back up to nas"));
    std::fs::rename(&away, &nas).expect("it is there");
    root(pool, "vm-backup shop --to nas --wait");
    assert!(target()["last_failure"].is_null(), "{}", target());
}

#[test]
fn a_folder_that_only_one_host_has_is_refused_and_left_empty() {
    let lab = TestLab::up(2, 1);
    let (pool, mount, other) = (Pool::create(&lab), lab.outside("mount"), lab.outside("other"));
    // Each daemon has a mount namespace of its own. Whichever host is the pool master, the other one does not see its folder.
    let daemon =
        lab.processes("h2").expect("it is on").into_iter().find(|process| process.program == "evd").expect("evd runs");
    let mut nsenter = Command::new("nsenter");
    nsenter.args(["--mount", "--target", &daemon.pid.to_string(), "mount", "--bind"]).args([&other, &mount]);
    assert!(nsenter.status().expect("nsenter is installed").success());
    let refusal =
        pool.ev("h1", &["backup-target-add", "nas", text(&mount.join("nas"))]).expect_err("h2 has another folder");
    assert!(refusal.message.contains("no repository") && !refusal.message.contains("Remove"), "{refusal}");
    assert_eq!([mount, other].map(|folder| std::fs::read_dir(folder).expect("it is there").count()), [0, 0]);
}

#[test]
fn after_a_hosts_removal_the_recovery_key_has_an_alert_until_it_is_replaced() {
    let lab = TestLab::up(2, 1);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    root(pool, "vm-create shop --disk 4M --host h1");
    let nas = folder.join("nas");
    let old = root(pool, &format!("backup-target-add nas {}", text(&nas)));
    let first = back_up(pool, "shop");
    lab.kill("h2").expect("dies");
    eventually("the removal", LIMIT, || pool.ev("h1", &["host-remove", "h2", "--force"]));
    wait_for_alert(pool, "knows the recovery key of the backup target nas", true);

    let key = folder.join("key");
    std::fs::write(&key, &old).expect("it is written");
    root(pool, &format!("backup-target-set nas --key-file {}", text(&key)));
    let new = root(pool, "backup-key-replace nas");
    assert_eq!(root(pool, "backup-key-replace nas"), new, "a lost answer loses no key");
    wait_for_alert(pool, "backup-key-pending", true);
    wait_for_alert(pool, "secret-known", true);
    assert!(restic(&nas, &old, &["cat", "config"]), "the old key works until the new one is stored");
    std::fs::write(&key, &new).expect("it is written");
    root(pool, &format!("backup-key-confirm nas --key-file {}", text(&key)));
    assert_eq!([&old, &new].map(|key| restic(&nas, key, &["cat", "config"])), [false, true]);
    wait_for_alert(pool, "secret-known", false);
    root(pool, &format!("backup-restore {} --name copy --wait", first.id));
}

#[test]
fn an_sftp_folder_that_looks_like_a_port_is_used_only_if_it_has_the_repository() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    let servers = ev_testkit::build_folder().with_file_name("backup-servers").join("usr");
    // The server runs in the lab's host, with users of its own.
    let script = r#"mount -t tmpfs none /run; mkdir /run/sshd
        printf 'root:*:0:0::/run:/bin/sh\nsshd:*:99:99::/run:/bin/false\n' >users; mount --bind users /etc/passwd
        echo 'root:*:::::::' >shadow; mount --bind shadow /etc/shadow
        for key in host user; do ssh-keygen -qt ed25519 -N '' -f $key; done; echo "127.0.0.1 $(cat host.pub)" >trust
        LD_LIBRARY_PATH="$0/lib/x86_64-linux-gnu" "$0/sbin/sshd" -f /dev/null -h "$PWD/host" -oStrictModes=no \
            -oListenAddress=127.0.0.1 "-oAuthorizedKeysFile=$PWD/user.pub" "-oSubsystem=sftp internal-sftp -d $PWD""#;
    let mut server = lab.command("h1", "unshare").unwrap();
    assert!(
        server.args(["--mount", "sh", "-ec", script]).arg(servers).current_dir(&folder).status().unwrap().success()
    );
    let [key, user, trust] = ["key", "user", "trust"].map(|name| folder.join(name));
    std::fs::write(&key, "an old key").unwrap();
    let location = "sftp:root@127.0.0.1:23:/vms";
    let add = [
        "backup-target-add",
        "nas",
        location,
        "--key-file",
        text(&key),
        "--secret-file",
        text(&user),
        "--trust-file",
        text(&trust),
    ];
    refusal(pool, &add, "sftp://root@127.0.0.1:23//vms");
    refusal(pool, &add, "could not be opened");
    assert!(restic(&folder.join("23:/vms"), "an old key", &["init"]));
    pool.ok("h1", &add);
}
