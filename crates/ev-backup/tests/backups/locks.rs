//! Locks the target as other hosts do, and takes a running backup's lock away.

use std::fs;

use ev_backup::order::{Answer, Cause, Step, Work};

use crate::place::{MIB, Place, craft, shell, wait_until, with_place};

/// Returns the name of the lock's file.
fn lock(is_exclusive: bool, host: &str) -> String {
    let time = shell("date --iso-8601=seconds");
    // No process has this number here.
    let lock = serde_json::json!({
        "time": time, "exclusive": is_exclusive, "hostname": host, "username": "anna", "pid": 4_194_305,
    });
    fs::write("lock", lock.to_string()).unwrap();
    shell(&format!("{} locks <lock", craft("repository")))
}

fn count(folder: &str) -> usize {
    shell(&format!("find repository/{folder} -type f ! -name '*tmp*'")).lines().count()
}

fn without_base(place: &Place) -> Work {
    let mut work = place.next_backup();
    let Work::Store { base, .. } = &mut work else { panic!() };
    *base = None;
    work
}

#[test]
fn the_lock_of_another_host_with_the_same_name_is_kept() {
    with_place(|mut place| {
        place.begin();
        let id = lock(false, &shell("uname -n"));
        place.store().unwrap();
        let refusal = place.forget(0, 1).unwrap_err();
        assert!(refusal.cause == Cause::Busy && refusal.text.contains("4194305 of user anna"), "{refusal:?}");
        assert_eq!(shell("ls repository/locks"), id);
    });
}

#[test]
fn the_lock_of_a_program_that_was_killed_on_this_host_is_removed_at_once() {
    with_place(|mut place| {
        place.begin();
        place.store().unwrap();
        place.write(0, 32 * MIB);
        let running = place.start(place.next_backup());
        wait_until(|| count("locks") > 0);
        drop(running);
        let mut other = place.clone();
        other.cache.set_file_name("cache of another host");
        assert_eq!(other.forget(0, 1).unwrap_err().cause, Cause::Busy);
        place.forget(0, 1).unwrap();
        assert_eq!(count("locks"), 0);
    });
}

#[test]
fn a_backup_that_waits_for_a_lock_says_whose_it_is() {
    with_place(|place| {
        place.create();
        let id = lock(true, &format!("lap\u{1b}\n\u{202e}top{}", "-".repeat(1000)));
        let mut holders = Vec::new();
        let outcome = place.start(place.next_backup()).follow(|_, step| {
            if let Step::Locked { holder } = step {
                holders.push(holder);
                shell(&format!("rm -f repository/locks/{id}"));
            }
        });
        outcome.unwrap();
        assert_eq!(holders, [format!("process 4194305 of user anna on laptop{}", "-".repeat(58))]);
    });
}

#[test]
fn an_unreadable_lock_delays_backups_only_until_it_is_stale() {
    with_place(|mut place| {
        place.begin();
        let id = "ab".repeat(32);
        for make in ["head -c 200 /dev/zero >", "mkdir "] {
            shell(&format!("rm -f repository/locks/* cache/*/locks.json; {make}repository/locks/{id}"));
            // restic 0.14 ignores a lock that it can't decode.
            let outcome = place.start(place.next_backup()).follow(|_, step| {
                if let Step::Locked { holder } = step {
                    assert_eq!(holder, format!("the unreadable file locks/{id}"));
                    fs::write(shell("ls cache/*/locks.json"), format!("{{\"{id}\": -1800}}")).unwrap();
                }
            });
            outcome.unwrap();
        }
        assert_eq!(shell("ls repository/locks"), "");
    });
}

#[test]
fn a_backup_is_whole_although_its_lock_is_removed_and_its_data_is_pruned() {
    with_place(|mut place| {
        place.begin();
        // restic 0.14 tries for about a minute to remove a lock that is gone. evd waits for five minutes.
        place.stall_s *= 5;
        place.write(0, 128 * MIB);
        // First the prune takes packs that the backup has just sent. Then it takes old packs that the backup relies on.
        for sends_data in [true, false] {
            let (packs, snapshots) = (count("data"), count("snapshots"));
            let running = place.start(without_base(&place));
            let mut program = Some(running.0.id());
            let outcome = running.follow(|done_bytes, _| {
                let Some(program) = program.take_if(|_| done_bytes > 0) else { return };
                wait_until(|| !sends_data || count("data") > packs);
                shell(&format!("kill -STOP {program}"));
                assert_eq!(count("snapshots"), snapshots, "the backup was too quick for this test");
                shell(&format!("restic unlock --remove-all; restic prune; kill -CONT {program}"));
            });
            assert!(program.is_none(), "the backup reported no progress, so nothing was pruned");
            let Ok(Answer::Stored { id, .. }) = outcome else { panic!() };
            place.restore_as(&id, 1).unwrap();
            shell(&format!("restic forget {id}"));
        }
    });
}
