//! Gives each QEMU a control group (version 2), so that a guest that has taken over its QEMU can't take the memory and the processors of the
//! whole host.
//!
//! ```text
//! <parent>          delegated to evd by systemd, and prepared by evd
//! ├── keeper        the processes that were in <parent>: a group that divides its resources must have none itself
//! ├── backups       ev-backup and restic
//! └── <VM's uuid>   the VM's QEMU, with its limits
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use uuid::Uuid;

use crate::spec::GuestSpec;

pub use ev_ram::control_group::may_be_swapped;
use ev_ram::control_group::{SWAP_LIMIT, below_root, root};

/// What `<parent>` must be able to divide.
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];
const KEEPER: &str = "keeper";
const BACKUPS: &str = "backups";
/// The systemd unit that has the control groups of all QEMUs. It is not that of evd: systemd can't start a service again whose group divides
/// its resources among processes that are still running (ADR 33).
const UNIT: &str = "evenkeel-guests.service";

/// What a QEMU may need besides the guest's memory, in bytes. An emulated guest of 256 MiB was measured to need 0.1 GiB, and QEMU uses up to
/// 1 GiB for translated code. The rest is a reserve: too low a limit would slow a guest down.
const MEMORY_EXTRA_BYTES: u64 = 2 << 30;
/// The limit includes one part in so many of the guest's memory, for page tables. QEMU's and KVM's tables need one part in 512 each.
const PAGE_TABLES_PART: u64 = 64;
/// Above the limit, Linux slows a QEMU down and takes back what it can. It ends a QEMU that uses this many bytes more than the limit.
const MEMORY_LAST_BYTES: u64 = 2 << 30;
/// Most processes and threads besides the guest's processors.
const PROCESSES_MAX: u64 = 512;
/// Share of the host's processors for each processor of the guest, and the largest share that Linux knows.
const PROCESSOR_WEIGHT: u64 = 100;
const WEIGHT_MAX: u64 = 10_000;
/// The share of all backups. It is small, but a backup must also end on a host that is never idle.
const BACKUP_WEIGHT: u64 = 20;
/// All backups together get one part in so many of the host's memory, but at least [`BACKUP_MEMORY_MIN_BYTES`]. restic keeps a target's
/// index in memory, and a hostile target can send an answer of any length. At the limit, Linux ends the largest process of the group.
const BACKUP_MEMORY_PART: u64 = 4;
const BACKUP_MEMORY_MIN_BYTES: u64 = 4 << 30;
/// Most processes and threads of all backups. At the limit, a work fails.
const BACKUP_PROCESSES_MAX: u64 = 4096;

/// Why QEMUs get no control groups.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum ControlGroupError {
    #[error("there is no control group {}; start the unit {UNIT} on this host, or set control_group in evd.toml", path.display())]
    None { path: PathBuf },
    #[error("this host has no control groups of version 2; start Linux with systemd.unified_cgroup_hierarchy=1")]
    NoHierarchy,
    #[error(
        "the control group {} can't limit {controller}; add Delegate=yes to the unit that it belongs to, and start Linux with control groups of \
         version 2 only",
        path.display()
    )]
    Lacks { path: PathBuf, controller: &'static str },
    #[error(
        "the unit {UNIT} gets as much of the processors as that of evd, so busy VMs could delay evd until this host looks dead; give evd.service a \
         CPUWeight of 1000"
    )]
    TooHeavy,
    #[error("cannot use the control group {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// The group of `UNIT`, which is beside the group of this process.
///
/// # Errors
/// This host has no control groups of version 2, or that group would hold this process up.
pub fn beside_own() -> Result<PathBuf, ControlGroupError> {
    let (own, unit) =
        beside(&read("/proc/self/mountinfo")?, &read("/proc/self/cgroup")?).ok_or(ControlGroupError::NoHierarchy)?;
    // Between groups, the priorities of their processes mean nothing.
    match (weight(&own), weight(&unit)) {
        (Some(own), Some(unit)) if own <= unit => Err(ControlGroupError::TooHeavy),
        _ => Ok(unit),
    }
}

/// The group that contains all others of this host.
///
/// # Errors
/// This host has no control groups of version 2.
pub fn of_host() -> Result<PathBuf, ControlGroupError> {
    root(&read("/proc/self/mountinfo")?).map(PathBuf::from).ok_or(ControlGroupError::NoHierarchy)
}

fn read(path: &str) -> Result<String, ControlGroupError> {
    fs::read_to_string(path).map_err(|source| ControlGroupError::Io { path: PathBuf::from(path), source })
}

fn weight(group: &Path) -> Option<u32> {
    fs::read_to_string(group.join("cpu.weight")).ok()?.trim().parse().ok()
}

/// The group of this process and that of `UNIT`, by the texts of `/proc/self/mountinfo` and `/proc/self/cgroup` (proc(5), cgroups(7)).
fn beside(mounts: &str, own: &str) -> Option<(PathBuf, PathBuf)> {
    let root = root(mounts)?;
    let own = below_root(own)?;
    let above = own.parent().unwrap_or(Path::new(""));
    Some((Path::new(root).join(own), Path::new(root).join(above).join(UNIT)))
}

