//! Finds a guest's file systems, lists their folders, and copies their files.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use ev_backup::browse::{Entry, FileSystem, Listing, Question, Status};
use tar::{Builder, EntryType, Header};

use super::guestfish::{Guestfish, OUTPUT, word};
use super::place::GuestPath;
use super::{NAMES_MAX_BYTES, archive};

/// Most entries in one answer. Each costs a command, and can cost a part from the target.
const ENTRIES_MAX: usize = 200;

/// Folders or drive letters, each with its device.
type Places = Vec<(String, String)>;

pub struct Files {
    guestfish: Guestfish,
    /// Those of the installed system. Finding them reads much, so that waits until they are needed.
    places: Option<Places>,
    mounted: Places,
}

impl Files {
    pub fn open(mut guestfish: Guestfish) -> io::Result<Self> {
        guestfish.ask("run")?;
        Ok(Self { guestfish, places: None, mounted: Places::new() })
    }

    pub fn check_running(&mut self) -> io::Result<()> {
        self.guestfish.order("echo")
    }

    /// Fails only if guestfish or its VM has ended.
    pub fn answer(&mut self, question: &Question) -> io::Result<Listing> {
        let listing = match question {
            Question::FileSystems => self.file_systems(),
            Question::Folder { file_system, path, offset } => self.folder(file_system.as_deref(), path, *offset),
        };
        self.guestfish.order("ping-daemon")?;
        Ok(listing.unwrap_or_else(|error| Listing::Unreadable(error.to_string())))
    }

    fn pairs(&mut self, command: &str) -> io::Result<Places> {
        let answer = self.guestfish.ask(command)?;
        Ok(answer
            .lines()
            .filter_map(|line| line.split_once(": "))
            .map(|(key, value)| (key.into(), value.into()))
            .collect())
    }

    /// Empty: the disks have no system, or several.
    fn places(&mut self) -> io::Result<Places> {
        if let Some(places) = &self.places {
            return Ok(places.clone());
        }
        self.mounted.clear();
        let mut places = Places::new();
        if let [root] = self.guestfish.ask("inspect-os")?.lines().collect::<Vec<_>>()[..] {
            let drives = self.pairs(&format!("inspect-get-drive-mappings {}", word(root)))?;
            places.extend(drives.into_iter().map(|(letter, device)| (letter.to_uppercase() + ":", device)));
            let mut folders = self.pairs(&format!("inspect-get-mountpoints {}", word(root)))?;
            folders.sort();
            places.extend(folders);
        }
        Ok(self.places.insert(places).clone())
    }

    fn file_systems(&mut self) -> io::Result<Listing> {
        // A damaged system must not hide the other file systems.
        let places = self.places();
        let places_unknown = places.as_ref().err().map(ToString::to_string);
        let (places, found) = (places.unwrap_or_default(), self.pairs("list-filesystems")?);
        let describe = |(device, kind): (String, String)| {
            let mut ask =
                |command: &str| self.guestfish.ask(&format!("{command} {}", word(&device))).unwrap_or_default();
            let (label, size_bytes) = (ask("vfs-label"), ask("blockdev-getsize64").parse().ok());
            let place = places.iter().find(|(_, of)| *of == device).map(|(place, _)| place.clone());
            FileSystem { device, kind, label, place, size_bytes }
        };
        let all = found.into_iter().filter(|(_, kind)| kind != "swap").map(describe).collect();
        Ok(Listing::FileSystems { all, places_unknown })
    }

    /// The file systems above and below a path.
    fn needed(&mut self, file_system: Option<&str>, GuestPath { drive, path }: &GuestPath) -> io::Result<Places> {
        let alone = |device: &str| Ok(vec![("/".to_owned(), device.to_owned())]);
        if let Some(device) = file_system {
            return alone(device.trim());
        }
        let mut places = self.places().map_err(|why| {
            io::Error::other(format!("the installed system can't be read ({why}). Choose a file system"))
        })?;
        if let Some((_, device)) = places.iter().find(|(place, _)| Some(place) == drive.as_ref()) {
            return alone(device);
        }
        places.retain(|(place, _)| Path::new(path).starts_with(place) || Path::new(place).starts_with(path));
        if places.is_empty() || drive.as_ref().is_some_and(|drive| drive != "C:") {
            let known: Vec<String> = self.pairs("list-filesystems")?.into_iter().map(|(device, _)| device).collect();
            let (drive, known) = (drive.as_deref().unwrap_or_default(), known.join(", "));
            return Err(io::Error::other(format!(
                "no installed system says where {drive}{path} is. Choose a file system: {known}"
            )));
        }
        Ok(places)
    }

