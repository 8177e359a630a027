//! The partitions of a new system, and the files that make it one particular machine. No I/O.

use uuid::Uuid;

use super::plan::{Plan, Purpose};
use crate::encryption::{self, Volume};
use crate::first_boot::{self, NAME_PREFIX, UNFINISHED};

/// A boot waits this long for a drive. systemd does not mount a drive that comes later.
const DRIVE_TIMEOUT: &str = "x-systemd.device-timeout=3min";
/// The same for an unlocked volume, so it includes the time for its drive. A TPM that refuses ends the wait at once.
const UNLOCK_TIMEOUT: &str = "x-systemd.device-timeout=6min";

#[derive(Debug, Clone)]
pub struct Partition {
    pub drive: String,
    pub purpose: Purpose,
    /// `None`: it gets the rest of the drive.
    bytes: Option<u64>,
    uuid: Uuid,
    is_encrypted: bool,
}

/// The partitions in the order in which they are mounted. `new_uuid` gives each one its identity.
pub fn partitions(plan: &Plan, new_uuid: impl Fn() -> Uuid) -> Vec<Partition> {
    let mut all = Vec::new();
    for (drive, sizes) in plan.chosen.layout() {
        all.extend(sizes.iter().zip(1..).map(|(&(purpose, bytes), number)| Partition {
            drive: drive.device.name.clone(),
            purpose,
            bytes: (number < sizes.len()).then_some(bytes),
            uuid: new_uuid(),
            is_encrypted: plan.is_encrypted(purpose),
        }));
    }
    all.sort_by_key(Partition::folder);
    all
}

impl Partition {
    /// Its word in names, its folder, and its file system.
    fn facts(&self) -> (&'static str, &'static str, &'static str) {
        match self.purpose {
            Purpose::Boot => ("boot", "/boot/efi", "vfat"),
            Purpose::System => ("system", "/", "ext4"),
            Purpose::State => ("state", "/var/lib/evenkeel", "xfs"),
            Purpose::Vms => ("vms", "/var/lib/evenkeel/vms", "xfs"),
        }
    }

    pub fn folder(&self) -> &'static str {
        self.facts().1
    }

    pub fn file_system(&self) -> &'static str {
        self.facts().2
    }

    pub fn device(&self) -> String {
        format!("/dev/disk/by-partuuid/{}", self.uuid)
    }

    pub fn volume(&self) -> Option<Volume> {
        let name = format!("{}{}", encryption::PREFIX, self.facts().0);
        self.is_encrypted.then(|| Volume { name, device: self.device() })
    }

    /// The device that has the file system.
    pub fn source(&self) -> String {
        self.volume().map_or_else(|| self.device(), |volume| volume.opened())
    }

    fn in_fstab(&self) -> String {
        let options = match self.purpose {
            Purpose::System => "errors=remount-ro 0 1",
            Purpose::Boot => "umask=0077,nofail 0 2",
            // Without these drives, the machine must still boot and answer to SSH.
            Purpose::State | Purpose::Vms if !self.is_encrypted => &format!("nofail,{DRIVE_TIMEOUT} 0 0"),
            Purpose::State | Purpose::Vms => &format!("nofail,{UNLOCK_TIMEOUT} 0 0"),
        };
        format!("{} {} {} {options}\n", self.source(), self.folder(), self.file_system())
    }
}

/// The partition table of a drive, for `sfdisk`. The stick's boot loader expects the system in the second partition.
pub fn table(drive: &str, partitions: &[Partition]) -> String {
    let mut own: Vec<&Partition> = partitions.iter().filter(|partition| partition.drive == drive).collect();
    own.sort_by_key(|partition| partition.purpose != Purpose::Boot);
    let line = |partition: &Partition| {
        let size = partition.bytes.map(|bytes| format!("size={}MiB, ", bytes >> 20)).unwrap_or_default();
        let kind = if partition.purpose == Purpose::Boot { "uefi" } else { "linux" };
        format!("{size}type={kind}, uuid={}, name={UNFINISHED}\n", partition.uuid)
    };
    format!("label: gpt\n{}", own.into_iter().map(line).collect::<String>())
}

/// The files below `/etc`, each with its text.
pub fn files(plan: &Plan, partitions: &[Partition], machine_id: Uuid) -> Vec<(&'static str, String)> {
    let volumes = partitions.iter().filter_map(Partition::volume);
    let crypttab = volumes
        .map(|Volume { name, device }| format!("{name} {device} none {},{DRIVE_TIMEOUT}\n", encryption::OPTIONS));
    let names = partitions.iter().map(|one| format!("{} {NAME_PREFIX}{}\n", one.device(), one.facts().0));
    let sign_in = if plan.ssh_keys.is_empty() { "yes" } else { "prohibit-password" };
    let mut files = vec![
        ("hostname", format!("{}\n", plan.name)),
        ("hosts", format!("127.0.0.1 localhost\n::1 localhost\n{} {}\n", plan.network.address.addr(), plan.name)),
        ("machine-id", format!("{}\n", machine_id.simple())),
        ("fstab", partitions.iter().map(Partition::in_fstab).collect()),
        ("crypttab", crypttab.collect()),
        (first_boot::LIST.trim_start_matches("/etc/"), names.collect()),
        ("ssh/sshd_config.d/evenkeel.conf", format!("PermitRootLogin {sign_in}\n")),
    ];
    files.extend(plan.network.files(plan.has_bridge));
    files
}
