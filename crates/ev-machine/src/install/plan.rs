//! Decides what an installation will do to which drive, and who may allow that. No I/O.

use std::fmt;

use anyhow::{Result, bail, ensure};
use ev_types::size::DiskSize;

use super::drives::{Content, Drive};
use super::network::{Adapter, Network};

const GIB: u64 = 1 << 30;
const BOOT_BYTES: u64 = GIB / 2;
const HOST_BYTES_MIN: u64 = 28 * GIB;
const OTHER_BYTES_MIN: u64 = 6 * GIB;

/// What the installer has found.
#[derive(Debug, Clone)]
pub struct Machine {
    pub drives: Vec<Drive>,
    pub adapters: Vec<Adapter>,
    pub has_tpm: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Host,
    QuorumServer,
}

impl Role {
    pub fn read(text: &str) -> Result<Self> {
        match text.trim().to_lowercase().replace(['-', '_'], " ").as_str() {
            "host" | "h" => Ok(Self::Host),
            "quorum" | "quorum server" | "witness" | "q" => Ok(Self::QuorumServer),
            _ => bail!("the role is host or quorum"),
        }
    }

    /// The name of a machine that has got none, such as `host-11`.
    pub fn usual_name(self, network: &Network) -> String {
        let address = network.address.addr().to_string();
        let last = address.rsplit(['.', ':']).find(|part| !part.is_empty()).unwrap_or_default();
        format!("{}-{last}", if self == Self::Host { "host" } else { "quorum" })
    }
}

/// The purpose of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Boot,
    System,
    /// The pool's state and keys, and the images of CDs.
    State,
    Vms,
}

/// The drives that will be erased.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    role: Role,
    system: Drive,
    /// `None`: the VMs of a host get most of the system's drive.
    vms: Option<Drive>,
}

/// What a person must allow before a drive is erased.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Nothing,
    Data,
    /// No answer file can allow this.
    Replicas,
}

impl Loss {
    pub fn of(drive: &Drive) -> Self {
        match drive.content {
            Content::Blank | Content::Unfinished => Self::Nothing,
            Content::Data(_) => Self::Data,
            Content::Unknown(_) | Content::Evenkeel => Self::Replicas,
        }
    }
}

impl Chosen {
    pub fn new(role: Role, system: &Drive, vms: Option<&Drive>) -> Result<Self> {
        ensure!(vms.is_none() || role == Role::Host, "a quorum server has no VMs, so it needs only one drive");
        ensure!(vms != Some(system), "the drive is named twice. If it is for the system and the VMs, name it once");
        let system_min = if role == Role::Host { HOST_BYTES_MIN } else { OTHER_BYTES_MIN };
        for (drive, bytes_min) in [(system, system_min)].into_iter().chain(vms.map(|vms| (vms, OTHER_BYTES_MIN))) {
            ensure!(drive.device.size >= bytes_min, "the drive {drive} is too small: it needs {} GiB", bytes_min / GIB);
        }
        Ok(Self { role, system: system.clone(), vms: vms.cloned() })
    }

    pub fn role(&self) -> Role {
        self.role
    }

