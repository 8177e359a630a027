//! Turns the source's description of a VM into hardware of this pool. The source may be in the hands of an attacker.

use std::collections::BTreeMap;

use super::Described;
use crate::pool::{Member, PoolState};
use crate::processor;
use crate::vm::{Boot, Bus, DISKS_MAX, DiskConfig, FIRMWARE_DISK_PLACE, LibraryFile, NICS_MAX, VmConfig};

/// Longest name of a file, and longest command line of a kernel.
const TEXT_BYTES_MAX: usize = 4_096;
/// Largest kernel or initrd.
const BOOT_FILE_BYTES_MAX: u64 = 1 << 30;
/// Largest disk.
const DISK_BYTES_MAX: u64 = 1 << 48;

/// Why a VM could not start on a host of this pool.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Misfit {
    #[error(
        "it needs the network {0}, which this pool lacks. Add it (ev network-add), or name another one: --network {0}=NAME"
    )]
    Network(String),
    #[error("QEMU on {host} lacks its machine type {machine}. Upgrade QEMU there")]
    Machine { host: String, machine: String },
    #[error("{0}. Give the VM another processor model in its own pool (ev vm-set --cpu)")]
    Processor(String),
    #[error("it has no disk")]
    NoDisk,
    #[error("the description of its hardware is damaged")]
    Damaged,
}

/// `networks` maps the source's names to those of this pool. CDs are left out.
///
/// # Errors
/// The VM could not start on `host`.
pub fn fit(
    state: &PoolState,
    described: &Described,
    networks: &BTreeMap<String, String>,
    host: &Member,
) -> Result<VmConfig, Misfit> {
    let mut config = described.config.clone();
    if !is_sound(&config) || described.networks.len() != config.nics.len() {
        return Err(Misfit::Damaged);
    }
    if config.disks.is_empty() {
        return Err(Misfit::NoDisk);
    }
    for (nic, there) in config.nics.iter_mut().zip(&described.networks) {
        let here = networks.get(there).unwrap_or(there);
        let network = state.networks.values().find(|network| network.name == *here);
        let network = network.ok_or_else(|| Misfit::Network(there.clone()))?;
        (nic.network, nic.bridge) = (network.id, network.bridge.clone());
    }
    if !host.machines.contains(&config.machine) {
        return Err(Misfit::Machine { host: host.name.clone(), machine: config.machine });
    }
    config.cpu_model =
        processor::chosen(&config.cpu_model, &[host]).map_err(|error| Misfit::Processor(error.to_string()))?;
    for disk in config.disks.iter_mut().chain(&mut config.firmware_disk) {
        *disk = DiskConfig { bus: disk.bus, ..DiskConfig::new(disk.place, disk.id, disk.size_bytes) };
        config.devices.has_bridge |= disk.bus == Bus::Bridge;
    }
    config.firmware_disk.iter_mut().for_each(|disk| disk.place = FIRMWARE_DISK_PLACE);
    config.devices.driver_cd = None;
    if matches!(config.boot, Boot::Iso(_) | Boot::IsoFirst(_)) {
        config.boot = Boot::Disk;
    }
    Ok(config)
}

fn is_sound(config: &VmConfig) -> bool {
    let is_file = |file: &LibraryFile| {
        let is_hash = file.blake3.len() == 64 && file.blake3.bytes().all(|digit| digit.is_ascii_hexdigit());
        is_hash && file.name.len() <= TEXT_BYTES_MAX && file.size_bytes <= BOOT_FILE_BYTES_MAX
    };
    let can_boot = match &config.boot {
        Boot::Kernel { kernel, initrd, command_line } => {
            is_file(kernel) && initrd.iter().all(is_file) && command_line.len() <= TEXT_BYTES_MAX
        }
        Boot::Disk | Boot::Iso(_) | Boot::IsoFirst(_) => true,
    };
    can_boot
        && config.disks.is_sorted_by(|first, second| first.place < second.place)
        && config.disks.iter().all(|disk| disk.place < DISKS_MAX)
        && config.all_disks().all(|(_, disk)| disk.size_bytes <= DISK_BYTES_MAX)
        && config.nics.iter().all(|nic| nic.place < NICS_MAX)
}
