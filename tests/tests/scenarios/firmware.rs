//! UEFI keeps its variables, whichever host runs the guest.

use std::time::Duration;

use ev_tests::{ClientError, Pool, TestLab, TinyGuest, TinyImage, eventually, in_client};

/// UEFI starts slowly on an emulated processor.
const LIMIT: Duration = Duration::from_secs(240);
const ENTRY: (u16, &str) = (0xaa, "evenkeel");

/// The guest's answer, as soon as there is one.
pub fn ask<T: Send>(
    lab: &TestLab,
    what: &str,
    question: impl Fn(&mut TinyGuest) -> Result<T, ClientError> + Sync,
) -> T {
    in_client(lab, || eventually(what, LIMIT, || question(&mut TinyGuest::connect(TinyImage::ADDRESS)?)))
}

/// Waits until the guest answers from another boot than this one.
pub fn another_boot(lab: &TestLab, boot_id: &str) {
    ask(lab, "another boot", |guest| {
        if guest.boot_id()? == boot_id { Err(std::io::Error::other("it runs as before").into()) } else { Ok(()) }
    });
}

/// A protected guest with UEFI, running on h1, which has just changed its boot entries.
fn with_changed_entry<'a>(lab: &'a TestLab, level: &str) -> Pool<'a> {
    let pool = Pool::create(lab);
    let mut arguments = TinyImage::find().create_arguments("tiny", "64M", TinyImage::ADDRESS);
    arguments.extend(["--uefi", "--host", "h1"].map(str::to_owned));
    pool.ok("h1", &arguments);
    pool.ok("h1", &["vm-protect", "tiny", "--level", level, "--wait"]);
    pool.ok("h1", &["vm-start", "tiny"]);
    let view = pool.wait_in_sync("h1", "tiny", LIMIT);
    assert_eq!(view.disks.len(), 2, "its variables are on a disk of their own: {view:?}");
    ask(lab, "the changed boot entry", |guest| guest.write_boot_entry(ENTRY.0, ENTRY.1));
    pool
}

#[test]
fn a_guest_with_uefi_changes_its_boot_entry_its_host_dies_and_the_entry_is_there() {
    let lab = TestLab::up(2, 1);
    let pool = with_changed_entry(&lab, "2");
    lab.kill("h1").expect("dies");
    pool.wait_vm("h2", "tiny", "the guest on the other host", LIMIT, |vm| vm.active.as_deref() == Some("h2"));
    assert_eq!(ask(&lab, "the boot entry", |guest| guest.boot_entry(ENTRY.0)), ENTRY.1);
}

#[test]
fn a_level_3_guest_with_uefi_continues_on_the_other_host_and_its_boot_entry_is_there_after_a_reboot() {
    let lab = TestLab::up(2, 1);
    let pool = with_changed_entry(&lab, "3");
    pool.wait_vm("h1", "tiny", "the memory on the other host", LIMIT, |vm| vm.memory.as_deref() == Some("h2"));
    // The QEMU that waits on h2 has read the variables before this.
    ask(&lab, "a later boot entry", |guest| guest.write_boot_entry(ENTRY.0 + 1, "later"));
    let boot_id = ask(&lab, "the boot id", TinyGuest::boot_id);
    lab.kill("h1").expect("dies");
    pool.wait_vm("h2", "tiny", "the guest on the other host", LIMIT, |vm| vm.active.as_deref() == Some("h2"));
    assert_eq!(ask(&lab, "the boot id", TinyGuest::boot_id), boot_id, "the guest did not notice");
    pool.ok("h2", &["vm-reboot", "tiny", "--force"]);
    another_boot(&lab, &boot_id);
    for (number, text) in [ENTRY, (ENTRY.0 + 1, "later")] {
        assert_eq!(ask(&lab, "the boot entry", |guest| guest.boot_entry(number)), text);
    }
}

#[test]
fn a_guest_starts_with_an_alert_if_its_damaged_variables_take_no_certificates() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &["vm-create", "till", "--memory", "128", "--disk", "16M", "--secure-boot"]);
    pool.ok("h1", &["vm-start", "till", "--wait"]);
    let vm = pool.vm("h1", "till");
    assert!(!vm.troubles.concat().contains("2023"), "{vm:?}");
    pool.ok("h1", &["vm-force-off", "till", "--wait"]);
    let name = format!("vms/{}/disk-16.raw", vm.uuid);
    let path = lab.plan().state_dir(lab.plan().node("h1").unwrap()).join(name);
    std::io::Write::write_all(&mut std::fs::File::options().write(true).open(path).unwrap(), &[7; 512]).unwrap();
    pool.ok("h1", &["vm-start", "till", "--wait"]);
    crate::cds::until_alert(pool, "Secure Boot lacks the certificates of 2023", true);
}
