//! The VM that `vm-import` makes: what the files say, changed by the command line, and how it is shown.

use ev_api::devices::{DevicesView, NicModel};
use ev_api::vm::VmCreate;
use ev_core::size::DiskSize;
use serde::Serialize;

use crate::exit::Failure;
use crate::output;

/// What is made. `--dry-run` prints it.
#[derive(Debug, Serialize)]
pub struct Plan {
    name: String,
    windows: bool,
    uefi: bool,
    vcpus: u16,
    memory_mib: u32,
    /// In the guest's order. `None`: the size is known after the image is unpacked.
    disk_bytes: Vec<Option<u64>>,
    networks: Vec<String>,
    devices: DevicesView,
    /// What the VM does not get.
    pub notes: Vec<String>,
}

impl Plan {
    pub fn of(new: &VmCreate, notes: Vec<String>) -> Self {
        Self {
            name: new.name.clone(),
            windows: new.windows,
            uefi: new.uefi,
            vcpus: new.vcpus,
            memory_mib: new.memory_mib,
            disk_bytes: new.disks.iter().map(|disk| Some(disk.size_bytes).filter(|bytes| *bytes > 0)).collect(),
            networks: new.nics.iter().map(|nic| nic.network.clone()).collect(),
            devices: DevicesView {
                nic_model: new.nic_model.unwrap_or(if new.windows { NicModel::Intel } else { NicModel::Virtio }),
                driver_cd: None,
                extras: new.extras,
                certificates_2023: new.extras.secure_boot && new.firmware_image.is_none(),
            },
            notes,
        }
    }

    pub fn text(&self) -> String {
        let list = |words: Vec<String>| if words.is_empty() { "none".to_owned() } else { words.join(", ") };
        let size = |bytes: &Option<u64>| {
            bytes.map_or_else(|| "a compressed one".to_owned(), |bytes| DiskSize(bytes).to_string())
        };
        output::facts([
            ("devices for", if self.windows { "Windows" } else { "Linux" }.to_owned()),
            ("firmware", if self.uefi { "UEFI" } else { "BIOS" }.to_owned()),
            ("devices", super::running::device_words(&self.devices, self.windows)),
            ("processors", self.vcpus.to_string()),
            ("memory", format!("{} MiB", self.memory_mib)),
            ("disks", list(self.disk_bytes.iter().map(size).collect())),
            ("networks", list(self.networks.clone())),
        ])
    }
}

/// The network for each network adapter of an exported VM, as `--nic` names them. A pool with one network leaves no choice.
pub fn choose_networks(exported: &[String], known: &[String]) -> Result<Vec<String>, Failure> {
    let choose = |name: &String| match known {
        _ if known.contains(name) => Ok(name.clone()),
        [only] => Ok(only.clone()),
        _ => Err(Failure::usage(format!("the VM was connected to network {name:?}, which this pool does not have"))
            .hint(format!("give --nic NETWORK for each of its network adapters. There are: {}", known.join(", ")))),
    };
    exported.iter().map(choose).collect()
}

/// Gives each `--nic` without an address the one that the adapter at its place had.
pub fn keep_macs(nics: &mut [String], macs: &[Option<String>]) -> Result<(), Failure> {
    for (place, nic) in nics.iter_mut().enumerate().filter(|(_, nic)| !nic.contains(',')) {
        let Some(Some(mac)) = macs.get(place) else {
            return Err(Failure::usage(format!(
                "the files do not say the MAC address of network adapter {}",
                place + 1
            ))
            .hint("name it: --nic NETWORK,mac=ADDRESS"));
        };
        *nic = format!("{nic},mac={mac}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn the_networks_of_an_exported_vm_are_taken_by_name_or_because_there_is_one_only() {
        let choose = |exported: &[&str], known: &[&str]| choose_networks(&names(exported), &names(known));
        assert_eq!(choose(&["shop", "vm"], &["office", "shop", "vm"]).unwrap(), ["shop", "vm"]);
        assert_eq!(choose(&["VM Network"], &["vm"]).unwrap(), ["vm"]);
        let failure = choose(&["VM Network"], &["vm", "office"]).unwrap_err();
        assert!(failure.to_string().contains("\"VM Network\""), "{failure}");
        assert!(choose(&["VM Network"], &[]).is_err());
    }

    #[test]
    fn an_address_that_is_to_be_kept_comes_from_the_files_or_from_the_command_line() {
        let mut nics = names(&["vm", "office,mac=52:54:00:00:00:02"]);
        keep_macs(&mut nics, &[Some("080027000001".to_owned()), None]).unwrap();
        assert_eq!(nics, ["vm,mac=080027000001", "office,mac=52:54:00:00:00:02"]);
        assert!(keep_macs(&mut names(&["vm"]), &[None]).is_err());
    }
}
