//! Changes that the pool master makes to the hardware of VMs without a request: older VMs get the devices of new ones at their next start.

use super::view::View;
use crate::features::FeatureLevel;
use crate::ids::HostId;
use crate::pool::{Command, HardwareChange};
use crate::vm::{GuestSystem, Trays};

pub(super) fn settle(view: View<'_>, unix_ms: u64, out: &mut Vec<Command>) {
    let features = view.state.features_at(unix_ms);
    for vm in view.state.vms.values().filter(|vm| vm.reverting.is_none()) {
        let (next, is_linux) = (vm.devices_of_next_start(), vm.config.system == GuestSystem::Linux);
        for (has_it, level, change) in [
            (next.has_bridge, FeatureLevel::FLOOR, HardwareChange::AddBridge),
            (next.has_offloads, FeatureLevel::OFFLOADS, HardwareChange::AddOffloads),
            (next.has_timers || is_linux, FeatureLevel::EXTRA_DEVICES, HardwareChange::AddTimers),
            (next.trays != Trays::None, FeatureLevel::CD_CHANGES, HardwareChange::AddTrays),
            (
                next.generation_seed.is_some() || is_linux,
                FeatureLevel::GUESTS_OF_TODAY,
                HardwareChange::AddGenerationId,
            ),
        ] {
            // At Level 3 both hosts must give the guest the same devices, and an AM can be older than its host's daemon.
            let knows_it =
                |host: &HostId| view.reports.last(vm.id, *host).is_some_and(|(_, report)| report.features >= level);
            if !has_it && features >= level && vm.hosts.iter().all(knows_it) {
                out.push(Command::VmHardware { id: vm.id, change });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Master;
    use super::super::tests::{at, report};
    use super::*;
    use crate::ids::DiskId;
    use crate::pool::PoolState;
    use crate::pool::fixtures::{H1, H2, at_level_8, disk_id, protected, upgraded, vm_id};
    use crate::report::{AmReport, GuestState};
    use crate::vm::Device;

    const DAY_MS: u64 = 24 * 3_600 * 1_000;

    /// A master to which both hosts of the first VM have reported.
    fn master(state: &PoolState, features: FeatureLevel) -> Master {
        let mut master = Master::new(H2);
        master.elected(at(0));
        for host in [H1, H2] {
            let report = AmReport { features, ..report(state, 1, host, GuestState::Absent) };
            master.report(at(1), report, state);
        }
        master
    }

    fn asked(master: &Master, now_ms: u64, state: &PoolState) -> Vec<HardwareChange> {
        let mut out = Vec::new();
        // The time of day is wrong by a year.
        let view = master.seen.at(at(now_ms), state);
        settle(view, 365 * DAY_MS, &mut out);
        master.deletions.settle(view, &mut out);
        let change = |command| match command {
            Command::VmHardware { change, .. } => change,
            other => panic!("{other:?}"),
        };
        out.into_iter().map(change).collect()
    }

    fn change(state: &mut PoolState, change: HardwareChange) {
        state.must(Command::VmHardware { id: vm_id(1), change });
    }

    #[test]
    fn an_older_vm_gets_a_bridge_at_its_next_start() {
        let mut state = protected();
        let new = master(&state, FeatureLevel::FLOOR);
        assert_eq!(asked(&new, 1_000, &state), [], "an older member would not know it");
        state = upgraded(state);
        assert_eq!(asked(&master(&state, FeatureLevel::FIRST), 1_000, &state), [], "nor would an older AM");
        assert_eq!(asked(&Master::new(H2), 1_000, &state), [], "nor one that has not reported yet");
        assert_eq!(asked(&new, 1_000, &state), [HardwareChange::AddBridge]);
        change(&mut state, HardwareChange::AddBridge);
        assert_eq!(asked(&new, 1_000, &state), []);
        assert!(!state.vm(1).config.devices.has_bridge);
        state.start(1, H1, true);
        assert!(state.vm(1).config.devices.has_bridge);
        assert_eq!(asked(&new, 1_000, &state), []);
    }

    #[test]
    fn an_older_vm_gets_offloads_at_its_next_start() {
        let mut state = at_level_8(protected());
        change(&mut state, HardwareChange::AddBridge);
        let new = master(&state, FeatureLevel::OFFLOADS);
        assert_eq!(asked(&new, 1_000, &state), [], "an older member would not know it");
        state = upgraded(state);
        assert_eq!(asked(&master(&state, FeatureLevel::FLOOR), 1_000, &state), [], "nor would an older AM");
        assert_eq!(asked(&new, 1_000, &state), [HardwareChange::AddOffloads]);
        change(&mut state, HardwareChange::AddOffloads);
        assert_eq!(asked(&new, 1_000, &state), []);
        assert!(!state.vm(1).config.devices.has_offloads);
        state.start(1, H1, true);
        let devices = &state.vm(1).config.devices;
        assert!(devices.has_offloads && devices.has_bridge);
        assert_eq!(asked(&master(&state, FeatureLevel::CD_CHANGES), 1_000, &state), [HardwareChange::AddTrays]);
    }

    #[test]
    fn a_removed_disk_is_kept_for_a_day_whatever_the_time_of_day_is() {
        let mut state = upgraded(protected());
        let mut master = Master::new(H2);
        let disk: DiskId = disk_id(1, 0);
        change(&mut state, HardwareChange::Remove { device: Device::Disk(disk), released: None });
        master.deletions.note(at(1_000), &state);
        let purge = HardwareChange::PurgeDisk { disk };
        assert_eq!(asked(&master, DAY_MS, &state), []);
        assert_eq!(asked(&master, DAY_MS + 1_000, &state), std::slice::from_ref(&purge));
        change(&mut state, purge);
        master.deletions.note(at(DAY_MS + 2_000), &state);
        assert_eq!(asked(&master, DAY_MS + 2_000, &state), []);
    }
}
