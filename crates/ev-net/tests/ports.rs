//! Tests uplinks, VLANs, and tunnels between the bridges of two hosts.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::process::Command;
use std::time::Duration;

use ev_net::{FoundPort, Links, LinksError, TunnelEnd, arp, trial};

use crate::support::machine::Machine;
use crate::support::{in_namespace, ip, patience};

const GUEST: &str = "192.0.2.10";
const CLIENT: &str = "192.0.2.200";
/// Bytes of data in a UDP packet of 1,500 bytes, without the headers of IP and UDP.
const FULL_BYTES: usize = 1472;

/// Two hosts and a switch. Each host has an uplink to the switch, and a private link to the other host. A client is
/// connected to the switch. An address on the first host's bridge takes the place of a guest.
struct Site {
    hosts: [Machine; 2],
    switch: Machine,
}

impl Site {
    fn new() -> Self {
        let site = Self { hosts: [Machine::new(), Machine::new()], switch: Machine::new() };
        let [one, two] = &site.hosts;
        one.connect("private", two, "private");
        site.switch.ip("link add switch type bridge forward_delay 0 stp_state 0");
        site.switch.ip("link set switch up");
        site.switch.ip(&format!("address add {CLIENT}/24 dev switch"));
        for (number, host) in site.hosts.iter().enumerate() {
            host.ip(&format!("address add 10.9.0.{}/24 dev private", number + 1));
            // Room for a full frame and the headers of the tunnel.
            host.ip("link set private mtu 1600");
            let port = format!("port{number}");
            host.connect("uplink", &site.switch, &port);
            site.switch.ip(&format!("link set {port} master switch"));
            host.run(|| async {
                let links = Links::open().unwrap();
                links.ensure_bridge("guests", 1500).await.unwrap();
                links.attach_uplink("guests", "uplink").await.unwrap();
            });
        }
        one.ip(&format!("address add {GUEST}/24 dev guests"));
        site
    }

    fn make_tunnel(&self, number: usize) {
        let address = |number: usize| format!("10.9.0.{}", number + 1).parse().unwrap();
        let end = TunnelEnd { name: "tunnel", id: 77, local: address(number), remote: address(1 - number), mtu: 1500 };
        self.hosts[number].run(|| async move {
            let links = Links::open().unwrap();
            links.ensure_tunnel(&end).await.unwrap();
            links.ensure_tunnel(&end).await.unwrap();
            links.put_in("guests", "tunnel").await.unwrap();
            let found = links.ports().await.unwrap().into_iter().find(|port| port.name == "tunnel");
            let (name, bridge) = ("tunnel".to_owned(), Some("guests".to_owned()));
            assert_eq!(found, Some(FoundPort { name, bridge, remote: Some(end.remote) }));
        });
        let shown = self.hosts[number].ip("-d link show tunnel");
        assert!(shown.contains(" dev private "), "frames must never use another network: {shown}");
    }

    /// Whether the guest answers the client now.
    fn is_reached(&self) -> bool {
        self.switch
            .run(|| async { arp::answers("switch", GUEST.parse().unwrap(), Duration::from_millis(200)).unwrap() })
    }

    #[track_caller]
    fn wait_until_reached(&self) {
        let deadline = std::time::Instant::now() + patience();
        while !self.is_reached() {
            assert!(std::time::Instant::now() < deadline, "the client does not reach the guest");
        }
    }
}

#[test]
fn a_tunnel_through_the_other_host_carries_full_frames_while_the_uplink_has_no_carrier() {
    let site = Site::new();
    site.wait_until_reached();
    site.switch.ip("link set port0 down");
    assert!(!site.is_reached());
    site.make_tunnel(1);
    site.hosts[0].run(|| async { Links::open().unwrap().take_out("uplink").await.unwrap() });
    site.make_tunnel(0);
    site.wait_until_reached();

    let socket = site.hosts[0].run(|| async { UdpSocket::bind((GUEST, 7000)).unwrap() });
    socket.set_read_timeout(Some(patience())).unwrap();
    site.switch.run(|| async {
        let client = UdpSocket::bind((CLIENT, 0)).unwrap();
        assert_eq!(client.send_to(&[7; FULL_BYTES], (GUEST, 7000)).unwrap(), FULL_BYTES);
    });
    let mut bytes = [0; FULL_BYTES + 1];
    assert_eq!(socket.recv(&mut bytes).unwrap(), FULL_BYTES);

    // The host uses its uplink again.
    site.switch.ip("link set port0 up");
    site.hosts[0].run(|| async {
        let links = Links::open().unwrap();
        links.remove("tunnel").await.unwrap();
        links.put_in("guests", "uplink").await.unwrap();
    });
    site.wait_until_reached();
}

