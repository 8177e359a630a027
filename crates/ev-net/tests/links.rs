//! Tests bridges, uplinks, TAP devices and the watch over interfaces, in a network namespace.

use std::fs::File;
use std::net::UdpSocket;
use std::process::Command;

use ev_net::{LinkState, LinkWatch, Links, LinksError, Tap, TapError};
use ev_types::ids::MacAddress;

use crate::support::place::until_forwarding;
use crate::support::{in_namespace, ip, patience};

const MAC: MacAddress = MacAddress([0x52, 0x54, 0, 0, 0, 1]);

#[test]
fn a_bridge_is_made_once_and_gets_an_uplink_and_a_tap() {
    in_namespace(|| async {
        let links = Links::open().unwrap();
        assert!(links.ensure_bridge("br-test", 1400).await.unwrap());
        assert!(!links.ensure_bridge("br-test", 1400).await.unwrap());
        ip("link add up0 type veth peer name up1");
        links.attach_uplink("br-test", "up0").await.unwrap();
        links.attach_uplink("br-test", "up0").await.unwrap();
        assert!(ip("link show up0").contains("master br-test"));

        let tap = Tap::create("tap-test").unwrap();
        links.plug(&tap, "br-test", MAC).await.unwrap();
        let shown = ip("link show tap-test");
        for part in ["master br-test", "mtu 1400", "fe:54:00:00:00:01", "UP"] {
            assert!(shown.contains(part), "{part} in {shown}");
        }
        assert!(!ip("address show tap-test").contains("inet6"));
        // The device is removed with its last clone. After that, its name can be used again.
        let clone = tap.clone();
        drop(tap);
        assert!(matches!(Tap::create("tap-test"), Err(TapError::Create { .. })));
        drop(clone);
        Tap::create("tap-test").unwrap();

        links.remove("br-test").await.unwrap();
        links.remove("br-test").await.unwrap();
        assert!(!ip("link").contains("br-test"));
    });
}

#[test]
fn a_bridge_forgets_only_one_learned_address() {
    in_namespace(|| async {
        let links = Links::open().unwrap();
        let entries = [("learned", "dynamic"), ("other", "dynamic"), ("set", "static")];
        let bridge = |words: String| {
            let output = Command::new("bridge").args(words.split(' ')).output().unwrap();
            assert!(output.status.success(), "bridge {words}: {}", String::from_utf8_lossy(&output.stderr));
            output.stdout
        };
        let neighbour = MacAddress([0x52, 0x54, 0, 0, 0, 2]);
        for (name, kind) in entries {
            links.ensure_bridge(name, 1500).await.unwrap();
            ip(&format!("link add {name}0 type veth peer name {name}1"));
            ip(&format!("link set {name}1 up"));
            links.attach_uplink(name, &format!("{name}0")).await.unwrap();
            // The kernel refuses a learned address for a port that does not forward yet.
            until_forwarding(&format!("{name}0")).await;
            for mac in [MAC, neighbour] {
                bridge(format!("fdb add {mac} dev {name}0 master {kind}"));
            }
        }
        for name in ["learned", "learned", "set"] {
            links.forget(name, MAC).await.unwrap();
        }
        let known = entries.map(|(name, _)| {
            let shown = String::from_utf8(bridge(format!("fdb show br {name}"))).unwrap();
            [MAC, neighbour].map(|mac| shown.contains(&mac.to_string()))
        });
        assert_eq!(known, [[false, true], [true, true], [true, true]]);
    });
}

#[test]
fn a_router_in_the_guests_network_can_not_give_the_host_an_address_on_a_new_bridge() {
    in_namespace(|| async {
        let links = Links::open().unwrap();
        links.ensure_bridge("guests", 1500).await.unwrap();
        let switch = std::fs::read_to_string("/proc/sys/net/ipv6/conf/guests/disable_ipv6").unwrap();
        assert_eq!(switch.trim(), "1");
        // A bridge of the system keeps its addresses.
        ip("link add system type bridge");
        links.ensure_bridge("system", 1500).await.unwrap();
        ip("address add 2001:db8::1/64 dev system nodad");
    });
}

