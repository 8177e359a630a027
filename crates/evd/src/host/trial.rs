//! What a trial guest shows about Level 3 on this host: whether memory can be followed, and whether QEMU can be paused by direct calls.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use ev_core::pool::MemoryTracking;
use ev_vm::checkpoint::{Build, SelfTestError};
use ev_vm::{Accelerator, Qemu, QemuUser, ram};

use crate::config::Config;

/// A trial that has failed is repeated after this time, because the host may have been busy.
const AGAIN_AFTER: Duration = Duration::from_secs(60);

/// The folder with the builds of QEMU that have passed. It lasts as long as any guest, so it also has those that an upgrade has replaced.
pub fn self_tests(config: &Config) -> PathBuf {
    config.run_dir.join("self-tests")
}

/// Keeps the outcome of the last trial.
#[derive(Default)]
pub struct Trials(tokio::sync::Mutex<Option<Trial>>);

struct Trial {
    subject: Subject,
    tracking: MemoryTracking,
    /// `None`: another trial would show the same.
    again_at: Option<Instant>,
    /// Its record is in [`self_tests`], unless somebody has removed it.
    passed: Option<Build>,
}

impl Trial {
    fn holds(&self, subject: &Subject, now: Instant) -> bool {
        self.subject == *subject && self.again_at.is_none_or(|at| now < at)
    }

    fn is_recorded(&self, folder: &Path) -> bool {
        self.passed.as_ref().is_none_or(|build| build.has_passed(folder))
    }
}

/// What was tried.
#[derive(PartialEq, Eq)]
struct Subject {
    qemu: Option<Installed>,
    library: Option<Installed>,
}

/// A package that is installed again has the same paths and times, but other files.
#[derive(PartialEq, Eq)]
struct Installed {
    inode: u64,
    changed: SystemTime,
}

impl Installed {
    fn at(path: &Path) -> Option<Self> {
        let file = path.metadata().ok()?;
        Some(Self { inode: file.ino(), changed: file.modified().ok()? })
    }
}

impl Trials {
    /// Tries each build of QEMU once.
    pub async fn memory_tracking(
        &self,
        config: &Config,
        qemu: &Qemu,
        accelerator: &Accelerator,
        user: &QemuUser,
    ) -> MemoryTracking {
        let (library, records) = (ram::find_library(), self_tests(config));
        let subject =
            Subject { qemu: Installed::at(&qemu.program), library: library.as_deref().and_then(Installed::at) };
        let mut last = self.0.lock().await;
        if let Some(trial) =
            last.as_ref().filter(|trial| trial.holds(&subject, Instant::now()) && trial.is_recorded(&records))
        {
            return trial.tracking.clone();
        }
        let folder = config.run_dir.join("trial");
        let tried = ram::try_checkpoints(qemu, accelerator, user, &folder, library.as_deref()).await;
        let is_first = last.as_ref().is_none_or(|trial| trial.subject != subject || trial.passed.is_some());
        let mut passed = None;
        let (tracking, is_final) =
            match tried.map(|tested| tested.and_then(|build| build.note_passed(&records).map(|()| build))) {
                Ok(Ok(build)) => {
                    passed = Some(build);
                    (MemoryTracking::Works, true)
                }
                Ok(Err(why)) => {
                    if is_first {
                        tracing::warn!(%why, "guests at Level 3 have longer pauses on this host");
                    }
                    forget_passes_after(&why, &records);
                    (MemoryTracking::Works, matches!(why, SelfTestError::Unknown | SelfTestError::Differs))
                }
                Err(why) => (MemoryTracking::Fails(why.to_string()), false),
            };
        if let MemoryTracking::Fails(why) = &tracking
            && last.as_ref().is_none_or(|trial| trial.tracking != tracking)
        {
            tracing::warn!(%why, "guests cannot be protected at level 3 on this host");
        }
        let again_at = (!is_final).then(|| Instant::now() + AGAIN_AFTER);
        last.insert(Trial { subject, tracking, again_at, passed }).tracking.clone()
    }
}

/// An earlier `evd` may have seen the same build pass. A trial that could not be finished says nothing against that.
fn forget_passes_after(failure: &SelfTestError, folder: &Path) {
    if matches!(failure, SelfTestError::Differs)
        && let Err(error) = std::fs::remove_dir_all(folder)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::error!(?folder, %error, "cannot remove the records of QEMU's self-tests; remove this folder");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_self_test_with_different_bytes_removes_earlier_passes() {
        let folder = tempfile::tempdir().unwrap();
        let record = folder.path().join("a build");
        std::fs::write(&record, []).unwrap();
        forget_passes_after(&SelfTestError::Unknown, folder.path());
        assert!(record.exists());
        forget_passes_after(&SelfTestError::Differs, folder.path());
        assert!(!record.exists());
    }

    #[test]
    fn a_failed_trial_holds_for_a_while_and_a_good_one_as_long_as_nothing_else_is_installed() {
        let installed = |inode| Some(Installed { inode, changed: SystemTime::UNIX_EPOCH });
        let tried = || Subject { qemu: installed(1), library: installed(2) };
        let (now, later) = (Instant::now(), Instant::now() + AGAIN_AFTER);
        let busy = MemoryTracking::Fails("a busy host".to_owned());
        let failed = Trial { subject: tried(), tracking: busy, again_at: Some(later), passed: None };
        assert!(failed.holds(&tried(), now) && !failed.holds(&tried(), later));
        let good = Trial { subject: tried(), tracking: MemoryTracking::Works, again_at: None, passed: None };
        assert!(good.holds(&tried(), later));
        for (qemu, library) in [(installed(3), installed(2)), (installed(1), installed(3)), (installed(1), None)] {
            assert!(!good.holds(&Subject { qemu, library }, now));
        }
    }
}
