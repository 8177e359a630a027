//! The demo: kills hosts under running guests and prints what happens. `cargo xtask demo` runs it.

mod level3;
mod pictures;
mod stay;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use ev_tests::{DebianGuest, Load, Pool, Postgres, Protected, Service, TestLab, in_client};

const VM: &str = "db01";
const MIB: u64 = 1 << 20;
const BOOT_LIMIT: Duration = Duration::from_secs(180);

/// Tells what happens, with the time since the beginning.
struct Story {
    start: Instant,
}

impl Story {
    fn tell(&self, text: &str) {
        println!("[{:7.1} s] {text}", self.start.elapsed().as_secs_f64());
    }
}

/// `ev-demo ROUNDS` shows Level 2. Other forms: `ev-demo ROUNDS [level-3 | kvm | lose-a-row]`, `ev-demo stay` or `ev-demo pictures FOLDER`
fn main() -> ExitCode {
    let (first, second) = (std::env::args().nth(1), std::env::args().nth(2));
    let story = Story { start: Instant::now() };
    match (first.as_deref(), &second) {
        (Some("stay"), _) => {
            stay::keep(&story);
            return ExitCode::SUCCESS;
        }
        (Some("pictures"), Some(folder)) => {
            pictures::take(&story, folder);
            return ExitCode::SUCCESS;
        }
        _ => {}
    }
    TestLab::remove_all_at_ctrl_c();
    let rounds = first.and_then(|text| text.parse().ok()).unwrap_or(2);
    if let Some(part @ ("level-3" | "kvm")) = second.as_deref() {
        level3::tell(&story, rounds, (part == "kvm").then_some("kvm"));
        return ExitCode::SUCCESS;
    }
    let lose_a_row = second.is_some_and(|word| word == "lose-a-row");
    story.tell(
        "Level 2: two new hosts and a quorum server, each in a network namespace of its own, and a client outside",
    );
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    story.tell("the pool:");
    indent(&pool.ok("h1", &["pool-show"]));
    story.tell("importing a guest from a qcow2 image: Debian 12 with PostgreSQL");
    pool.ok("h1", &DebianGuest::find().import_arguments(VM));
    story.tell("protecting the guest at Level 2: its disk is copied to the other host");
    pool.ok("h1", &["vm-protect", VM, "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-start", VM]);
    story.tell("the guest boots. A client inserts rows and counts the acknowledged ones");
    let load = Load::start(&lab, 0, Postgres::connect);
    let protected = Protected { lab: &lab, pool, vm: VM };
    if lose_a_row {
        load.wait_for_more(1, BOOT_LIMIT);
        in_client(&lab, || Postgres::connect()?.delete(0)).expect("the database takes it");
        story.tell("one acknowledged row was deleted, so the count below must find it missing");
    }
    let lost = tell_rounds(&story, &protected, &load, rounds);
    let report = load.stop();
    story.tell(&format!("the client stopped after {} acknowledged rows", report.acknowledged));
    if lost == 0 {
        story.tell("no acknowledged row was lost");
        ExitCode::SUCCESS
    } else {
        story.tell(&format!("{lost} acknowledged rows were LOST"));
        ExitCode::FAILURE
    }
}

/// Kills and brings back hosts in turn; how many acknowledged rows were lost, or 1 if the database is damaged.
fn tell_rounds(story: &Story, protected: &Protected<'_>, load: &Load, rounds: u32) -> usize {
    let mut asked = "h1".to_owned();
    let mut lost = 0;
    for round in 1..=rounds {
        protected.in_sync(&asked);
        story.tell(&format!(
            "round {round}: both hosts have the same disk, with {} acknowledged rows",
            load.acknowledged()
        ));
        let takeover = protected.kill_active(load, &asked);
        story.tell(&format!(
            "{} was killed without warning. The guest booted on {}, and new rows were acknowledged after {:.1} s",
            takeover.dead,
            takeover.active,
            takeover.service_back.as_secs_f64()
        ));
        lost += check(story, protected, load.acknowledged());
        story.tell(&format!("{} was switched on again", takeover.dead));
        let back = protected.bring_back(&takeover);
        story.tell(&format!(
            "{} was in sync {:.1} s later: {} of {} MiB were copied, {}",
            takeover.dead,
            back.in_sync.as_secs_f64(),
            back.moved_bytes() / MIB,
            back.disk_bytes / MIB,
            if back.by_delta_copy() { "by a delta copy" } else { "by a full mirror copy" }
        ));
        indent(&protected.pool.ok(&takeover.active, &["vm-show", VM]));
        asked = takeover.active;
    }
    lost
}

fn check(story: &Story, protected: &Protected<'_>, acknowledged: u64) -> usize {
    let missing = in_client(protected.lab, || Postgres::connect().and_then(|mut client| client.missing(acknowledged)));
    let lost = match missing {
        Ok(missing) => missing.len(),
        Err(error) => {
            story.tell(&format!("the database does not answer: {error}"));
            return 1;
        }
    };
    story.tell(&format!("of {acknowledged} acknowledged rows, {lost} are missing"));
    match Postgres::check_integrity(protected.lab) {
        Ok(()) => story.tell("pg_amcheck found no damage in the database"),
        Err(complaint) => {
            story.tell("pg_amcheck found damage in the database:");
            indent(&complaint);
            return lost.max(1);
        }
    }
    lost
}

fn indent(text: &str) {
    for line in text.lines() {
        println!("            | {line}");
    }
}
