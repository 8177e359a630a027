//! Looks at the machine's drives and adapters, and finds the answer file. It writes to no drive.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ev_setup::interfaces::{self, Kind, State};
use ev_storage::look::Found;
use serde::Deserialize;

use super::drives::{Content, Device, Drive};
use super::network::Adapter;
use super::plan::Machine;
use crate::encryption;
use crate::program::run;

/// The label of the installer image's own file system.
const IMAGE_LABEL: &str = "EVENKEELISO";
/// Notepad adds the second ending, and Windows hides it.
const ANSWER_FILES: [&str; 2] = ["evenkeel.toml", "evenkeel.toml.txt"];
/// A longer answer file is refused.
const ANSWER_FILE_BYTES_MAX: u64 = 64 << 10;
/// Sticks and network adapters need seconds until they show themselves and their cables.
const SETTLING: Duration = Duration::from_secs(8);
/// A file system that takes longer to search has unknown content.
const SEARCH_S: &str = "120";
/// A hard disk reads this many scattered blocks in a few seconds.
const SAMPLES: u64 = 256;
/// Windows and boot loaders have smaller partitions without a file system.
const STORAGE_BYTES_MIN: u64 = 256 << 20;
const MOUNT_POINT: &str = "/run/evenkeel-look";
/// Evenkeel keeps no files on these.
const WITHOUT_REPLICAS: [&str; 7] = ["vfat", "exfat", "ntfs", "iso9660", "udf", "swap", "BitLocker"];

/// Returns the machine, and the text of the answer file if there is one.
pub fn look() -> Result<(Machine, Result<Option<String>>)> {
    let wired = || Ok::<_, std::io::Error>(interfaces::list()?.into_iter().filter(|one| one.kind == Kind::Wired));
    for one in wired()? {
        // An adapter that fails shows no cable.
        let _ = interfaces::switch_on(&one.name);
    }
    std::thread::sleep(SETTLING);
    run(&["udevadm", "settle"])?;
    let adapter = |one: interfaces::Interface| {
        let mac = fs::read_to_string(format!("/sys/class/net/{}/address", one.name))?.trim().to_owned();
        Ok(Adapter { name: one.name, mac, has_cable: one.state == State::Carrier })
    };
    let adapters: Vec<Adapter> = wired()?.map(adapter).collect::<Result<_>>()?;
    ensure!(!adapters.is_empty(), "this machine has no wired network adapter that Debian 13 knows");

    let mut devices = list()?;
    devices.retain(|device| device.all().all(|one| one.label.as_deref() != Some(IMAGE_LABEL)));
    let mut files = Vec::new();
    devices.retain(|device| {
        let found = answer_files(device);
        let has_answers = found.iter().any(Result::is_ok);
        files.extend(found.into_iter().map(|text| (device.name.clone(), text)));
        !has_answers
    });
    devices.retain(|device| device.kind == "disk" && !device.ro && device.size > 0);
    ensure!(!devices.is_empty(), "this machine has no drive. If it has a RAID controller, make a volume there first");
    let drives = devices.into_iter().map(|device| Drive { content: content(&device), device }).collect();
    Ok((Machine { drives, adapters, has_tpm: encryption::has_tpm() }, only_one(files)))
}

fn only_one(mut files: Vec<(String, Result<String>)>) -> Result<Option<String>> {
    if files.len() > 1 {
        let places: Vec<&str> = files.iter().map(|(device, _)| device.as_str()).collect();
        bail!("there are several answer files, or sticks that can't be read: {}. Leave only one", places.join(", "));
    }
    files.pop().map(|(device, text)| text.with_context(|| format!("cannot read {device}"))).transpose()
}

fn list() -> Result<Vec<Device>> {
    #[derive(Deserialize)]
    struct Listing {
        blockdevices: Vec<Device>,
    }
    let columns = "--output=NAME,TYPE,SIZE,MODEL,SERIAL,TRAN,RM,RO,FSTYPE,PTTYPE,LABEL,UUID,PARTLABEL";
    let listing: Listing = serde_json::from_str(&run(&["lsblk", "--json", "--bytes", "--paths", columns])?)?;
    Ok(listing.blockdevices)
}

/// A person can change drives while a question waits.
pub fn check_unchanged(drive: &Drive) -> Result<()> {
    ensure!(list()?.contains(&drive.device), "the drive {drive} has changed since it was listed. Nothing was erased");
    Ok(())
}

