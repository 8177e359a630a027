//! A host of the lab on which Debian runs with systemd, and nothing of ours is installed yet: a server as users have it.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use ev_lab::Lab;

use crate::guests::{installation, system_and_packages};
use crate::pool::{START_LIMIT, is_missed};
use crate::wait::eventually;

const BOOT: &str = include_str!("machine.sh");
const BOOT_LIMIT: Duration = Duration::from_secs(60);
/// Before a system ends, its VMs move away. They may have to wait until another host is back.
const END_LIMIT: Duration = Duration::from_secs(600);
/// Folder with the machine's changes of the installed system. `machine.sh` puts them into `changes` there.
const SYSTEM: &str = "system";
/// The files into which the journal is saved, and options of journalctl for each.
const JOURNALS: [(&str, &str); 2] = [
    ("journal.log", ""),
    (
        "evenkeel.log",
        "--unit=evd --unit=ev-quorumd --unit=evenkeel-guests --unit=evenkeel-leave --unit=evenkeel-upgrade",
    ),
];
/// When this test used its first machine.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A release of Debian.
#[derive(Debug, Clone, Copy)]
pub enum Debian {
    Twelve,
    Thirteen,
    /// Debian 13 with each program that configures networks. Our packages can't be installed on it.
    WithNetworkManagers,
}

impl Debian {
    fn installation(self) -> (PathBuf, PathBuf) {
        match self {
            Self::Twelve => installation("machine"),
            Self::Thirteen => installation("machine-13"),
            Self::WithNetworkManagers => system_and_packages("machine-networks"),
        }
    }
}

/// A machine with an installed system. It ends with the lab.
#[derive(Debug)]
pub struct Machine {
    name: String,
    debian: Debian,
    /// Its folder in the lab.
    folder: PathBuf,
    namespaces: Child,
    packages: String,
}

impl Machine {
    /// A version of the release before this one.
    pub const OLDER_VERSION: &'static str = "0.1.9";

    /// Switches on a machine of a bare lab.
    ///
    /// # Panics
    /// If it does not boot, or if there are no packages to install on it.
    pub fn boot(lab: &Lab, name: &str) -> Self {
        Self::boot_on(lab, name, Debian::Twelve)
    }

    /// The same with this system.
    ///
    /// # Panics
    /// As [`Self::boot`].
    pub fn boot_on(lab: &Lab, name: &str, debian: Debian) -> Self {
        let packages = debian.installation().1.display().to_string();
        let folder = lab.plan().node_dir(lab.plan().node(name).expect("a machine of the lab"));
        let mut machine =
            Self { name: name.to_owned(), debian, folder, namespaces: start(lab, name, debian), packages };
        machine.wait_until_up();
        machine.run("rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*").expect("no traffic may leave the lab");
        machine
    }

    /// Types `reboot`, and switches the machine on again when its system has ended.
    ///
    /// # Panics
    /// If the system does not end, or does not boot.
    pub fn reboot(&mut self, lab: &Lab) {
        self.end_by("reboot");
        self.switch_on(lab);
    }

    /// Types a command that ends the system, and waits until the system has ended.
    ///
    /// # Panics
    /// If the system does not end.
    pub fn end_by(&mut self, command: &str) {
        self.ok(command);
        eventually("the system to end", END_LIMIT, || match self.namespaces.try_wait() {
            Ok(Some(_)) => Ok(()),
            other => Err(format!("{other:?}")),
        });
        self.tell("the system has ended");
    }

    /// Its root folder, as the test sees it.
    ///
    /// # Panics
    /// If it is off.
    pub fn root(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root", self.systemd().expect("the machine is on")))
    }

    /// Whether its system has ended, as it does for a reboot.
    pub fn is_off(&mut self) -> bool {
        matches!(self.namespaces.try_wait(), Ok(Some(_)))
    }

    /// Switches the machine on again after its system has ended.
    ///
    /// # Panics
    /// If the system does not boot.
    pub fn switch_on(&mut self, lab: &Lab) {
        self.namespaces = start(lab, &self.name, self.debian);
        self.wait_until_up();
    }

