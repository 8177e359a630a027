//! Reads tar archives with a VM: an OVF or `.vmx` file, the disks that it names, and a manifest.
//!
//! `qemu-img` reads each disk at its place in the archive. No file name in an archive is ever used as a path.

use std::collections::BTreeMap;
use std::path::Path;

use crate::description::{Description, Notes};
use crate::files::Files;
use crate::kind::{self, Looks};
use crate::ovf::{Machine, OvfError};
use crate::text::{self, has_ending, shown};
use crate::{HEAD_BYTES, ImageError, Source, XvaError, manifest, tar_list, xva};

/// Most files in an archive. A disk can come in a thousand parts.
const ENTRIES_MAX: usize = 4096;

/// Why an archive can't be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum ArchiveError {
    #[error(transparent)]
    CloudInit(#[from] crate::cloud_init::SeedError),
    #[error("the archive is damaged ({0}); copy it again from its source")]
    Damaged(String),
    #[error("the archive contains {name:?}, which is a link or lies outside of it; pack only the VM's own files")]
    NotPlain { name: String },
    #[error("its file {name:?} was stored with tar's option --sparse; unpack the archive, and import what is in it")]
    Sparse { name: String },
    #[error("the archive has more than {ENTRIES_MAX} files; pack only the VM's own files")]
    TooManyEntries,
    #[error("the archive has two files with the name {name:?}; unpack it, and import what is in it")]
    Twice { name: String },
    #[error("it has neither an OVF file, nor a .vmx file, nor exactly one disk; import the disk images in it")]
    NoOvf,
    #[error("it has several VMs, such as {:?} and {:?}; import each of these files alone", names[0], names[1])]
    SeveralMachines { names: [String; 2] },
    #[error(
        "it names {name:?}, but this file is missing. A descriptor has only settings: put the VM's disks and its other \
         files beside it"
    )]
    Missing { name: String },
    #[error(
        "it names {name:?}, which is outside of its folder; copy that file into the folder, and name it without a path"
    )]
    Outside { name: String },
    #[error(
        "its file {name:?} is damaged, because its checksum differs from the one in the manifest; copy it again from \
         its source. If you have changed this file on purpose, delete the manifest (.mf)"
    )]
    WrongSum { name: String },
}

/// An archive with a VM. Its description was read already.
#[derive(Debug, Clone)]
pub struct Ova {
    pub(crate) files: Files,
    /// Name of the file with the description.
    pub(crate) name: String,
    pub(crate) description: Description,
    /// The VM in it.
    pub machine: Machine,
}

/// What an archive has.
pub(crate) enum Contents {
    Machine(Box<Ova>),
    /// One disk of this name.
    Disk(Files, String),
    Xva(Description),
}

/// Whether the file is a tar archive.
///
/// # Errors
/// It can't be read.
pub fn is_archive(path: &Path) -> Result<bool, ImageError> {
    Ok(kind::looks(&Source::from(path).head(HEAD_BYTES)?) == Looks::Archive)
}

impl Contents {
    /// Chooses one of the sizes of an appliance. `whole` names the file in an error.
    pub(crate) fn in_size(self, whole: &Source, configuration: Option<&str>) -> Result<Self, ImageError> {
        match self {
            _ if configuration.is_none() => Ok(self),
            Self::Machine(mut ova) => {
                ova.description = ova.files.describe(&ova.name, configuration)?;
                ova.machine = ova.description.machine.clone();
                Ok(Self::Machine(ova))
            }
            Self::Disk(..) | Self::Xva(_) => Err(whole.refuse(OvfError::OneSize.into())),
        }
    }

