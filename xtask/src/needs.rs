//! Finds the tests that this machine can't run, so that a test run lists them instead of counting them as passed.
//!
//! A test never checks the machine and returns. It fails if something is missing, unless [`need_of`] names its need.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;

use crate::run::cargo;
use crate::{console, setup};

/// Something that a test needs and that `cargo xtask setup` can't install.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// KVM that runs at least a guest in real mode.
    KvmDevice,
    /// KVM that runs ordinary guests.
    Kvm,
    Vlans,
    /// The right to let Linux kill a process later than others.
    MemoryRanks,
    /// A kernel that mounts NFS and SMB, and serves NFS.
    Shares,
    /// A kernel that tells which pages a guest has written, for Level 3 and moves.
    Tracking,
    /// Node and npm, for the console and the TypeScript client.
    Node,
    /// micromamba, which installs the S3 server.
    Micromamba,
}

/// The tests that make VLAN interfaces.
const WITH_VLANS: [&str; 4] = [
    "an_earlier_uplink_is_not_put_into_a_bridge_that_has_another_uplink_now",
    "a_vlan_is_made_once_and_refused_if_the_system_has_made_it",
    "a_vlan_in_a_bridge_is_found_as_another_uplink",
    "after_a_detour_an_uplink_stays_out_of_a_bridge_that_has_got_another_uplink_meanwhile",
];

/// How the names of the tests begin that track a guest's memory. Of the scenarios, it has only those that each change must pass:
/// `--all` refuses an older Linux.
const WITH_TRACKING: [&str; 22] = [
    "candidacy::a_host_without_the_tracking_library",
    "candidacy::another_qemu",
    "candidacy::level_3_is_offered",
    "causes::protecting_two_vms",
    "check::an_evd_without_the_tracking_library",
    "checkpoint::a_",
    "checkpoint::devices_",
    "checkpoint::processors_",
    "checkpoint::what_can_not",
    "clock::an_emulated_guests_clock",
    "ends::a_guest_that_was_continued",
    "frames::no_datagram",
    "hand_over::a_guest_that_its_new_host",
    "hardware::a_guest_moves",
    "ide::no_checkpoint",
    "level3::a_",
    "moves::a_move_is_refused",
    "queues::",
    "ram::a_guest_that_writes",
    "ram::a_host_is_tried",
    "ram::a_trial_guest",
    "ram::no_page_",
];
/// The oldest Linux that tracks a guest's memory, as `ev check` says it.
const LINUX_MIN: [u32; 3] = [6, 8, 10];

/// The need of the test with this name, which includes its modules.
pub fn need_of(name: &str) -> Option<Need> {
    let function = name.rsplit("::").next().unwrap_or(name);
    // The unit tests of this program's own module `kvm` need nothing.
    if name.starts_with("kvm::") && !name.contains("::tests::") {
        Some(Need::Kvm)
    } else if function.contains("under_kvm") {
        Some(Need::KvmDevice)
    } else if function.contains("an_s3_server") {
        Some(Need::Micromamba)
    } else if function.starts_with("an_nfs_share_") || function.starts_with("an_smb_share_") {
        Some(Need::Shares)
    } else if function.ends_with("are_killed_last") {
        Some(Need::MemoryRanks)
    } else if WITH_VLANS.contains(&function) {
        Some(Need::Vlans)
    } else if name.starts_with("console::") || name.starts_with("typescript::") || function.ends_with("in_the_console")
    {
        Some(Need::Node)
    } else {
        WITH_TRACKING.iter().any(|part| name.starts_with(part)).then_some(Need::Tracking)
    }
}

