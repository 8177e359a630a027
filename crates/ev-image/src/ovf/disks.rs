//! Finds the disks of the VM in an OVF file, and puts the one to boot from first.

use ev_types::vm::DISKS_MAX;

use super::items::{Item, Kind};
use super::package::{DeclaredDisk, Package, unit_bytes};
use super::{MachineDisk, OvfError};
use crate::description::Notes;
use crate::text::{has_ending, is_true, shown};
use crate::xml::Element;

const UNCLEAR: OvfError = OvfError::Unclear("disks");

/// The disks in the order of the new VM.
pub(super) struct Disks {
    pub disks: Vec<MachineDisk>,
    /// The kind of controller that the first one was on.
    pub controller: Option<&'static str>,
    /// Names of the files that are CDs.
    pub cds: Vec<String>,
}

/// What is in a drive.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Medium<'a> {
    /// By its place in the `DiskSection`.
    Disk(usize),
    File(&'a str),
}

pub(super) fn read(package: &Package, system: &Element, items: &[Item], notes: &mut Notes) -> Result<Disks, OvfError> {
    let declared = package.disks();
    let file_of = |medium| match medium {
        Medium::Disk(place) => declared[place].element.attribute("fileref").and_then(|id| package.file(id)),
        Medium::File(name) => Some(name),
    };
    let is_cd = |medium| file_of(medium).is_some_and(|name| has_ending(name, ".iso"));
    let (mut drives, mut cds) = (Vec::new(), Vec::new());
    for item in items {
        match (item.kind(), medium(package, &declared, item)) {
            (Kind::Disk | Kind::Cd, Some(medium)) if item.kind() == Kind::Cd || is_cd(medium) => cds.push(medium),
            (Kind::Disk, Some(medium)) => drives.push((Some(item), medium)),
            (Kind::Disk, None) if item.value("hostresource").is_some() => return Err(UNCLEAR),
            (Kind::Disk, None) => notes.device(item.name()),
            _ => {}
        }
    }
    let order: Vec<&Item> = drives.iter().filter_map(|(item, _)| *item).collect();
    drives.sort_by_cached_key(|(item, _)| item.map(|item| place(items, &order, item)));
    // The disks of an appliance's other sizes are left out on purpose.
    let of_other_sizes = named_by_other_sizes(package, system);
    // A blank disk that no drive uses is only a pattern.
    let has_data =
        |disk: &DeclaredDisk<'_>| ["fileref", "parentref"].iter().any(|name| disk.element.attribute(name).is_some());
    for (place, disk) in
        declared.iter().enumerate().filter(|(_, disk)| has_data(disk) && !of_other_sizes.contains(&disk.id))
    {
        let medium = Medium::Disk(place);
        let is_same =
            |other: Medium<'_>| other == medium || matches!(other, Medium::File(name) if Some(name) == file_of(medium));
        if drives.len() > DISKS_MAX {
            break;
        } else if cds.iter().copied().any(is_same) || is_cd(medium) {
            cds.push(medium);
        } else if !drives.iter().any(|(_, other)| is_same(*other)) {
            notes.add(format!("disk {} was in no drive of the VM, and comes after the others", shown(disk.id)));
            drives.push((None, medium));
        }
    }
    if drives.len() > DISKS_MAX {
        return Err(OvfError::TooManyDevices);
    }
    if let Some(boot) = boot_place(system, &declared, &drives) {
        drives[..=boot].rotate_right(1);
    }
    let disk = |medium| match medium {
        Medium::Disk(place) => machine_disk(package, &declared[place]),
        Medium::File(name) => Ok(MachineDisk { size_bytes: 0, file: Some(name.to_owned()) }),
    };
    Ok(Disks {
        disks: drives.iter().map(|(_, medium)| disk(*medium)).collect::<Result<_, _>>()?,
        controller: drives.first().and_then(|(item, _)| bus(items, (*item)?)),
        cds: cds.into_iter().filter_map(file_of).map(str::to_owned).collect(),
    })
}

