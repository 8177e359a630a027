//! A disk grows under a writing guest, also while a host dies at each step.

use std::process::Stdio;
use std::time::Duration;

use ev_failpoint::Step;
use ev_lab::{DiskKind, RepairKind};
use ev_tests::{Load, Pool, Protected, System, TestLab, TinyGuest, TinyImage};

use crate::firmware::ask;
use crate::level3::steps::until_reached;

const LIMIT: Duration = Duration::from_secs(180);

/// The steps of a host, and whether only the host with the guest takes them.
const STEPS: [(Step, bool); 4] = [
    (Step::ReplicaExtended, false),
    (Step::GrowthHeard, false),
    (Step::ReplicaGrown, false),
    (Step::GrowthShown, true),
];

pub fn grow(pool: Pool<'_>, host: &str, size_mib: u64) -> String {
    pool.ok(host, &["disk-grow", "tiny", "0", "--size", &format!("{size_mib}M")])
}

/// The guest sees this size, and can use the disk's last MiB. The size is the seed of what it writes there.
pub fn has_size(lab: &TestLab, size_mib: u64) {
    ask(lab, "the new size", |guest| match guest.call("size")?.join(" ") {
        size if size == format!("size {}", size_mib << 20) => guest.fill(size_mib - 1, 1, size_mib),
        other => Err(std::io::Error::other(other).into()),
    });
}

pub fn has_last_mib(lab: &TestLab, size_mib: u64) {
    ask(lab, "the last MiB of the grown disk", |guest| guest.check(size_mib - 1, 1, size_mib));
}

#[test]
fn a_disk_grows_at_level_0_and_its_snapshot_from_before_still_works() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &TinyImage::find().create_arguments("tiny", "64M", TinyImage::ADDRESS));
    pool.ok("h1", &["vm-start", "tiny"]);
    let boot_id = ask(&lab, "the guest's first answer", TinyGuest::boot_id);
    has_size(&lab, 64);
    pool.ok("h1", &["vm-snapshot", "tiny", "--name", "small", "--wait"]);
    grow(pool, "h1", 96);
    has_size(&lab, 96);
    ask(&lab, "a write", |guest| guest.fill(63, 1, 1));
    assert_eq!(ask(&lab, "the boot id", TinyGuest::boot_id), boot_id, "it ran on");
    for (size, why) in [("64M", "can't shrink"), ("63T", "free"), ("65T", "at most")] {
        let refused = pool.ev("h1", &["disk-grow", "tiny", "0", "--size", size]).expect_err(why);
        assert!(refused.message.contains(why), "{refused}");
    }

    pool.ok("h1", &["vm-force-off", "tiny", "--wait"]);
    grow(pool, "h1", 128);
    pool.ok("h1", &["snapshot-clone", "tiny", "small", "clone", "--wait"]);
    assert_eq!(pool.vm("h1", "clone").disks[0].size_bytes, 64 << 20);
    pool.ok("h1", &["snapshot-revert", "tiny", "small", "--wait"]);
    pool.ok("h1", &["vm-start", "tiny"]);
    has_last_mib(&lab, 64);
    has_size(&lab, 128);
}

#[test]
fn a_disk_grows_at_level_2_without_a_copy_and_the_other_host_has_its_new_part() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (boot_id, before) = (protected.boot_id(), protected.in_sync("h1"));
    grow(protected.pool, "h1", 300);
    has_size(&lab, 300);
    assert_eq!(protected.in_sync("h1").generation, before.generation + 1, "no record was without a replica");
    assert_eq!(protected.boot_id(), boot_id, "it ran on");
    protected.kill_active(&load, "h1");
    has_last_mib(&lab, 300);
    protected.assert_nothing_lost(load);
}

#[test]
fn a_disk_grows_at_level_3_and_the_guest_continues_with_it_on_the_other_host() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let before = system.protected("h1");
    grow(system.pool, "h1", 300);
    has_size(&lab, 300);
    system.protected_anew("h1", &before);
    system.kill_active(&stream, "h1");
    has_last_mib(&lab, 300);
    has_size(&lab, 300);
    system.unnoticed(stream, &["h1", "h2"]);
}

