//! A lab for one test: unique by name, taken down at its end, its logs and guests shown if the test failed.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ev_failpoint::{Failpoint, Step};
use ev_lab::{DiskKind, Lab, LabName, LabOptions, Network, Node, NodeKind};
use rustix::process::{Pid, Signal, kill_process};

use crate::changed_qemu::ChangedQemu;
use crate::forensics;
use crate::guests::programs;
use crate::owners::Owners;
use crate::packaged_quorum::programs_of_lab;
use crate::wait::eventually;

/// The folder of all labs.
const LABS: &str = "/var/tmp/ev-lab";
/// Names another QEMU for the hosts than the installed one.
const QEMU_VARIABLE: &str = "EV_TEST_QEMU";
/// Names a folder in which every lab leaves the whole logs of its machines, one folder a lab.
const LOGS_VARIABLE: &str = "EV_TEST_LOGS";
/// Most lines of each daemon's log that a failed test shows.
const LOG_LINES_MAX: usize = 80;
/// Longest wait for a report of the switch. Another program passes on these reports, and may have to wait for a
/// processor.
const SWITCH_REPORT_LIMIT: Duration = Duration::from_secs(10);

/// Held while a lab is removed. Ctrl+C can make a thread panic and drop its lab, and two removals would stop each other.
static REMOVING: Mutex<()> = Mutex::new(());

/// A lab that is removed when it goes out of scope.
#[derive(Debug)]
pub struct TestLab {
    owners: Owners,
    lab: Option<Lab>,
    dir: PathBuf,
}

impl TestLab {
    /// Hosts and quorum servers with the daemons of this build, no pool yet.
    ///
    /// # Panics
    /// If the lab does not come up: not root, no tools, no programs.
    pub fn up(hosts: u8, quorum_servers: u8) -> Self {
        Self::with(
            hosts,
            quorum_servers,
            Some(programs_of_lab()),
            std::env::var_os(QEMU_VARIABLE).map(PathBuf::from),
            None,
        )
    }

    /// The same with QEMU 10.0 on the hosts.
    ///
    /// # Panics
    /// If the lab does not come up, or QEMU 10.0 is missing.
    pub fn up_with_qemu_10(hosts: u8, quorum_servers: u8) -> Self {
        let root = ev_testkit::qemu_10();
        let (program, data) = (root.join("usr/bin/qemu-system-x86_64"), root.join("usr/share/qemu"));
        Self::with(hosts, quorum_servers, Some(programs()), Some(program), Some(data))
    }

    /// Two hosts and a quorum server. A test can change how each host starts QEMU.
    ///
    /// # Panics
    /// If the lab does not come up.
    pub fn up_with(qemu: &ChangedQemu) -> Self {
        Self::with(2, 1, Some(programs()), Some(qemu.program()), None)
    }

    /// The same with three hosts and no quorum server, for [`crate::Sites`].
    ///
    /// # Panics
    /// If the lab does not come up.
    pub fn sites_with(qemu: &ChangedQemu) -> Self {
        Self::with(3, 0, Some(programs()), Some(qemu.program()), None)
    }

    /// Hosts without daemons.
    ///
    /// # Panics
    /// If the lab does not come up: not root, no tools.
    pub fn bare(hosts: u8) -> Self {
        Self::with(hosts, 0, None, None, None)
    }

