//! Reads an OVF file of any product. Settings that a VM of Evenkeel can't have are ignored.

use ev_types::vm::{DISKS_MAX, Firmware, GuestSystem, NICS_MAX, NicModel};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{FILES_MAX, Machine, MachineDisk, OVF_BYTES_MAX, OvfError, OwnSettings};

/// Numbers of the kinds of hardware (`CIM_ResourceAllocationSettingData`, `ResourceType`).
const PROCESSOR: u16 = 3;
const MEMORY: u16 = 4;
const NETWORK_ADAPTER: u16 = 10;
const DISK: u16 = 17;

/// Highest protection level.
const LEVEL_MAX: u8 = 3;

#[derive(Deserialize)]
struct Envelope {
    #[serde(rename = "References", default)]
    references: References,
    #[serde(rename = "DiskSection", default)]
    disk_section: DiskSection,
    #[serde(rename = "VirtualSystem")]
    system: Option<VirtualSystem>,
    #[serde(rename = "VirtualSystemCollection")]
    collection: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
struct References {
    #[serde(rename = "File", default)]
    files: Vec<File>,
}

#[derive(Deserialize)]
struct File {
    #[serde(rename = "@id")]
    id: String,
    #[serde(rename = "@href")]
    name: String,
}

#[derive(Default, Deserialize)]
struct DiskSection {
    #[serde(rename = "Disk", default)]
    disks: Vec<Disk>,
}

#[derive(Deserialize)]
struct Disk {
    #[serde(rename = "@diskId")]
    id: String,
    #[serde(rename = "@fileRef")]
    file: Option<String>,
    #[serde(rename = "@capacity")]
    capacity: String,
    #[serde(rename = "@capacityAllocationUnits", default)]
    units: String,
    #[serde(rename = "@parentRef")]
    parent: Option<String>,
}

#[derive(Deserialize)]
struct VirtualSystem {
    #[serde(rename = "OperatingSystemSection", default)]
    operating_system: OperatingSystem,
    #[serde(rename = "VirtualHardwareSection", default)]
    hardware: Vec<Hardware>,
    #[serde(rename = "EvenkeelSection")]
    own: Option<OwnSection>,
}

#[derive(Default, Deserialize)]
struct OperatingSystem {
    /// VMware's name of the operating system.
    #[serde(rename = "@osType", default)]
    kind: String,
    #[serde(rename = "Description", default)]
    description: String,
}

#[derive(Deserialize)]
struct Hardware {
    #[serde(rename = "Item", default)]
    items: Vec<Item>,
    /// Disks in OVF 2.
    #[serde(rename = "StorageItem", default)]
    storage: Vec<Item>,
    /// Network adapters in OVF 2.
    #[serde(rename = "EthernetPortItem", default)]
    adapters: Vec<Item>,
    /// Extra settings that VMware writes.
    #[serde(rename = "Config", default)]
    settings: Vec<Setting>,
}

#[derive(Deserialize)]
struct Item {
    #[serde(rename = "ResourceType")]
    kind: u16,
    #[serde(rename = "VirtualQuantity")]
    quantity: Option<u64>,
    #[serde(rename = "AllocationUnits", default)]
    units: String,
    #[serde(rename = "HostResource", default)]
    resources: Vec<String>,
    #[serde(rename = "Connection", default)]
    connections: Vec<String>,
}

#[derive(Deserialize)]
struct Setting {
    #[serde(rename = "@key", default)]
    key: String,
    #[serde(rename = "@value", default)]
    value: String,
}

#[derive(Deserialize)]
struct OwnSection {
    #[serde(rename = "Settings")]
    settings: Own,
}

#[derive(Deserialize)]
struct Own {
    #[serde(rename = "@level")]
    level: u8,
    #[serde(rename = "@startOrder")]
    start_order: u32,
    #[serde(rename = "@system")]
    system: GuestSystem,
    #[serde(rename = "@nicModel")]
    nic_model: NicModel,
    #[serde(rename = "@variablesRef")]
    variables: Option<String>,
}

fn envelope(text: &str) -> Result<Envelope, OvfError> {
    if u64::try_from(text.len()).is_ok_and(|bytes| bytes > OVF_BYTES_MAX) {
        return Err(OvfError::TooLong);
    }
    let envelope: Envelope = quick_xml::de::from_str(text).map_err(|error| {
        // The error can quote the whole file, so only its beginning is kept.
        OvfError::NotUnderstood(
            error.to_string().chars().filter(|character| !character.is_control()).take(200).collect(),
        )
    })?;
    if envelope.references.files.len() > FILES_MAX {
        return Err(OvfError::TooManyFiles);
    }
    Ok(envelope)
}

/// The names of all files that belong to the VM, in the order of the OVF file.
///
/// # Errors
/// The OVF file can't be read, or names too many files.
pub fn named_files(text: &str) -> Result<Vec<String>, OvfError> {
    Ok(envelope(text)?.references.files.into_iter().map(|file| file.name).collect())
}

/// Reads the text of an OVF file.
///
/// # Errors
/// The text describes no VM that Evenkeel can create.
pub fn read(text: &str) -> Result<Machine, OvfError> {
    let Envelope { references, disk_section, system, collection } = envelope(text)?;
    if collection.is_some() {
        return Err(OvfError::SeveralMachines);
    }
    let system = system.ok_or(OvfError::NoMachine)?;
    let hardware = system.hardware.into_iter().next().ok_or(OvfError::NoMachine)?;
    let file = |id: &str| references.files.iter().find(|file| file.id == id).map(|file| file.name.clone());
    let items = || hardware.items.iter().chain(&hardware.storage).chain(&hardware.adapters);
    let of_kind = |kind: u16| items().filter(move |item| item.kind == kind);
    if of_kind(DISK).count() > DISKS_MAX || of_kind(NETWORK_ADAPTER).count() > NICS_MAX {
        return Err(OvfError::TooManyDevices);
    }
    let mut disks = Vec::new();
    for item in of_kind(DISK) {
        let resource = item.resources.first().map_or("", String::as_str);
        disks.push(machine_disk(resource, &disk_section.disks, file)?);
    }
    let own = system.own.map(|own| own.settings);
    let words = [&system.operating_system.kind, &system.operating_system.description];
    let is_windows = words.iter().any(|text| text.to_ascii_lowercase().contains("windows"));
    let guessed = if is_windows { GuestSystem::Windows } else { GuestSystem::Linux };
    let is_efi = |setting: &Setting| setting.key == "firmware" && setting.value == "efi";
    Ok(Machine {
        vcpus: match of_kind(PROCESSOR).next().and_then(|item| item.quantity) {
            Some(count) => u16::try_from(count).map_err(|_| OvfError::Unclear("processors"))?,
            None => 1,
        },
        memory_mib: of_kind(MEMORY).next().and_then(memory_mib).ok_or(OvfError::Unclear("memory"))?,
        firmware: if hardware.settings.iter().any(is_efi) { Firmware::Uefi } else { Firmware::Bios },
        system: own.as_ref().map_or(guessed, |own| own.system),
        disks,
        networks: of_kind(NETWORK_ADAPTER).map(|item| item.connections.first().cloned().unwrap_or_default()).collect(),
        own: own.map(|own| OwnSettings {
            level: own.level.min(LEVEL_MAX),
            start_order: own.start_order,
            nic_model: own.nic_model,
            variables: own.variables.and_then(|id| file(&id)),
        }),
    })
}

/// Finds the disk that a hardware item names. `resource` is `ovf:/disk/<id>`, or `ovf:/file/<id>` for a file that the
/// OVF file does not describe as a disk.
fn machine_disk(
    resource: &str,
    disks: &[Disk],
    file: impl Fn(&str) -> Option<String>,
) -> Result<MachineDisk, OvfError> {
    const WHAT: &str = "disks";
    let mut words = resource.rsplit('/');
    let (Some(id), kind) = (words.next(), words.next()) else { return Err(OvfError::Unclear(WHAT)) };
    if kind == Some("file") {
        return Ok(MachineDisk { size_bytes: 0, file: Some(file(id).ok_or(OvfError::Unclear(WHAT))?) });
    }
    let disk = disks.iter().find(|disk| disk.id == id).ok_or(OvfError::Unclear(WHAT))?;
    if disk.parent.is_some() {
        return Err(OvfError::OnlyChanges { disk: disk.id.clone() });
    }
    let content = match &disk.file {
        Some(id) => Some(file(id).ok_or(OvfError::Unclear(WHAT))?),
        None => None,
    };
    let unit = unit_bytes(&disk.units, 1).ok_or(OvfError::Unclear("size of a disk"))?;
    let capacity = disk.capacity.trim().parse::<u64>().ok().and_then(|count| count.checked_mul(unit));
    match capacity {
        Some(size_bytes) => Ok(MachineDisk { size_bytes, file: content }),
        // The capacity can be a setting that the user chooses (`${size}`). Then the disk image decides the size.
        None if content.is_some() => Ok(MachineDisk { size_bytes: 0, file: content }),
        None => Err(OvfError::Unclear("size of a disk")),
    }
}

fn memory_mib(item: &Item) -> Option<u32> {
    let bytes = item.quantity?.checked_mul(unit_bytes(&item.units, 1 << 20)?)?;
    u32::try_from(bytes >> 20).ok()
}

/// The number of bytes in a unit such as `byte * 2^20`. Older files use names such as `MegaBytes`. `without` is used if
/// there is no unit.
fn unit_bytes(unit: &str, without: u64) -> Option<u64> {
    let unit: String = unit.chars().filter(|character| !character.is_whitespace()).collect();
    match unit.to_ascii_lowercase().as_str() {
        "" => Some(without),
        "byte" | "bytes" => Some(1),
        "kilobytes" => Some(1 << 10),
        "megabytes" => Some(1 << 20),
        "gigabytes" => Some(1 << 30),
        other => 1_u64.checked_shl(other.strip_prefix("byte*2^")?.parse().ok()?),
    }
}