#[test]
fn during_a_detour_the_kernel_refuses_to_put_a_working_uplink_back_and_each_frame_arrives_once() {
    let site = Site::new();
    site.wait_until_reached();
    let host = &site.hosts[0];
    host.run(|| async {
        let links = Links::open().unwrap();
        links.take_out("uplink").await.unwrap();
        links.keep_out("uplink").await.unwrap();
        // The guest's address belongs to the host here. The host must not answer for it on the uplink.
        std::fs::write("/proc/sys/net/ipv4/conf/uplink/arp_ignore", "1").unwrap();
    });
    site.make_tunnel(1);
    site.make_tunnel(0);
    site.wait_until_reached();
    let by_hand = ["-n", &host.name, "link", "set", "uplink", "master", "guests"];
    assert!(!Command::new("ip").args(by_hand).output().unwrap().status.success());

    // If there was a loop, each broadcast of the client would arrive again and again.
    let guest = host.run(|| async {
        let socket = tokio::net::UdpSocket::bind("0.0.0.0:7000").await.unwrap();
        // The host also receives the broadcasts on its uplink. They must not count here.
        socket.bind_device(Some(b"guests")).unwrap();
        socket.into_std().unwrap()
    });
    guest.set_nonblocking(false).unwrap();
    guest.set_read_timeout(Some(patience())).unwrap();
    let client = site.switch.run(|| async { UdpSocket::bind((CLIENT, 0)).unwrap() });
    client.set_broadcast(true).unwrap();
    for number in 0..20 {
        client.send_to(&[number], "192.0.2.255:7000").unwrap();
        let mut received = [0];
        guest.recv(&mut received).unwrap();
        assert_eq!(received, [number]);
    }

    host.run(|| async {
        let links = Links::open().unwrap();
        links.remove("tunnel").await.unwrap();
        links.let_in("uplink").await.unwrap();
        links.attach_uplink("guests", "uplink").await.unwrap();
    });
    site.wait_until_reached();
}

#[test]
fn an_interface_is_kept_out_of_bridges_until_it_is_let_in() {
    in_namespace(|| async {
        let links = Links::open().unwrap();
        links.keep_out("no-such").await.unwrap();
        links.let_in("no-such").await.unwrap();
        ip("link add up0 type veth peer name up1");
        links.ensure_bridge("guests", 1500).await.unwrap();
        links.put_in("guests", "up0").await.unwrap();
        let refused = links.keep_out("up0").await.unwrap_err();
        assert!(matches!(refused, LinksError::InUse { .. }), "{refused}");
        links.take_out("up0").await.unwrap();
        links.keep_out("up0").await.unwrap();
        links.keep_out("up0").await.unwrap();
        links.let_in_others(&BTreeSet::from(["up0".to_owned()])).await.unwrap();
        links.put_in("guests", "up0").await.unwrap_err();
        links.let_in_others(&BTreeSet::new()).await.unwrap();
        links.put_in("guests", "up0").await.unwrap();
    });
}

#[test]
fn an_address_that_nobody_has_does_not_answer() {
    let site = Site::new();
    site.wait_until_reached();
    let nobody = "192.0.2.99".parse().unwrap();
    assert!(!site.switch.run(|| async { arp::answers("switch", nobody, Duration::from_millis(100)).unwrap() }));
    assert!(site.switch.run(|| async { arp::answers("no-such", nobody, Duration::ZERO).is_err() }));
}

#[test]
fn a_tunnel_over_a_link_with_an_mtu_of_1500_carries_full_frames() {
    in_namespace(|| async {
        ip("link add private type veth peer name other");
        ip("address add 10.9.0.1/24 dev private");
        let (local, remote) = ("10.9.0.1".parse().unwrap(), "10.9.0.2".parse().unwrap());
        let end = TunnelEnd { name: "tunnel", id: 77, local, remote, mtu: 1500 };
        Links::open().unwrap().ensure_tunnel(&end).await.unwrap();
        assert!(ip("link show tunnel").contains(" mtu 1500 "));
    });
}