impl Need {
    /// Why tests with this need are left out when `--kvm` is not given. `None`: they run.
    pub fn why_not(self) -> Option<&'static str> {
        match self {
            Self::KvmDevice if !Path::new("/dev/kvm").exists() => {
                Some("this machine has no /dev/kvm (`cargo xtask test --kvm` runs them)")
            }
            Self::KvmDevice => Self::Tracking.why_not(),
            Self::Kvm => Some("they need ordinary guests under KVM (`cargo xtask test --kvm` runs them)"),
            Self::Vlans => {
                (!has_vlans()).then_some("this machine's kernel has no VLANs (`cargo xtask test --kvm` runs them)")
            }
            Self::MemoryRanks => (!has_memory_ranks())
                .then_some("this machine's root lacks CAP_SYS_RESOURCE (`cargo xtask test --kvm` runs them)"),
            Self::Shares => {
                (!has_shares()).then_some("this machine's kernel lacks NFS or SMB (`cargo xtask test --kvm` runs them)")
            }
            Self::Tracking => {
                let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
                (!tracks_memory(&release)).then_some(
                    "Level 3 needs Linux 6.8.10 or newer (Debian 12: `apt install linux-image-6.12-amd64`, then reboot)",
                )
            }
            Self::Micromamba => (!setup::has_micromamba()).then_some("only micromamba can install the S3 server"),
            Self::Node => (!console::has_node()).then_some("the console needs Node 26 or newer, with npm"),
        }
    }

    /// Whether `--kvm` runs the tests with this need.
    pub fn is_for_kvm(self) -> bool {
        matches!(self, Self::KvmDevice | Self::Kvm | Self::Vlans | Self::MemoryRanks | Self::Shares)
    }

    /// Fails at once if this machine lacks what a whole tier needs.
    pub fn require(self, tier: &str) -> Result<()> {
        self.why_not().map_or(Ok(()), |why| bail!("{tier} can't run on this machine, because {why}"))
    }
}

/// Some slow tests run a program below `folder` as another user. Fails at once if that user could not reach it.
pub fn require_public(folder: &Path, tier: &str) -> Result<()> {
    for above in folder.ancestors().filter(|above| above.exists()) {
        ensure!(
            above.metadata()?.mode() & 0o001 != 0,
            "{tier} runs programs of the checkout as other users, who may not enter {}: move the checkout, for example to /srv",
            above.display()
        );
    }
    Ok(())
}

/// Says before the build which kinds of tests will be left out.
pub fn announce() {
    for why in [Need::Tracking, Need::Node].into_iter().filter_map(Need::why_not) {
        eprintln!("Some tests can't run on this machine, because {why}. The run lists them at its end.");
    }
}

/// `release` is what `uname -r` prints.
fn tracks_memory(release: &str) -> bool {
    let numbers = release.trim().split(['.', '-', '+']).map_while(|part| part.parse::<u32>().ok());
    numbers.take(LINUX_MIN.len()).ge(LINUX_MIN)
}

/// Tries to make a VLAN interface in a network namespace that ends with the attempt.
pub fn has_vlans() -> bool {
    let script = "ip link add up0 type veth peer name up1 && ip link add link up0 name tagged type vlan id 5";
    Command::new("unshare").args(["--net", "sh", "-c", script]).output().is_ok_and(|output| output.status.success())
}

pub fn has_memory_ranks() -> bool {
    let script = "echo -999 >/proc/self/oom_score_adj";
    Command::new("sh").args(["-c", script]).output().is_ok_and(|output| output.status.success())
}

/// Whether the kernel has the three file systems, or can load them.
pub fn has_shares() -> bool {
    let known = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
    let can_load =
        |name| Command::new("modprobe").args(["--dry-run", name]).output().is_ok_and(|output| output.status.success());
    ["nfs", "nfsd", "cifs"].into_iter().all(|name| known.split_whitespace().any(|word| word == name) || can_load(name))
}

/// One test, and how to start it.
#[derive(Debug, Clone)]
pub struct Test {
    pub name: String,
    pub package: String,
    /// The name of its program in that package.
    pub binary: String,
    pub program: PathBuf,
    /// The folder of its package.
    pub folder: PathBuf,
}

