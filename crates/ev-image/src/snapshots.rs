//! Finds snapshots of a disk that a user imports without its VM.
//!
//! After a snapshot, a product writes to a new file. The first file is still a valid disk, but its data is outdated.
//! Only the files beside it show this.

use crate::files::Files;
use crate::text::{has_ending, shown};
use crate::{ImageError, Refusal, xml};

/// Length of a GUID with its hyphens.
const GUID_CHARACTERS: usize = 36;

/// Refuses `disk` if another file has changes to it. `files` is the disk's folder.
pub(crate) fn check(files: &Files, disk: &str) -> Result<(), ImageError> {
    let by_name = files.names().find(|name| is_named_as_snapshot(name, disk)).map(shown);
    let mut settings = files.names().filter(|name| has_ending(name, ".vbox"));
    match by_name.or_else(|| settings.find_map(|name| snapshot_of_virtualbox(&files.text(name).ok()?, disk))) {
        Some(newer) => Err(files.refuse(Refusal::Outdated { newer })),
        None => Ok(()),
    }
}

/// VMware writes the changes to `till.vmdk` into `till-000001.vmdk`. Hyper-V uses `till_<GUID>.avhdx` for `till.vhdx`.
fn is_named_as_snapshot(name: &str, disk: &str) -> bool {
    let (name, disk) = (name.to_ascii_lowercase(), disk.to_ascii_lowercase());
    let between = |start: String, end: &str| name.strip_prefix(start.as_str())?.strip_suffix(end).map(str::to_owned);
    match disk.rsplit_once('.') {
        Some((stem, "vmdk")) => between(format!("{}-000", stem.trim_end_matches("-flat")), ".vmdk")
            .is_some_and(|number| number.len() == 3 && number.bytes().all(|byte| byte.is_ascii_digit())),
        Some((stem, ending @ ("vhd" | "vhdx"))) => {
            between(format!("{stem}_"), &format!(".a{ending}")).is_some_and(|id| id.len() == GUID_CHARACTERS)
        }
        _ => false,
    }
}

/// A `.vbox` file lists each file with changes inside the element of its parent.
fn snapshot_of_virtualbox(settings: &str, disk: &str) -> Option<String> {
    let root = xml::parse(settings).ok()?;
    let is_disk = |path: &str| path.rsplit(['/', '\\']).next() == Some(disk);
    let mut disks = root.at(&["machine", "mediaregistry", "harddisks"])?.all("harddisk");
    let parent = disks.find(|element| element.attribute("location").is_some_and(is_disk))?;
    parent.at(&["harddisk"])?.attribute("location").map(shown)
}
