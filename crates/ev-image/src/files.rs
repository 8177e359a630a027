//! The files of a VM, in an archive or in a folder, and how a description's names are found among them.
//!
//! A name from a description is only ever compared with this list. So no other file can be read by it.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use percent_encoding::percent_decode_str;

use crate::description::Description;
use crate::kind::{self, Looks};
use crate::ovf::{self, OVF_BYTES_MAX, OvfError};
use crate::text::{self, has_ending, shown};
use crate::vmdk::{self, Extent};
use crate::{ArchiveError, HEAD_BYTES, ImageError, Refusal, Source, vmx};

/// The files by their names, in which `/` separates folders.
#[derive(Debug, Clone)]
pub(crate) struct Files {
    /// What the user has named.
    pub whole: Source,
    pub entries: BTreeMap<String, Source>,
}

/// A name without `.` and with `/` between its folders. `None`: it leads out of its folder, or is no name.
pub(crate) fn inside(name: &str) -> Option<String> {
    let parts: Vec<&str> = name.split(['/', '\\']).filter(|part| !["", "."].contains(part)).collect();
    let is_absolute = name.starts_with(['/', '\\']) || name.contains(":/") || name.contains(":\\");
    let is_inside = !is_absolute && !parts.is_empty() && !parts.contains(&"..") && !name.contains(char::is_control);
    is_inside.then(|| parts.join("/"))
}

/// Whether macOS or Windows has added this file to a folder.
pub(crate) fn is_litter(name: &str) -> bool {
    let last = name.rsplit('/').next().unwrap_or(name);
    last.starts_with("._") || [".DS_Store", "Thumbs.db", "desktop.ini"].contains(&last)
}

fn only<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    names.next().filter(|_| names.next().is_none())
}

impl Files {
    /// The ordinary files of a folder. A link could lead to any file of this machine, such as a key.
    pub(crate) fn of_folder(folder: &Path, whole: &Path) -> Result<Self, ImageError> {
        let list = || -> std::io::Result<BTreeMap<String, Source>> {
            let mut entries = BTreeMap::new();
            for entry in folder.read_dir()? {
                let entry = entry?;
                let name = text::decode(entry.file_name().as_bytes());
                if entry.file_type()?.is_file() && !is_litter(&name) {
                    entries.insert(name, entry.path().as_path().into());
                }
            }
            Ok(entries)
        };
        Ok(Self { whole: whole.into(), entries: list().map_err(|error| Source::from(folder).unreadable(error))? })
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.entries.keys().map(String::as_str)
    }

    pub(crate) fn refuse(&self, reason: impl Into<Refusal>) -> ImageError {
        self.whole.refuse(reason.into())
    }

    pub(crate) fn source(&self, name: &str) -> Result<&Source, ImageError> {
        self.entries.get(name).ok_or_else(|| self.refuse(ArchiveError::Missing { name: shown(name) }))
    }

    /// The file that the file `from` means by `written`. That can be a URL's path, or come from a system that ignores
    /// letter case. oVirt keeps its disks in another folder than its OVF file.
    pub(crate) fn find(&self, from: &str, written: &str) -> Result<&str, ImageError> {
        let outside = || self.refuse(ArchiveError::Outside { name: shown(written) });
        let folder = from.rfind('/').map_or("", |end| &from[..=end]);
        for form in [written.into(), percent_decode_str(written).decode_utf8_lossy()] {
            let form = inside(&form).ok_or_else(outside)?;
            let (whole, end) = (format!("{folder}{form}"), format!("/{form}"));
            let found = self.entries.get_key_value(&whole).map(|(name, _)| name.as_str());
            let found = found.or_else(|| only(self.names().filter(|name| name.eq_ignore_ascii_case(&whole))));
            let elsewhere = || only(self.names().filter(|name| form.contains('/') && name.ends_with(&end)));
            if let Some(name) = found.or_else(elsewhere) {
                return Ok(name);
            }
        }
        Err(self.refuse(ArchiveError::Missing { name: shown(written) }))
    }

