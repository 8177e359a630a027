//! Finds what this machine lacks to be a host, and a command that repairs it: `evd --check`, which `ev check` shows to people.

mod encryption;

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use ev_api::check::{CheckResult, Finding};
use ev_core::size::DiskSize;
use ev_core::troubles::{Firewall, ManagedUplink};
use ev_image::room::Room;
use ev_net::{LinksError, trial};
use ev_vm::accelerator::WhyNotKvm;
use ev_vm::checkpoint::{Build, SelfTestError};
use ev_vm::control_group;
use ev_vm::{Accelerator, Qemu, ram};

use crate::config::{Config, ConfigError};
use crate::host::facts::Machine;
use crate::host::trial::self_tests;
use crate::host::uids::Users;
use crate::host::{firewall, guest_support};
use crate::uplinks::manager;

/// Tells Linux at its next start to have control groups of version 2 only.
const UNIFY_CONTROL_GROUPS: &str = "echo 'GRUB_CMDLINE_LINUX=\"$GRUB_CMDLINE_LINUX systemd.unified_cgroup_hierarchy=1\"' > \
                                    /etc/default/grub.d/evenkeel.cfg && update-grub";

/// Only the package has this file.
const EXAMPLE: &str = "/usr/share/doc/evenkeel/examples/evd.toml";

/// `cargo install` installs programs only. Both commands work in a checkout of the source.
const INSTALL_LIBRARY: &str =
    "cargo build --release --package ev-ramtrack && install -D -t /usr/lib/evenkeel target/release/libev_ramtrack.so";
const INSTALL_CONSOLE: &str = "cargo xtask console && cargo install --locked --force --path crates/evd";

/// Prints the findings as JSON.
///
/// # Errors
/// This program can't do its work, whatever the machine is like.
pub fn run(config: &Path) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let findings = runtime.block_on(look(config));
    println!("{}", serde_json::to_string_pretty(&findings)?);
    Ok(())
}

async fn look(path: &Path) -> Vec<Finding> {
    let loaded = Config::load(path);
    let configuration = configuration(path, loaded.as_ref().err(), Path::new(EXAMPLE));
    // If `evd.toml` can't be used, the other checks use the default settings.
    let config = loaded.unwrap_or_else(|_| Config::with_defaults(Ipv4Addr::UNSPECIFIED.into()));
    let mut findings = vec![configuration];
    findings.extend(machine(&config).await);
    findings
}

/// Looks at everything but the configuration.
pub async fn machine(config: &Config) -> Vec<Finding> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let linux =
        linux(read("/proc/sys/kernel/osrelease").trim(), &read("/proc/version_signature"), &read("/etc/os-release"));
    let is_new = linux.result == CheckResult::Ok;
    // A TPM can take seconds.
    let state = config.state_dir.clone();
    let drives = tokio::task::spawn_blocking(move || encryption::look(&state)).await;
    let mut findings = match drives.expect("the check does not panic") {
        Ok(encryption) => vec![linux, encryption],
        Err(not_mounted) => return vec![linux, not_mounted],
    };
    findings.extend(guests(config, is_new).await);
    findings.extend([vlans(trial::vlans().await), detours(trial::tunnels().await)]);
    findings.extend([bridged_frames(firewall::find()), uplink_managers(config)]);
    findings.extend([io_uring(guest_support::io_uring_trouble()), control_groups()]);
    findings.push(real_time(&heartbeats_priority(config)));
    findings.push(swap(&read("/proc/swaps"), may_swap_daemon(config)));
    findings.extend([clock(), ports(config), room(&config.state_dir), console(ev_console::is_included())]);
    findings
}

fn finding(check: &str, result: CheckResult, text: impl Into<String>, repair: Option<&str>) -> Finding {
    Finding { check: check.to_owned(), result, text: text.into(), repair: repair.map(str::to_owned) }
}

fn configuration(path: &Path, error: Option<&ConfigError>, example: &Path) -> Finding {
    let check = "configuration";
    let Some(error) = error else { return finding(check, CheckResult::Ok, path.display().to_string(), None) };
    finding(check, CheckResult::Failed, error.to_string(), (!path.exists() && example.exists()).then_some("ev setup"))
}

