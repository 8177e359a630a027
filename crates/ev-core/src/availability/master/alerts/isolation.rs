//! Alerts about pools of two hosts that decide by an isolation address: a host that does not reach it, and two hosts that have continued without each
//! other.

use super::Wanted;
use crate::availability::master::view::View;
use crate::availability::master::{Branch, Fork};
use crate::ids::VmId;
use crate::pool::{AlertKind, Member, Side};

const MIB: u64 = 1 << 20;
const MINUTE_MS: u64 = 60_000;

fn side(branch: &Branch, vm: VmId) -> Side {
    let bytes = branch.changed_bytes.get(&vm).copied().unwrap_or_default();
    Side { host: branch.host.clone(), minutes: branch.alone_for_ms / MINUTE_MS, mib: bytes.div_ceil(MIB) }
}

/// Whether a host answers, and has continued the pool as well.
pub(super) fn has_forked(view: View<'_>, host: &Member) -> bool {
    view.findings.fork().is_some_and(|fork| fork.there.host == host.name)
}

pub(super) fn add(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    // In other pools, no host asks the address.
    let address = state.settings.isolation_address.filter(|_| state.decides_by_isolation());
    for (host, address) in state.hosts().filter_map(|host| Some((host, address?))) {
        let kind = AlertKind::IsolationAddressSilent { host: host.id, address };
        match view.findings.reaches_isolation(host.id) {
            Some(true) => {}
            Some(false) => wanted.add(&host.name, kind),
            None => wanted.keep(state.alerts.get_key_value(&kind.key())),
        }
    }
    let Some(Fork { here, there }) = view.findings.fork() else { return };
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    wanted.add(pool, AlertKind::PoolForked { other: there.host.clone() });
    let is_changed = |vm: &VmId| [here, there].iter().any(|side| side.changed_bytes.contains_key(vm));
    for vm in state.vms.values().filter(|vm| is_changed(&vm.id)) {
        let kind = AlertKind::VmForked { vm: vm.id, here: side(here, vm.id), there: side(there, vm.id) };
        match state.alerts.get_key_value(&kind.key()) {
            // The amounts are those of the moment at which both met. Others would make an event each time.
            Some(standing) => wanted.keep([standing]),
            None => wanted.add(&vm.name, kind),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use std::net::IpAddr;

    use super::*;
    use crate::availability::master::Master;
    use crate::availability::master::tests::at;
    use crate::availability::master::tests_storage::alerts;
    use crate::pool::PoolState;
    use crate::pool::fixtures::{H1, H2, QUORUM, protected, upgraded, vm_id};
    use crate::pool::{Command, Settings};

    fn pair() -> (PoolState, Master) {
        let mut state = upgraded(protected());
        state.must(Command::MemberRemove { id: QUORUM });
        let isolation_address = Some(IpAddr::from([192, 0, 2, 200]));
        state.must(Command::SettingsSet { settings: Settings { isolation_address, ..Settings::default() } });
        let mut master = Master::new(H1);
        master.elected(at(0));
        (state, master)
    }

    #[test]
    fn a_host_that_does_not_reach_the_isolation_address_is_an_alert_until_it_does() {
        let (mut state, mut master) = pair();
        master.host_reaches_isolation(H1, Some(true));
        master.host_reaches_isolation(H2, Some(false));
        let found = alerts(&mut master, &mut state, "isolation-silent/");
        assert_eq!(found.iter().map(|alert| alert.object.as_str()).collect::<Vec<_>>(), ["h2"]);
        assert!(found[0].text.contains("192.0.2.200"), "{found:?}");
        assert!(alerts(&mut master, &mut state, "quorum/none").is_empty(), "nothing else is wrong");
        master.host_reaches_isolation(H2, Some(true));
        assert!(alerts(&mut master, &mut state, "isolation-silent/").is_empty());
    }

    #[test]
    fn a_host_that_the_pool_continues_without_is_an_alert_until_it_is_back() {
        let (mut state, mut master) = pair();
        state.continue_by_rule(2_000, H1, 70_000);
        assert_eq!(alerts(&mut master, &mut state, "host-awaited/").len(), 1);
        assert!(alerts(&mut master, &mut state, "vm-left-behind/").is_empty(), "its disks come back with it");
        state.must(Command::MemberReturn { id: H2 });
        assert!(alerts(&mut master, &mut state, "host-awaited/").is_empty());
    }

    #[test]
    fn a_vm_that_two_hosts_have_continued_names_both_and_what_they_have_changed() {
        let (mut state, mut master) = pair();
        let branch = |host: &str, mib: u64| Branch {
            host: host.to_owned(),
            alone_for_ms: 25 * MINUTE_MS,
            changed_bytes: BTreeMap::from([(vm_id(1), mib * MIB)]),
        };
        for mib in [12, 13] {
            master.met_fork(Some(Fork { here: branch("h1", mib), there: branch("h2", 3) }));
            let found = alerts(&mut master, &mut state, "vm-forked/");
            let text = "h1 had changed about 12 MiB of its disks in 25 minutes, and h2 had changed about 3 MiB";
            assert!(found.len() == 1 && found[0].text.contains(text), "{found:?}");
            assert!(found[0].action.contains("host-leave"), "{found:?}");
        }
        assert_eq!(alerts(&mut master, &mut state, "pool-forked").len(), 1);
    }
}
