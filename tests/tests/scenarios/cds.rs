//! A running guest gets other CDs, and its standby has the same ones.

use std::process::Command;
use std::time::Duration;

use ev_api::job::{JobState, JobView};
use ev_tests::{GoneOn, Pool, Stream, System, TestLab, TinyImage, eventually};

use crate::firmware::ask;

const LIMIT: Duration = Duration::from_secs(60);
/// Reads the whole CD, and nothing from the guest's cache.
const READ: &str = "dd if=/dev/sr0 bs=64k iflag=direct 2>/dev/null | md5sum | cut -c -32";

pub struct Cd {
    pub path: String,
    sum: String,
}

impl Cd {
    /// CDs of different sizes differ in all their bytes.
    pub fn new(lab: &TestLab, mib: u8) -> Self {
        let mut bytes = vec![0; usize::from(mib) << 20];
        fastrand::Rng::with_seed(mib.into()).fill(&mut bytes);
        bytes[16 * 2048..][..6].copy_from_slice(b"\x01CD001");
        bytes[16 * 2048 + 80..][..4].copy_from_slice(&(u32::from(mib) * 512).to_le_bytes());
        let path = lab.outside("cds").join(format!("{mib}.iso")).display().to_string();
        std::fs::write(&path, bytes).unwrap();
        let printed = Command::new("md5sum").arg(&path).output().unwrap().stdout;
        Self { path, sum: String::from_utf8(printed[..32].to_vec()).unwrap() }
    }

    #[track_caller]
    pub fn assert_is_in_guest(&self, lab: &TestLab) {
        // A drive reports a change as an error, once or twice.
        until_printed(lab, READ, &self.sum);
    }
}

/// What a command prints in the tiny guest, in one line.
pub fn shell(lab: &TestLab, command: &str) -> String {
    ask(lab, command, |guest| guest.call(&format!("shell {command}")))[1..].join(" ")
}

#[track_caller]
pub fn until_printed(lab: &TestLab, command: &str, expected: &str) {
    eventually(&format!("`{command}` to print {expected}"), LIMIT, || {
        let printed = shell(lab, command);
        if printed == expected { Ok(()) } else { Err(printed) }
    });
}

#[track_caller]
pub fn until_alert(pool: Pool<'_>, text: &str, is_due: bool) {
    eventually(&format!("the alert `{text}` to be there: {is_due}"), LIMIT, || {
        let alerts = pool.json::<serde_json::Value>("h1", &["alert-list"]).to_string();
        if alerts.contains(text) == is_due { Ok(()) } else { Err(alerts) }
    });
}

fn change(pool: Pool<'_>, host: &str, arguments: &[&str]) -> JobView {
    pool.ok(host, &[&["vm-set", "tiny", "--driver-cd"], arguments].concat());
    pool.json::<Vec<JobView>>(host, &["job-list"]).pop().unwrap()
}

#[test]
fn a_guest_reads_a_changed_cd_while_its_host_dies() {
    reads_through_a_takeover(&TestLab::up(2, 1), "sata");
}

#[test]
fn a_guest_of_qemu_10_reads_a_changed_cd_on_ide_while_its_host_dies() {
    reads_through_a_takeover(&TestLab::up_with_qemu_10(2, 1), "ide");
}

/// `h1` dies while the guest reads its second CD.
pub fn changes_and_takes_over<'a>(lab: &'a TestLab, bus: &str) -> (System<'a>, Stream, GoneOn) {
    let (old, new) = (Cd::new(lab, 1), Cd::new(lab, 3));
    let hardware = ["--disk-bus", bus, "--driver-cd", &old.path];
    let image = TinyImage::find_for_pc().checking_little();
    let (system, stream) = System::start_in(lab, Pool::create(lab), &image, 1, &hardware).with_client();
    old.assert_is_in_guest(lab);
    // The standby has a copy that was cut short.
    let library = lab.plan().state_dir(lab.plan().node("h2").unwrap()).join("library");
    std::fs::write(library.join(blake3::hash(&std::fs::read(&new.path).unwrap()).to_string()), "cut").unwrap();
    assert_eq!(change(system.pool, "h1", &[&new.path]).message, "tiny has the driver CD 3.iso");
    new.assert_is_in_guest(lab);
    system.protected("h1");

    let reads_twice_more = || {
        let count: u32 = shell(lab, "wc -l </sums").parse().unwrap();
        until_printed(lab, &format!("[ $(wc -l </sums) -gt {} ] && echo yes", count + 1), "yes");
    };
    shell(lab, &format!("(until [ -e /end ]; do {READ}; done) >/sums 2>&1 &"));
    reads_twice_more();
    let gone_on = system.kill_active(&stream, "h1");
    reads_twice_more();
    assert_eq!(shell(lab, "touch /end; sort -u /sums"), new.sum);
    (system, stream, gone_on)
}

fn reads_through_a_takeover(lab: &TestLab, bus: &str) {
    let (system, stream, gone_on) = changes_and_takes_over(lab, bus);
    let old = Cd::new(lab, 1);
    // The next QEMU starts with an empty drive.
    assert_eq!(change(system.pool, "h2", &["none"]).message, "the driver CD of tiny is ejected");
    system.bring_back(&stream, &gone_on);
    system.kill_active(&stream, "h2");
    until_printed(lab, "cat /dev/sr0 2>&1 | grep -c 'No medium'", "1");
    assert_eq!(change(system.pool, "h1", &[&old.path]).state, JobState::Done);
    old.assert_is_in_guest(lab);
    system.unnoticed(stream, &["h1", "h2", "h1"]);
}

