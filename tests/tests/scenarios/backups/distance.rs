//! A new pool opens a large target over a slow link.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use ev_api::job::JobView;
use ev_tests::{Far, Pool, Server, TestLab};
use serde_json::{Value, json};

use super::restores::{assert_content, import};
use super::{back_up, listed, text};
use crate::last_copies::replica;

const BACKUPS: usize = 3000;
const PORT: u16 = 8000;
const CRAFT: &str =
    concat!("python3 '", env!("CARGO_MANIFEST_DIR"), "/../crates/ev-backup/tests/backups/craft.py' nas");

/// Runs in the folder that has the repository `nas` and its `key`.
fn shell(folder: &Path, line: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", line]).current_dir(folder).env("RESTIC_CACHE_DIR", "cache");
    let output = command.env("RESTIC_REPOSITORY", "nas").env("RESTIC_PASSWORD_FILE", "key").output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Adds older backups with the content of the only one. Each snapshot gets an index file, as on a server that never prunes.
fn add_older_backups(folder: &Path) {
    let write = |kind: &str, lines: Vec<Value>| {
        fs::write(folder.join("lines"), lines.iter().map(Value::to_string).collect::<Vec<_>>().join("\n")).unwrap();
        shell(folder, &format!("{CRAFT} {kind} <lines"))
    };
    let snapshots: Vec<Value> = serde_json::from_str(&shell(folder, "restic snapshots --json")).unwrap();
    let older = |kind: &str, value: Option<&str>, unix_ms: usize| {
        let mut snapshot = snapshots.iter().find(|one| one["tags"].to_string().contains(kind)).unwrap().clone();
        for tag in snapshot["tags"].as_array_mut().unwrap() {
            match (tag.as_str().unwrap().split('=').next().unwrap(), value) {
                ("unix-ms", _) => *tag = json!(format!("unix-ms={unix_ms}")),
                ("number", _) => *tag = json!("number=0"),
                (name, Some(value)) if name == kind => *tag = json!(format!("{kind}={value}")),
                _ => {}
            }
        }
        snapshot
    };
    let ids = write("snapshots", (1..BACKUPS).map(|at| older("evenkeel-disks", None, at)).collect());
    write("snapshots", ids.lines().zip(1..).map(|(id, at)| older("evenkeel-seals", Some(id), at)).collect());
    write("index", (0..2 * BACKUPS).map(|at| json!({"packs": [], "supersedes": [format!("{at:064x}")]})).collect());
}

/// The sum of the peaks of the programs that work with a target on a host, with `evd`.
fn memory_mib(lab: &TestLab, host: &str) -> u64 {
    let peak_kib = |pid: u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse::<u64>().ok())
    };
    let processes = lab.processes(host).unwrap();
    let working = processes.iter().filter(|one| ["evd", "ev-backup", "restic"].contains(&one.program.as_str()));
    working.filter_map(|one| peak_kib(one.pid)).sum::<u64>() / 1024
}

#[test]
fn a_new_pool_lists_3000_distant_backups_with_progress_and_restores_the_newest() {
    let folder = tempfile::tempdir_in("/var/tmp").unwrap();
    let [nas, key] = ["nas", "key"].map(|name| folder.path().join(name));
    shell(folder.path(), &format!("echo 0123456789abcdef0123456789abcdef >key; {CRAFT} repository $(cat key)"));
    let old = TestLab::up(1, 0);
    Pool::create(&old).ok("h1", &["backup-target-add", "nas", text(&nas), "--key-file", text(&key)]);
    import(&old, "a", 1);
    let newest = back_up(Pool::of(&old), "a").id;
    drop(old);
    add_older_backups(folder.path());
    // The usual key file costs time and memory in each call of restic.
    shell(folder.path(), "restic key passwd --new-password-file key");

    let lab = TestLab::up(2, 1);
    let (pool, _server) = (Pool::create(&lab), Server::restic(&lab, &nas, PORT));
    let _far = Far::at_port(&lab, Server::MACHINE, PORT, Duration::from_millis(50));
    let (location, start) = (format!("rest:http://{}/", Server::at(&lab, PORT)), Instant::now());
    let (mut peak_mib, mut progress) = (0, BTreeSet::new());
    let (listing, all) = std::thread::scope(|scope| {
        let work = scope.spawn(|| {
            pool.ok("h1", &["backup-target-add", "nas", &location, "--key-file", text(&key)]);
            let listing = start.elapsed();
            pool.ok("h1", &["backup-restore", &newest, "--host", "h1", "--wait"]);
            (listing, start.elapsed())
        });
        while !work.is_finished() {
            peak_mib = peak_mib.max(memory_mib(&lab, "h1")).max(memory_mib(&lab, "h2"));
            let messages = pool.json::<Vec<JobView>>("h1", &["job-list"]).into_iter().map(|job| job.message);
            progress.extend(messages.filter(|message| message.contains("of 6000 files")));
            std::thread::sleep(Duration::from_millis(500));
        }
        work.join().unwrap()
    });
    eprintln!("listed after {listing:.0?}, restored after {all:.0?}, in {peak_mib} MiB");
    let backups = listed(pool);
    assert!(backups.len() == BACKUPS && backups.iter().all(|one| one.damaged.is_none()), "{}", backups.len());
    assert_eq!(backups.last().unwrap().id, newest);
    assert_content(&replica(&lab, "h1", &pool.vm("h1", "a")), 1);
    assert!(progress.len() >= 3, "{progress:?}");
    assert!(peak_mib < 512 && all < Duration::from_secs(300));
}