/// Whether `parent` can divide its resources among groups below it.
///
/// # Errors
/// There is no such group, or it may not divide what is needed.
pub fn check(parent: &Path) -> Result<(), ControlGroupError> {
    let path = parent.join("cgroup.controllers");
    let available = match fs::read_to_string(&path) {
        Ok(available) => available,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(ControlGroupError::None { path: parent.to_owned() });
        }
        Err(source) => return Err(ControlGroupError::Io { path, source }),
    };
    let lacks = |controller: &&&str| !available.split_whitespace().any(|word| word == **controller);
    if let Some(controller) = CONTROLLERS.iter().find(lacks) {
        return Err(ControlGroupError::Lacks { path: parent.to_owned(), controller });
    }
    Ok(())
}

/// Lets `parent` divide its resources among groups below it.
///
/// # Errors
/// It can't: see [`check`].
pub fn prepare(parent: &Path) -> Result<(), ControlGroupError> {
    check(parent)?;
    let io = |path: &Path| {
        let path = path.to_owned();
        move |source| ControlGroupError::Io { path, source }
    };
    let keeper = parent.join(KEEPER);
    make(&keeper).map_err(io(&keeper))?;
    let processes = parent.join("cgroup.procs");
    for process in fs::read_to_string(&processes).map_err(io(&processes))?.lines() {
        // One that has ended meanwhile needs no place. One that stays makes the next step fail.
        let _ = write(&keeper, "cgroup.procs", process);
    }
    let wanted = CONTROLLERS.map(|controller| format!("+{controller}")).join(" ");
    write(parent, "cgroup.subtree_control", &wanted).map_err(io(parent))
}

/// Moves a process that works on backups below `parent`. In the group of evd it would go before all guests, whatever its priority.
/// Also limits the memory and the processes of all backups.
///
/// # Errors
/// `parent` is not prepared, or the process has ended.
pub fn put_behind_guests(parent: &Path, process: u32) -> io::Result<()> {
    let group = parent.join(BACKUPS);
    make(&group)?;
    write(&group, "cpu.weight", &BACKUP_WEIGHT.to_string())?;
    write(&group, "memory.max", &backup_memory_max_bytes(&fs::read_to_string("/proc/meminfo")?).to_string())?;
    write(&group, "pids.max", &BACKUP_PROCESSES_MAX.to_string())?;
    write(&group, "cgroup.procs", &process.to_string())
}

/// `memory` is the text of `/proc/meminfo`.
fn backup_memory_max_bytes(memory: &str) -> u64 {
    let total = memory.lines().find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next());
    let total_kib: u64 = total.and_then(|number| number.parse().ok()).unwrap_or_default();
    (total_kib * 1024 / BACKUP_MEMORY_PART).max(BACKUP_MEMORY_MIN_BYTES)
}

/// Removes the group of a VM whose QEMU has ended. One that is not there or is still in use is left alone.
pub fn remove(parent: &Path, vm: Uuid) {
    let _ = fs::remove_dir(parent.join(vm.to_string()));
}

/// Whether this process is in the group of the VM's QEMU.
pub(crate) fn holds(parent: &Path, vm: Uuid, process: u32) -> bool {
    let processes = fs::read_to_string(parent.join(vm.to_string()).join("cgroup.procs")).unwrap_or_default();
    processes.lines().any(|line| line.parse() == Ok(process))
}

/// Makes the group of a VM's QEMU. A process that writes `0` into the answered file gets into the group.
pub(crate) fn create(parent: &Path, spec: &GuestSpec) -> io::Result<File> {
    let group = parent.join(spec.group().to_string());
    make(&group)?;
    for (name, limit) in limits(spec.memory_bytes(), spec.vcpus.into()) {
        write(&group, name, &limit.to_string())?;
    }
    forbid_swap(&group)?;
    OpenOptions::new().write(true).open(group.join("cgroup.procs"))
}

/// A standby's memory is not used until the takeover, so Linux would swap it first.
fn forbid_swap(group: &Path) -> io::Result<()> {
    match write(group, SWAP_LIMIT, "0") {
        // This kernel has no swap, or does not count it.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// The files of a group, and their content.
fn limits(memory_bytes: u64, processors: u64) -> [(&'static str, u64); 5] {
    let high = memory_bytes + memory_bytes / PAGE_TABLES_PART + MEMORY_EXTRA_BYTES;
    [
        ("memory.high", high),
        ("memory.max", high + MEMORY_LAST_BYTES),
        // If Linux must end one process of a QEMU, it ends all of them.
        ("memory.oom.group", 1),
        ("pids.max", PROCESSES_MAX + processors),
        ("cpu.weight", (PROCESSOR_WEIGHT * processors).clamp(PROCESSOR_WEIGHT, WEIGHT_MAX)),
    ]
}

fn make(group: &Path) -> io::Result<()> {
    match fs::create_dir(group) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn write(group: &Path, name: &str, text: &str) -> io::Result<()> {
    // Not `fs::write`: these files exist, and can't be created.
    io::Write::write_all(&mut OpenOptions::new().write(true).open(group.join(name))?, text.as_bytes())
}

#[cfg(test)]
mod tests;
