//! Targets that a new pool opens: old, slow, damaged or shared ones. And drives that take turns.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ev_api::backup::BackupTargetView;
use ev_api::schedule::ScheduleView;
use ev_api::user::UserInvited;
use ev_tests::{Api, Pool, Server, TestLab};
use serde_json::json;

use super::restores::{assert_content, import, refusal, stall, working_job};
use super::thief::with_token;
use super::{add_target, back_up, listed, text, wait_for_alert};
use crate::alerts::SECRET;
use crate::last_copies::replica;

fn open(pool: Pool<'_>, folder: &Path) {
    pool.ok("h1", &["backup-target-add", "nas", text(&folder.join("nas")), "--key-file", text(&folder.join("key"))]);
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort_by_key(|file| file.metadata().unwrap().modified().unwrap());
    files
}

/// A pool that is gone afterwards makes a backup for each name. The VM `a` has the content of seed 1, `b` of 2, and so on.
fn fill_target<const N: usize>(folder: &Path, vms: [&str; N]) -> [String; N] {
    let old = TestLab::up(1, 0);
    let pool = Pool::create(&old);
    add_target(pool, folder);
    vms.map(|name| {
        if pool.try_vm("h1", name).is_err() {
            import(&old, name, name.as_bytes()[0] - b'a' + 1);
        }
        back_up(pool, name).id
    })
}

/// Returns what the command has printed, with its notes.
fn said(lab: &TestLab, arguments: &[&str]) -> String {
    let output = lab.command("h1", "ev").unwrap().args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn the_backups_of_release_0_2_are_listed_and_restored_and_get_successors() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    let saved = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/cae0c16");
    assert!(Command::new("cp").arg("-r").arg(saved.join("target")).arg(folder.join("nas")).status().unwrap().success());
    fs::copy(saved.join("key"), folder.join("key")).unwrap();
    open(pool, &folder);
    assert_eq!(
        listed(pool).iter().map(|one| (&*one.vm, one.damaged.is_none())).collect::<Vec<_>>(),
        [("shop", true), ("till", true)]
    );
    pool.ok("h1", &["backup-restore-all", "nas", "--wait"]);
    for name in ["till", "shop"] {
        let (mut bytes, start, end) = (vec![0; 8 << 20], format!("{name} ").repeat(1000), format!("end of {name}"));
        bytes[..start.len()].copy_from_slice(start.as_bytes());
        bytes[6 << 20..][..end.len()].copy_from_slice(end.as_bytes());
        assert!(fs::read(replica(&lab, "h1", &pool.vm("h1", name))).unwrap() == bytes, "{name} has other bytes");
    }
    assert_eq!(pool.vm("h1", "till").labels, ["office"]);
    // QEMU starts only if the TPM has loaded its state.
    pool.ok("h1", &["vm-start", "shop", "--wait"]);
    let old = listed(pool).pop().unwrap().id;
    back_up(pool, "till");
    pool.ok("h1", &["backup-delete", &old, "--yes", "--wait"]);
    pool.ok("h1", &["backup-verify", "nas", "--wait"]);
}

#[test]
fn a_new_pool_says_that_its_list_is_unknown_and_then_names_the_backup_with_a_bad_file() {
    let folder = tempfile::tempdir_in("/var/tmp").unwrap();
    let [a, b, newest] = fill_target(folder.path(), ["a", "b", "b"]);
    let snapshots = folder.path().join("nas/snapshots");
    // The drive was pulled just after the last seal.
    fs::write(files(&snapshots).pop().unwrap(), "").unwrap();

    let lab = TestLab::up(1, 0);
    let (pool, end_stall) = (Pool::create(&lab), stall(&snapshots));
    std::thread::scope(|scope| {
        let key = folder.path().join("key");
        let adding = scope.spawn(move || {
            pool.ev("h1", &["backup-target-add", "nas", text(&key.with_file_name("nas")), "--key-file", text(&key)])
        });
        let job = working_job(pool);
        assert!(said(&lab, &["backup-list"]).contains("The backups in nas are unknown"));
        refusal(pool, &["backup-restore-all", "nas"], "are unknown");
        pool.ok("h1", &["job-cancel", &job, "--wait"]);
        assert!(adding.join().unwrap().unwrap_err().message.contains("it was cancelled"));
    });
    wait_for_alert(pool, "backups-unchecked", true);
    end_stall();
    refusal(pool, &["backup-verify", "nas", "--percent", "0", "--wait"], "ev backup-list");
    let damaged: Vec<_> = listed(pool).into_iter().map(|one| (one.id, one.damaged.is_some())).collect();
    assert_eq!(damaged, [(a, false), (b, false), (newest.clone(), true)]);
    assert!(said(&lab, &["backup-restore-all", "nas", "--wait"]).contains("of b is not the newest"));
    pool.ok("h1", &["backup-restore", &newest, "--name", "newest", "--wait"]);
    for (name, seed) in [("a", 1), ("b", 2), ("newest", 2)] {
        assert_content(&replica(&lab, "h1", &pool.vm("h1", name)), seed);
    }
    assert_eq!(back_up(pool, "a").damaged, None);
}

