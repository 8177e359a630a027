//! Paths to iSCSI volumes go silent under a writing guest. One host uses its volume as a disk, and the other one as a storage.

use std::process::Command;
use std::time::Duration;

use ev_api::host::HostView;
use ev_api::sensor::{SensorHealth, SensorView};
use ev_tests::{Load, Pool, Protected, System, TestLab, TinyGuest, TinyImage, eventually, from_manual, programs};

use super::KVM;

const LIMIT: Duration = Duration::from_secs(60);

fn shell(script: &str, arguments: &[&str]) -> String {
    assert!(
        std::env::var_os("EV_TEST_EMULATED_MACHINE").is_some(),
        "this test changes its machine: use cargo xtask test --kvm"
    );
    let output = Command::new("sh").args(["-exc", script]).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// `add` makes these paths lose all packets, and `del` repairs them. Nothing tells the host.
fn loss(verb: &str, paths: &str) {
    shell(&format!("for path in {paths}; do tc qdisc {verb} dev path$path root netem loss 100%; done"), &[]);
}

/// The path that each of the two volumes uses now.
fn used_paths() -> String {
    let script = r"for disk in $(multipath -ll | grep -A1 status=active | grep -o 'sd[a-z]'); do
        cut -d. -f3 /sys/block/$disk/device/../../connection*/iscsi_connection/*/persistent_address; done";
    let paths = shell(script, &[]);
    assert_eq!(paths.lines().count(), 2, "{paths}");
    paths.replace('\n', " ")
}

/// The hosts share one kernel, so `h1` sees the devices of both.
fn sensor(pool: Pool<'_>, name: &str, health: SensorHealth) -> SensorView {
    eventually(&format!("{name} to be {health:?}"), LIMIT, || {
        let sensors = pool.json::<Vec<HostView>>("h1", &["host-list"]).swap_remove(0).sensors;
        sensors.iter().find(|one| one.name == name && one.health == health).cloned().ok_or(format!("{sensors:?}"))
    })
}

fn follow_advice(pool: Pool<'_>, timeout_ms: &str) {
    let command = format!("ev pool-set --storage-timeout {timeout_ms}");
    eventually(&command, LIMIT, || {
        let alerts = pool.causes("h1");
        if alerts.iter().any(|alert| alert.message.contains(&command)) { Ok(()) } else { Err(format!("{alerts:?}")) }
    });
    pool.ok("h1", &command.split(' ').skip(1).collect::<Vec<_>>());
}

/// Cuts one path of each host, and then both paths of the active host. Returns the number of acknowledged writes.
fn cut_paths(vm: Protected<'_>, first: u64, active: &str, both: &str) -> u64 {
    let writing = |first| {
        let load = Load::start(vm.lab, first, || TinyGuest::connect_eagerly(TinyImage::ADDRESS));
        load.wait_for_more(5, LIMIT);
        load
    };
    let all_are = |health| ["h1", "h2"].map(|name| sensor(vm.pool, name, health));
    all_are(SensorHealth::Good);
    let (load, before, used) = (writing(first), vm.in_sync("h1"), used_paths());
    assert_eq!(before.active.as_deref(), Some(active));
    loss("add", &used);
    load.wait_for_more(10, LIMIT);
    let one = load.stop();
    println!("Level {}, one path: {one:?}", before.level);
    assert_eq!(all_are(SensorHealth::Warning)[0].reading, "1 of 2 paths");
    loss("del", &used);
    all_are(SensorHealth::Good);
    assert!(one.longest_gap > Duration::from_secs(1), "no write has met the silent path");
    assert_eq!(vm.in_sync("h1").generation, before.generation, "a replica was dropped, or the VM has moved");

    let load = writing(one.acknowledged);
    loss("add", both);
    load.wait_for_more(10, LIMIT);
    let all = vm.assert_nothing_lost(load);
    assert!(!vm.pool.vm("h1", vm.vm).disks[0].in_sync);
    sensor(vm.pool, active, SensorHealth::Failing);
    loss("del", both);
    let after = vm.pool.wait_vm("h1", vm.vm, "the end of a copy", LIMIT, |view| {
        let disk = &view.disks[0];
        disk.in_sync && disk.copy != before.disks[0].copy && disk.copy.as_ref().is_some_and(|copy| !copy.running)
    });
    let copy = after.disks[0].copy.as_ref().unwrap();
    println!("Level {}, both paths: {copy:?}", before.level);
    assert!(!copy.full && copy.moved_bytes > 0 && one.reconnects + all.reconnects == 0);
    assert_eq!(after.active.as_deref(), Some("h1"));
    all.acknowledged
}

#[test]
fn one_silent_path_costs_nothing_and_two_cost_a_delta_copy_at_levels_2_and_3() {
    let commands = from_manual("iscsi.md", "sh").replace("10.0.6.1", "10.0.6.1 10.0.7.1 10.0.8.1");
    let packages = programs().with_file_name("iscsi");
    println!(
        "{}",
        shell(include_str!("iscsi.sh"), &[packages.to_str().unwrap(), &from_manual("iscsi.md", "text"), &commands])
    );
    // The same kernel also shows what a host says about a software RAID that lacks a drive.
    shell(
        "truncate -s 16M /tmp/half; mdadm --create /dev/md7 --run -l1 -n2 $(losetup --find --show /tmp/half) missing",
        &[],
    );
    let lab = TestLab::up(2, 1);
    std::os::unix::fs::symlink("/", lab.plan().node_dir(lab.plan().node("h1").unwrap()).join("sensors")).unwrap();
    let pool = Pool::create(&lab);
    pool.ok("h1", &["pool-set", "--storage-timeout", "3000"]);
    pool.ok("h1", &["storage-add", "san", "--path", "/san", "--host", "h2"]);
    let mut arguments = TinyImage::find().light().create_arguments("tiny", "256M", TinyImage::ADDRESS);
    let disk = arguments.iter().position(|word| word == "--disk").unwrap();
    arguments.splice(disk..disk + 2, ["--existing-disk", "h1:/dev/mapper/h1", "--storage", "san"].map(str::to_owned));
    follow_advice(pool, "6000");
    assert_eq!(sensor(pool, "md7", SensorHealth::Warning).why.unwrap(), "the array lacks 1 of its drives");
    let (vm, load) = Protected::created(&lab, pool, &arguments);
    let (system, written, boot) = (System { lab: &lab, pool, vm: vm.vm }, load.stop().acknowledged, vm.boot_id());
    system.assert_runs_with("h1", KVM);
    let written = cut_paths(vm, written, "h1", "5 6");

    pool.ok("h1", &["vm-protect", vm.vm, "--level", "3", "--wait"]);
    follow_advice(pool, "18000");
    pool.ok("h1", &["vm-move", vm.vm]);
    system.protected_on("h2");
    cut_paths(vm, written, "h2", "7 8");
    assert_eq!(vm.boot_id(), boot);
    pool.ok("h1", &["vm-protect", vm.vm, "--level", "2", "--wait"]);
    pool.compare("h1", vm.vm, &[]).unwrap();
}
