//! The lease that the host's daemon renews for all its VMs, and reports to the pool master, which are rare while it does.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ev_core::availability::lease::{HostLease, SignOfLife};
use ev_wire::lease::{LeaseFiles, boot_time};

use super::Am;

/// The files that this process shares with the host's daemon.
pub(super) fn files(run_dir: &Path) -> Option<Arc<LeaseFiles>> {
    match LeaseFiles::make(run_dir) {
        Ok(files) => Some(Arc::new(files)),
        Err(error) => {
            let folder = run_dir.display();
            tracing::warn!(%folder, %error, "cannot share leases with evd; this VM renews its own, which costs more processor time");
            None
        }
    }
}

impl Am {
    /// Tells the keeper what the daemon wrote last.
    pub(super) fn take_host_lease(&mut self) -> Option<HostLease> {
        let lease = self.host_leases.as_ref()?.lease()?;
        self.keeper.take_host_lease(&lease);
        Some(lease)
    }

    /// Lets the daemon renew for this VM. To be called by the task that does all of this process's work, so that it shows that this works.
    pub(super) fn show_life(&mut self) {
        let Some(files) = &self.host_leases else { return };
        let sign = SignOfLife { generation: self.keeper.vm().authority.generation, at: boot_time() };
        if let Err(error) = files.show_life(sign) {
            tracing::warn!(%error, "cannot write signs of life for evd; this VM renews its own lease");
            self.host_leases = None;
        }
    }

    /// Sends the report if it is due, or at once.
    pub(super) fn publish(&mut self, host_lease: Option<HostLease>, at_once: bool) {
        let (now, report) = (boot_time(), self.report());
        let interval = Duration::from_millis(self.config.times.report_interval_ms);
        let due = self.reporting.is_due(now, interval, self.keeper.vm(), host_lease.as_ref(), &report);
        // The pool refuses requests for as long as it believes that a disk has failed.
        let has_recovered = self.reported_failure && !report.has_failed_disk();
        if at_once || due || has_recovered {
            self.reported_failure = report.has_failed_disk();
            self.reporting.asked(now);
            self.master.report(report);
        }
    }
}
