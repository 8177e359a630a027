//! A page of the console that stays open for a day of traffic.
//!
//! A script makes the day of what a busy pool tells in some seconds, and plays it to the page faster than real time. `cargo xtask bench console` does this
//! with more hosts and VMs. It also measures the page while it is connected to that pool.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use ev_api::pool::Role;
use ev_api::routes::{ChangePower, FollowPool, InviteUser, ListVms, SetUser};
use ev_api::stream::StreamFrom;
use ev_api::user::{RoleOn, UserSet};
use ev_api::vm::{DesiredChange, DesiredState, PowerState};
use serde_json::{Map, Value};

use crate::busy;
use crate::harness::{Host, eventually};

/// The most that each figure may be.
const BUDGETS: &str = include_str!("../../../console/budgets.json");

/// For how long the pool's stream is recorded.
const RECORDED: Duration = Duration::from_secs(10);

/// Starts all VMs, and waits until they run.
async fn start_vms(host: &Host) {
    for vm in host.local().ask(ListVms {}).await.unwrap() {
        let change = DesiredChange { desired: DesiredState::Running };
        host.local().ask(ChangePower { vm: vm.name, change }).await.unwrap();
    }
    let all_run = async || {
        let vms = host.local().ask(ListVms {}).await.ok()?;
        vms.iter().all(|vm| vm.power == PowerState::Running).then_some(())
    };
    eventually("all VMs to run", all_run).await;
}

/// Writes down what the pool tells a reader who has just come.
async fn record(host: &Host, file: &Path) {
    let mut lines = host.local().follow_lines(FollowPool { from: StreamFrom::default() }).await.unwrap();
    let (start, mut told) = (Instant::now(), Vec::<u8>::new());
    while start.elapsed() < RECORDED {
        told.extend_from_slice(&lines.next_text().await.unwrap());
    }
    std::fs::write(file, told).unwrap();
}

/// Returns the console's address, and the secret with which a new administrator can sign in.
async fn invite(host: &Host) -> (String, String) {
    let (name, roles) = ("anna".to_owned(), vec![RoleOn { role: Role::Administrator, vm: None }]);
    host.local().ask(SetUser { name: name.clone(), how: UserSet { roles } }).await.unwrap();
    let link = host.local().ask(InviteUser { name }).await.unwrap().link.unwrap();
    let (address, secret) = link.split_once("/#/invitation/").unwrap();
    (address.to_owned(), secret.to_owned())
}

/// Runs a script of `console/e2e`, and returns what it has measured.
async fn measure(script: &str, arguments: &[&str]) -> Map<String, Value> {
    let mut node = tokio::process::Command::new("node");
    node.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../console/e2e")).arg(script).args(arguments);
    let node = node.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("Node is installed");
    let output = node.wait_with_output().await.unwrap();
    assert!(output.status.success(), "{script} has failed: see above");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_stays_small_and_quick_however_long_it_is_open() {
    let (hosts, vms) = busy::size();
    let (pool, reports) = busy::pool(hosts, vms, Instant::now()).await;
    let host = &pool.hosts[0];
    start_vms(host).await;
    let folder = tempfile::tempdir().unwrap();
    let recording = folder.path().join("stream");
    record(host, &recording).await;

    let result = std::env::var_os(busy::RESULT);
    let mut measured = Map::new();
    if result.is_some() {
        let (address, secret) = invite(host).await;
        measured.append(&mut measure("busy.js", &[&address, &secret, "vm000"]).await);
    }
    // From here on, the browser has the machine for itself.
    drop((reports, pool));
    // For about four hours the browser compiles code, and the page fills up. How much of that is done after one hour varies with the load.
    let (from, hours) = if result.is_some() { ("1", "24") } else { ("4", "6") };
    measured.append(&mut measure("day.js", &[recording.to_str().unwrap(), from, hours]).await);
    if let Some(file) = result {
        // The benchmark compares the figures with the budgets itself, after it has shown them.
        return std::fs::write(file, serde_json::to_vec(&measured).unwrap()).unwrap();
    }

    let budgets: Map<String, Value> = serde_json::from_str(BUDGETS).unwrap();
    let slowness = ev_pace::deadline(Duration::from_secs(1)).as_secs_f64();
    for (name, found) in &measured {
        let factor = if name.ends_with("_ms") { slowness } else { 1.0 };
        let most = budgets[name].as_f64().unwrap() * factor;
        assert!(found.as_f64().unwrap() <= most, "{name} is {found}, and may be {most} at most");
    }
}