/// `release` is what `uname -r` prints. `signature` and `system` are the texts of `/proc/version_signature` and `/etc/os-release`.
fn linux(release: &str, signature: &str, system: &str) -> Finding {
    if ram::linux_version(release, signature) >= ram::LINUX_MIN {
        return finding("linux", CheckResult::Ok, format!("Linux {release}"), None);
    }
    let is_debian_12 = system.lines().any(|line| line == "VERSION_CODENAME=bookworm");
    let (major, minor, patch) = ram::LINUX_MIN;
    let text = format!(
        "Linux {release} can't reliably tell which memory a guest has changed. So VMs can only be restarted on the other host: they can't \
         continue there (Level 3), and can't be moved while they run. Install Linux {major}.{minor}.{patch} or newer, then restart this machine"
    );
    finding("linux", CheckResult::Warning, text, is_debian_12.then_some("apt install linux-image-6.12-amd64"))
}

fn console(is_included: bool) -> Finding {
    if is_included {
        return finding("console", CheckResult::Ok, "browsers get the console", None);
    }
    let text = "this evd was built without the console for browsers. Install the package evenkeel, or run this command in a checkout \
                of the source, with Node 26 or newer. Then restart evd";
    finding("console", CheckResult::Warning, text, Some(INSTALL_CONSOLE))
}

fn io_uring(trouble: Option<String>) -> Finding {
    match trouble {
        None => finding("io-uring", CheckResult::Ok, "the disks of VMs can use io_uring", None),
        Some(why) => finding("io-uring", CheckResult::Failed, why, Some(guest_support::ALLOW_IO_URING)),
    }
}

fn real_time(trial: &std::io::Result<()>) -> Finding {
    match trial {
        Ok(()) => finding("real-time", CheckResult::Ok, "heartbeats can have real-time priority", None),
        Err(why) => {
            let text = format!(
                "heartbeats can't have real-time priority, so Level 3 notices this host's death after 275 ms instead of 100: {why}. \
                 Start evd as root, by its systemd unit"
            );
            finding("real-time", CheckResult::Warning, text, None)
        }
    }
}

fn running_daemon(config: &Config) -> Option<u32> {
    ev_sockets::peer(&UnixStream::connect(config.local_socket()).ok()?).ok()
}

/// `None`: no evd runs, or it is in no pool yet.
fn running_heartbeats_are_real_time(config: &Config) -> Option<bool> {
    let threads = running_daemon(config).and_then(|pid| fs::read_dir(format!("/proc/{pid}/task")).ok());
    let mut states = threads
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    states.find_map(|stat| heartbeats_are_real_time(&stat))
}

/// That of the running evd, which may have fewer rights than this process.
fn heartbeats_priority(config: &Config) -> std::io::Result<()> {
    match running_heartbeats_are_real_time(config) {
        Some(true) => Ok(()),
        Some(false) => Err(std::io::Error::other("the running evd has no right to it")),
        None => ev_priority::real_time::try_out(),
    }
}

/// `stat` is a thread's file of that name in `/proc`. `None`: it is another thread.
fn heartbeats_are_real_time(stat: &str) -> Option<bool> {
    const PRIORITY_AFTER_NAME: usize = 15;
    let priority: i32 = stat.split_once(" (heartbeats) ")?.1.split(' ').nth(PRIORITY_AFTER_NAME)?.parse().ok()?;
    Some(priority < 0)
}

/// Whether Linux may swap the running evd. Before its first start: whether its unit could not forbid that.
fn may_swap_daemon(config: &Config) -> bool {
    match running_daemon(config) {
        Some(daemon) => control_group::may_be_swapped(daemon),
        None => control_group::of_host().and_then(|group| control_group::check(&group)).is_err(),
    }
}

/// `swaps` is the text of `/proc/swaps`, which has a heading and a line for each swap area.
fn swap(swaps: &str, may_be_used: bool) -> Finding {
    if swaps.lines().count() <= 1 || !may_be_used {
        return finding("swap", CheckResult::Ok, "VMs and daemons are never swapped", None);
    }
    let text = "VMs and daemons can be swapped, which makes takeovers slow. Start evd by its systemd unit with control groups of \
                version 2, or switch swap off, also in /etc/fstab";
    finding("swap", CheckResult::Warning, text, Some("swapoff --all"))
}

