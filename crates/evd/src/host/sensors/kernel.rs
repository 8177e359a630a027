//! Reads the state of software RAID and the counters of memory errors from sysfs.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;

use ev_api::sensor::SensorHealth::{Failing, Unknown, Warning};
use ev_core::troubles::SensorSource;

use super::{Readings, SENSORS_MAX, Verdict, sensor};

/// Fewer corrected errors since the boot are no fault: good memory has one now and then.
const CORRECTED_MIN: u64 = 10;

/// A device's reading and verdict. `None`: the device is no sensor.
pub(super) type Found = io::Result<Option<(String, Verdict)>>;

#[must_use]
pub fn raid(root: &Path) -> Readings {
    each(SensorSource::Raid, &root.join("sys/block"), "md", array)
}

#[must_use]
pub fn memory(root: &Path) -> Readings {
    each(SensorSource::Memory, &root.join("sys/devices/system/edac/mc"), "mc", controller)
}

/// The sorted names in a folder. One that does not exist is empty.
pub(super) fn names_in(folder: &Path) -> io::Result<BTreeSet<String>> {
    match folder.read_dir() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
    }
}

pub(super) fn each(source: SensorSource, folder: &Path, prefix: &str, look: impl Fn(&Path) -> Found) -> Readings {
    let names = match names_in(folder) {
        Ok(names) => names,
        Err(error) => return Readings::failed(format!("cannot read {}: {error}", folder.display())),
    };
    let sensors = names.iter().filter(|name| name.starts_with(prefix)).take(SENSORS_MAX).filter_map(|name| {
        let unknown = |error| Some((String::new(), Some((Unknown, format!("cannot read its state: {error}")))));
        let (reading, verdict) = look(&folder.join(name)).unwrap_or_else(unknown)?;
        // The device mapper gives other numbers after each boot.
        let name = word(&folder.join(name), "dm/name").unwrap_or_else(|_| name.clone());
        Some(sensor(source, &name, &reading, verdict))
    });
    Readings { sensors: sensors.collect(), ..Readings::default() }
}

pub(super) fn word(device: &Path, name: &str) -> io::Result<String> {
    Ok(std::fs::read_to_string(device.join(name))?.trim().to_owned())
}

pub(super) fn number(device: &Path, name: &str) -> io::Result<u64> {
    word(device, name)?.parse().map_err(io::Error::other)
}

fn array(device: &Path) -> Found {
    let (state, level) = (word(device, "md/array_state")?, word(device, "md/level")?);
    let verdict = match state.as_str() {
        "clear" => return Ok(None),
        // The container of a firmware's RAID is always inactive.
        "inactive" if matches!(word(device, "md/metadata_version")?.as_str(), "external:imsm" | "external:ddf") => {
            return Ok(None);
        }
        "inactive" => Some((Warning, "the array has not started".to_owned())),
        "broken" => Some((Failing, "the array has lost too many drives".to_owned())),
        _ if matches!(level.as_str(), "raid0" | "linear") => None,
        _ => match number(device, "md/degraded")? {
            0 => None,
            missing => Some((Warning, format!("the array lacks {missing} of its drives"))),
        },
    };
    Ok(Some((level, verdict)))
}

fn controller(device: &Path) -> Found {
    let (corrected, uncorrected) = (number(device, "ce_count")?, number(device, "ue_count")?);
    let verdict = if uncorrected > 0 {
        Some((Failing, "an error of the memory could not be corrected".to_owned()))
    } else {
        (corrected >= CORRECTED_MIN)
            .then(|| (Warning, format!("at least {CORRECTED_MIN} errors of the memory were corrected")))
    };
    Ok(Some((format!("{corrected} corrected and {uncorrected} uncorrected errors"), verdict)))
}
