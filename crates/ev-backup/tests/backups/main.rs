//! Runs the program with the real restic. The tests need root. The slow ones run only with `cargo xtask test --all`.

mod bad_files;
mod distance;
mod each_file;
mod faults;
mod files;
mod keys;
mod locks;
mod place;
mod plain_restic;
mod room;
mod tools;

use std::fs;

use ev_backup::order::{Answer, Cause, Work};

use crate::place::{MIB, Running, path, shell, wait_until, with_place};

#[test]
fn only_changed_parts_are_read_and_plain_restic_restores_the_disk() {
    with_place(|mut place| {
        place.write(0, 32 * MIB);
        place.begin();
        place.write(5 * MIB, 1);
        shell("fallocate --punch-hole -o 9M -l 4K disk; fallocate --punch-hole -o 16M -l 4M disk");
        let read_mib = place.store().unwrap();
        assert!((8..=12).contains(&read_mib), "two parts and a sample are not {read_mib} MiB");
        place.restore(1).unwrap();
        shell(&format!("restic restore {} --target plain; cat plain/disk-0/*/* | cmp - disk", place.ids[1]));
        assert_eq!(shell("cat plain/vm.json"), "backup 1");
        let Ok(Answer::Listed(all)) = place.run(Work::List) else { panic!() };
        assert_eq!(all.iter().map(|listed| listed.number).collect::<Vec<_>>(), [1, 2]);
    });
}

#[test]
fn a_folder_without_a_repository_stays_empty_and_bad_targets_are_refused() {
    with_place(|mut place| {
        for work in [Work::Open { create: false }, place.next_backup(), Work::List, Work::Verify { percent: 5 }] {
            assert_eq!(place.run(work).unwrap_err().cause, Cause::NoRepository);
        }
        assert!(!path("repository").exists());
        for (location, advice) in [("s3:http://127.0.0.1:9/a", "access key"), ("nas/backups", "/FOLDER")] {
            place.target.location = location.to_owned();
            assert!(place.run(Work::List).unwrap_err().text.contains(advice));
        }
    });
}

#[test]
fn restic_ends_when_the_target_stalls_or_the_program_is_cancelled_or_killed() {
    with_place(|mut place| {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        place.target.location = format!("rest:http://{}/", server.local_addr().unwrap());
        place.stall_s = ev_pace::deadline(std::time::Duration::from_secs(3)).as_secs();
        let ends: [fn(Running); 3] = [
            |running| assert_eq!(running.outcome().unwrap_err().cause, Cause::Stalled),
            |mut running| {
                running.0.stdin.take();
                assert!(running.outcome().unwrap_err().text.contains("cancelled"));
            },
            drop,
        ];
        for end in ends {
            let running = place.start(Work::List);
            let _connection = server.accept().unwrap();
            let restic = shell(&format!("pgrep --parent {}", running.0.id()));
            end(running);
            wait_until(|| fs::read_link(format!("/proc/{restic}/exe")).is_err());
        }
    });
}