    /// Lets Ctrl+C remove the labs of this process before it ends. Their guests and daemons would run on otherwise.
    ///
    /// # Panics
    /// If the signal can't be waited for.
    pub fn remove_all_at_ctrl_c() {
        std::thread::spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(tokio::signal::ctrl_c()).expect("Ctrl+C can be waited for");
            eprintln!("\nremoving the hosts and guests");
            // The other threads fail when their hosts vanish. They must not report that, or end the process too early.
            std::panic::set_hook(Box::new(|_| {
                loop {
                    std::thread::park()
                }
            }));
            let _removing = REMOVING.lock().unwrap_or_else(PoisonError::into_inner);
            let is_own = |dir: &PathBuf| {
                dir.file_name().is_some_and(|name| name.to_string_lossy().starts_with(&Self::name_prefix()))
            };
            for dir in entries(Path::new(LABS)).into_iter().filter(is_own) {
                if let Err(error) = Lab::open(&dir).and_then(Lab::down) {
                    eprintln!("the lab in {} was not removed: {error}", dir.display());
                }
            }
            std::process::exit(130);
        });
    }

    fn name_prefix() -> String {
        format!("t{}-", std::process::id())
    }

    fn with(
        hosts: u8,
        quorum_servers: u8,
        bin_dir: Option<PathBuf>,
        qemu: Option<PathBuf>,
        qemu_data_dir: Option<PathBuf>,
    ) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = LabName::new(&format!("{}{number}", Self::name_prefix())).expect("a short name");
        let dir = Path::new(LABS).join(name.to_string());
        let mut options = LabOptions::new(name);
        options.dir = dir.clone();
        options.hosts = hosts;
        options.quorum_servers = quorum_servers;
        options.bin_dir = bin_dir;
        options.qemu = qemu.unwrap_or(options.qemu);
        options.qemu_data_dir = qemu_data_dir;
        let lab = Lab::up(options).unwrap_or_else(|error| panic!("the lab does not come up: {error}"));
        Self { owners: Owners::watch(&lab), lab: Some(lab), dir }
    }

    /// Returns the hosts from which the lab's only guest was seen to speak, in order, when `fits` accepts them. The
    /// switch reports a move shortly after the first frame of the guest has arrived.
    ///
    /// # Panics
    /// If `fits` does not accept them in time.
    #[track_caller]
    pub fn owners_seen(&self, what: &str, fits: impl Fn(&[String]) -> bool) -> Vec<String> {
        eventually(what, SWITCH_REPORT_LIMIT, || {
            let seen = self.owners.seen();
            if fits(&seen) { Ok(seen) } else { Err(format!("the guest spoke from {seen:?}")) }
        })
    }

    /// A path for a further storage or a person's file on a host. A power cut loses what was not flushed there.
    ///
    /// # Panics
    /// If there is no such host.
    pub fn further(&self, host: &str, name: &str) -> PathBuf {
        self.plan().mount_point(self.plan().node(host).expect("a host of the lab"), DiskKind::Further).join(name)
    }

    /// A folder that all hosts see, and that survives their power cuts.
    ///
    /// # Panics
    /// If it can't be made.
    pub fn outside(&self, name: &str) -> PathBuf {
        let folder = self.dir.join("outside").join(name);
        std::fs::create_dir_all(&folder).expect("the lab's folder can be written");
        folder
    }

    /// Cuts the power of a host. When it starts again, only an empty folder is in the place of this one. Returns where the files are.
    ///
    /// # Panics
    /// If the host is off, or has no such folder.
    pub fn kill_and_unmount(&self, host: &str, folder: &Path) -> PathBuf {
        let away = folder.with_extension("away");
        self.freeze(host).expect("the host is on");
        std::fs::rename(folder, &away).and_then(|()| std::fs::create_dir(folder)).expect("a new folder");
        std::fs::File::open(folder).and_then(|folder| folder.sync_all()).expect("the drive works");
        self.kill(host).expect("the host is on");
        away
    }

    /// Runs a shell command on a machine.
    ///
    /// # Panics
    /// If it fails.
    #[track_caller]
    pub fn shell(&self, machine: &str, line: &str) {
        let output = self.command(machine, "sh").expect("the machine is on").args(["-c", line]).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{line}: {output:?}");
    }

    /// Signs that the hosts' bridges have made a loop in the VM network. The client has to send broadcasts meanwhile.
    pub fn loops_seen(&self) -> Vec<String> {
        self.owners.returned()
    }

    /// How many bits a second a host sends on each private link at most; `None`: what it can.
    ///
    /// # Panics
    /// If there is no such host, or the kernel refuses it.
    pub fn set_private_rate(&self, host: &str, bits_per_s: Option<u64>) {
        for network in [Network::Private1, Network::Private2] {
            self.set_rate(host, network, bits_per_s).expect("the lab sets the rate");
        }
    }

    /// Does the work while `h1` and `h2` send at most 1 Gbit/s on each private link.
    pub fn at_gigabit<T>(&self, work: impl FnOnce() -> T) -> T {
        let set = |bits_per_s| ["h1", "h2"].map(|host| self.set_private_rate(host, bits_per_s));
        set(Some(1_000_000_000));
        let outcome = work();
        set(None);
        outcome
    }

    /// The next program of that host which comes to the step is to stop there.
    ///
    /// # Panics
    /// If there is no such host, or its folder can't be written.
    pub fn stop_at(&self, host: &str, step: Step) -> Failpoint {
        let node = self.plan().node(host).expect("a host of the lab");
        let failpoint = Failpoint::new(self.plan().failpoints_dir(node), step);
        failpoint.arm().expect("the lab's folders can be written");
        failpoint
    }

    /// Sends SIGKILL to the QEMU of a VM. After each start, `evd` also runs QEMU for a moment, to test what it can do.
    ///
    /// # Panics
    /// If the host does not run exactly one QEMU for this VM.
    #[track_caller]
    pub fn kill_guest(&self, host: &str, vm: &str) {
        let pid = i32::try_from(self.qemu_of(host, vm)).ok().and_then(Pid::from_raw).expect("a process has a number");
        kill_process(pid, Signal::KILL).expect("QEMU is running");
    }

    /// The process of the QEMU that runs a VM on a host, or waits for it.
    ///
    /// # Panics
    /// If the host does not run exactly one QEMU for this VM.
    #[track_caller]
    pub fn qemu_of(&self, host: &str, vm: &str) -> u32 {
        let name = format!("guest={vm},");
        let processes = self.processes(host).expect("the host is switched on");
        let of_vm = processes.iter().filter(|process| process.arguments.iter().any(|word| word.starts_with(&name)));
        let pids: Vec<u32> = of_vm.map(|process| process.pid).collect();
        let [pid] = pids[..] else { panic!("one QEMU of {vm} must run on {host}, and these processes do: {pids:?}") };
        pid
    }

    /// Lets the daemons of one host see a file that only root can read, with this text, in the place of `path`. `None`: they see
    /// the real file again.
    ///
    /// # Panics
    /// If the host is off, or has no such file.
    pub fn cover_file(&self, host: &str, path: &str, text: Option<&str>) {
        let processes = self.processes(host).expect("the host is switched on");
        let daemon = processes.iter().find(|process| process.program == "evd").expect("evd is running");
        // Each host's daemons have a mount namespace of their own.
        let mut nsenter = Command::new("nsenter");
        nsenter.args(["--mount", "--target", &daemon.pid.to_string()]);
        let cover = tempfile::Builder::new().tempfile_in(&self.dir).expect("the lab's folder can be written");
        std::fs::write(&cover, text.unwrap_or_default()).expect("the lab's folder can be written");
        let only_root = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        std::fs::set_permissions(&cover, only_root).expect("the lab's folder can be written");
        // A program can't start while its file is open for writing.
        let cover = cover.into_temp_path();
        match text {
            Some(_) => nsenter.args(["mount", "--bind"]).arg(&cover).arg(path),
            None => nsenter.args(["umount", path]),
        };
        assert!(nsenter.status().expect("nsenter is installed").success(), "{nsenter:?}");
    }

    /// The logs of all Availability Managers, by path.
    pub fn manager_logs(&self) -> BTreeMap<String, String> {
        let hosts = self.plan().nodes.iter().filter(|node| node.kind == NodeKind::Host);
        let paths = hosts.flat_map(|host| entries(&self.plan().state_dir(host).join("logs")));
        paths.map(|path| (path.display().to_string(), std::fs::read_to_string(&path).unwrap_or_default())).collect()
    }

    /// The logs of a machine's daemon, AMs and guests, and what [`crate::Machine`] has saved.
    fn log_paths(&self, node: &Node) -> Vec<PathBuf> {
        let mut folders = vec![self.plan().node_dir(node)];
        for dir in [self.plan().state_dir(node), self.plan().run_dir(node)] {
            folders.extend(entries(&dir.join("vms")).into_iter().flat_map(|vm| [vm.join("qemu"), vm]));
        }
        let mut paths: Vec<PathBuf> = folders.iter().flat_map(|folder| entries(folder)).collect();
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
        paths.extend(entries(&self.plan().state_dir(node).join("logs")));
        paths
    }

    /// The last lines of each log.
    fn logs(&self) -> String {
        let mut text = String::new();
        for path in self.plan().nodes.iter().flat_map(|node| self.log_paths(node)) {
            append_tail(&mut text, &path);
        }
        text
    }

    fn keep_logs(&self, folder: &Path) -> std::io::Result<()> {
        for node in &self.plan().nodes {
            let own = folder.join(self.plan().name.to_string()).join(node.name.to_string());
            std::fs::create_dir_all(&own)?;
            for path in self.log_paths(node).iter().filter(|path| path.exists()) {
                let vm = path.strip_prefix(&self.dir).unwrap_or(path).to_string_lossy().replace('/', "_");
                std::fs::copy(path, own.join(vm))?;
            }
        }
        Ok(())
    }
}