    fn wait_until_up(&mut self) {
        self.tell("booting");
        eventually("systemd to start everything", BOOT_LIMIT, || {
            if let Ok(Some(status)) = self.namespaces.try_wait() {
                panic!("the system of {} has ended while it booted ({status}): see its daemon.log below", self.name);
            }
            self.run("systemctl is-active multi-user.target || { systemctl --no-pager list-jobs; exit 1; }")
        });
    }

    /// Prints a step of the test, with the time since the test used its first machine.
    fn tell(&self, step: &str) {
        println!("[{:6.1} s] {}: {step}", START.elapsed().as_secs_f64(), self.name);
    }

    /// Installs one of our packages, or upgrades it.
    ///
    /// # Panics
    /// If that fails, as it does if the package needs more than the machine has.
    pub fn install(&self, package: &str) {
        self.ok(&format!("dpkg --install {}/{package}_*_amd64.deb", self.packages));
    }

    /// Installs one of our packages with the number [`Self::OLDER_VERSION`], so that [`Self::install`] upgrades it. The
    /// programs in it are those of this build. `tests/compat` tests that they read what earlier releases wrote.
    ///
    /// # Panics
    /// If that fails.
    pub fn install_older(&self, package: &str) {
        self.install_as(package, Self::OLDER_VERSION);
    }

    /// The same with any number.
    pub fn install_as(&self, package: &str, version: &str) {
        let packages = &self.packages;
        self.ok(&format!(
            "set -e
            dpkg-deb --raw-extract {packages}/{package}_*_amd64.deb /tmp/older
            sed --in-place 's/^Version: .*/Version: {version}/' /tmp/older/DEBIAN/control
            dpkg-deb -Znone --build /tmp/older /tmp/older.deb
            dpkg --install /tmp/older.deb
            rm -r /tmp/older /tmp/older.deb"
        ));
    }

    /// Installs a package as the commit of a release has built it. `cargo xtask guests --released` does that.
    pub fn install_released(&self, commit: &str, package: &str) {
        self.ok(&format!("dpkg --install {}/../released/{commit}/{package}_*.deb", self.packages));
    }

    /// Serves our repository from the machine's `/srv/apt`, and adds it to apt's sources as `install.md` says.
    pub fn add_repository(&self) {
        let serve = format!(
            "set -e
            cp --recursive --symbolic-link $(realpath {}/../repository) /srv/apt
            sed --in-place 's|^URIs: .*|URIs: http://127.0.0.1|' /srv/apt/evenkeel.sources
            printf '[Service]\nType=forking\nExecStart=busybox httpd -p 127.0.0.1:80 -h /srv/apt\n[Install]\nWantedBy=multi-user.target' \
                > /etc/systemd/system/web.service
            systemctl enable --now web",
            self.packages
        );
        self.run(&serve).expect("a web server");
        self.ok("wget -P /etc/apt/sources.list.d http://127.0.0.1/evenkeel.sources");
    }

    /// Installs one of our packages as users do.
    pub fn install_from_repository(&self, package: &str) {
        self.add_repository();
        println!("{}", self.ok(&format!("apt update && apt install --yes {package}")));
    }

    /// Lets apt find QEMU 10.0 of Debian's backports.
    pub fn offer_qemu_10(&self) {
        let folder = format!("$(realpath {}/../guests/machine-qemu-10)", self.packages);
        self.ok(&format!("echo deb [trusted=yes] copy:{folder} ./ > /etc/apt/sources.list.d/qemu.list"));
    }

    /// The installed version of a package.
    ///
    /// # Panics
    /// If it is not installed.
    pub fn version(&self, package: &str) -> String {
        self.ok(&format!("dpkg-query --show --showformat='${{Version}}' {package}"))
    }

