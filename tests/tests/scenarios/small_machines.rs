//! The quorum server on an ARM board and in a container: the usual scenarios, its refusals, and what it costs.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::process::Output;
use std::time::{Duration, Instant};

use ev_tests::{PackagedQuorum, Protected, TestLab};
use serde_json::json;

/// Defines a test for each scenario, with this kind of quorum server.
macro_rules! quorum_scenarios {
    ($kind:ident) => {
        quorum_scenarios! { $kind:
            quorum_servers::a_pool_gets_its_first_quorum_server_while_a_vm_runs_and_then_a_host_dies
            quorum_servers::the_second_quorum_server_gets_the_vote_of_a_lost_one_and_then_a_host_dies
            quorum_servers::a_quorum_server_moves_to_another_port_while_a_vm_runs
            voters::a_quorum_server_of_yesterday_serves_no_old_data_and_no_vm_disappears
            hosts::the_death_of_the_pool_master_and_of_the_quorum_server_is_not_seen_by_a_guest_elsewhere
        }
    };
    ($kind:ident: $($module:ident::$name:ident)*) => {
        mod $kind {
            $(
                #[test]
                fn $name() {
                    ev_tests::PackagedQuorum::$kind().serves_in(crate::$module::$name);
                }
            )*
        }
    };
}

quorum_scenarios!(arm64);
quorum_scenarios!(container);

#[test]
fn the_repository_has_a_package_for_arm64_that_needs_what_the_one_for_x86_needs() {
    let list = fs::read_to_string(ev_tests::programs().with_file_name("repository").join("Packages")).unwrap();
    let needs = |architecture: &str| -> Vec<&str> {
        let file = format!("evenkeel-quorum_{}_{architecture}.deb", env!("CARGO_PKG_VERSION"));
        let entry = list.split("\n\n").find(|entry| entry.contains(&file)).expect(&file);
        let line = entry.lines().find_map(|line| line.strip_prefix("Depends: ")).unwrap();
        line.split(", ").filter_map(|one| one.split(' ').next()).collect()
    };
    assert_eq!(needs("arm64"), needs("amd64"));
}

#[track_caller]
fn refuses(output: &Output, words: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && said.contains(words), "{}: {said}", output.status);
}

#[test]
fn a_container_refuses_to_start_without_a_volume_and_to_guess_its_address() {
    let container = PackagedQuorum::container();
    refuses(&container.run(&[], &[]), "--volume evenkeel-quorum:/var/lib/evenkeel-quorumd");
    let in_memory = json!({ "type": "tmpfs", "source": "tmpfs", "destination": PackagedQuorum::VOLUME });
    refuses(&container.run(&[in_memory], &[]), "is no volume");

    let folder = tempfile::tempdir().unwrap();
    let volume = [PackagedQuorum::bind(&folder, PackagedQuorum::VOLUME)];
    refuses(&container.run(&volume, &[]), "chown -R 65532 FOLDER");
    chown(&folder, Some(65_532), None).unwrap();
    refuses(&container.run(&volume, &["invite"]), "ev-quorumd invite --address ADDRESS");

    let invitation =
        || String::from_utf8(container.run(&volume, &["invite", "--address", "192.0.2.13"]).stdout).unwrap();
    let [first, second] = [invitation(), invitation()].map(|text| text.rsplit_once('/').unwrap().0.to_owned());
    assert!(first.starts_with("192.0.2.13:7412/"), "{first}");
    assert_eq!(first, second, "the next container has the same certificate");
}

/// Counts what reaches the drive, so also the journal of its file system.
#[test]
fn a_quorum_server_needs_under_50_mib_of_memory_and_writes_under_200_mib_in_an_idle_day() {
    const WATCHED: Duration = Duration::from_secs(360);
    PackagedQuorum::container().serves_in(|| {
        let lab = TestLab::up(2, 1);
        let (protected, load) = Protected::tiny(&lab);
        let device = fs::metadata(lab.plan().state_dir(lab.plan().node("q1").unwrap())).unwrap().dev();
        let counters = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device));
        let written_bytes = || {
            let sectors = fs::read_to_string(&counters).unwrap().split_whitespace().nth(6).unwrap().parse::<u64>();
            sectors.unwrap() * 512
        };
        protected.assert_nothing_lost(load);
        // After its first hours, a pool's database has a snapshot and a long log. Its commits are then larger.
        for change in 0..700 {
            protected.pool.ok("h1", &["pool-set", "--storage-timeout", &(30_001 + change).to_string()]);
        }
        // The file system writes the metadata of the first minute later.
        std::thread::sleep(Duration::from_secs(60));
        let (before, begun) = (written_bytes(), Instant::now());
        std::thread::sleep(WATCHED);
        let day_mib = ((written_bytes() - before) * 86_400 / begun.elapsed().as_secs()) >> 20;

        let daemon = lab.processes("q1").unwrap().into_iter().find(|one| one.program == "ev-quorumd").unwrap();
        let status = fs::read_to_string(format!("/proc/{}/status", daemon.pid)).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        let memory_mib = peak.trim_end_matches("kB").trim().parse::<u64>().unwrap() >> 10;
        println!("the quorum server has needed {memory_mib} MiB of memory, and writes {day_mib} MiB a day");
        assert!(memory_mib < 50 && (1..200).contains(&day_mib), "{memory_mib} MiB of memory, {day_mib} MiB a day");
    });
}