/// An item names `ovf:/disk/<id>` or `ovf:/file/<id>`. XenCenter may instead give the item the identity of its disk.
fn medium<'a>(package: &'a Package, declared: &[DeclaredDisk<'_>], item: &Item) -> Option<Medium<'a>> {
    let disk = |id: &str| declared.iter().position(|disk| disk.id == id).map(Medium::Disk);
    let file = |id: &str| package.file(id).map(Medium::File);
    let Some(resource) = item.value("hostresource") else { return disk(item.id()?) };
    if let Some((_, id)) = resource.split_once("file/") {
        return file(id);
    }
    let last = resource.rsplit('/').next()?;
    let whole = resource.split_once("disk/").map_or(resource, |(_, id)| id);
    disk(whole).or_else(|| disk(last)).or_else(|| file(whole))
}

fn named_by_other_sizes<'a>(package: &Package, system: &'a Element) -> Vec<&'a str> {
    let items = system.all("virtualhardwaresection").flat_map(|hardware| &hardware.children);
    let resources = items.filter(|item| !package.is_chosen(item)).filter_map(|item| item.value("hostresource"));
    resources.filter_map(|resource| resource.rsplit('/').next()).collect()
}

fn controller<'a>(items: &'a [Item], drive: &Item) -> Option<&'a Item> {
    let parent = drive.value("parent")?;
    items.iter().find(|item| item.id() == Some(parent) && matches!(item.kind(), Kind::Controller(_)))
}

fn bus(items: &[Item], drive: &Item) -> Option<&'static str> {
    match controller(items, drive)?.kind() {
        Kind::Controller(name) => Some(name),
        _ => None,
    }
}

/// Sorts drives by their addresses. Kinds of controllers have no order of their own, so they keep that of the text.
fn place(items: &[Item], drives: &[&Item], drive: &Item) -> [Option<u64>; 4] {
    let number = |text: Option<&str>| text?.parse().ok();
    let first_like = |is_like: &dyn Fn(&Item) -> bool| drives.iter().position(|one| is_like(one))?.try_into().ok();
    let address = |drive: &Item| {
        let parts = drive.value("connection").unwrap_or_default().split(',');
        let on_xen = parts.filter_map(|part| part.strip_prefix("device=")).next_back();
        number(on_xen.or_else(|| drive.value("addressonparent")))
    };
    // A drive without an address can't be compared, so then the text decides.
    let are_known =
        drives.iter().all(|other| other.value("parent") != drive.value("parent") || address(other).is_some());
    [
        first_like(&|other| bus(items, other) == bus(items, drive)),
        number(controller(items, drive).and_then(|controller| controller.value("address"))),
        first_like(&|other| other.value("parent") == drive.value("parent")),
        address(drive).filter(|_| are_known),
    ]
}

/// VMware names the drive to boot from. oVirt and XenServer mark its disk.
fn boot_place(
    system: &Element,
    declared: &[DeclaredDisk<'_>],
    drives: &[(Option<&Item>, Medium<'_>)],
) -> Option<usize> {
    let with_id = |id| drives.iter().position(|(item, _)| item.and_then(Item::id) == Some(id));
    let is_marked = |medium: &Medium<'_>| {
        let Medium::Disk(place) = medium else { return false };
        ["boot", "isbootable"].iter().any(|name| declared[*place].element.attribute(name).is_some_and(is_true))
    };
    let named = system.all("bootordersection").find_map(|section| with_id(section.attribute("instanceid")?));
    named.or_else(|| drives.iter().position(|(_, medium)| is_marked(medium)))
}

fn machine_disk(package: &Package, disk: &DeclaredDisk<'_>) -> Result<MachineDisk, OvfError> {
    let element = disk.element;
    if element.attribute("parentref").is_some() {
        return Err(OvfError::OnlyChanges { disk: shown(disk.id) });
    }
    let file = element.attribute("fileref").map(|id| package.file(id).map(str::to_owned).ok_or(UNCLEAR)).transpose()?;
    let unit = element.attribute("capacityallocationunits").map_or(Some(1), unit_bytes);
    let capacity = element.attribute("capacity").and_then(|text| package.number(text)?.checked_mul(unit?));
    match capacity.filter(|bytes| *bytes > 0) {
        Some(size_bytes) => Ok(MachineDisk { size_bytes, file }),
        // Then the disk image decides the size.
        None if file.is_some() => Ok(MachineDisk { size_bytes: 0, file }),
        None => Err(OvfError::Unclear("size of a disk")),
    }
}