#[test]
fn the_restore_of_all_vms_fails_while_one_of_them_has_no_good_backup() {
    let folder = tempfile::tempdir_in("/var/tmp").unwrap();
    let [_, deleted, unsealed] = fill_target(folder.path(), ["a", "c", "b"]);
    fs::remove_file(files(&folder.path().join("nas/snapshots")).pop().unwrap()).unwrap();

    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    open(pool, folder.path());
    let token = pool.ok("h1", &["token-create", "--name", "script"]);
    with_token(pool, token.trim(), &format!("backup-delete {deleted} --force --yes")).unwrap();
    refusal(pool, &["backup-restore-all", "nas", "--wait"], "no backup is good: b");
    pool.ok("h1", &["backup-restore", &unsealed, "--wait"]);
    assert!(said(&lab, &["backup-restore-all", "nas", "--wait"]).contains("c is left out, and has deleted backups"));
    for (name, seed) in [("a", 1), ("b", 2)] {
        assert_content(&replica(&lab, "h1", &pool.vm("h1", name)), seed);
    }
}

#[test]
fn the_backup_of_a_rehearsal_is_not_restored_without_a_word() {
    let folder = tempfile::tempdir_in("/var/tmp").unwrap();
    let real = TestLab::up(1, 0);
    add_target(Pool::create(&real), folder.path());
    import(&real, "a", 1);
    let wanted = back_up(Pool::of(&real), "a");
    drop(real);
    let rehearsal = TestLab::up(1, 0);
    let pool = Pool::create(&rehearsal);
    open(pool, folder.path());
    pool.ok("h1", &["backup-restore-all", "nas", "--wait"]);
    fs::write(replica(&rehearsal, "h1", &pool.vm("h1", "a")), super::restores::content(2)).unwrap();
    back_up(pool, "a");
    drop(rehearsal);
    for (choice, seed) in [(None, 2), (wanted.pool.as_deref(), 1)] {
        let lab = TestLab::up(1, 0);
        let pool = Pool::create(&lab);
        open(pool, folder.path());
        let choice = choice.map_or(Vec::new(), |pool| vec!["--from-pool", pool]);
        let words = said(&lab, &[&["backup-restore-all", "nas", "--wait"], &choice[..]].concat());
        assert_eq!(words.contains("several pools have made backups of a"), choice.is_empty(), "{words}");
        assert_content(&replica(&lab, "h1", &pool.vm("h1", "a")), seed);
    }
}

