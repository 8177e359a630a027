//! A host runs out of memory: Linux kills protected guests late, and they start on the other host.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ev_tests::{Protected, TestLab, eventually};

const LIMIT: Duration = Duration::from_secs(120);

/// A control group without memory, for one process. Linux kills that process as it would on a full host.
struct NoMemory(PathBuf);

impl NoMemory {
    fn of(pid: u32) -> Self {
        let (version_1, name) = (Path::new("/sys/fs/cgroup/memory"), format!("ev-no-memory-{pid}"));
        let (group, limits) = if version_1.exists() {
            (version_1.join(name), ["memory.limit_in_bytes", "memory.swappiness"])
        } else {
            (Path::new("/sys/fs/cgroup").join(name), ["memory.max", "memory.swap.max"])
        };
        fs::create_dir(&group).expect("the kernel has control groups for memory");
        limits.iter().for_each(|limit| fs::write(group.join(limit), "0").expect("it takes the limit"));
        fs::write(group.join("cgroup.procs"), pid.to_string()).expect("it takes the process");
        Self(group)
    }
}

impl Drop for NoMemory {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

fn adjustment(pid: u32) -> i32 {
    fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).expect("it runs").trim().parse().expect("a number")
}

#[test]
fn a_guest_that_is_killed_for_lack_of_memory_starts_on_the_other_host_and_an_alert_says_why() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let pool = protected.pool;
    let _group = NoMemory::of(lab.qemu_of("h1", "tiny"));
    pool.wait_vm("h2", "tiny", "the guest on h2", LIMIT, |vm| vm.active.as_deref() == Some("h2"));
    load.wait_for_more(20, LIMIT);
    eventually("the alert", LIMIT, || {
        let titles: Vec<String> = pool.causes("h2").into_iter().map(|alert| alert.title).collect();
        if titles.iter().any(|title| title == "h1 has run out of memory") { Ok(()) } else { Err(titles.join("; ")) }
    });
    protected.assert_nothing_lost(load);
    protected.assert_owner_moved(1..=1);
}

#[test]
fn the_daemons_and_a_protected_guest_are_killed_last() {
    let lab = TestLab::up(2, 1);
    let protected = Protected::tiny(&lab).0;
    let (qemu, processes) = (lab.qemu_of("h1", "tiny"), lab.processes("h1").expect("it runs"));
    let daemons = processes.iter().filter(|process| ["evd", "ev-am"].contains(&process.program.as_str()));
    let daemons: Vec<i32> = daemons.map(|process| adjustment(process.pid)).collect();
    assert!(daemons.len() == 2 && daemons.iter().all(|daemon| *daemon < adjustment(qemu)), "{daemons:?}");
    assert!(adjustment(qemu) < -900);
    protected.pool.ok("h1", &["vm-unprotect", "tiny"]);
    eventually("the guest to lose its rank", LIMIT, || match adjustment(qemu) {
        0 => Ok(()),
        other => Err(other.to_string()),
    });
}
