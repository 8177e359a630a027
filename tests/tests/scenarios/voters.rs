//! Members whose copy of the pool's state was set back, or is gone.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ev_api::event::{AlertView, EventView};
use ev_api::vm::VmView;
use ev_lab::DiskKind;
use ev_tests::{Protected, TestLab, eventually};

const LIMIT: Duration = Duration::from_secs(120);

#[test]
pub fn a_quorum_server_of_yesterday_serves_no_old_data_and_no_vm_disappears() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let pool = protected.pool;
    let active = protected.in_sync("h1").active.expect("it runs");
    let stale = protected.other_than(&active);

    // The nightly backup of the quorum server's machine.
    let backup = lab.plan().node_dir(lab.plan().node("q1").expect("there")).join("yesterday.img");
    lab.kill("q1").expect("dies");
    copy(&disk_of(&lab, "q1"), &backup);
    lab.start("q1").expect("starts");
    let before = eventually("the quorum server's pulse", LIMIT, || pulse(&lab));
    eventually("a day, or what shows that time has passed", LIMIT, || match pulse(&lab) {
        Ok(now) if now >= before + 2 => Ok(()),
        other => Err(format!("{other:?} after {before}")),
    });

    lab.kill(&stale).expect("dies");
    load.wait_for_more(50, LIMIT);
    pool.ok(&active, &["vm-create", "newer", "--disk", "64M", "--host", active.as_str()]);
    lab.kill(&active).expect("dies");
    lab.kill("q1").expect("dies");
    copy(&backup, &disk_of(&lab, "q1"));
    lab.start("q1").expect("starts");
    lab.start(&stale).expect("starts");

    eventually("an alert that says why nothing runs", LIMIT, || {
        let alerts: Vec<AlertView> = pool.try_json(&stale, &["alert-list"]).map_err(|failure| failure.to_string())?;
        let fits = |alert: &AlertView| alert.message.contains("q1 does not vote");
        if alerts.iter().any(fits) { Ok(()) } else { Err(format!("{alerts:?}")) }
    });
    // This waits for a pool master for longer than an election takes.
    let created = pool.ev(&stale, &["vm-create", "too-early", "--disk", "64M"]);
    assert!(created.is_err(), "a stale host leads the pool");

    lab.start(&active).expect("starts");
    load.wait_for_more(50, LIMIT);
    protected.in_sync(&active);
    for host in [&active, &stale] {
        eventually("both VMs in the pool", LIMIT, || {
            let vms: Vec<VmView> = pool.try_json(host, &["vm-list"]).map_err(|failure| failure.to_string())?;
            let has = |name: &str| vms.iter().any(|vm| vm.name == name);
            if has("newer") && has("tiny") { Ok(()) } else { Err(format!("{host}: {vms:?}")) }
        });
    }
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=0);
}

#[test]
fn a_host_whose_pool_database_is_gone_comes_back_automatically_and_keeps_its_disks() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let before = protected.in_sync("h1");
    let active = before.active.expect("it runs");
    let broken = protected.other_than(&active);
    let boot_id = protected.boot_id();
    let database = lab.plan().state_dir(lab.plan().node(&broken).expect("there")).join("pool/raft.redb");
    std::fs::remove_file(&database).expect("it is there");
    lab.kill_program(&broken, "evd").expect("evd runs");
    eventually("an event that tells of it", LIMIT, || {
        let events: Vec<EventView> =
            protected.pool.try_json(&active, &["event-list"]).map_err(|failure| failure.to_string())?;
        let fits = |event: &EventView| event.object == broken && event.message.contains("missing");
        if events.iter().any(fits) { Ok(()) } else { Err(format!("{:?}", events.last())) }
    });
    load.wait_for_more(50, LIMIT);
    let view = protected.in_sync(&active);
    assert_eq!(view.generation, before.generation, "its disks are as good as before: {view:?}");
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on");

    // It votes again, and its disks are good.
    protected.kill_active(&load, &active);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
}

fn disk_of(lab: &TestLab, machine: &str) -> PathBuf {
    lab.plan().image(lab.plan().node(machine).expect("there"), DiskKind::System)
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("--sparse=always").args([from, to]).status().expect("cp runs");
    assert!(copied.success(), "{} was not copied", from.display());
}

/// The quorum server's own pulse, which rises while it runs.
fn pulse(lab: &TestLab) -> Result<u64, String> {
    let config = lab.plan().config_path(lab.plan().node("q1").expect("there"));
    let mut command = lab.command("q1", "ev-quorumd").map_err(|error| error.to_string())?;
    let output = command.arg("--config").arg(config).args(["status", "--output", "json"]).output();
    let output = output.map_err(|error| error.to_string())?;
    let status: serde_json::Value = serde_json::from_slice(&output.stdout).map_err(|error| error.to_string())?;
    status["pools"][0]["pulse"].as_u64().filter(|pulse| *pulse > 0).ok_or_else(|| status.to_string())
}