/// Whether a datagram from a machine on the bridge reaches an address that the host has on another interface.
fn reaches_host(bridge: &str, host: &UdpSocket) -> bool {
    let script = format!(
        "ip link add guest type veth peer name port netns /proc/self/fd/0; ip address add 192.0.2.9/24 dev guest; ip link set guest up; \
         nsenter --net=/proc/self/fd/0 ip link set port master {bridge} up; \
         for mac in '' ff:ff:ff:ff:ff:ff; do \
           [ -z \"$mac\" ] || ip neighbour replace 192.0.2.1 lladdr $mac dev guest; \
           for _ in 1 2 3 4 5 6; do echo hello >/dev/udp/192.0.2.1/7414; sleep 0.25; done; \
         done; ip link del guest"
    );
    let namespace = File::open("/proc/thread-self/ns/net").unwrap();
    let sent = Command::new("unshare").args(["--net", "bash", "-ec", &script]).stdin(namespace).status().unwrap();
    assert!(sent.success());
    std::iter::from_fn(|| host.recv(&mut [0; 16]).ok()).count() > 0
}

#[test]
fn a_guest_does_not_reach_the_hosts_addresses_through_a_bridge_of_the_pool() {
    in_namespace(|| async {
        let links = Links::open().unwrap();
        for interface in ["all", "default"] {
            std::fs::write(format!("/proc/sys/net/ipv4/conf/{interface}/rp_filter"), "0").unwrap();
        }
        ip("link add private type veth peer name other");
        ip("address add 192.0.2.1/24 dev private");
        ["lo", "private", "other"].iter().for_each(|link| drop(ip(&format!("link set {link} up"))));
        let host = UdpSocket::bind("192.0.2.1:7414").unwrap();
        host.set_nonblocking(true).unwrap();
        for bridge in ["system", "earlier"] {
            ip(&format!("link add {bridge} type bridge"));
        }
        std::fs::write("/proc/sys/net/ipv6/conf/earlier/disable_ipv6", "1").unwrap();
        for (bridge, is_reached) in [("system", true), ("guests", false), ("earlier", false)] {
            links.ensure_bridge(bridge, 1500).await.unwrap();
            assert_eq!(reaches_host(bridge, &host), is_reached, "{bridge}");
        }
    });
}

#[test]
fn an_uplink_with_the_hosts_own_address_is_not_put_into_a_bridge() {
    in_namespace(|| async {
        let links = Links::open().unwrap();
        links.ensure_bridge("br-test", 1500).await.unwrap();
        ip("link add up0 type veth peer name up1");
        ip("link set up0 up");
        ip("address add 192.0.2.1/24 dev up0");
        let refused = links.attach_uplink("br-test", "up0").await.unwrap_err().to_string();
        assert!(refused.contains("up0 carries this host's own address 192.0.2.1"), "{refused}");
        assert!(!ip("link show up0").contains("master"), "otherwise the host can't be reached");
        ip("address del 192.0.2.1/24 dev up0");
        links.attach_uplink("br-test", "up0").await.unwrap();
        // If the uplink gets an address later, it stays in the bridge.
        ip("address add 192.0.2.1/24 dev up0");
        links.attach_uplink("br-test", "up0").await.unwrap();
    });
}

