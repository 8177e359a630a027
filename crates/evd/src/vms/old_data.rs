//! Restores old data when a VM leaves this host: data that an unfinished copy has overwritten on files and devices that
//! people have named.
//!
//! If a drive is missing, the host says so and tries again, at least every 10 minutes. It keeps the old data until the
//! drive has it again, or until a person abandons the data.

use std::path::Path;
use std::time::{Duration, Instant};

use ev_core::pool::{Disposal, PoolState, Refusal};
use ev_wire::am::AmConfig;

use super::vm::Work;
use super::{process, replaced};
use crate::stores::files;

/// Pause after the first failed attempt. Each further failure doubles it, up to `RETRY_LAST`.
const RETRY_FIRST: Duration = Duration::from_secs(5);
const RETRY_LAST: Duration = Duration::from_secs(600);

/// How far this host is with the old data of one VM.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    is_done: bool,
    /// The next attempt after a failed one, and the pause before it.
    next: Option<(Instant, Duration)>,
}

impl Attempts {
    fn is_due(&self, now: Instant) -> bool {
        self.next.is_none_or(|(at, _)| now >= at)
    }

    fn failed(&mut self, now: Instant) {
        let pause = self.next.map_or(RETRY_FIRST, |(_, pause)| (pause * 2).min(RETRY_LAST));
        self.next = Some((now + pause, pause));
    }
}

/// Says so if a drive that waits for its old data belongs to another disk by now. The old data would destroy that disk.
fn new_owner(state: &PoolState, folder: &Path, config: &AmConfig) -> Option<String> {
    config.vm.config.all_disks().find_map(|(place, disk)| {
        let (_, given) = disk.given().find(|(on, _)| *on == config.host)?;
        let Err(Refusal::ReplicaTaken { vm, .. }) = state.check_drive(Some(disk.id), config.host, given) else {
            return None;
        };
        let metadata = files::metadata(folder, place);
        (may_exist(&metadata) && may_exist(&replaced::undo_file(folder, place))).then(|| {
            format!(
                "a copy for the VM {} had begun to overwrite {}, and this host still keeps the old data. It is not put back, \
                 because the drive belongs to {vm} now. To give up the old data: rm {}",
                config.vm.name,
                given.path,
                metadata.display()
            )
        })
    })
}

fn may_exist(path: &Path) -> bool {
    path.try_exists().unwrap_or(true)
}

impl Work {
    /// Restores the data that an unfinished copy has overwritten on files and devices that a person has named. Nothing
    /// else on them is changed. `true`: nothing is left to restore now, so the VM's own files may be removed.
    pub(super) async fn restore_old_data(&mut self, state: &PoolState) -> bool {
        let (app, host) = (&self.shared.app, self.shared.member.host);
        let folder = app.vm_state(self.id);
        let is_kept = self.disposal(state, &folder) == Disposal::Keep;
        if self.old_data.is_done || (is_kept && !state.gives_back_early(host, self.id)) {
            return true;
        }
        let config = files::last_config(&folder);
        let is_given = config
            .as_ref()
            .is_some_and(|config| config.vm.config.all_disks().any(|(_, disk)| disk.given().any(|(on, _)| on == host)));
        if is_given {
            if !self.old_data.is_due(Instant::now()) {
                return false;
            }
            let (program, file, log) = (app.am_program(), files::am_config(&folder), app.vm_log(self.id));
            let outcome = match config.as_ref().and_then(|config| new_owner(state, &folder, config)) {
                Some(why) => Err(anyhow::Error::msg(why)),
                None => process::give_back(&program, &file, &log).await,
            };
            if let Err(error) = outcome {
                let why = format!("{error:#}");
                self.old_data.failed(Instant::now());
                tracing::warn!(vm = %self.id, why, "cannot restore what a copy has overwritten; will retry");
                app.missing_drives.known().insert(self.id, why);
                return false;
            }
        }
        if let Some(config) = config.as_ref().filter(|_| is_kept)
            && let Err(error) = tokio::task::block_in_place(|| replaced::forget_given(&folder, config))
        {
            tracing::warn!(vm = %self.id, %error, "cannot put aside the metadata of a person's disk; will retry");
            return false;
        }
        self.old_data.is_done = config.is_some();
        app.missing_drives.known().remove(&self.id);
        true
    }

    /// Call this while the VM is on this host, because there is nothing to restore then.
    pub(super) fn forget_old_data(&mut self) {
        self.old_data = Attempts::default();
        self.shared.app.missing_drives.known().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_can_not_be_looked_at_may_exist() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("undo");
        assert!(!may_exist(&path));
        std::os::unix::fs::symlink(&path, &path).unwrap();
        assert!(may_exist(&path));
    }

    #[test]
    fn attempts_to_restore_old_data_to_a_missing_drive_become_rare_but_do_not_end() {
        let (mut attempts, mut now) = (Attempts::default(), Instant::now());
        assert!(attempts.is_due(now));
        for expected_s in [5, 10, 20, 40, 80, 160, 320, 600, 600] {
            attempts.failed(now);
            let pause = Duration::from_secs(expected_s);
            assert!(!attempts.is_due(now + pause - Duration::from_millis(1)), "{expected_s} s");
            now += pause;
            assert!(attempts.is_due(now), "{expected_s} s");
        }
    }
}
