//! Reads an OVF file of any product. Whatever it declares is taken over, named in a note, or the reason for a refusal.

use ev_types::vm::{Extras, GuestSystem, NICS_MAX, NicModel};

use super::items::{self, Item, Kind};
use super::package::{Package, unit_bytes, within};
use super::{Machine, OvfError, OwnSettings, disks, guest};
use crate::description::{self, Description, Notes};
use crate::text::{has_ending, is_true, shown};
use crate::xml::Element;

/// Highest protection level.
const LEVEL_MAX: u8 = 3;

/// The names of all files that belong to the VM, in the order of the OVF file.
///
/// # Errors
/// The OVF file can't be read, or names too many files.
pub fn named_files(text: &str) -> Result<Vec<String>, OvfError> {
    Ok(Package::parse(text)?.files().into_iter().map(|file| file.name).collect())
}

/// Reads the hardware in the text of an OVF file.
///
/// # Errors
/// The text describes no VM that Evenkeel can create.
pub fn read(text: &str) -> Result<Machine, OvfError> {
    Ok(describe(text)?.machine)
}

/// Does the same as [`read`], and also says what the new VM does not get.
///
/// # Errors
/// As [`read`].
pub fn describe(text: &str) -> Result<Description, OvfError> {
    describe_size(text, None)
}

/// Does the same as [`describe`] for one of the sizes of an appliance. `None`: its default size.
///
/// # Errors
/// As [`read`], or there is no such size.
pub fn describe_size(text: &str, configuration: Option<&str>) -> Result<Description, OvfError> {
    let (mut package, mut notes) = (Package::parse(text)?, Notes::default());
    configuration.map(|wanted| package.choose(wanted)).transpose()?;
    let system = package.system()?;
    let hardware = system.at(&["virtualhardwaresection"]).ok_or(OvfError::NoMachine)?;
    let items = items::chosen(&package, hardware)?;
    let of_kind = |kind| items.iter().filter(move |item| item.kind() == kind);
    let adapters: Vec<&Item> = of_kind(Kind::Adapter).collect();
    if adapters.len() > NICS_MAX {
        return Err(OvfError::TooManyDevices);
    }
    let own = system.at(&["evenkeelsection", "settings"]).map(|own| own_settings(&package, own)).transpose()?;
    let disks = disks::read(&package, system, &items, &mut notes)?;
    let memory = of_kind(Kind::Memory).next().map(|item| memory_mib(&package, item).ok_or(OvfError::Unclear("memory")));
    let machine = Machine {
        vcpus: of_kind(Kind::Processor)
            .next()
            .map_or(Some(1), |item| vcpus(&package, item))
            .ok_or(OvfError::Unclear("processors"))?,
        memory_mib: notes.memory(memory.transpose()?),
        firmware: guest::firmware(system, hardware, &mut notes),
        system: own.as_ref().map_or_else(|| notes.system(guest::system(system, hardware)), |(_, system)| *system),
        disks: disks.disks,
        networks: adapters.iter().map(|item| item.value("connection").unwrap_or_default().to_owned()).collect(),
        own: own.map(|(own, _)| own),
    };
    notes.controller(disks.controller.or_else(|| guest::is_of_xen(hardware).then_some(description::XEN)));
    note_devices(&items, &mut notes);
    note_files(&package, &machine, &disks.cds, &mut notes);
    note_sections(&package, configuration.is_none(), &mut notes);
    let macs = match &machine.own {
        Some(own) => (0..adapters.len()).map(|place| own.macs.get(place).cloned()).collect(),
        None => macs(system, &adapters),
    };
    Ok(notes.finish(machine, macs, package.files()))
}

fn vcpus(package: &Package, item: &Item) -> Option<u16> {
    let count = match item.value("virtualquantity") {
        Some(text) => package.number(text)?,
        // oVirt
        None => ["num_of_sockets", "cpu_per_socket", "threads_per_cpu"]
            .into_iter()
            .try_fold(1_u64, |count, name| count.checked_mul(item.value(name).unwrap_or("1").parse().ok()?))?,
    };
    u16::try_from(count).ok().filter(|count| *count > 0)
}