/// Tries QEMU with small guests, as evd does.
async fn guests(config: &Config, linux_is_new: bool) -> Vec<Finding> {
    let qemu = Qemu::at(&config.qemu, config.qemu_data_dir.as_deref());
    let version = match qemu.probe().await {
        Ok(info) => info.version,
        Err(error) => {
            let repair = "apt install qemu-system-x86 qemu-utils ovmf";
            return vec![finding("qemu", CheckResult::Failed, error.to_string(), Some(repair))];
        }
    };
    let user = Users::here(config.first_user_id).of_trials(&config.qemu_user);
    let accelerator = qemu.accelerator(&user).await;
    let mut findings = vec![finding("qemu", CheckResult::Ok, format!("QEMU {version}"), None), kvm(&accelerator)];
    if linux_is_new {
        // evd, which may be running, uses another folder.
        let folder = config.run_dir.join("check");
        let library = ram::find_library();
        let tried = ram::try_checkpoints(&qemu, &accelerator, &user, &folder, library.as_deref()).await;
        findings.push(match &tried {
            Ok(_) => finding("level-3", CheckResult::Ok, "the memory of a small guest could be tracked", None),
            Err(error) => {
                let text = format!(
                    "VMs can't continue on the other host (Level 3), and can't be moved while they run: {error}"
                );
                finding("level-3", CheckResult::Warning, text, library.is_none().then_some(INSTALL_LIBRARY))
            }
        });
        findings.extend(tried.ok().map(|tested| pauses(tested.and_then(|build| is_recorded(&build, config)))));
    }
    findings
}

/// Only evd records a self-test: a pass here must not overrule a failure there.
fn is_recorded(build: &Build, config: &Config) -> Result<(), SelfTestError> {
    let folder = self_tests(config);
    // evd makes its own trial when it enters a pool.
    let is_missing = running_heartbeats_are_real_time(config).is_some() && !build.has_passed(&folder);
    fs::create_dir_all(&folder).map_err(|source| SelfTestError::Record { folder, source })?;
    if is_missing { Err(SelfTestError::NotRecorded) } else { Ok(()) }
}

fn pauses(self_test: Result<(), SelfTestError>) -> Finding {
    match self_test {
        Ok(()) => {
            finding("pauses", CheckResult::Ok, "QEMU has passed the self-test for the short pauses of Level 3", None)
        }
        Err(why) => {
            let text = format!("Level 3 works, but pauses guests through QMP, which delays their answers more: {why}");
            finding("pauses", CheckResult::Warning, text, None)
        }
    }
}

fn kvm(accelerator: &Accelerator) -> Finding {
    let reason = match accelerator {
        Accelerator::Kvm => return finding("kvm", CheckResult::Ok, "a small guest ran on the processor", None),
        Accelerator::Tcg { reason } => reason,
    };
    let has = |feature: &str| Machine::here().is_ok_and(|machine| machine.cpu_features.contains(feature));
    let repair = match reason {
        WhyNotKvm::NoDevice if has("vmx") => Some("modprobe kvm_intel"),
        WhyNotKvm::NoDevice if has("svm") => Some("modprobe kvm_amd"),
        WhyNotKvm::NotPermitted { .. } => Some("chgrp kvm /dev/kvm && chmod 660 /dev/kvm"),
        // No command can change the firmware's settings, or those of the machine around this one.
        WhyNotKvm::NoDevice | WhyNotKvm::TrialFailed(_) => None,
    };
    finding("kvm", CheckResult::Warning, accelerator.notice().unwrap_or_default(), repair)
}

fn vlans(tried: Result<(), LinksError>) -> Finding {
    match tried {
        Ok(()) => finding("vlans", CheckResult::Ok, "networks of VMs can be in VLANs", None),
        Err(error) => without_interfaces("vlans", "networks of VMs can't be in VLANs", &error),
    }
}

fn detours(tried: Result<(), LinksError>) -> Finding {
    match tried {
        Ok(()) => {
            finding("detours", CheckResult::Ok, "another host can carry the frames of VMs if an uplink fails", None)
        }
        Err(error) => {
            without_interfaces("detours", "no other host can carry the frames of VMs if an uplink fails", &error)
        }
    }
}

fn without_interfaces(check: &str, effect: &str, error: &LinksError) -> Finding {
    let repair =
        if let LinksError::NoModule { module, .. } = error { Some(format!("modprobe {module}")) } else { None };
    finding(check, CheckResult::Warning, format!("{effect}: {error}"), repair.as_deref())
}