    /// The file that a description names, or its chunks (DSP0243, "File references").
    pub(crate) fn pieces(&self, from: &str, description: &Description, written: &str) -> Result<Vec<&str>, ImageError> {
        let declared = description.files.iter().find(|file| file.name == written);
        let (size_bytes, chunk_bytes) = match (self.find(from, written), declared) {
            (Err(_), Some(file)) if file.chunk_bytes.is_some() => (file.size_bytes, file.chunk_bytes.unwrap_or(1)),
            (found, _) => return Ok(vec![found?]),
        };
        let first = self.find(from, &format!("{written}.000000000"))?;
        let stem = first.trim_end_matches('0');
        let is_chunk =
            |name: &&str| name.strip_prefix(stem).is_some_and(|rest| rest.len() == 9 && rest.parse::<u32>().is_ok());
        let pieces: Vec<&str> = self.names().filter(is_chunk).collect();
        let count = u64::try_from(pieces.len()).unwrap_or(u64::MAX);
        for number in 0..size_bytes.map_or(count, |bytes| bytes.div_ceil(chunk_bytes).max(count)) {
            let name = format!("{stem}{number:09}");
            let bytes = self.source(&name)?.open()?.part.length;
            let rest = size_bytes.map(|size| size.saturating_sub(number.saturating_mul(chunk_bytes)));
            let declared_bytes = rest.unwrap_or(if number + 1 < count { chunk_bytes } else { bytes }).min(chunk_bytes);
            if bytes != declared_bytes {
                return Err(self.refuse(Refusal::NotAsDeclared { bytes, declared_bytes }).of_file(&name));
            }
        }
        Ok(pieces)
    }

    pub(crate) fn looks(&self, name: &str) -> Result<Looks, ImageError> {
        Ok(kind::looks(&self.source(name)?.head(HEAD_BYTES)?))
    }

    /// Refuses a disk that lacks the header of the format in its name. Otherwise it would be copied as a raw disk.
    pub(crate) fn check_disk_name(&self, name: &str) -> Result<(), ImageError> {
        // Released versions import raw disks with this ending. A real qcow2 file seldom has a whole number of MiB.
        if has_ending(name, ".qcow2") && self.source(name)?.open()?.part.length.is_multiple_of(1 << 20) {
            return Ok(());
        }
        let head = self.source(name)?.head(HEAD_BYTES)?;
        kind::looks_with_name(&head, name).map(drop).map_err(|reason| self.refuse(reason))
    }

    /// Reads a text file.
    pub(crate) fn text(&self, name: &str) -> Result<String, ImageError> {
        // UTF-16 needs two bytes for each one.
        let bytes_max = usize::try_from(2 * OVF_BYTES_MAX).unwrap_or(usize::MAX);
        let bytes = self.source(name)?.head(bytes_max + 1)?;
        if bytes.len() > bytes_max { Err(self.refuse(OvfError::TooLong)) } else { Ok(text::decode(&bytes)) }
    }

    /// The parts of a disk, if this file only names them.
    pub(crate) fn extents(&self, name: &str) -> Result<Option<Vec<Extent>>, ImageError> {
        if self.looks(name)? != Looks::DescriptionOnly {
            return Ok(None);
        }
        vmdk::extents(&self.text(name)?).map(Some).map_err(|reason| self.refuse(reason))
    }

    /// This file, and those with its data.
    pub(crate) fn of_disk<'a>(&'a self, name: &'a str) -> Result<Vec<&'a str>, ImageError> {
        let extents = self.extents(name)?.unwrap_or_default();
        let data = extents.iter().filter_map(Extent::file).map(|file| self.find(name, file));
        std::iter::once(Ok(name)).chain(data).collect()
    }

    /// All files that the VM is made of, without its description.
    pub(crate) fn of_machine(&self, from: &str, description: &Description) -> Result<Vec<&str>, ImageError> {
        let mut names = Vec::new();
        for written in description.machine.files() {
            let pieces = self.pieces(from, description, written)?;
            let all = if let [whole] = pieces[..] { self.of_disk(whole) } else { Ok(pieces) };
            for name in all.map_err(|error| error.of_file(written))? {
                if !names.contains(&name) {
                    names.push(name);
                }
            }
        }
        Ok(names)
    }

