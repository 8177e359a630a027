//! Leases that a host's daemon renews for all its guests in one request, and when an Availability Manager reports by itself.
//!
//! ```text
//!   Availability Manager ── SignOfLife ──► daemon ── one request for all VMs ──► pool master
//!            ▲                                │                                       │
//!            └────────── HostLease ───────────┴◄──────── granted or not ──────────────┘
//! ```
//!
//! - The daemon asks only for an Availability Manager that has just shown that it works. A dead one would keep its lease for ever.
//! - A lease holds for one generation of the record. The answer brings no record, so an Availability Manager that acts on an older one
//!   must not continue by it.
//! - A lease counts from the moment of asking, as read from the host's boot-time clock before the request was sent.
//! - When the daemon fails, or does not renew in time, the Availability Manager asks the pool master itself ([`Reporting`]).

use std::time::Duration;

pub use ev_types::lease::{HostLease, SIGN_OF_LIFE_MAX, SignOfLife};

use crate::authority::Power;
use crate::ids::HostId;
use crate::report::AmReport;
use crate::time::Instant;
use crate::vm::{Level, Vm};

/// Longest time between two reports of an Availability Manager whose state stays the same.
pub const REPORT_RARELY: Duration = Duration::from_secs(10);

/// Decides when an Availability Manager sends its whole report to the pool master.
///
/// Often (each interval) while its guest depends on that: nobody renews for it, or the pool master must notice at once when it dies.
/// Otherwise after each change, and rarely without one.
#[derive(Debug, Clone, Default)]
pub struct Reporting {
    asked_at: Option<Instant>,
    /// The last report that a pool master has answered, and when.
    told: Option<(Instant, AmReport)>,
}

impl Reporting {
    /// Whether a report must be sent now. `interval` is the pool's report interval, `host` what the daemon wrote last.
    #[must_use]
    pub fn is_due(
        &self,
        now: Instant,
        interval: Duration,
        vm: &Vm,
        host: Option<&HostLease>,
        report: &AmReport,
    ) -> bool {
        let Some(asked_at) = self.asked_at else { return true };
        let waited = now.since(asked_at);
        if waited < interval {
            return false;
        }
        let Some((told_at, told)) = &self.told else { return true };
        // Two renewals of the daemon failed. There is still time for several attempts before the lease is over.
        let renewed = host.filter(|host| now.since(host.asked_at) < interval * 5 / 2);
        let Some(host) = renewed else { return true };
        host.report_wanted
            || must_be_heard(vm, report.host)
            || (needs_lease(vm, report.host) && host.until(vm.authority.generation).is_none())
            || now.since(*told_at) >= REPORT_RARELY
            || *told != without_counters(report.clone())
    }

    /// A report is sent.
    pub fn asked(&mut self, now: Instant) {
        self.asked_at = Some(now);
    }

    /// A pool master has answered this report.
    pub fn answered(&mut self, now: Instant, report: AmReport) {
        self.told = Some((now, without_counters(report)));
    }
}

/// Whether the standby continues in place of this host as soon as the pool master misses a report. The daemon's failure must not look
/// like the host's, and the daemon renews too rarely to notice it in time.
fn must_be_heard(vm: &Vm, host: HostId) -> bool {
    vm.authority.active == Some(host) && vm.authority.memory.is_some()
}

fn needs_lease(vm: &Vm, host: HostId) -> bool {
    let runs_here = vm.authority.active == Some(host) && matches!(vm.authority.power, Power::On { .. });
    runs_here && vm.level != Level::Unprotected
}

