//! Commands that follow the pool or a job continue when the pool master dies.

use std::process::{Child, Stdio};
use std::time::Duration;

use ev_api::event::EventView;
use ev_api::job::{JobState, JobView};
use ev_api::pool::PoolView;
use ev_tests::{System, TestLab, TinyImage, eventually};
use tempfile::NamedTempFile;

const LIMIT: Duration = Duration::from_secs(120);

/// The exit code of timeout(1) when it had to end the command.
const INTERRUPTED: i32 = 124;

/// A command of `ev` on h2. It ends with the test at the latest.
struct Follower {
    program: Child,
    output: NamedTempFile,
}

impl Follower {
    fn start(lab: &TestLab, arguments: &[&str]) -> Self {
        let output = NamedTempFile::new().expect("a file");
        let mut command = lab.command("h2", "ev").expect("h2 is on");
        command.args(arguments).stdin(Stdio::null()).stdout(output.reopen().expect("the file is there"));
        Self { program: command.spawn().expect("ev starts"), output }
    }

    fn text(&self) -> String {
        std::fs::read_to_string(self.output.path()).expect("ev writes text")
    }

    fn wait_for(&self, part: &str) {
        eventually(part, LIMIT, || {
            let text = self.text();
            if text.contains(part) { Ok(()) } else { Err(text) }
        });
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}

/// The newest job of this VM.
fn job(system: &System<'_>, vm: &str) -> JobView {
    let jobs: Vec<JobView> = system.pool.json("h2", &["job-list"]);
    jobs.into_iter().rfind(|job| job.object == vm).expect("it has a job")
}

#[test]
fn commands_that_follow_the_pool_or_a_job_continue_when_the_pool_master_dies() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let pool = system.pool;
    let mut arguments = TinyImage::find().create_arguments("till", "16M", "10.10.3.31");
    arguments.extend(["--host", "h2"].map(str::to_owned));
    pool.ok("h1", &arguments);
    pool.ok("h1", &["vm-start", "till", "--wait"]);

    // The guest ignores the power button, so the job lasts until somebody cuts the power.
    let shut_down = ["--signal=INT", "5", "ev", "vm-shutdown", "till", "--wait"];
    let ended = lab.command("h2", "timeout").expect("h2 is on").args(shut_down).status().expect("it starts");
    assert_eq!(ended.code(), Some(INTERRUPTED), "ev must wait until Ctrl+C");
    let shut_down = job(&system, "till");
    assert_eq!(shut_down.state, JobState::UnderWay, "Ctrl+C must not end the job: {shut_down:?}");

    // The host that made the pool leads it, unless it was busy for too long.
    eventually("h1 to be pool master", LIMIT, || {
        let view: PoolView = pool.try_json("h2", &["pool-show"]).map_err(|failure| failure.to_string())?;
        match view.master.as_deref() {
            Some("h1") => return Ok(()),
            Some(other) => drop(lab.kill_program(other, "evd")),
            None => {}
        }
        Err(format!("{:?}", view.master))
    });
    let events = Follower::start(&lab, &["event-list", "--follow", "--output", "json"]);
    let top = Follower::start(&lab, &["top"]);
    let stats = Follower::start(&lab, &["vm-stats", "tiny", "--follow"]);
    let outcome = Follower::start(&lab, &["job-show", &shut_down.number.to_string(), "--wait"]);
    events.wait_for("till");
    top.wait_for("till");
    stats.wait_for("protected");

    lab.kill("h1").expect("it runs");
    events.wait_for("the host is down");
    top.wait_for("h1 is down");
    stats.wait_for("simplex");
    pool.ok("h2", &["vm-force-off", "till", "--wait"]);
    outcome.wait_for("replaced by job");
    let text = events.text();
    let told: Vec<u64> =
        text.lines().filter_map(|line| Some(serde_json::from_str::<EventView>(line).ok()?.number)).collect();
    let is_whole = told.len() > 1 && told.is_sorted_by(|one, next| *next == one + 1);
    assert!(is_whole, "an event is missing or was told twice: {text}");
    drop(stream);
}