    /// Mounts the file systems of a path. Returns the path in the letter case that it has there.
    fn reach(&mut self, file_system: Option<&str>, wanted: &GuestPath) -> io::Result<String> {
        let needed = self.needed(file_system, wanted)?;
        if needed != self.mounted {
            self.mounted.clear();
            self.guestfish.order("umount-all")?;
            for (place, device) in needed {
                match self.guestfish.order(&format!("mount-ro {} {}", word(&device), word(&place))) {
                    Ok(()) => self.mounted.push((place, device)),
                    // The guest can also have CDs and shares, which no backup has.
                    Err(_) if !Path::new(&wanted.path).starts_with(&place) && !self.has(&device)? => {}
                    Err(why) => {
                        return Err(io::Error::other(format!("{device} is missing, damaged or encrypted ({why})")));
                    }
                }
            }
        }
        if wanted.drive.is_none() {
            return Ok(wanted.path.clone());
        }
        self.guestfish.ask(&format!("case-sensitive-path {}", word(&wanted.path)))
    }

    fn has(&mut self, device: &str) -> io::Result<bool> {
        Ok(self.pairs("list-filesystems")?.iter().any(|(known, _)| known == device))
    }

    fn status(&mut self, command: &str, path: &[u8]) -> io::Result<Status> {
        let fields = self.pairs(&format!("{command} {}", word(path)))?;
        let field = |name| {
            fields.iter().find(|(key, _)| key == name).and_then(|(_, value)| value.parse().ok()).unwrap_or(0_u64)
        };
        let [mode, uid, gid, size_bytes, changed_unix_s] =
            ["st_mode", "st_uid", "st_gid", "st_size", "st_mtime_sec"].map(field);
        Ok(Status { mode: mode.try_into().map_err(io::Error::other)?, uid, gid, size_bytes, changed_unix_s })
    }

    fn folder(&mut self, file_system: Option<&str>, typed: &str, offset: usize) -> io::Result<Listing> {
        let (path, mut all) = (self.reach(file_system, &GuestPath::parse(typed)?)?, Vec::new());
        self.guestfish.order(&format!("ls0 {} {OUTPUT}", word(&path)))?;
        self.guestfish.output()?.take(NAMES_MAX_BYTES).read_to_end(&mut all)?;
        let mut names: Vec<&[u8]> = all.split(|byte| *byte == 0).filter(|name| !name.is_empty()).collect();
        names.sort_by_cached_key(|name| name.to_ascii_lowercase());
        let entry = |name: &&[u8]| {
            let status = self.status("lstatns", &[path.as_bytes(), b"/", name].concat()).ok();
            Entry { name: String::from_utf8_lossy(name).into_owned(), status }
        };
        Ok(Listing::Folder {
            entries: names.iter().skip(offset).take(ENTRIES_MAX).map(entry).collect(),
            total: names.len(),
        })
    }

    pub fn copy(&mut self, file_system: Option<&str>, paths: &[GuestPath], into: &File) -> io::Result<()> {
        let mut archive = Builder::new(into);
        for wanted in paths {
            let path = self.reach(file_system, wanted)?;
            let status = self.status("statns", path.as_bytes())?;
            let unread = |why| io::Error::other(format!("{path} can't be read completely ({why}). {}", super::CURE));
            match status.mode & libc::S_IFMT {
                libc::S_IFDIR => {
                    self.guestfish
                        .order(&format!("tar-out {} {OUTPUT} numericowner:true", word(&path)))
                        .map_err(unread)?;
                    archive::append_folder(&mut archive, &wanted.in_archive(), self.guestfish.output()?)?;
                }
                libc::S_IFREG => {
                    self.guestfish.order(&format!("download {} {OUTPUT}", word(&path))).map_err(unread)?;
                    let (content, mut header) = (self.guestfish.output()?, Header::new_gnu());
                    if content.metadata()?.len() != status.size_bytes {
                        return Err(io::Error::other(format!("only a part of {path} could be read")));
                    }
                    header.set_entry_type(EntryType::Regular);
                    header.set_size(status.size_bytes);
                    header.set_mode(status.mode & archive::KEPT_MODE);
                    header.set_uid(status.uid);
                    header.set_gid(status.gid);
                    header.set_mtime(status.changed_unix_s);
                    archive.append_data(&mut header, wanted.in_archive(), content.take(status.size_bytes))?;
                }
                _ => return Err(io::Error::other(format!("{path} is neither a file nor a folder"))),
            }
        }
        archive.finish()
    }
}
