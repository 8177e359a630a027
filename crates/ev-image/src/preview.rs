//! Looks at a file or folder that a user has named, before anything is sent. It needs no `qemu-img`.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::archive::Contents;
use crate::description::Description;
use crate::files::{self, Files};
use crate::kind::{self, Looks};
use crate::pack::PackedFiles;
use crate::text::{self, has_ending};
use crate::{HEAD_BYTES, ImageError, Ova, Refusal, Source, disk, header, import, snapshots, xva};

/// What an import of a file or folder would bring.
#[derive(Debug)]
pub struct Preview {
    /// What is to be sent. `None`: the file itself.
    pub packed: Option<PackedFiles>,
    /// What is in it.
    pub found: Found,
}

/// What a file or folder has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// A VM. A disk has the size 0 if that is known only after it is unpacked.
    Machine(Box<Description>),
    /// One disk, likewise.
    Disk {
        /// The size of the disk.
        size_bytes: u64,
    },
    /// A compressed archive that does not begin with a description.
    Unknown,
}

impl Preview {
    /// Looks at a disk image, an archive, a description with its disks beside it, or a folder with one VM.
    ///
    /// # Errors
    /// It can't be read, or would be refused.
    pub fn of(path: &Path) -> Result<Self, ImageError> {
        Self::of_size(path, None)
    }

    /// Does the same as [`Self::of`] for one of the sizes of an appliance.
    ///
    /// # Errors
    /// As [`Self::of`], or there is no such size.
    pub fn of_size(path: &Path, configuration: Option<&str>) -> Result<Self, ImageError> {
        let sized = |contents: Contents| contents.in_size(&path.into(), configuration);
        if path.is_dir() {
            let files = Files::of_folder(path, path)?;
            if let Some((ovf, vmx)) = files.ovf_and_vmx() {
                return Err(files.refuse(Refusal::OvfAndVmx { ovf, vmx }));
            }
            return Self::of_files(sized(Contents::of(files)?)?);
        }
        let source = Source::from(path);
        let name = text::decode(path.file_name().unwrap_or_default().as_encoded_bytes());
        let looks = kind::looks_with_name(&source.head(HEAD_BYTES)?, &name).map_err(|reason| source.refuse(reason))?;
        let found = match looks {
            Looks::Ovf | Looks::Vmx => {
                return Self::of_files(sized(Contents::Machine(Box::new(Ova::of(beside(path, &name)?, name)?)))?);
            }
            Looks::DescriptionOnly => return Self::of_files(sized(Contents::Disk(beside(path, &name)?, name))?),
            Looks::Archive => found_in(&sized(Contents::of_archive(path)?)?)?,
            Looks::Compressed(program) => found_compressed(&source, program, configuration)?,
            _ if configuration.is_some() => return Err(source.refuse(crate::ovf::OvfError::OneSize.into())),
            other => {
                other.format().map_err(|reason| source.refuse(reason))?;
                // A user can have the right to read a file, but not to list its folder.
                if let Ok(files) = beside(path, &name) {
                    snapshots::check(&files, &name)?;
                }
                Found::Disk { size_bytes: image_bytes(&source)? }
            }
        };
        Ok(Self { packed: None, found })
    }

    /// A note for each file beside a disk that has settings of VirtualBox, libvirt, Proxmox or Hyper-V. `path` is the
    /// path that [`Self::of`] was given.
    #[must_use]
    pub fn unread_settings(&self, path: &Path) -> Vec<String> {
        if !matches!(self.found, Found::Disk { .. }) {
            return Vec::new();
        }
        let note = |name: &String| {
            format!(
                "the settings in the file {name} were not read: compare them with the VM's firmware, processors, \
                 memory, disks and networks"
            )
        };
        // A user can have the right to read a file, but not to list its folder.
        settings_beside(path).unwrap_or_default().iter().map(note).collect()
    }

    fn of_files(contents: Contents) -> Result<Self, ImageError> {
        let found = found_in(&contents)?;
        let packed = match &contents {
            Contents::Machine(ova) => Some(PackedFiles::of_machine(ova)?),
            Contents::Disk(files, name) => {
                snapshots::check(files, name)?;
                Some(PackedFiles::of(files, files.of_disk(name)?.into_iter().map(|name| (name, name)))?)
            }
            Contents::Xva(_) => None,
        };
        Ok(Self { packed, found })
    }
}

/// The files of the folder of `path`. The user has named this one, so it may be a link.
pub(crate) fn beside(path: &Path, name: &str) -> Result<Files, ImageError> {
    let folder = path.parent().filter(|folder| *folder != Path::new("")).unwrap_or(Path::new("."));
    let mut files = Files::of_folder(folder, path)?;
    files.entries.insert(name.to_owned(), path.into());
    Ok(files)
}

