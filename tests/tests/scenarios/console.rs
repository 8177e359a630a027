//! People use the console in Chromium, and a guest's serial line in a terminal.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use ev_api::audit::AuditView;
use ev_api::licence::{Licence, TEST_KEY};
use ev_api::pool::PoolView;
use ev_api::user::UserInvited;
use ev_lab::Network;
use ev_tests::{Installer, Pool, System, TestLab, TinyGuest, TinyImage, eventually, in_client, use_console};

const LIMIT: Duration = Duration::from_secs(60);

/// The file on this host that holds the first disk of a VM.
fn replica(lab: &TestLab, host: &str, vm: &str) -> PathBuf {
    let uuid = Pool::of(lab).vm(host, vm).uuid;
    let node = lab.plan().node(host).expect("a host of the lab");
    lab.plan().state_dir(node).join(format!("vms/{uuid}/disk-0.raw"))
}

#[test]
fn the_page_continues_when_the_host_that_served_it_dies_and_says_when_it_is_old() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    use_console(&lab, "q1", system.pool, "anna", "host-dies.js", system.vm);
    drop(stream);
}

#[test]
fn a_person_who_trusts_only_the_dead_host_continues_at_another_one_without_signing_in() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    use_console(&lab, "q1", system.pool, "anna", "one-certificate.js", system.vm);
    drop(stream);
}

#[test]
fn without_a_pool_master_or_a_role_the_page_says_so_and_keeps_what_was_entered() {
    // Only the host that made the pool votes.
    let lab = TestLab::up(2, 0);
    let pool = Pool::create(&lab);
    use_console(&lab, "h2", pool, "anna", "states.js", "");
}

/// Stands in for `smartctl` on a host with a good drive and a failing one.
const SMARTCTL: &str = r#"#!/bin/sh
case "$*" in
*--scan) echo '{"smartctl": {"exit_status": 0},
    "devices": [{"name": "/dev/made-up-a", "type": "nvme"}, {"name": "/dev/made-up-b", "type": "scsi"}]}' ;;
*-a) echo '{"model_name": "Example SSD", "smart_status": {"passed": true}, "temperature": {"current": 38}}' ;;
*-b) echo '{"model_name": "Example HDD", "serial_number": "K4711", "smart_status": {"passed": false}}' ;;
esac
"#;

#[test]
fn the_page_of_the_hosts_shows_their_load_and_a_failing_drive() {
    let lab = TestLab::up(2, 1);
    let program = lab.plan().state_dir(lab.plan().node("h2").expect("a host of the lab")).join("smartctl");
    fs::write(&program, SMARTCTL).expect("the host has a state folder");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("the file was written");
    let counters = "${EVENKEEL_SENSORS_ROOT:?}/sys/devices/system/edac/mc/mc0";
    lab.shell("h2", &format!("mkdir -p {counters} && cd {counters} && echo 12 >ce_count && echo 0 >ue_count"));
    use_console(&lab, "h1", Pool::create(&lab), "anna", "hosts.js", "");
}

#[test]
fn a_wrong_clock_does_no_harm_and_wrong_names_and_files_are_refused_with_a_reason() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    use_console(&lab, "h1", pool, "anna", "bad-input.js", "");
}

#[test]
fn a_person_does_everything_with_the_keyboard_alone() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &["vm-create", "till", "--disk", "64M"]);
    use_console(&lab, "h1", pool, "anna", "keyboard.js", "till");
}

#[test]
fn after_many_commands_at_once_the_page_says_the_same_as_ev() {
    const NAMES: [&str; 3] = ["till", "shop", "mail"];
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    for (name, address) in NAMES.into_iter().zip(["10.10.3.31", "10.10.3.32", "10.10.3.33"]) {
        pool.ok("h1", &TinyImage::find().create_arguments(name, "16M", address));
        pool.ok("h1", &["vm-protect", name, "--level", "1", "--wait"]);
    }
    use_console(&lab, "q1", pool, "anna", "many-commands.js", &NAMES.join(" "));
}

#[test]
fn a_person_installs_and_protects_a_vm_and_sees_its_host_die_and_return() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let installer = Installer::find();
    use_console(
        &lab,
        "q1",
        pool,
        "anna",
        "everyday.js",
        installer.iso().to_str().expect("paths of a checkout are text"),
    );
}

#[test]
fn a_person_protects_snapshots_exports_and_moves_a_vm_and_its_consoles_follow_it() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let mut arguments = TinyImage::find().create_arguments("till", "64M", TinyImage::ADDRESS);
    arguments.extend(["--host", "h1"].map(str::to_owned));
    pool.ok("h1", &arguments);
    pool.ok("h1", &["vm-start", "till"]);
    in_client(&lab, || eventually("the guest to answer", LIMIT, || TinyGuest::connect(TinyImage::ADDRESS).map(drop)));
    use_console(&lab, "q1", pool, "anna", "operations.js", "till");
}

#[test]
fn the_manual_needs_no_sign_in_and_the_console_leads_to_its_sections() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &["backup-target-add", "nas", &lab.outside("backups").display().to_string()]);
    use_console(&lab, "h1", pool, "anna+vms@example.org", "manual.js", "");
}