fn memory_mib(package: &Package, item: &Item) -> Option<u32> {
    let unit = item.value("allocationunits").map_or(Some(1 << 20), unit_bytes)?;
    let count = package.number(item.value("virtualquantity").or_else(|| item.value("reservation"))?)?;
    u32::try_from(count.checked_mul(unit)?.div_ceil(1 << 20)).ok()
}

/// VirtualBox has the addresses only among its own settings.
fn macs(system: &Element, adapters: &[&Item]) -> Vec<Option<String>> {
    let own = system.at(&["machine", "hardware", "network"]).into_iter().flat_map(|network| network.all("adapter"));
    let mut own = own.filter(|adapter| adapter.attribute("enabled").is_some_and(is_true));
    let mac = |item: &&Item| {
        let of_virtualbox = own.next().and_then(|adapter| adapter.attribute("macaddress"));
        item.value("macaddress").or_else(|| item.value("address")).or(of_virtualbox).map(shown)
    };
    adapters.iter().map(mac).collect()
}

fn own_settings(package: &Package, own: &Element) -> Result<(OwnSettings, GuestSystem), OvfError> {
    let read = || {
        let system = match own.attribute("system")? {
            "linux" => GuestSystem::Linux,
            "windows" => GuestSystem::Windows,
            _ => return None,
        };
        let nic_model = match own.attribute("nicmodel")? {
            "virtio" => NicModel::Virtio,
            "intel" => NicModel::Intel,
            "realtek" => NicModel::Realtek,
            _ => return None,
        };
        let has = |name| own.attribute(name).is_some_and(is_true);
        let disk_bus = match own.attribute("diskbus") {
            Some(name) => Some(description::bus_named(name)?),
            None => None,
        };
        let extras = Extras { disk_bus, secure_boot: has("secureboot"), tpm: has("tpm"), watchdog: has("watchdog") };
        let macs = own.attribute("macs").unwrap_or_default().split_whitespace().map(shown).collect();
        let level = own.attribute("level")?.parse::<u8>().ok()?.min(LEVEL_MAX);
        let variables = own.attribute("variablesref").and_then(|id| package.file(id)).map(str::to_owned);
        Some((
            OwnSettings {
                level,
                start_order: own.attribute("startorder")?.parse().ok()?,
                nic_model,
                extras,
                macs,
                variables,
            },
            system,
        ))
    };
    read().ok_or(OvfError::Unclear("settings for Evenkeel"))
}

fn note_devices(items: &[Item], notes: &mut Notes) {
    for item in items {
        match item.kind() {
            Kind::Tpm => notes.tpm(),
            Kind::Other(name) => notes.device(name.unwrap_or_else(|| item.name())),
            Kind::Adapter if item.value("automaticallocation").is_some_and(|text| !is_true(text)) => {
                notes.unplugged(item.name());
            }
            Kind::Processor | Kind::Memory | Kind::Controller(_) | Kind::Adapter => {}
            Kind::Disk | Kind::Cd | Kind::Given => {}
        }
    }
}

fn note_files(package: &Package, machine: &Machine, cds: &[String], notes: &mut Notes) {
    let files = package.files();
    let left_out = files.iter().map(|file| file.name.as_str()).filter(|name| !machine.files().any(|own| own == *name));
    let (cds, others): (Vec<_>, Vec<_>) =
        left_out.partition(|name| cds.iter().any(|cd| cd == name) || has_ending(name, ".iso"));
    notes.cds(cds);
    notes.list("these files are not imported", others);
}

fn note_sections(package: &Package, is_default: bool, notes: &mut Notes) {
    if let Some(chosen) = package.configuration().filter(|_| is_default) {
        let others = package.configuration_ids().filter(|id| *id != chosen);
        notes.list(&format!("the appliance gets its default size, {:?}, and not", shown(chosen)), others);
    }
    let properties = package.properties();
    let keys = properties.iter().map(|(key, _)| key.as_str());
    notes.list("the guest is not told these settings of the appliance, so set them in the guest", keys);
    if !within(&package.envelope, "eulasection").is_empty() {
        notes.add("the OVF file has licence terms, which are not shown here");
    }
}
