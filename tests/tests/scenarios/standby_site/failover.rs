//! VMs move to the standby site and back: by plan, and after a disaster.

use std::time::Instant;

use ev_api::site::CopyState;
use ev_tests::{
    BESIDE_LOAD, DebianGuest, Load, Postgres, Service, TestLab, TinyGuest, TinyImage, eventually, in_client,
};

use super::{LIMIT, Sites, VM};
use crate::firmware::ask;
use crate::tpm::{has_secrets, seal};

const AT_MIB: u64 = BESIDE_LOAD.0;

#[test]
fn a_planned_failover_and_failback_keep_each_write_the_firmware_and_changed_disks() {
    let lab = TestLab::up(3, 1);
    let sites = Sites::create(&lab);
    sites.create_tiny("--uefi --tpm --disk 16M");
    sites.add("h3", "--every 5s");
    sites.first_round("h3");
    for line in [
        "disk-grow shop 0 --size 300M",
        "disk-remove shop 1 --yes",
        "disk-purge shop 1 --yes",
        "disk-add shop --size 8M",
        "disk-add shop --size 4M",
        "vm-protect shop --level 2 --wait",
        "vm-start shop",
    ] {
        sites.ok("h1", line);
    }
    seal(&lab, 1);
    ask(&lab, "a boot entry", |guest| guest.write_boot_entry(0xaa, "before"));
    ask(&lab, "data", |guest| guest.fill(270, 24, 7));
    for line in ["vm-start shop", "vm-snapshot shop", "disk-add shop --size 4M"] {
        sites.refused("h3", line, "only a copy");
    }
    sites.refused("h3", "standby-start shop", "has not handed");
    sites.refused("h3", "standby-start shop --other-site-is-off --yes", "is on there");
    let load = Load::start(&lab, 0, || TinyGuest::connect(TinyImage::ADDRESS));
    load.wait_for_more(50, LIMIT);

    sites.move_tiny("h1", "h3");
    sites.refused("h1", "vm-start shop", "only a copy");
    let hardware = |host| {
        let vm = sites.pool.vm(host, VM);
        (vm.uuid, vm.nics[0].mac.clone(), Vec::from_iter(vm.disks.iter().map(|disk| disk.size_bytes)))
    };
    assert_eq!(hardware("h3"), hardware("h1"));
    load.wait_for_more(50, LIMIT);
    has_secrets(&lab, &[1]);
    seal(&lab, 2);
    sites.add("h1", "--every 1h");
    let back = sites.first_round("h1");
    assert!(back.read_bytes < 20 << 20 && back.sent_bytes < back.changed_bytes * 12 / 10, "{back:?}");

    sites.move_tiny("h3", "h1");
    load.wait_for_more(50, LIMIT);
    let acknowledged = load.stop().acknowledged;
    assert_eq!(ask(&lab, "the writes", |guest| guest.missing(acknowledged)), Vec::<u64>::new());
    ask(&lab, "the data", |guest| guest.check(270, 24, 7));
    has_secrets(&lab, &[1, 2]);
    assert_eq!(ask(&lab, "the boot entry", |guest| guest.boot_entry(0xaa)), "before");
    assert_eq!(sites.pool.wait_in_sync("h1", VM, LIMIT).level, 2);
    sites.next_round("h3");
    sites.assert_equal();
    println!("{}\n{}", sites.ok("h1", "standby-list"), sites.ok("h1", "event-list"));
}

#[test]
fn an_old_site_that_returns_is_a_conflict_and_its_writes_stay_as_a_snapshot() {
    let lab = TestLab::up(3, 0);
    let sites = Sites::create(&lab);
    sites.create_tiny("");
    sites.ok("h1", "vm-start shop");
    ask(&lab, "data", |guest| guest.fill(AT_MIB, 16, 1));
    sites.add("h3", "--every 1h");
    sites.first_round("h3");
    ask(&lab, "later data", |guest| guest.fill(AT_MIB + 16, 1, 2));
    sites.wait_for("h1", "pool-show", "shop can start on the standby site depot: its copy is", true);
    assert!(sites.ok("h3", "vm-list").contains("off (copy)"));
    lab.kill("h1").unwrap();

    sites.refused("h3", "standby-start --all", "--other-site-is-off");
    sites.refused("h3", "standby-start --all --other-site-is-off", "s old");
    let begun = Instant::now();
    sites.ok("h3", "standby-start --all --other-site-is-off --yes --wait --timeout 120");
    println!("the start took {:?}", begun.elapsed());
    ask(&lab, "the data", |guest| guest.check(AT_MIB, 16, 1));
    ask(&lab, "other data", |guest| guest.fill(AT_MIB + 16, 1, 3));

    lab.start("h1").unwrap();
    for host in ["h1", "h3"] {
        sites.wait_for(host, "alert-list --output json", "sites-conflict", true);
    }
    sites.add("h1", "--every 1h");
    sites.wait("h1", "the conflict", |one| one.state == CopyState::Conflict);
    sites.refused("h1", "standby-hand-over shop --yes", "both sites claim");
    sites.ok("h1", "vm-force-off shop --wait");
    assert_eq!([sites.states("h1").len(), sites.states("h3").len()], [0, 1], "nothing was copied");
    sites.ok("h1", "standby-yield shop");
    let back = sites.first_round("h1");
    assert!(
        back.changed_bytes == 1 << 20 && back.read_bytes < 4 << 20 && back.sent_bytes < (12 << 20) / 10,
        "{back:?}"
    );
    for host in ["h1", "h3"] {
        sites.wait_for(host, "alert-list --output json", "sites-conflict", false);
    }

    sites.move_tiny("h3", "h1");
    ask(&lab, "the standby's data", |guest| guest.check(AT_MIB + 16, 1, 3));
    let kept = sites.states("h1").into_iter().find(|one| one.name.starts_with("before-failback")).expect("it is kept");
    sites.ok("h1", "vm-force-off shop --wait");
    sites.ok("h1", &format!("snapshot-revert shop {} --wait", kept.name));
    sites.ok("h1", "vm-start shop");
    ask(&lab, "the old site's data", |guest| guest.check(AT_MIB + 16, 1, 2));
    sites.ok("h3", "standby-set office --every 5s");
    sites.next_round("h3");
    sites.assert_equal();
}