    /// Runs a script as root, and returns its output.
    pub fn run(&self, script: &str) -> Result<String, String> {
        let systemd = self.systemd().ok_or_else(|| format!("systemd does not run on {}", self.name))?;
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--target", &systemd]);
        command.args([
            "env",
            "--ignore-environment",
            "HOME=/root",
            "PATH=/usr/sbin:/usr/bin:/sbin:/bin",
            "sh",
            "-c",
            script,
        ]);
        let output = command.output().map_err(|error| error.to_string())?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        let (said, complaints) = (text(&output.stdout), text(&output.stderr));
        if output.status.success() {
            return Ok(said);
        }
        Err(format!("{script:?} failed on {} ({}): {said}\n{complaints}", self.name, output.status))
    }

    /// Runs a script that must succeed, and returns its output. If `ev` refuses something because a host or the pool
    /// master was silent for a moment, the whole script runs again.
    ///
    /// # Panics
    /// If the script fails, with its output. The lab then shows the end of the machine's journal.
    #[track_caller]
    pub fn ok(&self, script: &str) -> String {
        self.tell(script);
        let outcome = eventually("every host to be heard", START_LIMIT, || match self.run(script) {
            Err(failure) if is_missed(&failure) => Err(failure),
            outcome => Ok(outcome),
        });
        outcome.unwrap_or_else(|failure| panic!("{failure}"))
    }

    /// The machine's journal. If its system has ended, the test reads the journal's files itself.
    fn journal(&self, options: &str) -> String {
        self.run(&format!("journalctl --no-pager {options}")).unwrap_or_else(|_is_off| {
            let files = self.folder.join(SYSTEM).join("changes/var/log/journal");
            let mut command = Command::new("journalctl");
            command.args(["--no-pager", "--directory"]).arg(files).args(options.split_whitespace());
            let output = command.output();
            output.map_or_else(|error| error.to_string(), |output| String::from_utf8_lossy(&output.stdout).into_owned())
        })
    }

    /// The process ID of the machine's systemd, as the test sees it. `None`: systemd has not started there yet. A
    /// command would then still see the files of the computer that runs the test, and could install packages on it.
    fn systemd(&self) -> Option<String> {
        let own = self.namespaces.id();
        let children = std::fs::read_to_string(format!("/proc/{own}/task/{own}/children")).ok()?;
        let first = children.split_whitespace().next()?;
        let program = std::fs::read_to_string(format!("/proc/{first}/comm")).ok()?;
        (program.trim() == "systemd").then(|| first.to_owned())
    }
}

impl Drop for Machine {
    /// Saves the journal and the state of the units beside the machine's other logs. [`crate::TestLab`] shows the end of each
    /// log if the test has failed.
    fn drop(&mut self) {
        let units = self.run("timeout 20 systemctl --no-pager --failed; timeout 20 systemctl --no-pager list-jobs");
        let units = [("units.log", units.unwrap_or_else(|failure| failure))];
        for (name, text) in JOURNALS.map(|(name, options)| (name, self.journal(options))).into_iter().chain(units) {
            if let Err(error) = fs::write(self.folder.join(name), text) {
                eprintln!("{name} of {} was not saved: {error}", self.name);
            }
        }
    }
}

/// Starts the system of a machine. The process ends with it.
fn start(lab: &Lab, name: &str, debian: Debian) -> Child {
    let plan = lab.plan();
    let node = plan.node(name).expect("a machine of the lab");
    let (system, packages) = debian.installation();
    let log = File::options().create(true).append(true).open(plan.log_path(node));
    let log = log.expect("the lab's folders can be written");
    let mut command = lab.command(name, "unshare").expect("it is on");
    command.args([
        "--mount",
        "--uts",
        "--ipc",
        "--pid",
        "--cgroup",
        "--fork",
        "--kill-child",
        "sh",
        "-c",
        BOOT,
        "boot",
    ]);
    command.arg(system).arg(plan.node_dir(node).join(SYSTEM)).arg(name);
    command.arg(plan.state_dir(node)).arg(plan.run_dir(node)).arg(packages.parent().expect("it lies in target"));
    let errors = log.try_clone().expect("it is open");
    command.stdin(Stdio::null()).stdout(log).stderr(errors).spawn().expect("util-linux is installed")
}
