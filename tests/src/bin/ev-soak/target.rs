//! Damages the backup target for the length of a fault, and follows the manual afterwards.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use ev_api::backup::BackupView;
use ev_tests::eventually;
use fastrand::Rng;

use crate::site::{LIMIT, Site};
use crate::{checks, operations};

#[derive(Debug, Clone)]
pub enum Damage {
    Unmounted(PathBuf),
    Missing(PathBuf),
    Emptied(PathBuf),
    CutShort(PathBuf),
}

impl Damage {
    pub fn choose(rng: &mut Rng, target: &Path) -> Self {
        let mut files = Vec::new();
        let packs = fs::read_dir(target.join("data")).expect("a repository").flatten().map(|folder| folder.path());
        for folder in packs.chain(["snapshots", "index"].map(|name| target.join(name))) {
            files.extend(fs::read_dir(folder).into_iter().flatten().flatten().map(|file| file.path()));
        }
        files.sort();
        match (rng.choice(files), rng.u8(..4)) {
            (Some(file), 0) => Self::Missing(file),
            (Some(file), 1) => Self::Emptied(file),
            (Some(file), 2) => Self::CutShort(file),
            _ => Self::Unmounted(target.to_owned()),
        }
    }

    /// The damaged path, and where its sound content waits.
    fn paths(&self) -> (&Path, PathBuf) {
        match self {
            Self::Unmounted(target) => (target, target.with_extension("away")),
            Self::Missing(file) | Self::Emptied(file) | Self::CutShort(file) => {
                let target = file.ancestors().find(|folder| folder.join("config").exists()).expect("a repository");
                (file, target.with_extension("sound"))
            }
        }
    }

    pub fn begin(&self) -> io::Result<()> {
        let (path, sound) = self.paths();
        match fs::rename(path, &sound) {
            // A deletion has just removed the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            outcome => outcome?,
        }
        match self {
            Self::Unmounted(_) | Self::Missing(_) => Ok(()),
            Self::Emptied(_) => fs::write(path, ""),
            Self::CutShort(_) => fs::read(&sound).and_then(|bytes| fs::write(path, &bytes[..bytes.len() / 2])),
        }
    }

    pub fn end(&self) -> io::Result<()> {
        let (path, sound) = self.paths();
        if matches!(self, Self::Unmounted(_)) && path.exists() {
            return Err(io::Error::other("the pool has written into the folder of a target that was not mounted"));
        }
        if sound.exists() { fs::rename(sound, path) } else { Ok(()) }
    }
}

/// The target is whole again, so each backup must become good again. A restore ends the mark that a failed one has left.
pub fn check_again(site: &Site<'_>) {
    checks::jobs_end(site);
    eventually("a check without damage", LIMIT, || {
        let outcome = site.pool.ev("h1", &["backup-verify", "nas", "--wait"]);
        let listed: Vec<BackupView> = site.ask(&["backup-list"]);
        for backup in listed.iter().filter(|backup| backup.damaged.is_some()) {
            operations::restore(site, &backup.id);
        }
        outcome
    });
}