#[test]
fn a_database_loses_no_row_by_plan_and_is_whole_after_a_disaster() {
    let (lab, limit) = (TestLab::up(3, 0), 3 * LIMIT);
    let sites = Sites::create(&lab);
    sites.pool.ok("h1", &DebianGuest::find().import_arguments(VM));
    sites.add("h3", "--every 20s");
    sites.add("h1", "--every 20s");
    sites.ok("h1", "vm-start shop");
    let load = Load::start(&lab, 0, Postgres::connect);
    for (from, to) in [("h1", "h3"), ("h3", "h1")] {
        load.wait_for_more(100, limit);
        sites.first_round(to);
        println!("to {to}: {:?}", sites.next_round(to));
        sites.move_vm(from, to);
    }
    load.wait_for_more(100, limit);
    let acknowledged = load.acknowledged();
    sites.next_round("h3");
    let report = sites.ok("h3", "drill --yes --boot-seconds 900");
    assert!(report.contains("passed: 2 of 2"), "{report}");
    lab.kill("h1").unwrap();
    load.stop();
    sites.ok("h3", "standby-start shop --other-site-is-off --yes --wait --timeout 120");
    let missing = in_client(&lab, || eventually("the database", limit, || Postgres::connect()?.missing(acknowledged)));
    assert_eq!(missing, Vec::<u64>::new());
    assert_eq!(Postgres::check_integrity(&lab), Ok(()));
}

#[test]
fn vms_start_in_their_order_or_from_an_older_state_and_a_vm_without_a_copy_is_named() {
    let lab = TestLab::up(3, 0);
    let sites = Sites::create(&lab);
    sites.create_tiny("");
    for (name, order) in [("app", 2), ("db", 1)] {
        sites.ok("h1", &format!("vm-create {name} --memory 64 --disk 8M"));
        sites.ok("h1", &format!("vm-set {name} --start-order {order}"));
    }
    sites.ok("h1", "vm-start shop");
    ask(&lab, "data", |guest| guest.fill(AT_MIB, 1, 1));
    sites.add("h3", "--every 10s --keep-last 50");
    sites.first_round("h3");
    ask(&lab, "ransomware", |guest| guest.fill(AT_MIB, 1, 2));
    sites.ok("h1", "network-add plant");
    sites.ok("h1", "vm-create late --memory 64 --disk 8M --nic plant");
    sites.next_round("h3");
    sites.wait_for("h3", "standby-list", "the network plant", true);
    lab.kill("h1").unwrap();

    let start = "standby-start --other-site-is-off --yes --wait --timeout 300";
    sites.ok("h3", &format!("{start} shop --snapshot {}", sites.states("h3")[0].name));
    ask(&lab, "the older data", |guest| guest.check(AT_MIB, 1, 1));
    sites.refused("h3", &format!("{start} --all"), "they have no copy: late");
    let [db, app] = ["db", "app"].map(|name| {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", lab.qemu_of("h3", name))).unwrap();
        stat.rsplit(") ").next().unwrap().split(' ').nth(19).unwrap().parse::<u64>().unwrap()
    });
    assert!(db < app, "their QEMUs have started at the ticks {db} and {app}");
}

#[test]
fn the_consoles_set_a_standby_site_up_fail_over_and_back_and_end_a_conflict() {
    let lab = TestLab::up(3, 0);
    let sites = Sites::create(&lab);
    sites.ok("h1", "vm-create shop --memory 64 --disk 8M");
    ev_tests::use_console(&lab, "h2", sites.pool, "anna", "standby.js", "");
}
