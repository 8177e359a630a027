//! Pools: what a user does to make one, what it says of itself, also to a supporter, and what it refuses.

use std::time::Duration;

use ev_api::event::{AlertView, Severity};
use ev_api::host::HostView;
use ev_api::pool::{JoinToken, PoolView};
use ev_tests::{Pool, TestLab, eventually};

const LIMIT: Duration = Duration::from_secs(30);

#[test]
fn a_pool_of_two_hosts_alone_says_what_it_does_not_survive() {
    let lab = TestLab::up(2, 0);
    let pool = Pool::create(&lab);
    let view = eventually("an alert that says so", LIMIT, || {
        let view: PoolView = pool.try_json("h1", &["pool-show"]).map_err(|failure| failure.to_string())?;
        if view.alerts.is_empty() { Err(format!("{view:?}")) } else { Ok(view) }
    });
    assert_eq!(view.members.len(), 2);
    assert_eq!(view.members.iter().filter(|member| member.votes).count(), 1);
    let hosts: Vec<HostView> = pool.json("h2", &["host-list"]);
    assert_eq!(hosts.len(), 2);

    // The first host votes alone: without it nothing is decided, and the other one says so.
    lab.kill("h1").expect("dies");
    eventually("h2 to miss the master", LIMIT, || {
        let view: PoolView = pool.try_json("h2", &["pool-show"]).map_err(|failure| failure.to_string())?;
        let missed =
            view.alerts.iter().any(|alert| alert.severity == Severity::Critical && alert.message.contains("h1"));
        if view.master.is_none() && missed && view.survives.contains("no master") {
            return Ok(());
        }
        Err(format!("{view:?}"))
    });
    let alerts: Vec<AlertView> = pool.json("h2", &["alert-list"]);
    assert!(alerts.iter().any(|alert| alert.message.contains("no master")), "{alerts:?}");
    let refused = pool.ev("h2", &["vm-create", "v", "--disk", "1G"]).expect_err("nobody can decide");
    assert!(refused.message.contains("h1"), "it says who is missing: {refused}");
    lab.start("h1").expect("starts");
    eventually("the pool to go on", LIMIT, || {
        let view: PoolView = pool.try_json("h2", &["pool-show"]).map_err(|failure| failure.to_string())?;
        let over = view.master.is_some() && view.alerts.iter().all(|alert| alert.severity != Severity::Critical);
        if over { Ok(()) } else { Err(format!("{view:?}")) }
    });
}

#[test]
fn wrong_and_used_tokens_second_pools_and_unknown_names_are_refused_with_a_way_out() {
    let lab = TestLab::up(3, 1);
    let pool = Pool::of(&lab);
    eventually("evd", LIMIT, || pool.ev("h1", &["pool-create", "office"]));
    let refused_with = |host: &str, token: &str, arguments: &[&str]| {
        let failure = pool.ev_with(host, token, arguments).expect_err("it is refused");
        println!("{host}: {failure}");
        assert!(failure.code.is_some_and(|code| code != 0 && code != 101), "{failure}");
        assert!(failure.message.len() > 20, "{failure}");
        failure.message
    };
    let refused = |host: &str, arguments: &[&str]| refused_with(host, "", arguments);
    refused("h1", &["pool-create", "another"]);
    refused_with("h2", "rubbish", &["host-join"]);
    assert!(refused("h2", &["host-join", "EKT1-rubbish"]).contains("every user of this machine"));
    let token: JoinToken = pool.json("h1", &["host-token"]);
    let mut wrong = token.token.clone();
    wrong.replace_range(wrong.len() - 4.., "AAAA");
    refused_with("h2", &wrong, &["host-join"]);
    eventually("evd to join", LIMIT, || pool.ev_with("h2", &token.token, &["host-join"]));
    eventually("a used token to be refused", LIMIT, || {
        let used = refused_with("h3", &token.token, &["host-join"]);
        // Before that, evd may not be there.
        if used.contains("token") { Ok(()) } else { Err(used) }
    });
    refused("h1", &["vm-show", "nobody"]);
    refused("h1", &["vm-start", "nobody"]);
    refused("h1", &["host-remove", "nobody"]);
    refused("h1", &["quorum-remove", "nobody"]);
    refused("h1", &["quorum-add", "third", "rubbish"]);
    refused("h1", &["vm-create", "v", "--disk", "1000B", "--nic", "vm"]);
    refused("h1", &["vm-create", "v", "--disk", "1G", "--nic", "nowhere"]);
    let view: PoolView = pool.json("h1", &["pool-show"]);
    assert_eq!(view.members.len(), 2);
    assert_eq!(view.vms, 0);
}

#[test]
fn a_file_for_a_supporter_has_a_part_of_each_member_that_answers() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    lab.kill("h2").expect("dies");
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("fault.tar.zst");
    let said = pool.ok("h1", &["diagnose", path.to_str().expect("plain")]);
    assert!(said.contains("missing"), "{said}");
    let file = std::fs::File::open(&path).expect("it is there");
    let mut archive = tar::Archive::new(zstd::Decoder::new(file).expect("it can be read"));
    let entries = archive.entries().expect("it is an archive").map(|entry| entry.expect("it is whole"));
    let names: Vec<String> = entries.map(|entry| entry.path().expect("a name").display().to_string()).collect();
    for name in ["h1/pool.json", "h1/network.txt", "q1/status.json", "q1/log.txt"] {
        assert!(names.iter().any(|known| known == name), "{name} is missing: {names:?}");
    }
    assert!(!names.iter().any(|name| name.starts_with("h2/")), "{names:?}");
}

#[test]
fn a_command_just_after_the_end_of_the_pool_master_is_answered_by_the_next_one() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    // A host without its daemon refuses connections. A host without power is silent.
    for has_power in [true, false] {
        let master = eventually("three voters", LIMIT, || {
            let view: PoolView = pool.try_json("h1", &["pool-show"]).map_err(|failure| failure.to_string())?;
            let is_whole = view.members.iter().all(|member| member.votes && member.reachable) && view.alerts.is_empty();
            view.master.clone().filter(|_| is_whole).ok_or_else(|| format!("{view:?}"))
        });
        let other = if master == "h1" { "h2" } else { "h1" };
        if has_power {
            lab.kill_program(&master, "evd").expect("it runs");
        } else {
            lab.kill(&master).expect("it runs");
        }
        let _: JoinToken = pool.json(other, &["host-token"]);
    }
}
