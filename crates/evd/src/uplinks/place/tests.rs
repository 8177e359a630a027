//! Tests of [`Place`] with real bridges, each in a network namespace of its own.

use std::net::SocketAddr;
use std::process::Command;

use ev_core::ids::MemberId;
use ev_core::pool::{CpuFacts, Member, MemberKind, MemoryTracking};
use uuid::Uuid;

use super::*;

#[test]
fn names_of_tunnels_are_short_enough_and_a_tunnel_without_another_end_is_ignored() {
    let found = |name: &str| FoundPort { name: name.to_owned(), bridge: None, remote: None };
    for prefix in [OUT_PREFIX, IN_PREFIX] {
        assert!(format!("{prefix}{:06x}", TunnelId::new(u32::MAX).number()).len() <= 15);
    }
    assert_eq!(tunnel_port(&found("evin-00004d"), &PoolState::default(), MemberId(1)), None);
}

#[test]
fn only_tunnels_that_no_bridge_needs_are_removed() {
    let found = ["evin-000001", "evin-000002", "evout-000003", "eno1", "vxlan7"].map(|name| FoundPort {
        name: name.to_owned(),
        bridge: None,
        remote: Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
    });
    let used = BTreeSet::from(["evin-000002".to_owned()]);
    assert_eq!(unused_tunnels(&found, &used), ["evin-000001", "evout-000003"]);
}

fn host(number: u8) -> Member {
    Member {
        id: MemberId(u64::from(number)),
        uuid: Uuid::from_u128(u128::from(number)),
        name: format!("h{number}"),
        kind: MemberKind::Host,
        peer: SocketAddr::from(([192, 0, 2, number], 7412)),
        api: None,
        heartbeat_port: 7413,
        link_port_base: 7500,
        private: vec![IpAddr::V4(Ipv4Addr::new(10, 9, 0, number))],
        cpu: CpuFacts::default(),
        qemu_version: String::new(),
        machines: Vec::new(),
        memory_tracking: MemoryTracking::Untried,
    }
}

/// Makes an interface that takes the place of a network adapter.
async fn make_uplink(links: &Links) {
    let (local, remote) = (IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2)));
    links.ensure_tunnel(&TunnelEnd { name: "up0", id: 1, local, remote, mtu: 1500 }).await.unwrap();
}

/// A place after the start of the daemon. Its uplink is in no bridge yet.
async fn begun(links: &Links, run_dir: &Path, state: &PoolState) -> Place {
    let plan = Plan {
        name: "vm".to_owned(),
        bridge: "guests".to_owned(),
        interface: "up0".to_owned(),
        vlan: None,
        mtu: 1500,
        probe: None,
    };
    links.ensure_bridge("guests", 1500).await.unwrap();
    make_uplink(links).await;
    Place::begin(links, plan, run_dir, (state, MemberId(1))).await.unwrap()
}

/// A place whose detour has just begun. The system has put the uplink into the bridge, and the place does not know
/// this yet.
async fn surprised(links: &Links, run_dir: &Path, state: &PoolState) -> Place {
    let mut place = begun(links, run_dir, state).await;
    let tunnel = Tunnel { id: TunnelId::new(77), link: Link { to: MemberId(2), number: 1 } };
    place.detour = Detour::new(crate::host::clock::now(), &Ports::from([Port::Out(tunnel)]));
    links.put_in("guests", "up0").await.unwrap();
    place
}

#[tokio::test]
async fn a_tunnel_is_never_in_a_bridge_together_with_an_uplink_that_the_system_has_put_back() {
    let trial = ev_net::trial::in_own_network(|links| async move {
        let folder = tempfile::tempdir().unwrap();
        let mut state = PoolState::default();
        state.members.extend([1, 2].map(host).map(|host| (host.id, host)));
        let mut place = surprised(&links, folder.path(), &state).await;
        assert!(place.settle(&links, &state, MemberId(1)).await);
        let ports = found_ports(&links, "guests", "up0", (&state, MemberId(1))).await?;
        assert_eq!(ports, place.detour.ports(), "the tunnel alone");
        assert!(place.is_settled());
        links.put_in("guests", "up0").await.unwrap_err();

        // A new probe address does not interrupt the detour.
        let plan = Plan { probe: Some(Ipv4Addr::LOCALHOST), ..place.plan.clone() };
        place.leave(&links, Next::Plan(&plan)).await;
        let mut place = Place::begin(&links, plan, folder.path(), (&state, MemberId(1))).await?;
        assert_eq!((&place.ports, place.detour.ports()), (&ports, ports.clone()));

        // The detour ends.
        place.detour = Detour::new(crate::host::clock::now(), &Ports::new());
        assert!(place.settle(&links, &state, MemberId(1)).await);
        let ports = found_ports(&links, "guests", "up0", (&state, MemberId(1))).await?;
        assert_eq!(ports, Ports::from([Port::Uplink]));
        Ok(())
    });
    trial.await.unwrap();
}

