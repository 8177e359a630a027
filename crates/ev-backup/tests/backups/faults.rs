//! Kills the program, and damages, fills and locks a folder that is its target.

use std::fs;
use std::time::{Duration, Instant};

use ev_backup::order::{Answer, Cause, Step, Work};

use crate::place::{MIB, path, shell, wait_until, with_place};

const LARGEST_PACK: &str = "$(ls -S repository/data/*/* | head -1)";

pub fn change_a_pack() {
    change(LARGEST_PACK);
}

fn change(pack: &str) {
    shell(&format!("printf rotten | dd of={pack} bs=1 seek=1000000 conv=notrunc"));
}

/// Starts a backup that never ends, and returns its process when it has locked the repository.
fn start_on_other_host() -> String {
    let restic = shell(
        "mkfifo input; unshare --uts sh -c 'hostname other; exec restic backup --stdin' <>input >log 2>&1 & echo $!",
    );
    wait_until(|| shell("ls repository/locks").len() == 64);
    restic
}

#[test]
fn each_of_100_backups_restores_although_the_program_is_killed() {
    with_place(|mut place| {
        place.begin();
        let mut usual = Duration::ZERO;
        for round in 1..=100 {
            for _ in 0..3 {
                let (offset, bytes) = (place.below(33 * MIB), 1 + place.below(100_000));
                match place.below(6) {
                    0 => drop(shell(&format!("fallocate --punch-hole -o {offset} -l {} disk", bytes * 80))),
                    1 => drop(shell(&format!("fallocate --zero-range -o {offset} -l {bytes} disk"))),
                    _ => place.write(offset, bytes),
                }
            }
            if round % 4 == 0 {
                let _killed = place.start(place.next_backup());
                std::thread::sleep(usual * u32::try_from(place.below(110)).unwrap() / 100);
            }
            let start = Instant::now();
            place.store().unwrap();
            usual = start.elapsed();
        }
        place.forget(0, 100).unwrap();
        let listed = place.list();
        assert!(place.ids[1..].iter().all(|id| listed.iter().any(|(listed, _)| listed == id)));
        listed.iter().for_each(|(id, copy)| place.restore_as(id, *copy).unwrap());
        shell("restic check --read-data");
    });
}

#[test]
fn damage_stops_retention_and_the_backup_after_a_check_is_whole() {
    with_place(|mut place| {
        place.begin();
        place.store().unwrap();
        shell("cp -a $RESTIC_REPOSITORY sound");
        change_a_pack();
        assert_eq!(place.forget(0, 1).unwrap_err().cause, Cause::Damaged, "the only backup that stays is read");
        shell("cp -a sound/. $RESTIC_REPOSITORY");
        shell(&format!("rm {LARGEST_PACK}"));
        assert_eq!(place.forget(0, 1).unwrap_err().cause, Cause::Damaged);
        assert_eq!(place.list().len(), 2);
        for (last, percent) in [(1, 0), (2, 100)] {
            if percent > 0 {
                change_a_pack();
            }
            assert_eq!(place.restore(last).unwrap_err().cause, Cause::Damaged);
            assert!(!path("restored").exists());
            assert_eq!(place.run(Work::Verify { percent }).unwrap_err().cause, Cause::Damaged);
            place.store().unwrap();
            place.restore(last + 1).unwrap();
        }
        place.forget(0, 3).unwrap();
        assert_eq!(place.restore(0).unwrap_err().cause, Cause::Damaged);
        assert_eq!(place.forget(3, 0).unwrap_err().cause, Cause::Damaged);
        place.restore(3).unwrap();
    });
}

#[test]
fn the_last_whole_backup_is_not_deleted_although_all_newer_ones_look_good() {
    with_place(|mut place| {
        place.begin();
        let shared = shell(&format!("echo {LARGEST_PACK}"));
        place.write(20 * MIB, 4 * MIB);
        place.store().unwrap();
        place.store().unwrap();
        let newer = shell(&format!("ls -S repository/data/*/* | grep -vF {shared} | head -1"));
        shell(&format!("cp {newer} sound"));
        change(&newer);
        assert_eq!(place.forget(0, 2).unwrap_err().cause, Cause::Damaged);
        place.restore(0).unwrap();

        // Parts that both backups have are not read, because their damage spoils the deleted backup, too.
        shell(&format!("cp sound {newer}"));
        change(&shared);
        place.forget(0, 2).unwrap();
        assert_eq!(place.list().len(), 2);
    });
}