fn bridged_frames(found: Option<Firewall>) -> Finding {
    let Some(Firewall { why, repair }) = found else {
        return finding("firewall", CheckResult::Ok, "no firewall drops the frames of VMs", None);
    };
    finding("firewall", CheckResult::Warning, format!("nobody can reach VMs on this machine: {why}"), Some(&repair))
}

/// Of the uplinks in `evd.toml`. An alert names those that were set with `ev`.
fn uplink_managers(config: &Config) -> Finding {
    let mut uplinks = config.networks.values().filter_map(|network| network.uplink.as_deref());
    let Some(ManagedUplink { uplink, manager, repair }) = uplinks.find_map(manager::find) else {
        return finding("uplinks", CheckResult::Ok, "no network manager takes an uplink of evd.toml", None);
    };
    let text = format!("{manager} configures the uplink {uplink}, and takes it out of its bridge at each reload");
    finding("uplinks", CheckResult::Warning, text, Some(&repair))
}

fn control_groups() -> Finding {
    let check = "control-groups";
    let Err(error) = control_group::of_host().and_then(|group| control_group::check(&group)) else {
        return finding(check, CheckResult::Ok, "VMs can get limits for memory and processors", None);
    };
    let text = format!("VMs run without limits for memory and processors: {error}");
    finding(check, CheckResult::Warning, text, Some(UNIFY_CONTROL_GROUPS))
}

fn clock() -> Finding {
    let said = Command::new("timedatectl").args(["show", "--property=NTPSynchronized", "--value"]).output();
    match said.as_ref().map(|output| output.stdout.as_slice()) {
        Ok(b"yes\n") => finding("clock", CheckResult::Ok, "the clock is synchronised", None),
        _ => {
            let text = "the clock is not synchronised, or no time service has said so yet. Certificates and sign-ins need the right time";
            if Path::new("/usr/sbin/chronyd").exists() {
                let text = format!("{text}. If chrony reaches no server, name one in /etc/chrony/chrony.conf");
                return finding(
                    "clock",
                    CheckResult::Warning,
                    text,
                    Some("systemctl restart chrony && chronyc sources"),
                );
            }
            finding("clock", CheckResult::Warning, text, Some("apt install chrony"))
        }
    }
}

fn ports(config: &Config) -> Finding {
    let address = config.management_address;
    if UnixStream::connect(config.local_socket()).is_ok() {
        return finding("ports", CheckResult::Ok, "evd is running and uses its ports", None);
    }
    let tcp = |port: u16| ("TCP", port, TcpListener::bind((address, port)).map(drop));
    let udp = |port: u16| ("UDP", port, UdpSocket::bind((address, port)).map(drop));
    let tried = [tcp(config.api_port), tcp(config.peer_port), udp(config.heartbeat_port)];
    let taken = tried.into_iter().find_map(|(protocol, port, result)| Some((protocol, port, result.err()?)));
    let Some((protocol, port, error)) = taken else {
        return finding("ports", CheckResult::Ok, "the ports of evd are free", None);
    };
    let (why, repair) = match error.kind() {
        ErrorKind::AddrInUse => (
            "another program uses it. End that program, or give evd another port in evd.toml".to_owned(),
            Some(format!("ss -lnp 'sport = :{port}'")),
        ),
        ErrorKind::AddrNotAvailable => (
            "this machine does not have that address. Correct management_address in evd.toml".to_owned(),
            Some("ip -brief address".to_owned()),
        ),
        _ => (error.to_string(), None),
    };
    let text = format!("evd can't use {protocol} port {port} of {address}: {why}");
    finding("ports", CheckResult::Failed, text, repair.as_deref())
}