/// The names of the files with settings, for a message. `path` is a disk, or a folder or archive with one disk.
fn settings_beside(path: &Path) -> Result<Vec<String>, ImageError> {
    if path.is_dir() {
        return Ok(Files::of_folder(path, path)?.settings().map(text::shown).collect());
    }
    if crate::is_archive(path)? {
        let Contents::Disk(files, _) = Contents::of_archive(path)? else { return Ok(Vec::new()) };
        return Ok(files.settings().map(text::shown).collect());
    }
    let disk = text::decode(path.file_name().unwrap_or_default().as_encoded_bytes());
    let files = beside(path, &disk)?;
    // The folder can also have the settings of other VMs.
    let own = files.settings().filter(|name| files.text(name).is_ok_and(|text| text.contains(disk.as_str())));
    Ok(own.map(text::shown).collect())
}

fn found_in(contents: &Contents) -> Result<Found, ImageError> {
    let Ova { files, name, description, .. } = match contents {
        Contents::Machine(ova) => &**ova,
        Contents::Disk(files, name) => return Ok(Found::Disk { size_bytes: disk_bytes(files, name)? }),
        Contents::Xva(description) => return Ok(Found::Machine(Box::new(description.clone()))),
    };
    let mut found = description.clone();
    for disk in &mut found.machine.disks {
        let Some(written) = &disk.file else { continue };
        if let [whole] = files.pieces(name, description, written)?[..] {
            disk.size_bytes = disk_bytes(files, whole).map_err(|error| error.of_file(written))?.max(disk.size_bytes);
        }
    }
    Ok(Found::Machine(Box::new(found)))
}

fn disk_bytes(files: &Files, name: &str) -> Result<u64, ImageError> {
    files.check_disk_name(name)?;
    match files.extents(name)? {
        Some(extents) => Ok(disk::of_extents(files, name, &extents)?.bytes),
        None if matches!(files.looks(name)?, Looks::Compressed(_)) => Ok(0),
        None => image_bytes(files.source(name)?),
    }
}

fn image_bytes(source: &Source) -> Result<u64, ImageError> {
    let (image, unreadable) = (source.open()?, |error| source.unreadable(error));
    let format = header::format_of_whole(&image, None).map_err(unreadable)?.map_err(|reason| source.refuse(reason))?;
    let Some(bytes) = header::disk_bytes(&image, format).map_err(unreadable)? else { return Ok(0) };
    import::check_size(bytes).map(|()| bytes).map_err(|reason| source.refuse(reason))
}

/// Unpacks only the beginning, where OVA and XVA files have their description. The host judges all else.
fn found_compressed(source: &Source, program: &str, configuration: Option<&str>) -> Result<Found, ImageError> {
    let mut command = Command::new(program);
    command.arg("-dc").stdin(source.open()?.file).stdout(Stdio::piped()).stderr(Stdio::null());
    let Ok(mut child) = command.spawn() else { return Ok(Found::Unknown) };
    let (mut head, most) = (Vec::new(), u64::try_from(xva::DESCRIPTION_BYTES_MAX + HEAD_BYTES).unwrap_or_default());
    let read = child.stdout.take().map(|output| output.take(most).read_to_end(&mut head));
    // It has ended, or nobody reads its output any more.
    let _ = child.kill().and_then(|()| child.wait());
    read.transpose().map_err(|error| source.unreadable(error))?;
    match kind::looks(&head[..head.len().min(HEAD_BYTES)]) {
        _ if head.is_empty() => return Ok(Found::Unknown),
        Looks::Archive => {}
        other => return other.format().map(|_| Found::Disk { size_bytes: 0 }).map_err(|reason| source.refuse(reason)),
    }
    let mut archive = tar::Archive::new(head.as_slice());
    for mut entry in archive.entries().into_iter().flatten().map_while(Result::ok) {
        let (name, mut bytes) = (text::decode(&entry.path_bytes()), Vec::new());
        let is_xva = name == xva::DESCRIPTION_NAME;
        let is_wanted = is_xva || (!files::is_litter(&name) && has_ending(&name, ".ovf"));
        if is_wanted
            && entry.header().entry_type().is_file()
            && entry.read_to_end(&mut bytes).is_ok()
            && entry.size() == crate::unpack::length(&bytes)
        {
            let text = text::decode(&bytes);
            let described =
                if is_xva { xva::describe(&text).map_err(Into::into) } else { files::describe(&text, configuration) };
            return described.map(|found| Found::Machine(Box::new(found))).map_err(|reason| source.refuse(reason));
        }
    }
    Ok(Found::Unknown)
}