#[test]
fn the_backup_after_a_failed_restore_is_whole_without_a_check_by_hand() {
    with_place(|mut place| {
        place.begin();
        change_a_pack();
        assert_eq!(place.restore(0).unwrap_err().cause, Cause::Damaged);
        place.has_damage = true;
        // The backup of another host holds a lock when the repair begins.
        let other = start_on_other_host();
        let mut holder = Some(other);
        let stored = place.start(place.next_backup()).follow(|_, step| {
            if let Some(other) = holder.take_if(|_| matches!(step, Step::Locked { .. })) {
                shell(&format!("kill -KILL {other}; rm repository/locks/*"));
            }
        });
        let (Ok(Answer::Stored { id, .. }), None) = (stored, holder) else { panic!() };
        place.ids.push(id);
        place.restore(1).unwrap();
        assert_eq!(place.flaws(), [None, None], "the first attempt has left its snapshot");
        assert_eq!(shell("find cache -name 'pack-*'"), "", "the repair has left its copy of the pack");
    });
}

#[test]
fn a_full_or_frozen_target_an_unreadable_disk_and_a_wrong_key_list_no_backup() {
    with_place(|mut place| {
        shell("truncate -s 30M small; mkfs.ext4 -q small; mkdir repository; mount -o loop small repository");
        place.begin();
        place.write(0, 32 * MIB);
        assert_eq!(place.store().unwrap_err().cause, Cause::Full);
        // The program has the disk's size before restic reads.
        let mut work = place.next_backup();
        let Work::Store { base, .. } = &mut work else { panic!() };
        *base = None;
        shell("fsfreeze --freeze repository");
        let running = place.start(work.clone());
        let stall_s = std::mem::replace(&mut place.stall_s, 3);
        let stalled = place.run(work);
        shell("truncate -s 0 copy-1; fsfreeze --unfreeze repository");
        assert_eq!(stalled.unwrap_err().cause, Cause::Stalled);
        assert!(running.outcome().unwrap_err().text.contains("could not read disk-0"));
        place.stall_s = stall_s;
        shell("restic backup --tag evenkeel-disks=unsealed copy-1");
        assert_eq!(place.list().len(), 1);
        place.restore(0).unwrap();
        place.target.key = "another key".to_owned();
        assert_eq!(place.run(Work::Open { create: true }).unwrap_err().cause, Cause::WrongKey);
    });
}

#[test]
fn the_lock_of_a_dead_host_stops_no_backup_and_delays_retention_only_for_a_time() {
    with_place(|mut place| {
        place.begin();
        let restic = start_on_other_host();
        shell(&format!("kill -KILL {restic}"));
        place.store().unwrap();
        assert_eq!(place.forget(0, 1).unwrap_err().cause, Cause::Busy);
        let seen_long_ago = format!("{{\"{}\": -1800}}", shell("ls repository/locks"));
        fs::write(shell("ls cache/*/locks.json"), seen_long_ago).unwrap();
        place.forget(0, 1).unwrap();
        assert_eq!(place.list(), [(place.ids[1].clone(), 1)]);
    });
}

#[test]
fn holes_cost_nothing_and_a_wrong_or_lost_base_only_costs_reading() {
    with_place(|mut place| {
        shell("truncate -s 12M disk");
        place.begin();
        place.write(0, 12 * MIB);
        shell("cp --reflink=always disk copy-0");
        assert_eq!(place.store().unwrap(), 12);
        place.restore(1).unwrap();
        shell(&format!("restic forget {}; truncate -s 2049M disk", place.ids[1]));
        place.store().unwrap();
        shell(&format!("restic restore {} --target plain; cat plain/disk-0/*/* | cmp - disk", place.ids[2]));
        shell("truncate -s 8T disk; rm copy-2");
        assert_eq!(place.store().unwrap(), 16);
        place.restore(3).unwrap();
        let mib = |name| shell(&format!("du -sm {name} | cut -f1")).parse::<u32>().unwrap();
        assert!(mib("restored") <= 13 && mib("repository/data") <= 26);
    });
}
