//! Gives the daemons the processor before any guest, so that a busy guest does not look like a dead host.
//!
//! Linux shares the processors in two steps, and both must favour the daemons:
//!
//! | between | by | set here |
//! |---|---|---|
//! | sessions (`sched_autogroup_enabled`, on by default) | the nice value of each session's group in `/proc/PID/autogroup` | [`raise`] |
//! | threads of one session or control group | the nice value of each thread | [`raise`], [`lower_processors`] |
//!
//! Each QEMU has a session of its own. So without the first step twenty busy guests get twenty times as much as `evd`, whatever its
//! threads' nice values are. Real-time scheduling would do the same, but a daemon that does not stop working would then stop the host.
//! So only the thread for heartbeats gets it: see [`real_time`].

pub mod memory;
pub mod real_time;

use std::io::ErrorKind;
use std::path::Path;

use nix::unistd::{getpid, getsid};
use rustix::process::{Pid, setpriority_process};

/// Nice value of guests, and of tools that work for them.
pub const NICE_GUEST: i32 = 0;
/// What QEMU's names of its processors' threads begin with.
const PROCESSOR_PREFIX: &str = "CPU ";

/// Which daemon this process is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rank {
    /// `evd` and `ev-quorumd`: all VMs of a host, or of a pool, depend on them.
    Pool,
    /// `ev-am`: one VM depends on it.
    Vm,
}

impl Rank {
    /// Linux gives ten times as much for ten steps down, and three times as much for five.
    fn nice(self) -> i32 {
        match self {
            Self::Pool => -15,
            Self::Vm => -10,
        }
    }
}

/// Raises this thread, and with it all threads that it will start, and this process's session. Without the right to do so the program
/// continues: it is slower under load, not wrong.
pub fn raise(rank: Rank) {
    memory::set_worth(std::process::id(), memory::Worth::Daemon(rank));
    if let Err(error) = setpriority_process(None, rank.nice()) {
        tracing::warn!(
            %error,
            "cannot raise the priority of this program; busy guests may delay it. Run it as root or with CAP_SYS_NICE"
        );
        return;
    }
    // A session that somebody else has begun, such as a terminal's, is not this program's to raise. In a container its id can be 0, which
    // the same function of `rustix` does not survive.
    if getsid(None) != Ok(getpid()) {
        return tracing::debug!("this program does not lead its session, which keeps its priority");
    }
    match std::fs::write("/proc/self/autogroup", rank.nice().to_string()) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => tracing::debug!("this kernel does not group by sessions"),
        Err(error) => {
            tracing::warn!(%error, "cannot raise the priority of this program's session; busy guests may delay it");
        }
    }
}

/// Brings the guest's processors to the guest's priority (Linux keeps the nice value per thread). QEMU's other threads stay at this
/// program's: the guest waits for them, in the pause of a checkpoint and for its disks and frames. To be called when QEMU answers: by then
/// it has started all processors.
pub fn lower_processors(pid: u32) {
    let Ok(tasks) = std::fs::read_dir(format!("/proc/{pid}/task")) else { return };
    for task in tasks.flatten().filter(|task| is_processor(&task.path())) {
        let thread = task.file_name().to_str().and_then(|name| name.parse().ok()).and_then(Pid::from_raw);
        if let Err(error) = setpriority_process(thread, NICE_GUEST) {
            tracing::warn!(%error, ?thread, "a processor of the guest keeps this program's priority, and may delay the disks");
        }
    }
}

/// Named so by QEMU with `debug-threads=on`.
fn is_processor(task: &Path) -> bool {
    std::fs::read_to_string(task.join("comm")).is_ok_and(|name| name.starts_with(PROCESSOR_PREFIX))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use rustix::process::getpriority_process;

    /// The container is a process namespace in which this test runs itself once more.
    #[test]
    fn a_program_starts_in_a_container_that_its_session_is_not_in() {
        const INSIDE: &str = "EVENKEEL_TEST_IN_CONTAINER";
        if std::env::var_os(INSIDE).is_some() {
            assert_eq!(getsid(None).unwrap().as_raw(), 0, "the session is outside");
            return raise(Rank::Vm);
        }
        let output = std::process::Command::new("unshare")
            .args(["--pid", "--fork"])
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", "tests::a_program_starts_in_a_container_that_its_session_is_not_in"])
            .env(INSIDE, "yes")
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && said.contains("1 passed"), "{said}");
    }

    #[test]
    fn only_processors_are_brought_down() {
        std::thread::spawn(|| {
            raise(Rank::Vm);
            // As QEMU names them.
            let nice_of = |name: &str| {
                let script = format!("printf '{name}' > /proc/self/comm; echo; read -r end");
                let mut child = std::process::Command::new("sh")
                    .args(["-c", &script])
                    .stdin(std::process::Stdio::piped())
                    .stdout(std::process::Stdio::piped())
                    .spawn()
                    .unwrap();
                let mut line = [0];
                child.stdout.take().unwrap().read_exact(&mut line).unwrap();
                let pid = Pid::from_child(&child);
                assert_eq!(getpriority_process(Some(pid)).unwrap(), Rank::Vm.nice());
                lower_processors(child.id());
                let nice = getpriority_process(Some(pid)).unwrap();
                drop(child.stdin.take());
                child.wait().unwrap();
                nice
            };
            assert_eq!(nice_of("CPU 0/TCG"), NICE_GUEST);
            assert_eq!(nice_of("CPU 1/KVM"), NICE_GUEST);
            assert_eq!(nice_of("qemu-system-x86"), Rank::Vm.nice());
        })
        .join()
        .unwrap();
    }
}
