//! Networks: how hosts are connected with them, and what can't be changed under VMs that run.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::super::fixtures::{H1, H2, NETWORK, protected, upgraded};
use super::super::*;
use crate::authority::AuthorityChange;
use crate::ids::NetworkId;
use crate::vm::Desired;

fn uplink(name: &str) -> NetworkSettings {
    NetworkSettings { uplink: Some(name.to_owned()), ..NetworkSettings::default() }
}

fn set(settings: NetworkSettings) -> Command {
    Command::NetworkSet { id: NETWORK, settings: Box::new(settings) }
}

fn add(settings: NetworkSettings) -> Command {
    let (name, bridge) = ("dmz".to_owned(), "evbr-dmz".to_owned());
    Command::NetworkAdd { network: Network { id: NetworkId(Uuid::from_u128(7)), name, bridge, settings } }
}

#[test]
fn a_host_has_its_own_uplink_or_that_of_all() {
    let settings = NetworkSettings { uplinks: BTreeMap::from([(H1, "eno3".to_owned())]), ..uplink("eno2") };
    assert_eq!((settings.uplink_of(H1), settings.uplink_of(H2)), (Some("eno3"), Some("eno2")));
    assert_eq!(NetworkSettings::default().uplink_of(H1), None);
}

#[test]
fn one_interface_carries_one_network_for_each_vlan() {
    let mut state = upgraded(protected());
    state.must(set(uplink("eno2")));
    let taken = Refusal::UplinkTaken { uplink: "eno2".to_owned(), network: "vm".to_owned() };
    assert_eq!(state.must_refuse(add(uplink("eno2"))), taken);
    let of_one = NetworkSettings { uplinks: BTreeMap::from([(H2, "eno2".to_owned())]), ..uplink("eno3") };
    assert_eq!(state.must_refuse(add(of_one)), taken);
    state.must(add(NetworkSettings { vlan: Some(120), ..uplink("eno2") }));
}

#[test]
fn impossible_settings_are_refused() {
    let mut state = upgraded(protected());
    let settings = |vlan, mtu| NetworkSettings { vlan, mtu, ..uplink("eno2") };
    for vlan in [0, 4095] {
        assert_eq!(state.must_refuse(add(settings(Some(vlan), None))), Refusal::BadVlan(vlan));
    }
    for mtu in [1279, 9217] {
        assert!(matches!(state.must_refuse(add(settings(None, Some(mtu)))), Refusal::BadMtu { .. }));
    }
    let alone = NetworkSettings { vlan: Some(5), ..NetworkSettings::default() };
    assert_eq!(state.must_refuse(add(alone)), Refusal::VlanWithoutUplink);
}

#[test]
fn vms_that_run_keep_their_connection() {
    let mut state = upgraded(protected());
    state.start(1, H1, true);
    state.must(set(uplink("eno2")));
    let busy = Refusal::NetworkBusy { network: "vm".to_owned(), vms: "vm1".to_owned() };
    for settings in [
        NetworkSettings::default(),
        uplink("eno3"),
        NetworkSettings { vlan: Some(120), ..uplink("eno2") },
        NetworkSettings { mtu: Some(9000), ..uplink("eno2") },
    ] {
        assert_eq!(state.must_refuse(set(settings)), busy);
    }
    state.must(set(NetworkSettings { probe: Some("192.0.2.1".parse().unwrap()), ..uplink("eno2") }));
    state.wish(1, Desired::ForceOff);
    state.must(state.change(1, AuthorityChange::Ended { clean: true }));
    state.must(set(uplink("eno3")));
}

#[test]
fn a_missing_interface_is_replaced_while_vms_run() {
    let mut state = upgraded(protected());
    state.start(1, H1, true);
    state.must(set(uplink("eno2")));
    let (name, why) = ("vm".to_owned(), format!("{} eno2", crate::troubles::NO_INTERFACE));
    let kind =
        AlertKind::UplinkDown { host: H1, network: NETWORK, name, uplink: "eno2".to_owned(), through: None, why };
    state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(0, "h1", kind) });
    state.must_refuse(set(uplink("eno3")));
    state.must(set(NetworkSettings { uplinks: [(H1, "eno3".to_owned())].into(), ..uplink("eno2") }));
}

#[test]
fn a_pool_with_an_older_member_has_networks_without_settings_only() {
    let mut state = protected();
    for command in [set(uplink("eno2")), add(uplink("eno2"))] {
        assert!(matches!(state.must_refuse(command), Refusal::NeedsUpgrade { .. }));
    }
    state.must(add(NetworkSettings::default()));
}
