//! A long series of backups, during which hosts die.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

use ev_tests::{Pool, Protected, TestLab, TinyImage, eventually};

use super::{LIMIT, add_target, back_up, begin_on, listed};
use crate::last_copies::replica;

const DISK_MIB: u64 = 32;

fn hash_of_disk(lab: &TestLab, vm: &str) -> u64 {
    let vm = Pool::of(lab).vm("h1", vm);
    let bytes = ["h1", "h2"].iter().find_map(|host| std::fs::read(replica(lab, host, &vm)).ok()).expect("a replica");
    let mut hasher = DefaultHasher::new();
    hasher.write(&bytes);
    hasher.finish()
}

/// Kills the active host, or else the standby host, while one of them works on a backup.
fn back_up_while_a_host_dies(protected: Protected<'_>, kills_active: bool, after_ms: u64) {
    let active = protected.in_sync("h1").active.expect("it runs");
    let standby = protected.other_than(&active);
    let job = begin_on(protected.pool, &[&standby, &active]);
    let (victim, other) = if kills_active { (active, standby) } else { (standby, active) };
    std::thread::sleep(std::time::Duration::from_millis(after_ms));
    protected.lab.kill(&victim).expect("dies");
    eventually("the backup", LIMIT, || protected.pool.ev(&other, &["job-show", &job, "--wait"]));
    protected.pool.wait_vm(&other, "tiny", "the takeover", LIMIT, |vm| vm.active.as_ref() == Some(&other));
    protected.boot_id();
    protected.lab.start(&victim).expect("starts");
    protected.in_sync(&other);
    protected.in_sync(&victim);
}

#[test]
fn each_of_100_backups_restores_byte_for_byte_although_hosts_die() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let arguments = TinyImage::find().create_arguments("tiny", &format!("{DISK_MIB}M"), TinyImage::ADDRESS);
    let (protected, load) = Protected::created(&lab, pool, &arguments);
    load.stop();
    add_target(pool, &lab.outside("backups"));
    let (mut random, mut hashes) = (fastrand::Rng::with_seed(36), BTreeMap::new());
    for round in 0..100 {
        for _ in 0..2 {
            protected.fill(random.u64(..DISK_MIB), 1, random.u64(..1 << 32));
        }
        let hash = hash_of_disk(&lab, "tiny");
        if round % 8 == 3 {
            back_up_while_a_host_dies(protected, round % 16 == 3, random.u64(..2_000));
        } else {
            back_up(pool, "tiny");
        }
        hashes.insert(listed(pool).pop().expect("it is listed").taken, hash);
        assert_eq!(hashes.len(), round + 1, "each round adds a backup");
        println!("backup {round} is made");
    }
    pool.ok("h1", &["vm-force-off", "tiny", "--wait"]);
    // This also lists the backups that a host has finished just before its death.
    pool.ok("h1", &["backup-verify", "nas", "--wait"]);
    let backups = listed(pool);
    assert!(backups.len() >= hashes.len());
    for backup in backups {
        let name = format!("copy-{:.8}", backup.id);
        pool.ok("h1", &["backup-restore", &backup.id, "--name", &name, "--wait"]);
        let (_, hash) = hashes.range(backup.taken..).next().expect("its round");
        assert_eq!(hash_of_disk(&lab, &name), *hash, "{backup:?}");
        pool.ok("h1", &["vm-delete", &name, "--yes"]);
        println!("{name} is whole");
    }
}
