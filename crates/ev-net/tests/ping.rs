//! Tests ICMP requests in a network namespace.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use ev_net::Ping;

use crate::support::{in_namespace, ip, patience};

#[test]
fn an_address_answers_each_request_and_only_its_sender_gets_the_reply() {
    in_namespace(|| async {
        ip("link set lo up");
        ip("address add 192.0.2.1/24 dev lo");
        let own: IpAddr = "192.0.2.1".parse().unwrap();
        let (ping, other) = (Ping::new(own, own, 77).unwrap(), Ping::new(own, own, 78).unwrap());
        (1..=3).for_each(|number| ping.ask(number).unwrap());
        let (mut answered, began) = (Vec::new(), Instant::now());
        while answered.len() < 3 && began.elapsed() < patience() {
            answered.extend(ping.answered());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(answered, [1, 2, 3]);
        assert!(other.answered().is_empty(), "these replies are for another sender");
        assert!(Ping::new(own, "203.0.113.9".parse().unwrap(), 1).is_err(), "there is no route");
    });
}
