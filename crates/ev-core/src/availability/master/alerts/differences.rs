//! Alerts about replicas that differ, and about blocks that a repair has replaced.

use super::Wanted;
use crate::availability::master::view::View;
use crate::ids::{DiskId, HostId, VmId};
use crate::pool::AlertKind;

pub(super) fn add(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    let name = |host: &HostId| state.member_name(*host);
    for vm in state.vms.values().filter(|vm| vm.hosts.len() > 1) {
        for (index, disk) in vm.config.all_disks() {
            let (vm_id, disk) = (vm.id, disk.id);
            if let Some(last) = state.compared.get(&disk).filter(|last| last.different_bytes > 0) {
                let (hosts, outcome) = (vm.hosts.iter().map(name).collect(), last.clone());
                wanted.add(&vm.name, AlertKind::ReplicasDiffer { disk, index, hosts, outcome });
            }
            // The blocks that a repair replaced are kept until a person puts them back or removes them.
            for host in vm.hosts.iter().copied() {
                let bytes = replaced_bytes(view, vm_id, host, disk);
                if bytes > 0 {
                    let host_name = name(&host);
                    let kind = AlertKind::BlocksReplaced { vm: vm_id, disk, index, host, host_name, bytes };
                    wanted.add(&vm.name, kind);
                }
            }
        }
    }
}

fn replaced_bytes(view: View<'_>, vm: VmId, host: HostId, disk: DiskId) -> u64 {
    let disks = view.reports.last(vm, host).map_or(&[][..], |(_, report)| &report.disks);
    disks.iter().find(|report| report.disk == disk).map_or(0, |report| report.replaced_bytes)
}

#[cfg(test)]
mod tests {
    use crate::availability::master::tests::{Bench, at, report};
    use crate::pool::fixtures::{H1, H2, disk_id, protected, vm_id};
    use crate::pool::{Outcome, Stamped};
    use crate::report::{Comparison, Difference, DiskReport, GuestState, ReplicaState};

    const NOW_MS: u64 = 5_000_000;

    fn compared(ended_unix_ms: u64, different_bytes: u64) -> Comparison {
        let difference = Difference { offset: 1 << 30, bytes: different_bytes };
        Comparison {
            total_bytes: 1 << 40,
            compared_bytes: 1 << 40,
            different_bytes,
            repaired_bytes: 0,
            ended_unix_ms: Some(ended_unix_ms),
            complete: true,
            differences: if different_bytes > 0 { vec![difference] } else { Vec::new() },
            right: None,
        }
    }

    fn disk(comparison: Option<Comparison>, replaced_bytes: u64) -> DiskReport {
        DiskReport { comparison, replaced_bytes, ..DiskReport::new(disk_id(1, 0), ReplicaState::Online) }
    }

    /// Both hosts report; the master's proposals are applied until it has none left. Texts and actions of the alerts on this disk.
    fn settle(bench: &mut Bench, comparison: Comparison, replaced_bytes: u64) -> Vec<String> {
        let disks = [(H1, disk(Some(comparison), 0)), (H2, disk(None, replaced_bytes))];
        for (host, disk) in disks {
            let mut report = report(&bench.state, 1, host, GuestState::Absent);
            report.disks = vec![disk];
            bench.master.report(at(1_000), report, &bench.state);
        }
        for round in 0.. {
            assert!(round < 5, "the same is proposed again and again");
            let mut out = Vec::new();
            bench.master.tick(at(1_000), NOW_MS, &bench.state, &mut out);
            if out.is_empty() {
                break;
            }
            for command in out {
                let outcome = bench.state.apply(Stamped { unix_ms: NOW_MS, by: None, command });
                assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
            }
        }
        let alerts = bench.state.alerts.iter().filter(|(key, _)| key.starts_with("disk-"));
        alerts.map(|(_, alert)| format!("{}: {}; {}", alert.object, alert.text, alert.action)).collect()
    }

    #[test]
    fn a_difference_is_an_alert_until_a_later_comparison_finds_none() {
        let mut bench = Bench::new(protected());
        let alerts = settle(&mut bench, compared(NOW_MS - 20, 65_536), 0);
        let [alert] = &alerts[..] else { panic!("{alerts:?}") };
        let vm = &bench.state.vms[&vm_id(1)].name;
        for part in [
            &format!("{vm}: disk 0: the replicas on h1 and h2 differ in 65536 bytes, at offset 1073741824"),
            &format!("ev disk-verify {vm} --disk 0 --repair-from HOST"),
        ] {
            assert!(alert.contains(part.as_str()), "{alert}");
        }
        assert_eq!(settle(&mut bench, compared(NOW_MS - 10, 0), 0), Vec::<String>::new());
    }

    #[test]
    fn blocks_that_a_repair_replaced_are_an_alert_as_long_as_they_are_kept() {
        let mut bench = Bench::new(protected());
        let alerts = settle(&mut bench, compared(NOW_MS - 10, 0), 69_632);
        let [alert] = &alerts[..] else { panic!("{alerts:?}") };
        assert!(
            alert.contains("h2 keeps") && alert.contains("69632 bytes") && alert.contains("ev disk-put-back"),
            "{alert}"
        );
        assert_eq!(settle(&mut bench, compared(NOW_MS - 10, 0), 0), Vec::<String>::new());
    }
}
