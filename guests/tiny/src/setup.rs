//! What an init program has to do before there is a system: mounts, modules, the network.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::mount::{MountFlags, mount};

/// The modules to load, in order; made by `cargo xtask guests`.
const MODULES_DIR: &str = "/modules";
const NETWORK_INTERFACE: &str = "eth0";
/// Between two looks for a device that a driver is about to make.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often to look for it.
const POLLS_MAX: u32 = 500;

pub fn mount_kernel_file_systems() {
    for (kind, point) in [("proc", "/proc"), ("sysfs", "/sys"), ("devtmpfs", "/dev")] {
        if let Err(error) = mount(kind, point, kind, MountFlags::empty(), None) {
            println!("EVENKEEL-GUEST could not mount {point}: {error}");
        }
    }
}

/// New at each boot.
pub fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

pub fn command_line() -> String {
    fs::read_to_string("/proc/cmdline").unwrap_or_default()
}

/// The value of `name=value` on the kernel's command line.
pub fn parameter<'a>(command_line: &'a str, name: &str) -> Option<&'a str> {
    command_line.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}

/// Loads all modules of the initramfs, by their numbered names.
pub fn load_modules() {
    let Ok(entries) = fs::read_dir(MODULES_DIR) else { return };
    let mut paths: Vec<_> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    paths.sort();
    for path in paths {
        if let Err(error) = load_module(&path) {
            println!("EVENKEEL-GUEST could not load {}: {error}", path.display());
        }
    }
}

pub fn load_module(path: &Path) -> std::io::Result<()> {
    Ok(rustix::system::finit_module(&fs::File::open(path)?, c"", 0)?)
}

/// The address comes with `ev.address=A.B.C.D/N`, a gateway with `ev.gateway=A.B.C.D`.
pub fn configure_network(command_line: &str) {
    let Some(address) = parameter(command_line, "ev.address") else { return };
    wait_for(&[&Path::new("/sys/class/net").join(NETWORK_INTERFACE)]);
    ip(&["link", "set", "lo", "up"]);
    ip(&["link", "set", NETWORK_INTERFACE, "up"]);
    ip(&["addr", "add", address, "dev", NETWORK_INTERFACE]);
    if let Some(gateway) = parameter(command_line, "ev.gateway") {
        ip(&["route", "add", "default", "via", gateway]);
    }
}

/// Gives a NIC an address. Other NICs on the same network do not answer for it.
pub fn add_address(nic: &str, address: &str) -> std::io::Result<()> {
    fs::write("/proc/sys/net/ipv4/conf/all/arp_ignore", "1")?;
    ip(&["link", "set", nic, "up"]);
    ip(&["addr", "add", address, "dev", nic]);
    Ok(())
}

/// Names of the devices in that folder of `/sys` that begin with one of these, with commas between them.
pub fn devices(folder: &str, prefixes: &[&str]) -> std::io::Result<String> {
    let names = fs::read_dir(folder)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let mut names: Vec<String> = names.filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix))).collect();
    names.sort();
    Ok(if names.is_empty() { "-".to_owned() } else { names.join(",") })
}

/// Switches off the PCI slot of a disk.
pub fn eject(disk: &str) -> std::io::Result<()> {
    let device = fs::canonicalize(Path::new("/sys/block").join(disk))?;
    // Such as 0000:01:02.0. The bridge above it comes earlier in the path.
    let function = device.iter().rev().filter_map(|part| part.to_str()).find(|part| part.contains(':'));
    let address = function.and_then(|function| function.rsplit_once('.')).map(|(address, _)| address);
    for slot in fs::read_dir("/sys/bus/pci/slots")? {
        let slot = slot?.path();
        if Some(fs::read_to_string(slot.join("address"))?.trim()) == address {
            return fs::write(slot.join("power"), "0");
        }
    }
    Err(std::io::ErrorKind::NotFound.into())
}

/// The levels of x86-64 that glibc finds in this processor, such as `x86-64-v3`.
pub fn processor_levels() -> std::io::Result<Vec<String>> {
    let help = Command::new("/bin/ld.so").arg("--help").output()?.stdout;
    let help = String::from_utf8_lossy(&help);
    let supported = help.lines().filter_map(|line| line.trim().strip_suffix(" (supported, searched)"));
    Ok(supported.filter(|name| name.starts_with("x86-64-v")).map(str::to_owned).collect())
}

fn ip(args: &[&str]) {
    match Command::new("/bin/busybox").arg("ip").args(args).status() {
        Ok(status) if status.success() => {}
        other => println!("EVENKEEL-GUEST ip {args:?}: {other:?}"),
    }
}

/// Waits until one of these files is there, for some seconds at most.
pub fn wait_for<'a>(paths: &[&'a Path]) -> Option<&'a Path> {
    (0..POLLS_MAX).find_map(|_| {
        let there = paths.iter().copied().find(|path| path.exists());
        if there.is_none() {
            std::thread::sleep(POLL_INTERVAL);
        }
        there
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_found_by_their_whole_name() {
        let line = "console=ttyS0 ev.address=10.10.3.20/24 xev.gateway=1.2.3.4\n";
        assert_eq!(parameter(line, "ev.address"), Some("10.10.3.20/24"));
        assert_eq!(parameter(line, "ev.gateway"), None);
    }
}