#[test]
fn a_guest_keeps_a_cd_that_it_uses_unless_a_person_insists() {
    let lab = TestLab::up(1, 0);
    let (pool, old, new) = (Pool::create(&lab), Cd::new(&lab, 2), Cd::new(&lab, 1));
    let mut arguments = TinyImage::find_for_pc().create_arguments("tiny", "16M", TinyImage::ADDRESS);
    arguments.extend(["--driver-cd".to_owned(), old.path.clone()]);
    let system = System::unprotected(&lab, pool, "tiny", &arguments);
    let boot_id = system.boot_id();
    change(pool, "h1", &[&new.path, "--at-next-start"]);
    old.assert_is_in_guest(&lab);

    shell(&lab, "exec 3</dev/sr0; sleep 999 >/dev/null 2>&1 & echo $! >/user");
    let job = change(pool, "h1", &[&new.path]);
    assert!(job.state == JobState::Failed && job.message.contains("the guest has locked the drive"), "{job:?}");
    old.assert_is_in_guest(&lab);
    assert_eq!(change(pool, "h1", &[&new.path, "--force-eject"]).state, JobState::Done);
    shell(&lab, "kill $(cat /user)");
    new.assert_is_in_guest(&lab);
    assert_eq!(change(pool, "h1", &[&old.path]).state, JobState::Done);
    old.assert_is_in_guest(&lab);
    assert_eq!(system.boot_id(), boot_id);

    pool.ok("h1", &["vm-create", "plain", "--memory", "64", "--disk", "16M"]);
    pool.ok("h1", &["vm-start", "plain", "--wait"]);
    pool.ok("h1", &["vm-set", "plain", "--cd", &new.path]);
    let job = pool.json::<Vec<JobView>>("h1", &["job-list"]).pop().unwrap();
    assert_eq!(job.message, "plain has the CD 1.iso", "a VM without a CD has an empty drive");
    std::fs::write(&new.path, "").unwrap();
    let refusal = pool.ev("h1", &["vm-set", "plain", "--cd", &new.path]).unwrap_err().to_string();
    assert!(refusal.contains("1.iso is empty"), "{refusal}");
}

#[test]
fn a_cd_that_is_cut_short_is_fetched_again_or_raises_an_alert() {
    let lab = TestLab::up(2, 1);
    let (pool, cd) = (Pool::create(&lab), Cd::new(&lab, 1));
    pool.ok("h1", &["vm-create", "till", "--memory", "64", "--disk", "16M", "--iso", &cd.path]);
    pool.ok("h1", &["vm-protect", "till", "--level", "2", "--wait"]);
    let whole = std::fs::read(&cd.path).unwrap();
    let name = format!("library/{}", blake3::hash(&whole));
    let copies = ["h1", "h2"].map(|host| lab.plan().state_dir(lab.plan().node(host).unwrap()).join(&name));
    let until_whole = || {
        let are_whole = || copies.iter().all(|copy| std::fs::read(copy).is_ok_and(|bytes| bytes == whole));
        eventually("whole copies", LIMIT, || are_whole().then_some(()).ok_or_else(|| "one is cut".to_owned()));
    };
    for copy in &copies {
        until_whole();
        std::fs::write(copy, "cut").unwrap();
    }
    until_whole();
    for copy in &copies {
        std::fs::write(copy, "cut").unwrap();
    }
    until_alert(pool, "copy of 1.iso is damaged", true);
    pool.ok("h1", &["vm-set", "till", "--cd", &cd.path]);
    until_whole();
    until_alert(pool, "copy of 1.iso is damaged", false);
}

#[test]
fn a_cd_that_a_stalled_standby_lacks_neither_ends_level_3_nor_stops_a_restart() {
    let lab = TestLab::up(2, 1);
    let (old, new) = (Cd::new(&lab, 1), Cd::new(&lab, 2));
    let image = TinyImage::find_for_pc().checking_little();
    let (system, stream) =
        System::start_in(&lab, Pool::create(&lab), &image, 1, &["--driver-cd", &old.path]).with_client();
    let evd = lab.processes("h2").unwrap().into_iter().find(|process| process.program == "evd").unwrap();
    let signal =
        |name: &str| assert!(Command::new("kill").args([name, &evd.pid.to_string()]).status().unwrap().success());
    signal("-STOP");
    eventually("h2 to be silent", LIMIT, || {
        let view: ev_api::pool::PoolView =
            system.pool.try_json("h1", &["pool-show"]).map_err(|error| error.to_string())?;
        let is_silent = view.master.as_deref() == Some("h1") && view.members.iter().any(|one| !one.reachable);
        is_silent.then_some(()).ok_or_else(|| format!("{:?}", view.members))
    });
    let job = change(system.pool, "h1", &[&new.path]);
    assert!(job.state == JobState::Failed && job.message.contains("h2 lacks 2.iso"), "{job:?}");
    old.assert_is_in_guest(&lab);
    drop(stream);

    lab.kill("h1").unwrap();
    signal("-CONT");
    system.pool.wait_vm("h2", "tiny", "to run on h2", LIMIT, |vm| vm.active.as_deref() == Some("h2"));
    shell(&lab, "true");
    lab.kill_guest("h2", "tiny");
    until_printed(&lab, "cat /dev/sr0 2>&1 | grep -c 'No medium'", "1");
    assert!(system.pool.vm("h2", "tiny").troubles.concat().contains("2.iso is damaged or missing"));
    lab.start("h1").unwrap();
    new.assert_is_in_guest(&lab);
    system.protected("h2");
}