/// Mounts a file system through a read-only loop device. A read-only mount alone would still replay its journal.
fn inside<T>(volume: &Device, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let (kind, options) = match volume.fstype.as_deref().unwrap_or_default() {
        "xfs" => ("xfs", "ro,loop,norecovery,nouuid"),
        kind @ ("ext3" | "ext4") => (kind, "ro,loop,norecovery"),
        "btrfs" => ("btrfs", "ro,loop,rescue=nologreplay,subvolid=5"),
        kind => (kind, "ro,loop"),
    };
    fs::create_dir_all(MOUNT_POINT)?;
    run(&["mount", "-t", kind, "-o", options, &volume.name, MOUNT_POINT])?;
    let outcome = work();
    run(&["umount", MOUNT_POINT]).and(outcome)
}

/// The answer files in the top folder of a stick or a CD.
fn answer_files(device: &Device) -> Vec<Result<String>> {
    if !(device.rm || device.tran.as_deref() == Some("usb")) {
        return Vec::new();
    }
    let of_sticks = ["vfat", "exfat", "ntfs", "iso9660", "udf", "ext4"];
    // A CD image can have partitions that show the same files again.
    let volumes = device.all().take(if device.fstype.is_some() { 1 } else { usize::MAX });
    let volumes = volumes.filter(|one| one.fstype.as_deref().is_some_and(|kind| of_sticks.contains(&kind)));
    let read = || {
        let paths = fs::read_dir(MOUNT_POINT)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
        let fits = |path: &&std::path::PathBuf| {
            ANSWER_FILES.iter().any(|name| path.file_name().is_some_and(|own| own.eq_ignore_ascii_case(name)))
        };
        Ok(paths.iter().filter(fits).map(|path| read_answers(path)).collect())
    };
    volumes.flat_map(|volume| inside(volume, read).unwrap_or_else(|error| vec![Err(error)])).collect()
}