#[tokio::test]
async fn a_tunnel_is_never_in_a_bridge_together_with_an_uplink_that_was_renamed() {
    let trial = ev_net::trial::in_own_network(|links| async move {
        let folder = tempfile::tempdir().unwrap();
        let mut state = PoolState::default();
        state.members.extend([1, 2].map(host).map(|host| (host.id, host)));
        let mut place = surprised(&links, folder.path(), &state).await;
        let detour = std::mem::replace(&mut place.detour, Detour::new(crate::host::clock::now(), &Ports::new()));
        for name in ["up0", "up1"] {
            let link = WatchedLink { index: 9, state: LinkState::Up, has_master: true };
            let carriers = BTreeMap::from([(name.to_owned(), link)]);
            let around = Surroundings { state: &state, me: MemberId(1), links: &BTreeSet::new(), carriers: &carriers };
            place.tick(crate::host::clock::now(), &around, TunnelId::new(78));
        }
        for change in ["up0 down", "up0 name up1", "up1 up"] {
            assert!(Command::new("ip").args(["link", "set"]).args(change.split(' ')).status().unwrap().success());
        }
        place.detour = detour;
        place.settle(&links, &state, MemberId(1)).await;
        let ports = found_ports(&links, "guests", "up1", (&state, MemberId(1))).await?;
        assert_eq!(ports, Ports::from([Port::Uplink]));
        Ok(())
    });
    trial.await.unwrap();
}

#[tokio::test]
async fn no_interface_enters_a_bridge_while_the_host_lacks_its_own_address() {
    let trial = ev_net::trial::in_own_network(|links| async move {
        let (folder, own) = (tempfile::tempdir().unwrap(), IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)));
        let state = PoolState::default();
        // While a machine has no address at all, Linux lets programs use every address.
        assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        let mut place = begun(&links, folder.path(), &state).await;
        place.set_up(&links, own, (&state, MemberId(1))).await;
        assert!(!place.settle(&links, &state, MemberId(1)).await);
        assert_eq!(found_ports(&links, "guests", "up0", (&state, MemberId(1))).await?, Ports::new());

        links.ensure_bridge("office", 1500).await?;
        let address = ["address", "add", "192.0.2.1/24", "dev", "office"];
        assert!(Command::new("ip").args(address).status().unwrap().success());
        place.set_up(&links, own, (&state, MemberId(1))).await;
        assert!(place.settle(&links, &state, MemberId(1)).await);
        Ok(())
    });
    trial.await.unwrap();
}

#[tokio::test]
async fn after_a_detour_an_uplink_stays_out_of_a_bridge_that_has_got_another_uplink_meanwhile() {
    let trial = ev_net::trial::in_own_network(|links| async move {
        let (folder, own) = (tempfile::tempdir().unwrap(), IpAddr::V4(Ipv4Addr::LOCALHOST));
        let mut state = PoolState::default();
        state.members.extend([1, 2].map(host).map(|host| (host.id, host)));
        let mut place = surprised(&links, folder.path(), &state).await;
        place.settle(&links, &state, MemberId(1)).await;

        links.ensure_bridge("eno3", 1500).await?;
        let other = links.ensure_vlan("eno3", 5).await?;
        links.put_in("guests", &other).await?;
        place.set_up(&links, own, (&state, MemberId(1))).await;
        place.detour = Detour::new(crate::host::clock::now(), &Ports::new());
        place.settle(&links, &state, MemberId(1)).await;
        assert_eq!(found_ports(&links, "guests", "up0", (&state, MemberId(1))).await?, Ports::new());
        links.attach_uplink("guests", "up0").await.unwrap_err();

        links.remove(&other).await?;
        place.set_up(&links, own, (&state, MemberId(1))).await;
        assert!(place.settle(&links, &state, MemberId(1)).await, "its uplink is back");
        Ok(())
    });
    trial.await.unwrap();
}

#[tokio::test]
async fn an_uplink_that_appears_in_the_bridge_during_a_detour_is_taken_out_at_the_next_check() {
    let trial = ev_net::trial::in_own_network(|links| async move {
        let folder = tempfile::tempdir().unwrap();
        let mut state = PoolState::default();
        state.members.extend([1, 2].map(host).map(|host| (host.id, host)));
        let mut place = surprised(&links, folder.path(), &state).await;
        place.settle(&links, &state, MemberId(1)).await;

        let (now, heard) = (crate::host::clock::now(), BTreeSet::new());
        let tick = |place: &mut Place, index: u32| {
            let carriers =
                BTreeMap::from([("up0".to_owned(), WatchedLink { index, state: LinkState::Up, has_master: false })]);
            let around = Surroundings { state: &state, me: MemberId(1), links: &heard, carriers: &carriers };
            place.tick(now, &around, TunnelId::new(78));
        };
        tick(&mut place, 1);
        place.settle(&links, &state, MemberId(1)).await;

        // Between two checks, the driver makes the adapter again, and the system puts it into the bridge.
        links.remove("up0").await?;
        make_uplink(&links).await;
        links.put_in("guests", "up0").await?;
        tick(&mut place, 2);
        place.settle(&links, &state, MemberId(1)).await;
        let ports = found_ports(&links, "guests", "up0", (&state, MemberId(1))).await?;
        assert_eq!(ports, place.detour.ports(), "the tunnel alone");
        links.put_in("guests", "up0").await.unwrap_err();
        Ok(())
    });
    trial.await.unwrap();
}