/// The whole numbers in this field of a log, in order.
pub fn logged(log: &str, field: &str) -> Vec<u64> {
    let name = format!("{field}=");
    let after_name = log.split(name.as_str()).skip(1);
    after_name.filter_map(|rest| rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()).collect()
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn append_tail(text: &mut String, path: &Path) {
    let Ok(bytes) = std::fs::read(path) else { return };
    let log = String::from_utf8_lossy(&bytes);
    let skipped = log.lines().count().saturating_sub(LOG_LINES_MAX);
    let tail: Vec<&str> = log.lines().skip(skipped).collect();
    *text += &format!("==== {}\n{}\n", path.display(), tail.join("\n"));
}

impl Deref for TestLab {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        self.lab.as_ref().expect("a lab is there until it is dropped")
    }
}

impl Drop for TestLab {
    fn drop(&mut self) {
        let _removing = REMOVING.lock().unwrap_or_else(PoisonError::into_inner);
        if std::thread::panicking() {
            eprintln!("{}{}", self.logs(), forensics::describe(self));
        }
        if let Some(folder) = std::env::var_os(LOGS_VARIABLE)
            && let Err(error) = self.keep_logs(Path::new(&folder))
        {
            eprintln!("the logs were not kept in {}: {error}", Path::new(&folder).display());
        }
        let Some(lab) = self.lab.take() else { return };
        if let Err(error) = lab.down() {
            eprintln!("the lab in {} was not removed: {error}", self.dir.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::logged;

    #[test]
    fn each_number_in_a_field_of_a_log_is_found() {
        let log = "INFO held snapshot=7 held_us=1200\nINFO other_us=3\nINFO held_us=80 snapshot=8\nheld_us=";
        assert_eq!(logged(log, "held_us"), [1200, 80]);
    }
}