#[test]
fn drives_take_turns_in_one_folder_and_the_absent_one_is_away() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    import(&lab, "a", 1);
    let place = folder.join("usb");
    let exchange = |out: &str, into: &str| {
        fs::rename(&place, folder.join(out)).and_then(|()| fs::rename(folder.join(into), &place)).unwrap();
    };
    let away = || -> Vec<String> {
        let targets: Vec<BackupTargetView> = pool.json("h1", &["backup-target-list"]);
        targets.into_iter().filter(|target| target.is_away).map(|target| target.name).collect()
    };
    pool.ok("h1", &["backup-target-add", "odd", text(&place)]);
    let first = back_up(pool, "a");
    fs::create_dir(folder.join("even")).unwrap();
    exchange("odd", "even");
    pool.ok("h1", &["backup-target-add", "even", text(&place)]);
    pool.ok("h1", &["vm-backup", "a", "--to", "odd", "--wait"]);
    assert_eq!((listed(pool).pop().unwrap().target, away()), ("even".to_owned(), vec!["odd".to_owned()]));
    refusal(pool, &["backup-verify", "odd", "--wait"], "the drive of odd is away");
    refusal(pool, &["backup-delete", &first.id, "--force", "--yes", "--wait"], "the drive of odd is away");
    refusal(pool, &["backup-restore", &first.id, "--name", "copy", "--wait"], "the drive of odd is away");
    exchange("even", "odd");
    assert_eq!((back_up(pool, "a").target, away()), ("odd".to_owned(), vec!["even".to_owned()]));
    assert!(listed(pool).len() == 3 && listed(pool).iter().all(|backup| backup.damaged.is_none()));
    let alerts = pool.ok("h1", &["alert-list", "--output", "json"]);
    assert!(!alerts.contains("backups-"), "{alerts}");
}

#[test]
fn a_new_pool_gets_the_users_receivers_schedules_and_networks_of_the_lost_one() {
    const PASSWORD: &str = "seven gulls row past the mill";
    let folder = tempfile::tempdir_in("/var/tmp").unwrap();
    let old = TestLab::up(1, 1);
    let pool = Pool::of_hosts(&old);
    add_target(pool, folder.path());
    pool.ok("h1", &["network-add", "plant", "--mtu", "1400"]);
    pool.ok("h1", &["pool-set", "--keep-deleted", "3d"]);
    pool.ok("h1", &["vm-create", "a", "--memory", "64", "--disk", "8M", "--nic", "plant"]);
    pool.ok("h1", &["schedule-add", "nightly", "backup", "--vm", "a", "--to", "nas", "--every", "month"]);
    let invited: UserInvited = pool.json("h1", &["user-add", "anna", "--role", "operator"]);
    let accept = json!({ "secret": invited.link.unwrap().rsplit_once('/').unwrap().1, "password": PASSWORD });
    assert!(Api::of(&old, "h1").unwrap().ask("POST", "/v1/invitations", &accept.to_string()).unwrap());
    let (secret, url) = (folder.path().join("secret"), format!("http://{}/hook", Server::at(&old, 8080)));
    fs::write(&secret, SECRET).unwrap();
    pool.ok("h1", &["notify-add", "webhook", &url, "--secret-file", text(&secret)]);
    back_up(pool, "a");
    let shown = |pool: Pool<'_>| {
        let schedules: Vec<ScheduleView> = pool.json("h1", &["schedule-list"]);
        (
            schedules.into_iter().map(|one| (one.what, one.when, one.keeps)).collect::<Vec<_>>(),
            pool.ok("h1", &["pool-set"]),
        )
    };
    let before = shown(pool);
    drop(old);

    let lab = TestLab::up(1, 1);
    let pool = Pool::of_hosts(&lab);
    let server = Server::start(&lab, "hook_server.py", "http", 8080, &[SECRET, "0"]);
    open(pool, folder.path());
    refusal(pool, &["backup-restore-settings", "nas"], "the user anna (operator)");
    assert!(!pool.ok("h1", &["user-list"]).contains("anna"), "the plan has changed the pool");
    assert!(!pool.ok("h1", &["backup-restore-settings", "nas", "--only", "Networks", "--yes"]).contains("anna"));
    pool.ok("h1", &["backup-restore-settings", "nas", "--yes"]);
    assert!(pool.ok("h1", &["backup-restore-settings", "nas"]).contains("nothing to restore"));
    pool.ok("h1", &["backup-restore-all", "nas", "--wait"]);
    assert_eq!(shown(pool), before);
    let signs_in = |password| {
        let body = json!({ "user": "anna", "password": password }).to_string();
        Api::of(&lab, "h1").unwrap().ask("POST", "/v1/sign-in", &body).unwrap()
    };
    assert!(signs_in(PASSWORD) && !signs_in("another one"));
    pool.ok("h1", &["notify-test"]);
    // The server checks the signature of each message.
    assert!(server.messages().concat().contains("evenkeel.test"), "{:?}", server.messages());
}