    /// Each drive with its partitions and their sizes. The last partition of a drive gets the rest of it.
    pub fn layout(&self) -> Vec<(&Drive, Vec<(Purpose, u64)>)> {
        let share = |most: u64| (self.system.device.size / 8 / GIB).clamp(8, most) * GIB;
        let (boot, system, state) =
            ((Purpose::Boot, BOOT_BYTES), (Purpose::System, share(32)), (Purpose::State, share(64)));
        let (fixed, last) = match (self.role, &self.vms) {
            (Role::QuorumServer, _) => (vec![boot], Purpose::System),
            (Role::Host, Some(_)) => (vec![boot, system], Purpose::State),
            (Role::Host, None) => (vec![boot, system, state], Purpose::Vms),
        };
        let rest = self.system.device.size - fixed.iter().map(|(_, bytes)| bytes).sum::<u64>();
        let mut all = vec![(&self.system, [fixed, vec![(last, rest)]].concat())];
        all.extend(self.vms.iter().map(|drive| (drive, vec![(Purpose::Vms, drive.device.size)])));
        all
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Password {
    Plain(String),
    /// As `/etc/shadow` has it.
    Hash(String),
}

impl Password {
    /// SSH accepts root's password, so it follows the rules for the passwords of the console.
    pub fn plain(text: &str) -> Result<Self> {
        ensure!(!text.contains(char::is_control), "a password can't have control characters or line breaks");
        ev_access::check(text, &["root", "evenkeel"])?;
        Ok(Self::Plain(text.to_owned()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub chosen: Chosen,
    pub name: String,
    pub network: Network,
    pub has_bridge: bool,
    pub password: Password,
    /// With keys, SSH refuses root's password.
    pub ssh_keys: Vec<String>,
    pub encrypts: bool,
}

impl Plan {
    pub fn new(
        machine: &Machine,
        chosen: Chosen,
        network: Network,
        password: Password,
        encrypts: bool,
    ) -> Result<Self> {
        let role = chosen.role;
        ensure!(!encrypts || role == Role::Host, "a quorum server has no data of VMs, so its drive is not encrypted");
        ensure!(
            !encrypts || machine.has_tpm,
            "encryption needs a TPM 2.0, and this machine has none. Look in its firmware"
        );
        let (name, has_bridge) = (role.usual_name(&network), role == Role::Host && machine.adapters.len() == 1);
        Ok(Self { chosen, name, network, has_bridge, password, ssh_keys: Vec::new(), encrypts })
    }

    pub fn drives(&self) -> impl Iterator<Item = &Drive> {
        std::iter::once(&self.chosen.system).chain(&self.chosen.vms)
    }

    pub fn is_encrypted(&self, purpose: Purpose) -> bool {
        self.encrypts && matches!(purpose, Purpose::State | Purpose::Vms)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.chosen.role == Role::Host { "host" } else { "quorum server" };
        writeln!(formatter, "The installer will make this machine the {role} {}:", self.name)?;
        for (drive, partitions) in self.chosen.layout() {
            writeln!(formatter, "  - ERASE {drive}\n      now: {}", drive.content)?;
            for (purpose, bytes) in partitions {
                let what = match purpose {
                    Purpose::Boot => continue,
                    Purpose::System => "the system",
                    Purpose::State => "the pool's state and CD images",
                    Purpose::Vms => "VMs",
                };
                let how = if self.is_encrypted(purpose) { ", encrypted" } else { "" };
                writeln!(formatter, "      new: {} for {what}{how}", DiskSize(bytes))?;
            }
        }
        let Network { adapter, address, gateway, name_servers } = &self.network;
        let bridge = if self.has_bridge { "the bridge br0 on " } else { "" };
        writeln!(formatter, "  - give {address} to {bridge}{adapter}")?;
        let listed = |all: Vec<String>| if all.is_empty() { "none".to_owned() } else { all.join(", ") };
        let [gateway, servers] =
            [gateway.as_slice(), name_servers].map(|all| listed(all.iter().map(ToString::to_string).collect()));
        writeln!(formatter, "      gateway: {gateway}; name servers: {servers}")
    }
}

#[cfg(test)]
pub mod tests {
    use proptest::prelude::*;

    use super::super::drives::Device;
    use super::*;

    pub fn drive(serial: &str, gib: u64, content: Content) -> Drive {
        let device = Device { serial: Some(serial.to_owned()), size: gib * GIB, ..Device::default() };
        Drive { device, content }
    }

    proptest! {
        #[test]
        fn the_partitions_fill_each_accepted_drive_and_none_is_tiny(gib in 0..40_000_u64, is_host: bool, has_second: bool) {
            let second = drive("b", 100, Content::Blank);
            let role = if is_host { Role::Host } else { Role::QuorumServer };
            for size in [gib, gib % 64] {
                let first = drive("a", size, Content::Blank);
                let Ok(chosen) = Chosen::new(role, &first, has_second.then_some(&second)) else { continue };
                let layout = chosen.layout();
                for (drive, partitions) in &layout {
                    prop_assert_eq!(partitions.iter().map(|(_, bytes)| bytes).sum::<u64>(), drive.device.size);
                    prop_assert!(partitions.iter().all(|(purpose, bytes)| *purpose == Purpose::Boot || *bytes >= 5 * GIB));
                }
                prop_assert_eq!(layout.iter().map(|(_, all)| all.len()).sum::<usize>(), if is_host { 4 } else { 2 });
            }
        }
    }
}