#[test]
fn vlans_are_made_exactly_if_the_kernel_has_them_and_a_refusal_names_the_module() {
    in_namespace(|| async {
        ip("link add up0 type veth peer name up1");
        let links = Links::open().unwrap();
        assert!(matches!(links.ensure_vlan("no-such", 5).await, Err(LinksError::NoSuchLink { .. })));
        let by_ip = ["link", "add", "link", "up0", "name", "by-ip", "type", "vlan", "id", "8"];
        let has_vlans = Command::new("ip").args(by_ip).output().unwrap().status.success();
        for tried in [trial::vlans().await, links.ensure_vlan("up0", 9).await.map(drop)] {
            assert_eq!(tried.is_ok(), has_vlans, "{tried:?}");
            if let Err(refused) = tried {
                assert!(matches!(refused, LinksError::NoModule { module: "8021q", .. }), "{refused}");
                assert!(refused.to_string().contains("modprobe 8021q"), "{refused}");
            }
        }
    });
}

#[test]
fn a_vlan_is_made_once_and_refused_if_the_system_has_made_it() {
    in_namespace(|| async {
        ip("link add up0 type veth peer name up1");
        let links = Links::open().unwrap();
        assert_eq!(links.ensure_vlan("up0", 120).await.unwrap(), "ev120-up0");
        assert_eq!(links.ensure_vlan("up0", 120).await.unwrap(), "ev120-up0");
        assert!(ip("-d link show ev120-up0").contains("id 120"));
        links.ensure_bridge("guests", 9000).await.unwrap();
        links.attach_uplink("guests", "ev120-up0").await.unwrap();
        links.raise_mtu("up0", 9000).await.unwrap();
        links.raise_mtu("ev120-up0", 9000).await.unwrap();
        links.raise_mtu("ev120-up0", 1500).await.unwrap();
        assert!(ip("link show ev120-up0").contains("mtu 9000"));
        ip("link add link up0 name up0.5 type vlan id 5");
        assert!(matches!(links.ensure_vlan("up0", 5).await, Err(LinksError::VlanTaken { vlan: 5, .. })));
    });
}

#[test]
fn a_guest_in_a_bridge_is_not_mistaken_for_another_uplink() {
    in_namespace(|| async {
        let links = Links::open().unwrap();
        assert_eq!(links.other_uplink("guests", "up0").await.unwrap(), None);
        links.ensure_bridge("guests", 1500).await.unwrap();
        for name in ["up0", "guest0"] {
            ip(&format!("link add {name} type veth peer name {name}p"));
            ip(&format!("link set {name} master guests"));
        }
        assert_eq!(links.other_uplink("guests", "up0").await.unwrap(), None);
    });
}

#[test]
fn a_vlan_in_a_bridge_is_found_as_another_uplink() {
    in_namespace(|| async {
        ip("link add up0 type veth peer name up0p");
        let links = Links::open().unwrap();
        links.ensure_bridge("guests", 1500).await.unwrap();
        ip("link set up0 master guests");
        let vlan = links.ensure_vlan("up0p", 5).await.unwrap();
        links.put_in("guests", &vlan).await.unwrap();
        assert_eq!(links.other_uplink("guests", "up0").await.unwrap(), Some(vlan.clone()));
        assert_eq!(links.other_uplink("guests", &vlan).await.unwrap(), None);
    });
}

#[test]
fn an_uplink_is_not_taken_from_another_bridge() {
    in_namespace(|| async {
        ip("link add up0 type veth peer name up1");
        let links = Links::open().unwrap();
        links.check_uplink("guests", "up0").await.unwrap();
        for bridge in ["guests", "other"] {
            links.ensure_bridge(bridge, 1500).await.unwrap();
        }
        links.attach_uplink("guests", "up0").await.unwrap();
        let refused = links.attach_uplink("other", "up0").await.unwrap_err().to_string();
        assert!(refused.contains("up0 is a part of guests"), "{refused}");
        links.take_out("up0").await.unwrap();
        links.take_out("up0").await.unwrap();
        ip("address add 192.0.2.1/24 dev other");
        let refused = links.check_bridge("other", "up0").await.unwrap_err().to_string();
        assert!(refused.contains("other carries this host's own address 192.0.2.1"), "{refused}");
        links.check_bridge("guests", "up0").await.unwrap();
        links.check_bridge("new", "up0").await.unwrap();
        links.take_out("no-such").await.unwrap();
        links.attach_uplink("other", "up0").await.unwrap();
    });
}