#[test]
fn each_form_shows_the_reason_of_its_failed_job() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let folder = lab.outside("backups").display().to_string();
    let key = lab.outside("keys").join("key").display().to_string();
    {
        let other = TestLab::up(1, 0);
        let pool = Pool::create(&other);
        std::fs::write(&key, pool.ok("h1", &["backup-target-add", "nas", &folder])).expect("it is written");
        pool.ok("h1", &["vm-create", "gone", "--memory", "64", "--disk", "16M"]);
        pool.ok("h1", &["vm-backup", "gone", "--wait"]);
    }
    pool.ok("h1", &["backup-target-add", "nas", &folder, "--key-file", &key]);
    let commands = [
        "vm-create till --memory 64 --disk 16M --disk 16M --nic vm --host h1",
        "disk-remove till 1 --yes",
        "vm-backup till --wait",
        "vm-snapshot till --name monday --wait",
    ];
    for command in commands {
        pool.ok("h1", &command.split(' ').collect::<Vec<_>>());
    }
    use_console(&lab, "q1", pool, "anna", "failed-jobs.js", "");
}

#[test]
fn a_person_repairs_a_disk_from_the_wrong_host_and_gets_the_right_blocks_back() {
    const RIGHT: [u8; 4096] = [0x5a; 4096];
    const OFFSET: u64 = 20 << 20;
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.ok("h1", &["vm-create", "till", "--disk", "64M"]);
    pool.ok("h1", &["vm-protect", "till", "--level", "2", "--wait"]);
    let open = |host| fs::File::options().read(true).write(true).open(replica(&lab, host, "till")).expect("it exists");
    open("h2").write_all_at(&RIGHT, OFFSET).expect("it is written");
    use_console(&lab, "q1", pool, "anna", "repair.js", "till");
    for host in ["h1", "h2"] {
        let mut block = [0; RIGHT.len()];
        open(host).read_exact_at(&mut block, OFFSET).expect("it is read");
        assert!(block == RIGHT, "{host} has the wrong block");
    }
}

#[test]
fn an_upload_continues_after_the_page_was_loaded_again_and_after_its_host_was_cut_off() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::of_hosts(&lab);
    // No two places have the same content, so a part that is missing or sent twice shows.
    let image: Vec<u8> = (0..8_u32 << 20).flat_map(u32::to_le_bytes).collect();
    let file = lab.plan().dir.join("till.raw");
    fs::write(&file, &image).expect("the lab's folder can be written");
    use_console(&lab, "q1", pool, "anna", "upload.js", &file.display().to_string());
    let host = &pool.vm("h1", "till").hosts[0];
    let disk = eventually("the disk", LIMIT, || fs::read(replica(&lab, host, "till")));
    assert!(disk == image, "the disk is not the image");
}

#[test]
fn a_person_changes_the_votes_of_a_pool_enters_a_licence_and_gets_the_file_for_a_supporter() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::of_hosts(&lab);
    let server = lab.plan().node("q1").expect("a machine of the lab");
    let address = server.address(Network::Management).expect("it is on this network");
    let config = lab.plan().config_path(server);
    let licence = Licence::signed("Example Ltd", "2030-12-31".parse().expect("a date"), TEST_KEY).expect("a key");
    let file = lab.plan().dir.join("licence.json");
    fs::write(&file, serde_json::json!(licence).to_string()).expect("the lab's folder can be written");
    use_console(&lab, "h2", pool, "anna", "machines.js", &format!("{address} {} {}", config.display(), file.display()));
}

#[test]
fn a_person_looks_at_another_pool_and_changes_it_when_that_pool_allows_it() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::of(&lab);
    for (host, name) in [("h1", "office"), ("h2", "plant")] {
        eventually("evd to make the pool", LIMIT, || pool.ev(host, &["pool-create", name]));
    }
    pool.ok("h2", &["vm-create", "press", "--disk", "64M"]);
    let invited: UserInvited = pool.json("h2", &["user-add", "anna", "--role", "administrator"]);
    let link = invited.link.expect("a host of this version knows the console's address");
    let plant: PoolView = pool.json("h2", &["pool-show"]);
    use_console(&lab, "q1", pool, "anna", "pools.js", &format!("{link} {} press", plant.fingerprint));
    let audit: Vec<AuditView> = pool.json("h2", &["audit-list"]);
    let is_start = |record: &AuditView| record.action == "ChangePower" && record.by == "anna through office";
    assert!(audit.iter().any(is_start), "{audit:?}");
}

#[test]
fn a_terminal_at_the_other_host_shows_what_is_typed_into_a_guest_s_serial_line() {
    const TYPED: &str = "steady as she goes";
    const LEAVE: &[u8] = b"\x1d";
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let mut arguments = TinyImage::find().create_arguments("tiny", "64M", TinyImage::ADDRESS);
    arguments.extend(["--host", "h1"].map(str::to_owned));
    pool.ok("h1", &arguments);
    pool.ok("h1", &["vm-start", "tiny"]);
    in_client(&lab, || eventually("the guest to answer", LIMIT, || TinyGuest::connect(TinyImage::ADDRESS).map(drop)));
    let mut terminal = lab.command("h2", "timeout").expect("the other host is switched on");
    let terminal = terminal.args([&LIMIT.as_secs().to_string(), "ev", "vm-console", "tiny"]);
    let terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = terminal.spawn().expect("ev starts");
    let mut keyboard = terminal.stdin.take().expect("it is piped");
    writeln!(keyboard, "{TYPED}").expect("ev takes it");
    let shown = BufReader::new(terminal.stdout.take().expect("it is piped")).split(b'\n');
    let is_shown = |line: std::io::Result<Vec<u8>>| String::from_utf8_lossy(&line.expect("it is read")).contains(TYPED);
    assert!(shown.into_iter().any(is_shown), "the console was closed too early");
    keyboard.write_all(LEAVE).expect("ev takes it");
    assert!(terminal.wait().expect("it has ended").success());
}
