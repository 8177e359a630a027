//! The standby site loses files, or is not ready, shortly before a failover.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use ev_api::site::CopyState;
use ev_lab::{DiskKind, Network};
use ev_tests::TestLab;

use super::Sites;
use super::copies::import;

fn copied(lab: &TestLab) -> Sites<'_> {
    let sites = Sites::create(lab);
    import(sites, "");
    sites.add("h3", "--every 1h");
    sites.first_round("h3");
    sites.wait_for("h1", "standby-list", "current", true);
    sites
}

fn newest_disk(sites: Sites<'_>) -> File {
    let state = sites.states("h3").pop().unwrap();
    File::options().write(true).open(sites.folder("h3").join(format!("snapshots/{}/disk-0.raw", state.uuid))).unwrap()
}

fn assert_starts_whole(sites: Sites<'_>, more: &str) {
    sites.ok("h3", &format!("standby-start shop --wait --timeout 120 {more}"));
    let [theirs, ours] = ["h1", "h3"].map(|host| fs::read(sites.folder(host).join("disk-0.raw")).unwrap());
    assert!(theirs == ours, "the VM has started with other data");
}

#[test]
fn a_state_that_is_cut_short_is_no_copy_and_is_fetched_again_also_during_a_start() {
    let lab = TestLab::up(3, 0);
    let sites = copied(&lab);
    lab.unplug("h3", Network::Management).unwrap();
    newest_disk(sites).set_len(1 << 20).unwrap();
    sites.wait("h3", "the damage to be seen", |one| one.state == CopyState::NoCopy);
    lab.plug("h3", Network::Management).unwrap();
    sites.first_round("h3");
    sites.assert_equal();

    sites.wait_for("h1", "standby-list", "current", true);
    sites.ok("h1", "standby-hand-over shop --yes --wait");
    sites.ok("h3", "standby-set office --every 20s");
    sites.next_round("h3");
    sites.ok("h3", "standby-set office --every 1h");
    newest_disk(sites).set_len(1 << 20).unwrap();
    assert_starts_whole(sites, "");
}

#[test]
fn a_hand_over_needs_a_ready_site_and_a_comparison_mends_each_rotten_block() {
    let lab = TestLab::up(3, 0);
    let sites = copied(&lab);
    lab.kill("h3").unwrap();
    sites.refused("h1", "standby-hand-over shop --yes", "depot is silent");
    lab.start("h3").unwrap();
    sites.ok("h1", "network-add plant");
    sites.ok("h1", "nic-add shop --network plant");
    sites.wait_for("h3", "standby-list", "the network plant", true);
    sites.refused("h1", "standby-hand-over shop --yes", "can't fetch");
    sites.ok("h3", "standby-set office --network plant=vm");
    sites.wait_for("h3", "standby-list", "the network plant", false);
    newest_disk(sites).write_all_at(b"rotten", 4 << 20).unwrap();
    sites.ok("h1", "standby-hand-over shop --yes --wait");
    assert_starts_whole(sites, "--compare");
    sites.refused("h1", "standby-start shop --other-site-is-off --yes", "shop is on there");
    lab.kill("h3").unwrap();
    sites.ok("h1", "standby-start shop --other-site-is-off --yes --wait");
}

#[test]
fn a_site_does_not_take_a_vm_back_from_a_dead_site_while_a_third_one_runs_it() {
    let lab = TestLab::up(3, 0);
    let sites = copied(&lab);
    sites.ok("h2", "pool-create annex");
    let token = sites.token_file("annex");
    fs::write(&token, sites.ok("h1", "standby-token annex --all")).unwrap();
    sites.ok("h2", &format!("standby-add office {} --secret-file {}", sites.address("h1"), token.display()));
    sites.first_round("h2");
    sites.ok("h1", "standby-hand-over shop --to depot --yes --wait");
    assert_starts_whole(sites, "");
    sites.add("h1", "--every 5s");
    sites.wait_for("h1", "snapshot-list shop", "copy-", true);
    lab.kill("h3").unwrap();
    sites.ok("h2", "standby-start shop --other-site-is-off --yes --wait");
    sites.refused("h1", "standby-start shop --other-site-is-off --yes", "annex answers");
}

#[test]
fn rounds_continue_on_a_blank_drive_although_the_last_one_was_committed_and_never_placed() {
    let lab = TestLab::up(3, 0);
    let sites = copied(&lab);
    sites.ok("h3", "standby-start shop --other-site-is-off --yes --wait --timeout 120");
    sites.ok("h3", "vm-force-off shop --wait");
    sites.wait("h3", "the conflict", |one| one.state == CopyState::Conflict);
    lab.shell("h3", &format!("chattr +i {}/snapshots", sites.folder("h3").display()));
    sites.ok("h3", "standby-yield shop");
    sites.wait_for("h3", "snapshot-list shop", "not complete", true);
    lab.kill("h3").unwrap();
    let drive = lab.plan().image(lab.plan().node("h3").unwrap(), DiskKind::Storage);
    lab.shell("h1", &format!("mkfs.xfs -qf {}", drive.display()));
    lab.start("h3").unwrap();
    sites.first_round("h3");
    sites.assert_equal();
}