    /// The name of the file that describes the VM. `None`: there is none.
    pub(crate) fn description_name(&self) -> Result<Option<&str>, ImageError> {
        for ending in [".ovf", ".vmx"] {
            match self.names().filter(|name| has_ending(name, ending)).collect::<Vec<_>>()[..] {
                [] => {}
                [name] => return Ok(Some(name)),
                [first, second, ..] => {
                    return Err(self.refuse(ArchiveError::SeveralMachines { names: [first, second].map(shown) }));
                }
            }
        }
        Ok(None)
    }

    /// The names of an OVF file and a `.vmx` file for a message, if there are both.
    pub(crate) fn ovf_and_vmx(&self) -> Option<(String, String)> {
        let first = |ending: &str| self.names().find(|name| has_ending(name, ending)).map(shown);
        first(".ovf").zip(first(".vmx"))
    }

    /// The files with settings of a VM that an import does not read.
    pub(crate) fn settings(&self) -> impl Iterator<Item = &str> {
        const ENDINGS: [&str; 4] = [".vbox", ".xml", ".conf", ".vmcx"];
        self.names().filter(|name| ENDINGS.iter().any(|ending| has_ending(name, ending))).filter(move |name| {
            let head = self.source(name).and_then(|source| source.head(HEAD_BYTES)).unwrap_or_default();
            matches!(kind::looks_with_name(&head, name), Ok(Looks::Settings { .. }))
        })
    }

    /// The only disk among files without a description, as in the archive of a cloud image.
    pub(crate) fn only_disk(&self) -> Result<&str, ImageError> {
        const RAW_ENDINGS: [&str; 3] = [".raw", ".vhd", "-flat.vmdk"];
        let (mut disks, mut parts) = (Vec::new(), Vec::new());
        for name in self.names() {
            let bytes = self.source(name)?.open()?.part.length;
            match kind::looks_with_name(&self.source(name)?.head(HEAD_BYTES)?, name) {
                // A damaged or unsupported disk is counted too. Otherwise the import would leave it out silently.
                Ok(Looks::Other("LUKS" | "QED" | "Parallels" | "lz4")) | Err(Refusal::NotAsNamed { .. }) => {
                    disks.push(name)
                }
                Ok(Looks::Disk(_)) if RAW_ENDINGS.iter().any(|ending| has_ending(name, ending)) => disks.push(name),
                Ok(Looks::Disk(crate::Format::Raw)) if !bytes.is_multiple_of(512) || bytes == 0 => {}
                Ok(Looks::Disk(_) | Looks::Compressed(_) | Looks::Changes) => disks.push(name),
                Ok(Looks::DescriptionOnly) => {
                    disks.push(name);
                    parts.extend(self.of_disk(name).map_err(|error| error.of_file(name))?.into_iter().skip(1));
                }
                Ok(_) | Err(_) => {}
            }
        }
        only(disks.into_iter().filter(|name| !parts.contains(name))).ok_or_else(|| self.refuse(ArchiveError::NoOvf))
    }

    /// The manifest beside a description.
    pub(crate) fn manifest(&self, from: &str) -> Option<&str> {
        let stem = from.rsplit('/').next().and_then(|name| name.rsplit_once('.')).map_or(from, |(stem, _)| stem);
        self.find(from, &format!("{stem}.mf")).ok()
    }

    pub(crate) fn describe(&self, name: &str, configuration: Option<&str>) -> Result<Description, ImageError> {
        describe(&self.text(name)?, configuration).map_err(|reason| self.refuse(reason))
    }
}

/// Reads an OVF file or a `.vmx` file.
pub(crate) fn describe(text: &str, configuration: Option<&str>) -> Result<Description, Refusal> {
    let is_vmx = !text.trim_start().starts_with('<') && vmx::is_vmx(text);
    if is_vmx && configuration.is_some() {
        return Err(OvfError::OneSize.into());
    }
    Ok(if is_vmx { vmx::describe(text)? } else { ovf::describe_size(text, configuration)? })
}
