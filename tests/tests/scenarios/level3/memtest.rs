//! Memtest86+ is no Linux, and writes and verifies all of its memory without rest. It continues through takeovers without an error.

use std::time::Duration;

use ev_tests::{Memories, Pool, System, TestLab, eventually, memtest};

const LIMIT: Duration = Duration::from_secs(300);
const TAKEOVERS: usize = 4;
/// With the third pattern, it has verified the one that the takeover interrupted, and a whole further one.
const PATTERNS: usize = 3;
const DAMAGED_ADDRESS: u64 = 16 << 20;

/// What Memtest86+ has written to the serial port while it ran on one host. It repeats its status every two seconds.
struct Screen(String);

impl Screen {
    fn of(system: &System<'_>, host: &str, uuid: &str) -> Self {
        let plan = system.lab.plan();
        let log = plan.run_dir(plan.node(host).unwrap()).join("vms").join(uuid).join("serial.log");
        Self(String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned())
    }

    /// The word after each such label. The last one may not be whole yet.
    fn values(&self, label: &str) -> Vec<&str> {
        self.0.split(label).skip(1).filter_map(|rest| Some(rest.trim_start().split_once(' ')?.0)).collect()
    }

    fn has_errors(&self) -> bool {
        self.values("Errors:").iter().any(|count| *count != "0")
    }

    /// As `h:mm:ss`, so the order of the texts is that of the times.
    fn times(&self) -> Vec<&str> {
        let is_time = |word: &&str| word.split(':').map(str::len).eq([1, 2, 2]);
        self.values("Time:").into_iter().filter(is_time).collect()
    }

    fn patterns(&self) -> usize {
        let mut patterns = self.values("ern:");
        patterns.dedup();
        patterns.len()
    }
}

pub fn continues_through_takeovers(lab: &TestLab, accelerator: Option<&str>) {
    let kernel = memtest().display().to_string();
    // Its last test sleeps for minutes. With little memory, a fast guest gets there before the second takeover.
    let memory = if accelerator.is_some() { "256" } else { "32" };
    let arguments = ["vm-create", "memtest", "--memory", memory, "--disk", "16M", "--kernel", &kernel, "--append"];
    let arguments = [&arguments[..], &["console=ttyS0,115200 nobench nosm nopause"]].concat();
    let arguments: Vec<String> = arguments.into_iter().map(str::to_owned).collect();
    let system = System::unprotected(lab, Pool::create(lab), "memtest", &arguments);
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
    let uuid = system.uuid();
    let (mut active, mut time_before) = ("h1".to_owned(), String::new());
    for takeovers in 0..=TAKEOVERS {
        system.protected_on(&active);
        accelerator.into_iter().for_each(|accelerator| system.assert_runs_with(&active, accelerator));
        let screen = eventually("Memtest86+ to verify further patterns", LIMIT, || {
            let screen = Screen::of(&system, &active, &uuid);
            let has_gone_on = screen.patterns() >= PATTERNS && screen.times().len() > PATTERNS;
            if has_gone_on || screen.has_errors() { Ok(screen) } else { Err(screen.0) }
        });
        assert!(!screen.has_errors(), "after {takeovers} takeovers: {}", screen.0);
        let times = screen.times();
        println!("after {takeovers} takeovers: from {} to {}", times[0], times[times.len() - 1]);
        assert!(times[0] > time_before.as_str(), "it has restarted after {time_before}: {}", screen.0);
        // The last lines can be of an epoch that the takeover drops.
        times[1].clone_into(&mut time_before);
        if takeovers < TAKEOVERS {
            system.protected_on(&active);
            let dead = active;
            active = system.other_than(&dead);
            lab.kill(&dead).unwrap();
            system.wait(&active, "the takeover", |view| view.active.as_deref() == Some(&active));
            lab.start(&dead).unwrap();
        }
    }
    eventually("Memtest86+ to find a page that was damaged on purpose", LIMIT, || {
        Memories::damage(&system, &active, DAMAGED_ADDRESS);
        Screen::of(&system, &active, &uuid).has_errors().then_some(()).ok_or("it shows no error")
    });
}

#[test]
fn memtest_continues_through_takeovers_without_an_error() {
    continues_through_takeovers(&TestLab::up(2, 1), None);
}

#[test]
fn memtest_continues_through_takeovers_with_qemu_10() {
    continues_through_takeovers(&TestLab::up_with_qemu_10(2, 1), None);
}