/// `protected` waits until the VM has all its protection, and returns its host.
fn hosts_die_at_each_step(vm: Protected<'_>, load: Load, protected: impl Fn() -> String) {
    let (lab, pool) = (vm.lab, vm.pool);
    let mut size_mib = 256;
    let cases = STEPS.into_iter().flat_map(|(step, only_active)| [(step, true), (step, only_active)]);
    let mut cases: Vec<_> = cases.collect();
    cases.dedup();
    for (step, is_active) in cases {
        let active = protected();
        let victim = if is_active { active } else { vm.other_than(&active) };
        let survivor = vm.other_than(&victim);
        let (old, new) = (pool.vm(&survivor, "tiny").disks[0].size_bytes, (size_mib + 8) << 20);
        size_mib += 8;
        let failpoint = lab.stop_at(&victim, step);
        let mut command = lab.command(&survivor, "ev").expect("the host is on");
        command.args(["disk-grow", "tiny", "0", "--size", &new.to_string()]).stdout(Stdio::null());
        let mut command = command.spawn().expect("ev is installed");
        until_reached(&failpoint);
        lab.kill(&victim).expect("the host dies");
        // If the other host has given up this one's replica or memory just before, the VM waits for nobody or for this host.
        lab.start(&victim).expect("the host starts");
        load.wait_for_more(50, LIMIT);
        let is_done = command.wait().expect("it ends").success();
        protected();
        let size = pool.vm(&survivor, "tiny").disks[0].size_bytes;
        println!("{step:?}, host of the guest: {is_active}, done: {is_done}, grown: {}", size == new);
        assert!(size == new || (size == old && !is_done), "{size}");
        if !is_done {
            grow(pool, &survivor, size_mib);
        }
        has_size(lab, size_mib);
    }
    protected();
    // At Level 3 the replicas always differ a little.
    if pool.vm("h1", "tiny").level == 3 {
        pool.ok("h1", &["vm-protect", "tiny", "--level", "2", "--wait"]);
    }
    pool.compare("h1", "tiny", &[]).expect("both replicas are the same");
    (264..=size_mib).step_by(8).for_each(|size_mib| has_last_mib(lab, size_mib));
    vm.assert_nothing_lost(load);
}

#[test]
fn either_host_dies_at_each_step_at_level_2() {
    let lab = TestLab::up(2, 1);
    let (vm, load) = Protected::tiny(&lab);
    hosts_die_at_each_step(vm, load, || vm.in_sync("h1").active.expect("it runs"));
}

#[test]
fn either_host_dies_at_each_step_at_level_3() {
    let lab = TestLab::up(2, 1);
    let (system, load) = System::tiny_with_writes(&lab);
    let vm = Protected { lab: &lab, pool: system.pool, vm: system.vm };
    hosts_die_at_each_step(vm, load, || system.protected("h1").active_host());
}

#[test]
fn a_disk_does_not_grow_while_its_guest_depends_on_the_other_hosts_replica() {
    let lab = TestLab::up(2, 1);
    let (vm, load) = Protected::tiny(&lab);
    let active = vm.in_sync("h1").active.expect("it runs");
    lab.fail_disk(&active, DiskKind::Storage).expect("it fails");
    load.wait_for_more(100, LIMIT);
    let refused = vm.pool.ev("h1", &["disk-grow", "tiny", "0", "--size", "300M"]).expect_err("it is refused");
    assert!(refused.message.contains("uses the other host's replica"), "{refused}");
    lab.repair_disk(&active, DiskKind::Storage, RepairKind::Same).expect("it works again");
    vm.in_sync("h1");
    grow(vm.pool, "h1", 300);
    has_size(&lab, 300);
    vm.assert_nothing_lost(load);
}