    pub(crate) fn of_archive(path: &Path) -> Result<Self, ImageError> {
        let mut files = Files { whole: path.into(), entries: BTreeMap::new() };
        tar_list::each(&path.into(), |name, source| {
            if files.entries.len() >= ENTRIES_MAX {
                return Err(files.refuse(ArchiveError::TooManyEntries));
            }
            if files.entries.insert(name.clone(), source).is_some() {
                return Err(files.refuse(ArchiveError::Twice { name: shown(&name) }));
            }
            // An XVA file has a file for each MiB.
            Ok(name != xva::DESCRIPTION_NAME)
        })?;
        let Some(source) = files.entries.get(xva::DESCRIPTION_NAME) else { return Self::of(files) };
        let bytes = source.head(xva::DESCRIPTION_BYTES_MAX + 1)?;
        if bytes.len() > xva::DESCRIPTION_BYTES_MAX {
            return Err(files.refuse(XvaError::NotUnderstood("it is too long".to_owned())));
        }
        xva::describe(&text::decode(&bytes)).map(Self::Xva).map_err(|error| files.refuse(error))
    }

    pub(crate) fn of(files: Files) -> Result<Self, ImageError> {
        match files.description_name()?.map(str::to_owned) {
            Some(name) => {
                let mut ova = Ova::of(files, name)?;
                // A user can't choose a file within an archive, so the archive is not refused.
                if let Some((ovf, vmx)) = ova.files.ovf_and_vmx() {
                    let note = format!("the file {vmx} was not read: the VM comes from {ovf}, which can be older");
                    ova.description.notes.push(note);
                }
                Ok(Self::Machine(Box::new(ova)))
            }
            None => files.only_disk().map(str::to_owned).map(|name| Self::Disk(files, name)),
        }
    }
}

impl Ova {
    /// Reads the list of files in the archive, and its description.
    ///
    /// # Errors
    /// The archive can't be read, or does not contain exactly one VM.
    pub fn open(path: &Path) -> Result<Self, ImageError> {
        match Contents::of_archive(path)? {
            Contents::Machine(ova) => Ok(*ova),
            Contents::Disk(..) | Contents::Xva(_) => Err(Source::from(path).refuse(ArchiveError::NoOvf.into())),
        }
    }

    pub(crate) fn of(files: Files, name: String) -> Result<Self, ImageError> {
        let description = files.describe(&name, None)?;
        Ok(Self { machine: description.machine.clone(), files, name, description })
    }

    /// The place of a file that the description names.
    ///
    /// # Errors
    /// The archive has no such file.
    pub fn source(&self, name: &str) -> Result<Source, ImageError> {
        self.files.source(self.files.find(&self.name, name)?).cloned()
    }

    /// Compares the files with their checksums in the manifest, if there is a manifest. This reads the whole files,
    /// which can take minutes.
    ///
    /// # Errors
    /// A file is damaged or can't be read.
    pub fn verify(&self) -> Result<(), ImageError> {
        self.verify_with_notes().map(drop)
    }

    /// Also says which files the manifest does not vouch for.
    pub(crate) fn verify_with_notes(&self) -> Result<Vec<String>, ImageError> {
        let files = &self.files;
        let any = || files.names().find(|name| has_ending(name, ".mf"));
        let Some(manifest) = files.manifest(&self.name).or_else(any) else { return Ok(Vec::new()) };
        let sums = manifest::read(&files.text(manifest)?);
        let mut unchecked = files.of_machine(&self.name, &self.description)?;
        unchecked.push(&self.name);
        for sum in sums.iter().take(ENTRIES_MAX) {
            // A manifest can have the sum of a whole file that comes in chunks.
            let Ok(names) = files.pieces(manifest, &self.description, &sum.name) else { continue };
            // Each file is read only once, because that can take hours.
            if names.iter().any(|name| unchecked.contains(name)) {
                let sources: Vec<&Source> = names.iter().map(|name| files.source(name)).collect::<Result<_, _>>()?;
                if !sum.is_of(&sources)? {
                    return Err(files.refuse(ArchiveError::WrongSum { name: shown(&sum.name) }));
                }
                unchecked.retain(|name| !names.contains(name));
            }
        }
        let mut notes = Notes::default();
        notes.list("the manifest has no checksum that can be compared for", unchecked);
        Ok(notes.into_texts())
    }
}