/// A busy guest changes these all the time, and no decision depends on them.
fn without_counters(mut report: AmReport) -> AmReport {
    for disk in &mut report.disks {
        (disk.read_bytes, disk.write_bytes) = (0, 0);
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::FeatureLevel;
    use crate::ids::Generation;
    use crate::pool::fixtures::{H1, H2, protected};
    use crate::report::{DiskReport, GuestState, ReplicaState};

    const INTERVAL: Duration = Duration::from_millis(400);

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    fn running() -> (Vm, AmReport) {
        let mut state = protected();
        state.start(1, H1, true);
        let vm = state.vm(1).clone();
        let report = AmReport {
            vm: vm.id,
            host: H1,
            generation: vm.authority.generation,
            power: vm.authority.power,
            guest: GuestState::Running { since: vm.authority.generation },
            disks: vec![DiskReport::new(vm.config.disks[0].id, ReplicaState::Online)],
            accelerator: None,
            level3: None,
            troubles: Vec::new(),
            addresses: Vec::new(),
            inside: None,
            qemu: None,
            snapshots: Vec::new(),
            features: FeatureLevel::SUPPORTED,
        };
        (vm, report)
    }

    fn host_lease(vm: &Vm, asked_at: Instant) -> HostLease {
        let lease = Some(Duration::from_secs(2));
        HostLease { generation: vm.authority.generation, asked_at, lease, report_wanted: false }
    }

    /// Reported and answered at 0.
    fn reporting(report: &AmReport) -> Reporting {
        let mut reporting = Reporting::default();
        reporting.asked(at(0));
        reporting.answered(at(0), report.clone());
        reporting
    }

    #[test]
    fn a_lease_of_the_host_holds_for_one_record_and_counts_from_the_question() {
        let (vm, _) = running();
        let generation = vm.authority.generation;
        let lease = host_lease(&vm, at(500));
        assert_eq!(lease.until(generation), Some(at(2_500)));
        assert_eq!(lease.until(generation.next()), None);
        assert_eq!(HostLease { lease: None, ..lease }.until(generation), None);
    }

    #[test]
    fn a_sign_of_life_from_before_the_hosts_start_is_ignored() {
        let sign = SignOfLife { generation: Generation(1), at: at(5_000) };
        assert!(!sign.is_fresh(at(100)));
        assert!(sign.is_fresh(at(5_000)) && sign.is_fresh(at(6_999)));
        assert!(!sign.is_fresh(at(7_000)));
    }

    #[test]
    fn an_idle_guest_whose_host_renews_reports_rarely() {
        let (vm, mut report) = running();
        let reporting = reporting(&report);
        let due = |ms: u64, report: &AmReport| {
            reporting.is_due(at(ms), INTERVAL, &vm, Some(&host_lease(&vm, at(ms - 300))), report)
        };
        assert!(!due(400, &report) && !due(9_999, &report));
        report.disks[0].write_bytes += 1;
        assert!(!due(9_999, &report), "a counter is no news");
        assert!(due(10_000, &report));
        report.troubles.push("the partner's AM is not heard".to_owned());
        assert!(!due(399, &report) && due(400, &report), "a change is sent at the next interval");
    }

    #[test]
    fn a_guest_whose_daemon_has_died_renews_its_own_lease_before_it_is_over() {
        let (vm, report) = running();
        let reporting = reporting(&report);
        let last = host_lease(&vm, at(1_000));
        let due = |ms| reporting.is_due(at(ms), INTERVAL, &vm, Some(&last), &report);
        assert!(!due(1_999), "one renewal may be late");
        assert!(due(2_000), "a second before the end");
        assert!(reporting.is_due(at(400), INTERVAL, &vm, None, &report), "there is no daemon that renews");
    }

    #[test]
    fn a_guest_without_a_lease_for_its_record_asks_itself() {
        let (vm, report) = running();
        let reporting = reporting(&report);
        let granted = host_lease(&vm, at(900));
        let due = |host: HostLease| reporting.is_due(at(1_000), INTERVAL, &vm, Some(&host), &report);
        assert!(!due(granted));
        assert!(due(HostLease { lease: None, ..granted }));
        assert!(due(HostLease { generation: Generation(0), ..granted }));
        assert!(due(HostLease { report_wanted: true, ..granted }), "a new pool master knows nothing");
    }

    #[test]
    fn a_guest_that_can_continue_elsewhere_reports_by_itself_as_often_as_before() {
        let (mut vm, report) = running();
        let reporting = reporting(&report);
        vm.authority.memory = Some(H2);
        assert!(reporting.is_due(at(400), INTERVAL, &vm, Some(&host_lease(&vm, at(300))), &report));
    }
}
