//! Copies begin, continue and recover. Most of these VMs need not run.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::process::Command;

use ev_api::snapshot::SnapshotView;
use ev_lab::DiskKind;
use ev_tests::{Load, TestLab, TinyGuest, TinyImage, eventually};

use super::{LIMIT, Sites, VM};

const DATA_BYTES: u64 = 40 << 20;

/// A VM whose disk can't be compressed.
pub fn import(sites: Sites<'_>, more: &str) {
    let image = sites.lab.outside("images").join("disk.raw");
    fs::create_dir_all(image.parent().unwrap()).unwrap();
    std::io::copy(&mut File::open("/dev/urandom").unwrap().take(DATA_BYTES), &mut File::create(&image).unwrap())
        .unwrap();
    sites.ok("h1", &format!("vm-import shop {} --memory 64 {more}", image.display()));
}

#[test]
fn obstacles_are_refused_at_once_and_neither_site_has_rights_in_the_other() {
    let lab = TestLab::up(3, 0);
    let sites = Sites::create(&lab);
    sites.ok("h1", "network-add plant");
    import(sites, "--nic plant");
    let adding = sites.adding("h3");
    sites.refused("h3", &adding, "the network plant");
    sites.refused("h1", &adding, "one of this pool");
    let adding = format!("{adding} --network plant=vm");
    for (more, words) in
        [("--vm db", "no VM db"), ("--every 1s", "interval"), ("--limit 20", "unit"), ("--keep-last 99", "50 states")]
    {
        sites.refused("h3", &format!("{adding} {more}"), words);
    }
    lab.fill_disk("h3", DiskKind::Storage, 20 << 20).unwrap();
    sites.refused("h3", &adding, "no room");
    lab.unfill_disk("h3", DiskKind::Storage).unwrap();
    sites.ok("h3", &format!("{adding} --every 5s"));
    sites.first_round("h3");
    eventually("a third pool", LIMIT, || sites.pool.ev("h2", &["pool-create", "shed"]));
    sites.refused("h2", &adding, "another pool uses this token");

    let remote = format!("--pool {} --token-file {}", sites.address("h1"), sites.token_file("depot").display());
    for line in ["vm-list", "vm-start shop", "vm-snapshot shop", "standby-list", "standby-revoke depot", "token-create"]
    {
        sites.refused("h3", &format!("{remote} {line}"), "needs the role");
    }
    sites.ok("h1", "vm-delete shop --yes");
    sites.ok("h1", "vm-purge shop --yes");
    sites.wait_for("h3", "standby-list", "no longer offers", true);
    sites.ok("h1", "standby-revoke depot");
    sites.wait_for("h3", "standby-list", "refuses the token", true);
    sites.ok("h3", "standby-start shop --other-site-is-off --yes --wait --timeout 120");
    assert!(
        fs::read(sites.folder("h3").join("disk-0.raw")).unwrap()
            == fs::read(lab.outside("images").join("disk.raw")).unwrap()
    );
}