impl Test {
    /// Names it among all tests of the workspace.
    pub fn full_name(&self) -> String {
        format!("{}::{} {}", self.package, self.binary, self.name)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Listing {
    rust_suites: BTreeMap<String, Suite>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Suite {
    package_name: String,
    binary_name: String,
    binary_path: PathBuf,
    cwd: PathBuf,
    #[serde(default)]
    testcases: BTreeMap<String, Case>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Case {
    filter_match: FilterMatch,
}

#[derive(Deserialize)]
struct FilterMatch {
    status: String,
}

/// The tests that these arguments of cargo-nextest select.
pub fn list(arguments: &[String]) -> Result<Vec<Test>> {
    let mut cargo = cargo();
    cargo.args(["nextest", "list", "--cargo-quiet", "--message-format", "json"]).args(arguments);
    let output = cargo.stderr(Stdio::inherit()).output().context("starting cargo nextest list")?;
    ensure!(output.status.success(), "could not list the tests that {arguments:?} select");
    let listing: Listing = serde_json::from_slice(&output.stdout).context("reading the list of tests")?;
    let of_suite = |Suite { package_name, binary_name, binary_path, cwd, testcases }| {
        let selected = testcases.into_iter().filter(|(_, case)| case.filter_match.status == "matches");
        selected.map(move |(name, _)| Test {
            name,
            package: package_name.clone(),
            binary: binary_name.clone(),
            program: binary_path.clone(),
            folder: cwd.clone(),
        })
    };
    Ok(listing.rust_suites.into_values().flat_map(of_suite).collect())
}

/// The names of the tests that do not run, by the reason.
#[derive(Debug)]
pub struct NotRun(BTreeMap<&'static str, Vec<String>>);

impl NotRun {
    /// Those of these tests that this machine can't run.
    pub fn of(tests: &[Test]) -> Self {
        Self::with(tests.iter().map(|test| test.name.as_str()), Need::why_not)
    }

    fn with<'a>(names: impl Iterator<Item = &'a str>, why_not: impl Fn(Need) -> Option<&'static str>) -> Self {
        let mut by_need = BTreeMap::<Need, Vec<String>>::new();
        for (need, name) in names.filter_map(|name| Some((need_of(name)?, name))) {
            by_need.entry(need).or_default().push(name.to_owned());
        }
        let mut by_reason = BTreeMap::<_, Vec<String>>::new();
        for (why, names) in by_need.into_iter().filter_map(|(need, names)| Some((why_not(need)?, names))) {
            by_reason.entry(why).or_default().extend(names);
        }
        Self(by_reason)
    }

    /// The arguments, after `--`, that make cargo-nextest leave these tests out.
    pub fn skips(&self) -> impl Iterator<Item = &str> {
        self.0.values().flatten().flat_map(|name| ["--skip", name])
    }

    /// The list for people. It is empty if all tests run.
    pub fn report(&self) -> String {
        let mut text = String::new();
        for (why, names) in &self.0 {
            let _ = writeln!(text, "not run, because {why}:");
            text.extend(names.iter().map(|name| format!("    {name}\n")));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 4] = [
        "ram::no_page_that_two_processors_under_kvm_write_is_missed",
        "ports::a_vlan_in_a_bridge_is_found_as_another_uplink",
        "kvm::takeovers::a_host_dies",
        "level3::a_host_dies",
    ];

    #[test]
    fn only_tests_with_a_missing_need_are_skipped_and_each_is_listed_with_the_reason() {
        let not_run = NotRun::with(NAMES.into_iter(), |need| (need == Need::Vlans).then_some("there are no VLANs"));
        assert_eq!(not_run.skips().collect::<Vec<_>>(), ["--skip", NAMES[1]]);
        assert!(not_run.report().contains("because there are no VLANs") && not_run.report().contains(NAMES[1]));
        assert_eq!(NotRun::with(NAMES.into_iter(), |_| None).report(), "");
    }

    #[test]
    fn the_kernel_of_debian_12_is_too_old_for_level_3() {
        assert!(!["6.1.0-37-amd64\n", "6.8.9", "5.15.200", ""].into_iter().any(tracks_memory));
        assert!(["6.8.10\n", "6.12.38+deb12-amd64", "7.0.0-rc1", "6.10"].into_iter().all(tracks_memory));
    }

    #[test]
    fn the_name_of_a_test_tells_its_need() {
        assert_eq!(
            NAMES.map(need_of),
            [Some(Need::KvmDevice), Some(Need::Vlans), Some(Need::Kvm), Some(Need::Tracking)]
        );
        assert_eq!(need_of("checkpoint::tests::a_unit_test"), None);
        assert_eq!(need_of("console::a_page_is_shown"), Some(Need::Node));
        assert_eq!(need_of("tools::shares::an_smb_share_is_a_target"), Some(Need::Shares));
        assert_eq!(need_of("kvm::job::tests::a_unit_test"), None);
    }

    #[test]
    fn a_checkout_in_a_home_that_only_root_may_enter_is_refused_with_that_folder() {
        let home = tempfile::tempdir().unwrap();
        let with_mode = |mode| {
            std::fs::set_permissions(&home, std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
            require_public(&home.path().join("checkout/target"), "--all").map_err(|error| error.to_string())
        };
        assert!(with_mode(0o700).unwrap_err().contains(&format!("{}: move", home.path().display())));
        assert_eq!(with_mode(0o711), Ok(()));
    }
}
