//! A guest on a VLAN is reached after a takeover, and through the other host when its own uplink fails.

use ev_api::network::UplinkState;
use ev_lab::Network;
use ev_tests::{Pool, TestLab};

use super::protected;
use crate::networks::uplinks;

/// The client sends and receives only frames of the VLAN.
const CLIENT_INTO_VLAN: &str = "ip address flush dev vmnet && ip link add link vmnet name tagged type vlan id 120 && \
                                ip address add 10.10.3.200/24 dev tagged && ip link set tagged up";

#[test]
fn a_guest_on_a_vlan_is_reached_after_a_takeover_and_through_the_other_host() {
    let lab = TestLab::up(2, 1);
    assert!(lab.command("client", "sh").unwrap().args(["-c", CLIENT_INTO_VLAN]).status().unwrap().success());
    let pool = Pool::create(&lab);
    pool.ok("h1", &["network-set", "vm", "--uplink", "vmnet", "--vlan", "120"]);
    let (system, stream) = protected(&lab, pool);
    let gone_on = system.kill_active(&stream, "h1");
    system.bring_back(&stream, &gone_on);

    uplinks(pool, [UplinkState::Works, UplinkState::Works]);
    lab.unplug("h2", Network::Vm).expect("unplugs");
    uplinks(pool, [UplinkState::Works, UplinkState::Detour]);
    system.goes_on(&stream);
    assert_eq!(system.view("h2").active_host(), "h2");
    system.unnoticed(stream, &["h1", "h2", "h1"]);
}