#[test]
fn a_first_copy_continues_after_a_power_cut_and_later_rounds_mend_damage() {
    let lab = TestLab::up(3, 0);
    let sites = Sites::create(&lab);
    import(sites, "");
    sites.add("h3", "--every 1h --limit 12Mbit --keep-last 2");
    sites.wait("h3", "a part", |one| one.percent >= Some(40));
    sites.refused("h3", "standby-start shop --other-site-is-off --yes", "no complete state");
    lab.kill("h3").unwrap();
    lab.start("h3").unwrap();
    let rest = sites.first_round("h3");
    assert!(rest.sent_bytes < DATA_BYTES * 85 / 100 && rest.took_ms >= rest.sent_bytes / 1_600, "{rest:?}");
    sites.assert_equal();

    let disk = sites.folder("h3").join(format!("snapshots/{}/disk-0.raw", sites.states("h3")[0].uuid));
    File::options().write(true).open(disk).unwrap().write_all_at(b"rotten", 33 << 20).unwrap();
    sites.ok("h3", "standby-set office --every 5s --limit 0");
    sites.wait("h3", "the repair", |one| one.last_round.is_some_and(|round| round.changed_bytes == 4_096));
    sites.next_round("h3");
    sites.assert_equal();
    eventually("the retention", LIMIT, || Some(sites.states("h3").len()).filter(|count| *count == 2).ok_or("more"));

    // The source drops its base when its storage runs full, and takes no new one.
    lab.fill_disk("h1", DiskKind::Storage, 20 << 20).unwrap();
    sites.wait_for("h1", "alert-list --output json", "standby-site-late", true);
    sites.wait_for("h3", "alert-list --output json", "copies-late", true);
    assert_eq!(sites.pool.json::<Vec<SnapshotView>>("h1", &["snapshot-list", VM, "--all"]), []);
    println!("{}\n{}", sites.ok("h3", "standby-list"), sites.ok("h3", "alert-list"));
    lab.unfill_disk("h1", DiskKind::Storage).unwrap();
    assert!(sites.next_round("h3").sent_bytes < 1 << 20);
    sites.assert_equal();
    sites.wait_for("h1", "alert-list --output json", "standby-site-late", false);
}

#[test]
fn on_ext4_a_first_copy_comes_from_a_backup_and_rounds_read_all_data() {
    let lab = TestLab::up(3, 0);
    for host in ["h1", "h3"] {
        let (plan, image) = (lab.plan(), lab.outside(host).with_extension("img"));
        let script = r#"mkfs.ext4 -q "$0" 16G; mkdir "$0.old"; cp -a "$1/." "$0.old"; mount -o loop "$0" "$1"; cp -a "$0.old/." "$1""#;
        let point = plan.mount_point(plan.node(host).unwrap(), DiskKind::Storage);
        assert!(Command::new("sh").args(["-ec", script]).args([image, point]).status().unwrap().success());
    }
    let (sites, folder) = (Sites::create(&lab), lab.outside("backups"));
    import(sites, "");
    let target = format!("backup-target-add nas {}", folder.join("nas").display());
    fs::write(folder.join("key"), sites.ok("h1", &target)).unwrap();
    sites.ok("h1", "vm-backup shop --wait");
    sites.ok("h3", &format!("{target} --key-file {}", folder.join("key").display()));
    let adding = format!("{} --every 1h --keep-last 2 --from-backups nas", sites.adding("h3"));
    let said = lab.command("h3", "ev").unwrap().args(adding.split(' ')).output().unwrap();
    let notes = String::from_utf8_lossy(&said.stderr);
    assert!(notes.contains("reads all its data") && notes.contains("writes all data"), "{notes}");
    assert!(sites.first_round("h3").sent_bytes < 1 << 20);
    sites.assert_equal();
    sites.ok("h3", "standby-set office --every 5s");
    let round = sites.next_round("h3");
    assert_eq!((round.changed_bytes, round.read_bytes), (0, DATA_BYTES));
    sites.assert_equal();
    sites.move_vm("h1", "h3");
}

#[test]
fn rounds_follow_a_guest_through_moves_and_a_takeover_up_to_level_3() {
    let lab = TestLab::up(3, 1);
    let sites = Sites::create(&lab);
    sites.create_tiny("");
    sites.ok("h1", "vm-start shop");
    let load = Load::start(&lab, 0, || TinyGuest::connect(TinyImage::ADDRESS));
    sites.add("h3", "--every 5s");
    let check = || {
        load.wait_for_more(20, LIMIT);
        sites.next_round("h3");
        sites.assert_equal();
    };
    for line in [
        "vm-move shop --to h2",
        "vm-protect shop --level 1 --wait",
        "vm-move shop --to h1",
        "vm-protect shop --level 3 --wait",
    ] {
        check();
        sites.ok("h1", line);
    }
    check();
    lab.kill("h1").unwrap();
    check();
}
