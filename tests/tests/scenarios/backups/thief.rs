//! A thief has an administrator's token, and tries each way to make a VM's data unrecoverable.

use std::io::Write;
use std::path::Path;

use ev_api::event::EventView;
use ev_tests::{Pool, Server, TestLab, eventually};
use serde_json::Value;

use super::{LIMIT, add_target, listed, text, wait_for_alert};
use crate::last_copies::replica;

const WEBHOOK_SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

pub(super) fn root(pool: Pool<'_>, line: &str) -> String {
    pool.ok("h1", &line.split(' ').collect::<Vec<_>>())
}

pub(super) fn rows(pool: Pool<'_>, line: &str) -> Vec<Value> {
    pool.json("h1", &line.split(' ').collect::<Vec<_>>())
}

/// Runs `ev` through the network, with a token.
pub fn with_token(pool: Pool<'_>, token: &str, line: &str) -> Result<String, String> {
    let arguments: Vec<&str> = ["--pool", "10.10.0.11"].into_iter().chain(line.split(' ')).collect();
    pool.ev_with("h1", token, &arguments).map_err(|failure| failure.to_string())
}

/// Overwrites the beginning of the disk of `shop`, which is off, and returns the whole disk.
fn write_disk(lab: &TestLab, bytes: &[u8]) -> Vec<u8> {
    let path = replica(lab, "h1", &Pool::of(lab).vm("h1", "shop"));
    let mut disk = std::fs::File::options().write(true).open(&path).expect("the replica");
    disk.write_all(bytes).and_then(|()| disk.sync_all()).expect("it is written");
    std::fs::read(path).expect("the replica")
}

pub(super) fn wait_for_rest(pool: Pool<'_>) {
    eventually("the jobs to end", LIMIT, || {
        let jobs = root(pool, "job-list --output json");
        if jobs.contains("under-way") { Err(jobs) } else { Ok(()) }
    });
}

/// Waits until the only schedule has made a further backup.
pub(super) fn wait_for_run(pool: Pool<'_>) {
    let newest = || listed(pool).pop().map(|backup| backup.id);
    let before = newest();
    eventually("a run of the schedule", LIMIT, || if newest() == before { Err("none yet") } else { Ok(()) });
}