#[test]
fn errors_name_the_interface_that_is_missing_or_unusable() {
    in_namespace(|| async {
        let links = Links::open().unwrap();
        assert!(matches!(links.ensure_bridge("lo", 1500).await, Err(LinksError::NotABridge { .. })));
        assert!(
            matches!(links.attach_uplink("no-bridge", "lo").await, Err(LinksError::NoSuchLink { name }) if name == "no-bridge")
        );
        assert!(matches!(links.ensure_bridge("a name that is too long", 1500).await, Err(LinksError::BadName { .. })));
        assert!(matches!(Tap::create("tap%d"), Err(TapError::BadName { .. })));
        let tap = Tap::create("tap-test").unwrap();
        assert!(matches!(links.plug(&tap, "no-bridge", MAC).await, Err(LinksError::NoSuchLink { .. })));
    });
}

#[test]
fn the_hosts_own_addresses_are_listed() {
    in_namespace(|| async {
        ip("link set lo up");
        ip("link add up0 type veth peer name up1");
        ip("link set up0 up");
        ip("address add 192.0.2.1/24 dev up0");
        ip("address add 2001:db8::1/64 dev up0 nodad");
        let mut found = Links::open().unwrap().addresses().await.unwrap();
        found.sort();
        let wanted = ["192.0.2.1", "2001:db8::1"].map(|address| ("up0".to_owned(), address.parse().unwrap()));
        assert_eq!(found, wanted);
    });
}

#[test]
fn the_watch_notices_when_links_appear_lose_their_carrier_and_disappear() {
    in_namespace(|| async {
        ip("link add up0 type veth peer name up1");
        let watch = LinkWatch::start().await.unwrap();
        let mut states = watch.states();
        let mut wait = async |name: &'static str, wanted: Option<LinkState>| {
            let reached = states.wait_for(|states| states.get(name).map(|link| link.state) == wanted);
            let result = tokio::time::timeout(patience(), reached).await.map(drop);
            assert!(result.is_ok(), "{name} did not become {wanted:?}");
        };
        wait("up0", Some(LinkState::Down)).await;
        ip("link set up0 up");
        wait("up0", Some(LinkState::NoCarrier)).await;
        ip("link set up1 up");
        wait("up0", Some(LinkState::Up)).await;
        // An interface that leaves its bridge still exists.
        ip("link add br0 type bridge");
        ip("link set up0 master br0");
        ip("link set up0 nomaster");
        ip("link set up1 down");
        wait("up0", Some(LinkState::NoCarrier)).await;
        ip("link del up0");
        wait("up0", None).await;
    });
}

#[test]
fn the_watch_tells_an_interface_from_an_earlier_one_with_the_same_name() {
    in_namespace(|| async {
        ip("link add up0 type veth peer name up1");
        let watch = LinkWatch::start().await.unwrap();
        let mut states = watch.states();
        let before = states.borrow()["up0"].index;
        ip("link del up0");
        ip("link add up0 type veth peer name up1");
        let made_again = states.wait_for(|states| states.get("up0").is_some_and(|link| link.index != before));
        assert!(tokio::time::timeout(patience(), made_again).await.is_ok());
    });
}

/// The kernel marks a list that has changed while it was read.
#[test]
fn interfaces_and_addresses_are_listed_while_others_come_and_go() {
    in_namespace(|| async {
        for number in 0..30 {
            ip(&format!("link add stays{number} type veth peer name peer{number}"));
        }
        ip("address add 192.0.2.1/24 dev stays7");
        let script = "for n in $(seq 150); do ip link add goes type bridge; ip link del goes; done";
        let mut changes = Command::new("sh").args(["-ec", script]).spawn().unwrap();
        let links = Links::open().unwrap();
        let own = [("stays7".to_owned(), "192.0.2.1".parse().unwrap())];
        while changes.try_wait().unwrap().is_none() {
            let (watch, one, other) = tokio::join!(LinkWatch::start(), links.addresses(), links.addresses());
            assert_eq!(watch.unwrap().states().borrow().keys().filter(|name| name.starts_with("stays")).count(), 30);
            assert_eq!([one.unwrap(), other.unwrap()], [own.clone(), own.clone()]);
        }
        assert!(changes.wait().unwrap().success());
    });
}