fn read_answers(path: &Path) -> Result<String> {
    ensure!(path.symlink_metadata()?.is_file(), "evenkeel.toml is no plain file");
    let mut bytes = Vec::new();
    let length = File::open(path)?.take(ANSWER_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(u64::try_from(length)? <= ANSWER_FILE_BYTES_MAX, "an answer file has at most 64 KiB");
    Ok(ev_image::decode_text(&bytes))
}

fn content(drive: &Device) -> Content {
    let by_names = Content::by_names(drive);
    if by_names == Some(Content::Evenkeel) {
        return Content::Evenkeel;
    }
    let searched: Vec<Content> = drive.all().filter_map(replicas).collect();
    let without_name = drive.all().filter(|volume| volume.fstype.is_none());
    let unnamed: Vec<Content> = without_name.filter_map(unnamed).collect();
    if by_names.is_some() {
        // Its own file systems can be half made, or locked.
        let hits = searched.into_iter().filter(|found| *found == Content::Evenkeel);
        return hits.chain(unnamed).fold(Content::Unfinished, Content::max);
    }
    let mut kinds: Vec<&str> = drive.all().filter_map(|volume| volume.fstype.as_deref()).collect();
    kinds.dedup();
    let least = match (kinds.is_empty(), bytes_of(drive)) {
        (_, Err(unreadable)) => unreadable,
        (true, Ok(found)) if found.is_blank => between_blank_ends(drive),
        (true, Ok(found)) => Content::Data(found.kind.unwrap_or_else(|| "of no known kind".to_owned())),
        (false, Ok(_)) => Content::Data(kinds.join(", ")),
    };
    searched.into_iter().chain(unnamed).chain(drive.all().filter_map(without_head)).fold(least, Content::max)
}

/// Reads a block in each MiB of the drive's start, and as many blocks over the whole drive.
fn between_blank_ends(drive: &Device) -> Content {
    let look = || {
        let (file, mut block, mib) = (File::open(&drive.name)?, [0; 4_096], drive.size >> 20);
        for at in (0..SAMPLES).chain((0..SAMPLES).map(|index| mib * index / SAMPLES)).filter(|at| *at < mib) {
            file.read_exact_at(&mut block, at << 20)?;
            if block != [0; 4_096] {
                return Ok(Content::Data("only the ends are erased".to_owned()));
            }
        }
        Ok(Content::Blank)
    };
    look().unwrap_or_else(|error| unreadable(drive, &error))
}

/// Data of no known kind can be a file system whose first block is damaged.
fn without_head(volume: &Device) -> Option<Content> {
    let is_suspect = volume.fstype.is_none()
        && volume.size >= STORAGE_BYTES_MIN
        && bytes_of(volume).is_ok_and(|found| !found.is_blank && found.kind.is_none());
    is_suspect.then(|| Content::Unknown(format!("{} has data of no known kind", volume.name)))
}

fn unreadable(volume: &Device, error: &std::io::Error) -> Content {
    Content::Unknown(format!("{} can't be read: {error}", volume.name))
}

fn bytes_of(volume: &Device) -> Result<Found, Content> {
    let found = File::open(&volume.name).and_then(|file| ev_storage::look::at(&file));
    found.map_err(|error| unreadable(volume, &error))
}

/// `lsblk` also names no file system if it could not read one, or if it has found two.
fn unnamed(volume: &Device) -> Option<Content> {
    let kind = match bytes_of(volume) {
        Ok(found) => found.kind?,
        Err(unreadable) => return Some(unreadable),
    };
    let is_valid_table = matches!(volume.pttype.as_deref(), Some("gpt" | "dos"));
    match (kind.ends_with("partition table"), volume.kind == "disk") {
        (true, true) if is_valid_table => None,
        // A guest has used this partition as its disk.
        (true, false) => Some(Content::Data(kind)),
        _ => Some(Content::Unknown(format!("{kind} on {} is damaged or ambiguous", volume.name))),
    }
}

/// `None`: the volume has no files of Evenkeel.
fn replicas(volume: &Device) -> Option<Content> {
    let kind = volume.fstype.as_deref().filter(|kind| !WITHOUT_REPLICAS.contains(kind))?;
    if !["xfs", "ext2", "ext3", "ext4", "btrfs"].contains(&kind) {
        return Some(Content::Unknown(format!("{kind} is not searched")));
    }
    let names = ["(", "-name", ".storage-mark", "-o", "-name", "disk-*.meta", "-o", "-name", "raft.redb", ")"];
    let find = [&["timeout", SEARCH_S, "find", MOUNT_POINT][..], &names, &["-print", "-quit"]].concat();
    match inside(volume, || run(&find)) {
        Ok(found) => (!found.is_empty()).then_some(Content::Evenkeel),
        Err(_) => Some(Content::Unknown(format!("{kind} on {} could not be searched", volume.name))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::first_boot::UNFINISHED;

    #[test]
    fn a_drive_without_its_head_is_neither_empty_nor_free_of_replicas() {
        let with_data_at = |offset: u64| {
            let (file, size) = (tempfile::NamedTempFile::new().unwrap(), 8 << 30);
            file.as_file().set_len(size).unwrap();
            file.as_file().write_all_at(&vec![7; 2 << 20], offset).unwrap();
            let volume = Device { name: file.path().display().to_string(), size, ..Device::default() };
            let table = tempfile::NamedTempFile::new().unwrap();
            let around = |name: &str| {
                let children = vec![Device { partlabel: Some(name.to_owned()), ..volume.clone() }];
                content(&Device { name: table.path().display().to_string(), children, ..Device::default() })
            };
            assert_eq!(around(UNFINISHED), Content::Unfinished);
            [content(&volume), around("data")]
        };
        assert!(matches!(with_data_at(4_096), [Content::Unknown(_), Content::Unknown(_)]));
        for offset in [20 << 20, 3 << 30] {
            assert!(matches!(with_data_at(offset), [Content::Data(_), _]), "{offset}");
        }
    }

    #[test]
    fn a_volume_that_lsblk_could_not_identify_is_never_free_of_replicas() {
        let folder = tempfile::tempdir().unwrap();
        let volume = |name: &str, kind: &str, start: &[u8]| {
            let path = folder.path().join(name);
            fs::write(&path, [start, &[0; 8_192]].concat()).unwrap();
            Device { name: path.display().to_string(), kind: kind.to_owned(), ..Device::default() }
        };
        let table = [&[0; 512][..], b"EFI PART"].concat();
        let with = |partition: Device, name: &str| {
            let children = vec![Device { partlabel: Some(name.to_owned()), ..partition }];
            content(&Device { children, pttype: Some("gpt".to_owned()), ..volume("drive", "disk", &table) })
        };
        assert_eq!(content(&volume("blank", "disk", b"")), Content::Blank);
        assert_eq!(with(volume("new", "part", b""), UNFINISHED), Content::Unfinished);
        assert!(matches!(with(volume("guest", "part", &table), UNFINISHED), Content::Data(_)));
        let unreadable = Device { name: "/nonexistent".to_owned(), ..Device::default() };
        for found in [
            content(&volume("damaged", "disk", &table)),
            content(&volume("ambiguous", "disk", b"XFSB")),
            with(volume("ambiguous", "part", b"XFSB"), "data"),
            with(unreadable, UNFINISHED),
        ] {
            assert!(matches!(found, Content::Unknown(_)), "{found}");
        }
    }
}
