//! A drill boots the copies. Here the office is the standby site, so that the copies lie on two hosts.

use std::fs::File;

use ev_api::drill::DrillReport;
use ev_api::drill::DrillVerdict::{Broken, Kept, Skipped, Unproven};
use ev_api::snapshot::SnapshotView;
use ev_tests::{BESIDE_LOAD, Load, TestLab, TinyGuest, TinyImage, Unhurried, eventually};

use super::{LIMIT, Sites, VM};
use crate::drill::{assert_found, has_leftovers, test_processes};
use crate::firmware::ask;

#[test]
fn a_drill_boots_the_copies_of_both_hosts_while_rounds_continue_and_finds_a_damaged_one() {
    let lab = TestLab::up(3, 1);
    let sites = Sites::create(&lab);
    for name in [VM, "till"] {
        sites.pool.ok("h3", &TinyImage::find().light().create_arguments(name, "256M", TinyImage::ADDRESS));
    }
    sites.ok("h3", "vm-start shop");
    ask(&lab, "data", |guest| guest.fill(BESIDE_LOAD.0, 4, 1));
    let load = Load::start(&lab, 0, || TinyGuest::connect_patiently(TinyImage::ADDRESS).map(Unhurried));
    sites.add("h1", "--every 5s --keep-last 1");
    sites.first_round("h1");
    sites.wait_for("h1", "standby-list", "no copy", false);
    assert_ne!(sites.pool.vm("h1", VM).hosts, sites.pool.vm("h1", "till").hosts);

    let (master, boot_s) = (sites.pool.master("h1"), ev_pace::deadline(LIMIT / 6).as_secs());
    std::thread::scope(|scope| {
        scope.spawn(|| sites.pool.ev("h1", &["drill", "--yes", "--boot-seconds", &boot_s.to_string()]));
        eventually("the test guest", LIMIT, || test_processes(&lab, &master).pop().ok_or("none"));
        sites.next_round("h1");
        sites.refused("h1", &format!("snapshot-delete shop {} --yes", sites.states("h1")[0].name), "job");
    });
    println!("{}", sites.ok("h1", "drill-show"));
    let report: DrillReport = sites.pool.json("h1", &["drill-show"]);
    for name in [VM, "till"] {
        assert_found(&report, &format!("clone of the copy of {name}"), Kept);
        // This guest has neither an agent nor a login prompt.
        let boot = assert_found(&report, &format!("boot of the copy of {name}"), Unproven);
        assert!(boot.serial.as_ref().is_some_and(|text| text.contains("EVENKEEL-GUEST")), "{boot:?}");
    }
    assert!(load.stop().reconnects == 0 && !has_leftovers(&lab, &master));

    sites.ok("h1", "standby-remove depot");
    for name in [VM, "till"] {
        let vm = sites.pool.vm("h1", name);
        let folder = sites.folder(&vm.hosts[0]).with_file_name(vm.uuid.to_string());
        // The state of the last round can be listed before it has its files.
        let resize = |bytes: u64| {
            eventually("the files of all states", LIMIT, || {
                sites.pool.json::<Vec<SnapshotView>>("h1", &["snapshot-list", name]).iter().try_for_each(|state| {
                    let disk = folder.join(format!("snapshots/{}/disk-0.raw", state.uuid));
                    File::options().write(true).open(disk)?.set_len(bytes)
                })
            });
        };
        // The host checks these sizes every ten seconds. Only just after a check is the drill the first to find damage.
        for (bytes, is_lost) in [(512, true), (256 << 20, false)] {
            resize(bytes);
            sites.wait_for("h1", &format!("drill {name} --plan"), "no complete copy", is_lost);
        }
        resize(512);
        sites.pool.ev("h1", &["drill", name, "--yes"]).expect_err("the drill fails");
        let report: DrillReport = sites.pool.json("h1", &["drill-show"]);
        assert!(report.vms.iter().map(|vm| (vm.restore, vm.boot)).eq([(Broken, Skipped)]), "{report:?}");
    }
    sites.wait_for("h1", "alert-list --output json", "drill-failed", true);
}
