//! Keeps a new process from acting on an older record than the one by which its guest relies on the partner's replica.
//!
//! `evd` writes the configuration from its own pool state. That can be behind what the pool master has told an earlier process.

use super::{Am, note};

impl Am {
    /// To be called before the disks learn of the newest record.
    pub(super) fn keep_record(&self) {
        let Some(record) = self.keeper.record_to_keep() else { return };
        let path = self.paths.kept_record();
        if let Err(error) = note::write(&path, record) {
            // An empty file needs no room, and makes the next process wait for a lease before its disks act.
            let is_emptied = std::fs::File::create(&path).is_ok();
            tracing::warn!(%error, is_emptied, "cannot keep the record for the next process: check the run folder");
        }
    }

    /// To be called before the disks have a role. Without a running guest, nothing relies on the record.
    pub(super) fn take_kept_record(&mut self, may_have_guest: bool) {
        let path = self.paths.kept_record();
        let kept = if may_have_guest { note::read(&path) } else { note::remove(&path).map(|()| None) };
        match kept {
            Ok(Some(record)) => self.keeper.take_kept_record(record),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot use the kept record; the disks wait for a lease");
                self.keeper.doubt_record();
            }
        }
    }
}
