//! The lease that the host's daemon renews for all its VMs, and reports to the pool master, which are rare while it does.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_core::availability::lease::{HostLease, Reporting, SignOfLife};
use ev_core::report::AmReport;
use ev_mirror::Gate;
use ev_wire::lease::{LeaseFiles, boot_time};

use super::Am;

pub(super) struct Leases {
    /// Signs of life for the host's daemon, and the leases that it renews. `None`: this process renews alone.
    files: Option<Arc<LeaseFiles>>,
    reporting: Reporting,
    /// The last report had a failed disk. So has the first one, if it comes before the replicas are created.
    reported_failure: bool,
    /// When this process paused the guest for lack of a lease.
    paused_at: Option<Instant>,
}

impl Leases {
    pub(super) fn new(run_dir: &Path) -> Self {
        Self { files: files(run_dir), reporting: Reporting::default(), reported_failure: false, paused_at: None }
    }

    /// A gate that also heeds the leases of the host's daemon.
    pub(super) fn new_gate(&self) -> Gate {
        Gate::with_host_leases(self.files.clone())
    }

    /// The pool master has answered this report.
    pub(super) fn answered(&mut self, asked_at: ev_core::time::Instant, report: AmReport) {
        self.reporting.answered(asked_at, report);
    }

    pub(super) fn has_paused_guest(&self) -> bool {
        self.paused_at.is_some()
    }
}

/// The files that this process shares with the host's daemon.
fn files(run_dir: &Path) -> Option<Arc<LeaseFiles>> {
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
        let lease = self.leases.files.as_ref()?.lease()?;
        self.keeper.take_host_lease(&lease);
        Some(lease)
    }

    /// Lets the daemon renew for this VM. To be called by the task that does all of this process's work, so that it shows that this works.
    pub(super) fn show_life(&mut self) {
        let Some(files) = &self.leases.files else { return };
        let sign = SignOfLife { generation: self.keeper.vm().authority.generation, at: boot_time() };
        if let Err(error) = files.show_life(sign) {
            tracing::warn!(%error, "cannot write signs of life for evd; this VM renews its own lease");
            self.leases.files = None;
        }
    }

    /// Sends the report if it is due, or at once.
    pub(super) fn publish(&mut self, host_lease: Option<HostLease>, at_once: bool) {
        let (now, report) = (boot_time(), self.report());
        let interval = Duration::from_millis(self.config.times.report_interval_ms);
        let due = self.leases.reporting.is_due(now, interval, self.keeper.vm(), host_lease.as_ref(), &report);
        // The pool refuses requests for as long as it believes that a disk has failed.
        let has_recovered = self.leases.reported_failure && !report.has_failed_disk();
        if at_once || due || has_recovered {
            self.send_report(now, report);
        }
    }

    pub(super) fn send_report(&mut self, now: ev_core::time::Instant, report: AmReport) {
        self.leases.reported_failure = report.has_failed_disk();
        self.leases.reporting.asked(now);
        self.master.report(report);
    }

    pub(super) fn pause_without_lease(&mut self) {
        tracing::warn!("the lease ran out: the guest is paused");
        self.leases.paused_at = Some(Instant::now());
        self.with_guest(|guest| guest.task.pause());
    }

    pub(super) fn resume_with_lease(&mut self) {
        let paused_ms = self.leases.paused_at.take().map(|at| at.elapsed().as_millis());
        tracing::info!(paused_ms, "the lease is back: the guest continues");
        self.with_guest(|guest| guest.task.resume());
    }
}
