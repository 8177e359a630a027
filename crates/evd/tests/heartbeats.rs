//! A host sends its heartbeats on time while strangers guess passwords. The test listens in the place of the other host.

use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ev_api::route::Route;
use ev_api::routes::SignInUser;
use ev_core::pool::Settings;
use tokio::task::JoinSet;

use crate::harness::{Host, curl, patience, url};

const HEARTBEAT_PORT: u16 = 7413;

/// Machines that guess at the same time.
const MACHINES: u8 = 10;
/// Names that each machine tries, one after the other. Ten passwords for each name are checked. The host refuses the others at once.
const NAMES: u8 = 5;
const PASSWORDS: usize = 200;

/// The longest time without a heartbeat until `is_over`, as the sum of short steps. If the whole machine stands still
/// for a moment, that is one step, however long it is.
fn longest_gap(socket: &UdpSocket, is_over: &AtomicBool) -> Duration {
    const STEP: Duration = Duration::from_millis(20);
    socket.set_read_timeout(Some(STEP)).unwrap();
    let (mut longest, mut silent) = (Duration::ZERO, Duration::ZERO);
    while !is_over.load(Ordering::Relaxed) {
        silent = if socket.recv(&mut [0; 512]).is_ok() { Duration::ZERO } else { silent + STEP };
        longest = longest.max(silent);
    }
    longest
}

/// Tries passwords from an address of its own. Returns how many were refused as wrong, or as too many.
async fn guess(address: String, machine: u8) -> usize {
    let from = format!("127.9.1.{machine}");
    let mut refused = 0;
    for name in 0..NAMES {
        let body = format!(r#"{{"user":"anna{machine}-{name}","password":"wrong password"}}"#);
        let arguments = ["--insecure", "--interface", &from, "--header", "content-type: application/json"];
        let output = ["--data", &body, "--output", "/dev/null", "--write-out", "%{http_code}\\n", &address];
        let said = curl(&[&arguments[..], &output].concat()).await;
        refused += said.lines().filter(|status| ["401", "409"].contains(status)).count();
    }
    refused
}

#[tokio::test]
async fn heartbeats_are_on_time_while_10_000_wrong_passwords_are_tried() {
    let (host, mut other) = (Host::start(1), Host::start(2));
    host.create_pool().await;
    other.join(&host.token().await).await.unwrap();
    other.kill();
    let socket = UdpSocket::bind((other.address, HEARTBEAT_PORT)).unwrap();
    socket.set_read_timeout(Some(patience())).unwrap();
    socket.recv(&mut [0; 512]).expect("a first heartbeat");
    let is_over = Arc::new(AtomicBool::new(false));
    let listener = std::thread::spawn({
        let is_over = Arc::clone(&is_over);
        move || longest_gap(&socket, &is_over)
    });

    // curl repeats the request for each number, and does not send what follows the #.
    let address = format!("{}#[1-{PASSWORDS}]", url(&host, SignInUser::ROW.path));
    let machines: JoinSet<usize> = (1..=MACHINES).map(|machine| guess(address.clone(), machine)).collect();
    let refused: usize = machines.join_all().await.into_iter().sum();
    is_over.store(true, Ordering::Relaxed);
    let longest = listener.join().unwrap();
    assert_eq!(refused, 10_000);
    let limit = ev_pace::deadline(Duration::from_millis(Settings::default().detection_ms));
    assert!(longest < limit, "{longest:?} without a heartbeat: the other host takes this one for dead after {limit:?}");
}