/// The room for the disks of the VMs. Their folder can be a file system of its own.
fn room(state: &Path) -> Finding {
    let folder = state.join("vms");
    let existing = folder.ancestors().find(|folder| folder.exists()).unwrap_or(Path::new("/"));
    match File::open(existing).and_then(|file| Room::around(&file)) {
        Ok(room) => {
            let text = format!("{} are free for VMs in {}", DiskSize(room.free_bytes), folder.display());
            if room.has(0) {
                return finding("room", CheckResult::Ok, text, None);
            }
            let reserved = DiskSize(room.reserved_bytes());
            let text = format!(
                "{text}, and Evenkeel leaves {reserved} free. Remove files there, or mount a larger file system"
            );
            finding("room", CheckResult::Failed, text, None)
        }
        Err(error) => {
            finding("room", CheckResult::Failed, format!("cannot look at {}: {error}", existing.display()), None)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_priority_of_heartbeats_is_read_from_their_thread() {
        let stat = |name, priority| format!("9 ({name}) S 1 7 7 0 -1 4194368 2 0 0 0 4 3 0 0 {priority} -15 14 0 6 9");
        let seen = [stat("heartbeats", -2), stat("heartbeats", 5), stat("log", 20)];
        assert_eq!(seen.map(|stat| heartbeats_are_real_time(&stat)), [Some(true), Some(false), None]);
    }

    #[test]
    fn setup_is_offered_only_if_the_package_is_installed() {
        let folder = tempfile::tempdir().unwrap();
        let (path, example) = (folder.path().join("evd.toml"), folder.path().join("example.toml"));
        let repair = || configuration(&path, Config::load(&path).err().as_ref(), &example).repair;
        assert_eq!(repair(), None);
        std::fs::write(&example, "").unwrap();
        assert_eq!(repair(), Some("ev setup".to_owned()));
    }

    #[test]
    fn the_kernel_of_debian_12_can_only_restart_vms_on_the_other_host() {
        let old = linux("6.1.0-37-amd64", "", "ID=debian\nVERSION_CODENAME=bookworm\n");
        assert_eq!(old.result, CheckResult::Warning);
        assert!(
            old.text.contains("only be restarted on the other host") && old.text.contains("can't be moved"),
            "{old:?}"
        );
        assert!(old.repair.is_some_and(|command| command == "apt install linux-image-6.12-amd64"));
        assert_eq!(linux("5.14.0-427.el9", "", "ID=rhel\n").repair, None);
        assert_eq!(linux("6.7.12+bpo-amd64", "", "").result, CheckResult::Warning, "it lacks a fix");
        for release in ["6.8.10", "6.12.48+deb13-amd64", "7.0"] {
            assert_eq!(linux(release, "", "").result, CheckResult::Ok, "{release}");
        }
    }

    #[test]
    fn a_machine_without_kvm_is_told_what_that_means_and_which_command_helps() {
        let of = |reason| kvm(&Accelerator::Tcg { reason });
        let forbidden = of(WhyNotKvm::NotPermitted { user: "nobody".to_owned() });
        assert_eq!(forbidden.result, CheckResult::Warning);
        assert!(forbidden.text.contains("emulated") && forbidden.text.contains("slow"), "{forbidden:?}");
        assert!(forbidden.repair.is_some_and(|command| command.contains("chmod 660 /dev/kvm")));
        assert!(of(WhyNotKvm::NoDevice).text.contains("firmware"));
    }

    #[test]
    fn swap_is_a_warning_only_if_there_is_some_and_nothing_forbids_it() {
        let (none, some) = ("Filename Type Size\n", "Filename Type Size\n/dev/sda2 partition 1000\n");
        let results = [swap(none, true), swap(some, false), swap(some, true)].map(|finding| finding.result);
        assert_eq!(results, [CheckResult::Ok, CheckResult::Ok, CheckResult::Warning]);
    }

    #[test]
    fn a_kernel_without_vlans_is_named_with_the_command_that_loads_them() {
        let missing = LinksError::NoModule { makes: "VLANs", module: "8021q" };
        let found = vlans(Err(missing));
        assert_eq!((found.result, found.repair.as_deref()), (CheckResult::Warning, Some("modprobe 8021q")));
        assert!(found.text.contains("can't make VLANs"), "{found:?}");
    }

    #[test]
    fn a_port_of_another_program_and_an_address_of_another_machine_are_named() {
        let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = other.local_addr().unwrap().port();
        let mut config = Config {
            api_port: port,
            run_dir: "/nonexistent".into(),
            ..Config::with_defaults(Ipv4Addr::LOCALHOST.into())
        };
        let taken = ports(&config);
        assert_eq!(taken.result, CheckResult::Failed);
        assert!(
            taken.text.contains(&format!("TCP port {port}")) && taken.text.contains("another program"),
            "{taken:?}"
        );
        config.management_address = Ipv4Addr::new(192, 0, 2, 1).into();
        assert!(ports(&config).text.contains("management_address"));
    }
}
