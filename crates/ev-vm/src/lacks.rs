//! Records what a host could not give to a guest. The Availability Manager reports it, also after its own restart.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// Each has a file in the VM's run folder while it lasts.
#[derive(Debug, Clone, Copy)]
pub enum Lack {
    /// Secure Boot did not get the certificates of 2023.
    Certificates,
    /// The host's copy of a CD or a kernel is damaged.
    LibraryFile,
}

impl Lack {
    fn path(self, run_dir: &Path) -> PathBuf {
        run_dir.join(match self {
            Self::Certificates => "lacks-certificates",
            Self::LibraryFile => "lacks-library-file",
        })
    }

    /// `text` is for a person. `None`: the lack is over.
    pub fn record(self, run_dir: &Path, text: Option<&str>) {
        let path = self.path(run_dir);
        let aside = path.with_extension("new");
        let outcome = match text {
            Some(text) => fs::write(&aside, text).and_then(|()| fs::rename(aside, &path)),
            None => fs::remove_file(&path),
        };
        if let Some(error) = outcome.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
            tracing::warn!(path = %path.display(), %error, "could not record what a guest lacks");
        }
    }

    /// The recorded text.
    #[must_use]
    pub fn text(self, run_dir: &Path) -> Option<String> {
        fs::read_to_string(self.path(run_dir)).ok()
    }
}