fn copy_folder(from: &Path, to: &Path) {
    assert!(std::process::Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs").success());
}

/// Moves the target `nas` to a copy, removes it, destroys the copy, and adds another repository under the same name.
fn take_the_target_away(pool: Pool<'_>, token: &str, folder: &Path) {
    let thief = |line: &str| with_token(pool, token, line).unwrap_or_else(|failure| panic!("{failure}"));
    let (nas, copy, own) = (folder.join("nas"), folder.join("copy"), folder.join("own"));
    copy_folder(&nas, &copy);
    thief(&format!("backup-target-set nas --location {}", text(&copy)));
    for line in ["backup-key-replace nas", "backup-target-confirm nas", "backup-target-undo nas"] {
        assert!(with_token(pool, token, line).is_err_and(|why| why.contains("a token is not enough")), "{line}");
    }
    thief("backup-target-remove nas --yes");
    std::fs::remove_dir_all(&copy).expect("it is there");
    with_token(pool, token, "backup-target-remove nas~1 --yes").expect_err("only a person drops the key");
    thief(&format!("backup-target-add nas {}", text(&own)));
    thief("schedule-set nightly --every 5s");
    for words in ["is now the name of another repository", "backup-target-removed", text(&own)] {
        wait_for_alert(pool, words, true);
    }
    assert!(root(pool, "audit-list --output json").contains(&format!("nas at {}", text(&own))));
    assert_eq!(std::fs::read_dir(own.join("snapshots")).expect("a repository").count(), 0);
    thief("vm-backup shop --wait");
    let settings = pool.ev("h1", &["backup-restore-settings", "nas", "--yes"]).expect_err("the thief got no secrets");
    assert!(settings.message.contains("has no settings"), "{settings}");
}

#[test]
fn root_gets_a_vm_back_after_a_token_has_tried_each_way_to_destroy_it() {
    let lab = TestLab::up(2, 1);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    root(pool, "vm-create shop --disk 4M --host h1");
    let mut random = fastrand::Rng::with_seed(50);
    let data = write_disk(&lab, &std::iter::repeat_with(|| random.u8(..)).take(1 << 20).collect::<Vec<_>>());
    // Nobody confirms the key, so the pool has the only copy that the test uses.
    add_target(pool, &folder);
    root(pool, "schedule-add nightly backup --vm shop --to nas --every 5s --keep-last 9");
    wait_for_run(pool);
    root(pool, "schedule-set nightly --every month");
    wait_for_rest(pool);
    let good = listed(pool).pop().expect("a backup").id;
    let hook = Server::start(&lab, "hook_server.py", "http", 8080, &[WEBHOOK_SECRET, "0"]);
    let secret = folder.join("secret");
    std::fs::write(&secret, WEBHOOK_SECRET).expect("it is written");
    root(
        pool,
        &format!(
            "notify-add webhook http://{}/hook --name ops --secret-file {}",
            Server::at(&lab, 8080),
            text(&secret)
        ),
    );
    let token = root(pool, "token-create --name stolen");
    let thief = |line: &str| with_token(pool, &token, line).unwrap_or_else(|failure| panic!("{failure}"));

    thief("notify-remove ops");
    eventually("the last message", LIMIT, || {
        let messages = hook.messages().concat();
        if messages.contains("receiver-cut-off") { Ok(()) } else { Err(messages) }
    });
    write_disk(&lab, &vec![0xee; 1 << 20]);
    thief("schedule-set nightly --every 5s --keep-last 1");
    eventually("the good backup to expire", LIMIT, || {
        if listed(pool).iter().any(|backup| backup.id == good) { Err("it is listed") } else { Ok(()) }
    });
    thief("schedule-set nightly --every month");
    wait_for_rest(pool);
    for backup in listed(pool) {
        thief(&format!("backup-delete {} --force --yes --wait", backup.id));
    }
    assert_eq!(listed(pool), []);
    wait_for_alert(pool, "last-backups-deleted", true);
    let again = with_token(pool, &token, &format!("backup-delete {good} --force --yes"));
    assert!(again.as_ref().is_err_and(|why| why.contains("no backup has the id")), "{again:?}");

    take_the_target_away(pool, &token, &folder);
    thief("vm-delete shop --yes");
    thief("vm-purge shop --yes");

    let events: Vec<EventView> = pool.json("h1", &["event-list"]);
    let warnings: Vec<_> = events.iter().filter(|event| event.severity == ev_api::event::Severity::Warning).collect();
    for words in [
        "may keep less history",
        "was deleted without",
        text(&folder.join("copy")),
        "was removed. This",
        "a token has removed",
    ] {
        assert!(warnings.iter().any(|event| event.message.contains(words)), "{words}: {warnings:#?}");
    }
    root(pool, "backup-target-remove nas --yes");
    root(pool, "backup-target-undo nas~1 --wait");
    root(pool, &format!("backup-restore {good} --wait"));
    assert!(std::fs::read(replica_of(&lab, "shop")).expect("the replica") == data, "the disk differs");
}

fn replica_of(lab: &TestLab, vm: &str) -> std::path::PathBuf {
    let vm = Pool::of(lab).vm("h1", vm);
    ["h1", "h2"].iter().map(|host| replica(lab, host, &vm)).find(|path| path.exists()).expect("a replica")
}

#[test]
fn a_backup_that_a_token_has_deleted_is_restored_undeleted_or_removed_by_root() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    root(pool, "vm-create shop --disk 4M");
    add_target(pool, &folder);
    let [first, second] = [(); 2].map(|()| super::back_up(pool, "shop").id);
    let files = || std::fs::read_dir(folder.join("nas/snapshots")).expect("a repository").count();
    let (token, all) = (root(pool, "token-create"), files());
    for id in [&first, &second] {
        with_token(pool, &token, &format!("backup-delete {id} --force --yes --wait")).expect("it is not refused");
    }
    assert_eq!((listed(pool).len(), files()), (0, all));
    assert_eq!(pool.vm("h1", "shop").last_backup, None);
    assert_eq!(root(pool, "backup-list --deleted").matches("for 7 days").count(), 2);
    root(pool, &format!("backup-restore {first} --name copy --wait"));
    root(pool, &format!("backup-undelete {second}"));
    root(pool, &format!("backup-delete {first} --yes --wait"));
    assert_eq!((listed(pool).len(), rows(pool, "backup-list --deleted").len(), files()), (1, 0, all / 2));

    pool.ok("h1", &["backup-target-add", "far", text(&folder.join("far"))]);
    let operator = root(pool, "token-create --role operator --vm shop");
    let refusal = with_token(pool, &operator, "vm-backup shop").expect_err("there are two targets");
    assert!(refusal.contains("nas") && !refusal.contains("far"), "{refusal}");
}

#[test]
fn a_person_reverses_the_changes_of_a_token_in_the_console() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    root(pool, "vm-create shop --disk 4M");
    root(pool, &format!("backup-target-add far {}/far --allow-local", text(&folder)));
    let token = root(pool, "token-create");
    let thief = |line: &str| with_token(pool, &token, line).unwrap_or_else(|failure| panic!("{failure}"));
    thief("backup-target-remove far --yes");
    thief(&format!("backup-target-add nas {}/nas", text(&folder)));
    thief(&format!("backup-delete {} --force --yes", super::back_up(pool, "shop").id));
    ev_tests::use_console(&lab, "h1", pool, "anna", "thief.js", "");
    let targets = rows(pool, "backup-target-list");
    assert!(targets.len() == 2 && targets.iter().all(|target| target["is_unconfirmed"] == false), "{targets:?}");
    assert_eq!(listed(pool).len(), 1);
}
