//! Reads `ova.xml`: objects of XenServer's API, as values of XML-RPC.

use ev_types::vm::{DISKS_MAX, Firmware, NICS_MAX};

use super::XvaError;
use crate::description::{Description, Notes, System};
use crate::ovf::{Machine, MachineDisk};
use crate::text::{is_true, shown};
use crate::xml::{self, Element};

/// A value of XML-RPC.
#[derive(Clone, Copy)]
struct Value<'a>(&'a Element);

impl<'a> Value<'a> {
    fn member(self, name: &str) -> Option<Self> {
        self.0.at(&["struct"])?.all("member").find(|one| one.value("name") == Some(name))?.at(&["value"]).map(Self)
    }

    /// The text at the end of this way through members. An empty one counts as none.
    fn text(self, path: &[&str]) -> Option<&'a str> {
        let Self(value) = path.iter().try_fold(self, |value, name| value.member(name))?;
        Some(value.children.first().unwrap_or(value).text()).filter(|text| !text.is_empty())
    }

    fn is(self, path: &[&str]) -> bool {
        self.text(path).is_some_and(is_true)
    }

    fn number(self, name: &'static str) -> Result<u64, XvaError> {
        self.text(&[name]).and_then(|text| text.parse().ok()).ok_or_else(|| unclear(name))
    }
}

fn unclear(name: &str) -> XvaError {
    XvaError::NotUnderstood(format!("{name} is missing or wrong"))
}

/// Class, identity and fields of each object.
struct Objects<'a>(Vec<(&'a str, &'a str, Value<'a>)>);

impl<'a> Objects<'a> {
    fn all(&self, class: &'static str) -> impl Iterator<Item = (&'a str, Value<'a>)> {
        self.0.iter().filter(move |(own, ..)| *own == class).map(|(_, id, fields)| (*id, *fields))
    }

    /// The object that a field refers to.
    fn behind(&self, fields: Value<'a>, name: &str) -> Option<(&'a str, Value<'a>)> {
        let wanted = fields.text(&[name])?;
        self.0.iter().find(|(_, id, _)| *id == wanted).map(|(_, id, fields)| (*id, *fields))
    }

    /// The devices of a VM, by the numbers in the field `place`.
    fn devices(&self, class: &'static str, vm: &str, place: &str) -> Vec<Value<'a>> {
        let all = self.all(class).map(|(_, fields)| fields);
        let mut devices: Vec<_> = all.filter(|fields| fields.text(&["VM"]) == Some(vm)).collect();
        devices.sort_by_key(|fields| fields.text(&[place]).and_then(|text| text.parse().ok()).unwrap_or(u32::MAX));
        devices
    }

    /// The VM, or the snapshot that was exported.
    fn machine(&self, notes: &mut Notes) -> Result<(&'a str, Value<'a>), XvaError> {
        let (snapshots, machines): (Vec<_>, Vec<_>) = self.all("VM").partition(|(_, vm)| vm.is(&["is_a_snapshot"]));
        match (&machines[..], &snapshots[..]) {
            ([], [only]) => Ok(*only),
            ([only], _) => {
                let names = snapshots.iter().map(|(id, vm)| vm.text(&["name_label"]).unwrap_or(id));
                notes.list("these snapshots are not imported", names);
                Ok(*only)
            }
            _ => Err(XvaError::NotOneMachine),
        }
    }

    /// The file of each disk is the name of its folder in the archive.
    fn disks(&self, vm: &str, notes: &mut Notes) -> Result<Vec<MachineDisk>, XvaError> {
        let (mut disks, mut cds) = (Vec::new(), Vec::new());
        for drive in self.devices("VBD", vm, "userdevice").into_iter().filter(|drive| !drive.is(&["empty"])) {
            let medium = self.behind(drive, "VDI");
            if drive.text(&["type"]).is_some_and(|kind| !kind.eq_ignore_ascii_case("disk")) {
                cds.extend(medium.map(|(id, cd)| cd.text(&["name_label"]).unwrap_or(id)));
                continue;
            }
            let (id, disk) = medium.ok_or_else(|| unclear("VDI"))?;
            let disk = MachineDisk { size_bytes: disk.number("virtual_size")?, file: Some(id.to_owned()) };
            disks.push((drive.is(&["bootable"]), disk));
        }
        notes.cds(cds);
        if let Some(boot) = disks.iter().position(|(is_bootable, _)| *is_bootable) {
            disks[..=boot].rotate_right(1);
        }
        Ok(disks.into_iter().map(|(_, disk)| disk).collect())
    }

    fn system(&self, vm: Value<'a>) -> Option<System> {
        let reported = self.behind(vm, "guest_metrics").and_then(|(_, metrics)| metrics.text(&["os_version", "name"]));
        let names = [reported, vm.text(&["other_config", "base_template_name"]), vm.text(&["reference_label"])];
        // XenServer gives this PCI identity only to Windows.
        let by_device = (vm.text(&["platform", "device_id"]) == Some("0002")).then_some(System::Windows);
        names.into_iter().flatten().find_map(System::named).or(by_device)
    }
}

pub(crate) fn describe(text: &str) -> Result<Description, XvaError> {
    let root = xml::parse(text).map_err(XvaError::NotUnderstood)?;
    let list = Value(&root).member("objects").and_then(|list| list.0.at(&["array", "data"]));
    let list = list.ok_or_else(|| unclear("objects"))?.all("value").map(Value);
    let objects = list.filter_map(|one| Some((one.text(&["class"])?, one.text(&["id"])?, one.member("snapshot")?)));
    let (objects, mut notes) = (Objects(objects.collect()), Notes::default());
    let (id, vm) = objects.machine(&mut notes)?;
    let (disks, adapters) = (objects.disks(id, &mut notes)?, objects.devices("VIF", id, "device"));
    if disks.len() > DISKS_MAX || adapters.len() > NICS_MAX {
        return Err(XvaError::TooManyDevices);
    }
    let network = |adapter| objects.behind(adapter, "network").and_then(|(_, network)| network.text(&["name_label"]));
    let machine = Machine {
        vcpus: vm.number("VCPUs_at_startup")?.try_into().map_err(|_| unclear("VCPUs_at_startup"))?,
        memory_mib: vm.number("memory_static_max")?.div_ceil(1 << 20).try_into().map_err(|_| unclear("memory"))?,
        firmware: if vm.text(&["HVM_boot_params", "firmware"]) == Some("uefi") {
            Firmware::Uefi
        } else {
            Firmware::Bios
        },
        system: notes.system(objects.system(vm)),
        disks,
        networks: adapters.iter().map(|adapter| network(*adapter).unwrap_or_default().to_owned()).collect(),
        own: None,
    };
    notes.xen_boot_policy(vm.text(&["HVM_boot_policy"]));
    notes.controller(Some(crate::description::XEN));
    if vm.is(&["platform", "secureboot"]) {
        notes.secure_boot();
    }
    if vm.is(&["platform", "vtpm"]) || !objects.devices("VTPM", id, "").is_empty() {
        notes.tpm();
    }
    if !objects.devices("VGPU", id, "").is_empty() {
        notes.device("graphics card of the host");
    }
    if vm.text(&["other_config", "pci"]).is_some() {
        notes.device("PCI device of the host");
    }
    if vm.text(&["power_state"]) == Some("Suspended") {
        notes.suspended();
    }
    let macs = adapters.iter().map(|adapter| adapter.text(&["MAC"]).map(shown)).collect();
    Ok(notes.finish(machine, macs, Vec::new()))
}
