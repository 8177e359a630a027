//! A guest seals secrets in its TPM, and unseals them whatever has happened to its hosts.

use std::time::Duration;

use ev_tests::{ClientError, Pool, System, TestLab, TinyGuest, TinyImage, eventually};

use crate::firmware::{another_boot, ask};

const LIMIT: Duration = Duration::from_secs(240);
/// Parts of commands, from part 3 of the TPM 2.0 library: the owner's hierarchy, and a session with the empty password.
const OWNER: &str = "40000001";
const PASSWORD: &str = "00000009400000090000000000";
/// An object that only holds data, without a policy.
const SEALED_OBJECT: &str = "000e0008000b00000452000000100000";

/// Returns the answer after its header.
fn command(guest: &mut TinyGuest, tag_and_code: (&str, &str), rest: &str) -> Result<String, ClientError> {
    let (tag, code) = tag_and_code;
    let command = format!("tpm {tag}{:08x}{code}{rest}", 10 + rest.len() / 2);
    let answer = guest.call(&command)?.join(" ");
    match answer.strip_prefix("tpm ").and_then(|bytes| bytes.get(12..)?.strip_prefix("00000000")) {
        Some(rest) => Ok(rest.to_owned()),
        None => Err(ClientError::Answer { command, answer }),
    }
}

fn secret(number: u8) -> String {
    format!("{number:02x}5ec7e7").repeat(4)
}

/// The guest knows that the secret is stored when this returns.
pub fn seal(lab: &TestLab, number: u8) {
    ask(lab, "a sealed secret", |guest| {
        let rest = format!("{OWNER}{PASSWORD}001400000010{}{SEALED_OBJECT}000000000000", secret(number));
        let object = command(guest, ("8002", "00000131"), &rest)?[..8].to_owned();
        command(guest, ("8002", "00000120"), &format!("{OWNER}{object}{PASSWORD}810000{number:02x}"))?;
        command(guest, ("8001", "00000165"), &object)
    });
}

fn unseal(guest: &mut TinyGuest, number: u8) -> Result<String, ClientError> {
    command(guest, ("8002", "0000015e"), &format!("810000{number:02x}{PASSWORD}"))
}

#[track_caller]
pub fn has_secrets(lab: &TestLab, numbers: &[u8]) {
    for number in numbers {
        let answer = ask(lab, "the secret", |guest| unseal(guest, *number));
        assert!(answer.contains(&secret(*number)), "{number}: {answer}");
    }
}

fn boot_id(lab: &TestLab) -> String {
    ask(lab, "the guest's answer", TinyGuest::boot_id)
}

/// The end of `swtpm` is reported, and a restart gives the guest its TPM again.
fn crash_and_restart(lab: &TestLab, pool: Pool<'_>) {
    let before = boot_id(lab);
    let is_reported = || pool.vm("h1", "tiny").troubles.iter().any(|text| text.contains("TPM has ended"));
    assert!(!is_reported());
    assert_eq!(lab.kill_program("h1", "swtpm").expect("it runs"), 1);
    eventually("the word of the TPM's end", LIMIT, || is_reported().then_some(()).ok_or("none"));
    pool.ok("h1", &["vm-reboot", "tiny", "--force"]);
    another_boot(lab, &before);
}

#[test]
fn secrets_outlast_a_restart_at_level_2_a_move_a_power_cut_a_snapshot_and_an_export() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let mut arguments = TinyImage::find().create_arguments("tiny", "64M", TinyImage::ADDRESS);
    arguments.extend(["--uefi", "--host", "h1"].map(str::to_owned));
    pool.ok("h1", &arguments);
    pool.ok("h1", &["vm-protect", "tiny", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-set", "tiny", "--tpm"]);
    // An export has the TPM before the guest has it.
    let folder = tempfile::tempdir().expect("a folder");
    let early = folder.path().join("early.ova").display().to_string();
    pool.ok("h1", &["vm-snapshot", "tiny", "--name", "early", "--wait"]);
    pool.ok("h1", &["snapshot-export", "tiny", "early", &early]);
    pool.ok("h1", &["vm-import", "early", &early, "--host", "h1"]);
    assert!(pool.vm("h1", "early").devices.extras.tpm);
    pool.ok("h1", &["vm-delete", "early", "--yes"]);

    pool.ok("h1", &["vm-start", "tiny"]);
    seal(&lab, 1);
    lab.kill_program("h1", "ev-am").expect("it runs");
    seal(&lab, 2);

    crash_and_restart(&lab, pool);

    pool.wait_in_sync("h1", "tiny", LIMIT);
    let before = boot_id(&lab);
    seal(&lab, 3);
    lab.kill("h1").expect("dies");
    another_boot(&lab, &before);
    has_secrets(&lab, &[1, 2, 3]);
    lab.start("h1").expect("starts");
    pool.wait_in_sync("h2", "tiny", LIMIT);

    let before = boot_id(&lab);
    pool.ok("h2", &["vm-move", "tiny"]);
    has_secrets(&lab, &[1, 2, 3]);
    assert_eq!(boot_id(&lab), before);
    pool.wait_in_sync("h1", "tiny", LIMIT);
    pool.ok("h1", &["vm-snapshot", "tiny", "--name", "three", "--wait"]);

    seal(&lab, 4);
    ["h1", "h2"].into_iter().for_each(|host| lab.kill(host).expect("dies"));
    ["h1", "h2"].into_iter().for_each(|host| lab.start(host).expect("starts"));
    another_boot(&lab, &before);
    has_secrets(&lab, &[1, 2, 3, 4]);
    pool.wait_in_sync("h1", "tiny", LIMIT);

    pool.ok("h1", &["vm-force-off", "tiny", "--wait"]);
    pool.ok("h1", &["snapshot-revert", "tiny", "three", "--wait"]);
    pool.ok("h1", &["vm-start", "tiny"]);
    has_secrets(&lab, &[1, 2, 3]);
    assert!(ask(&lab, "the TPM's refusal", |guest| Ok(unseal(guest, 4))).is_err(), "it came after the snapshot");

    // The imported VM has no kernel to boot, so its firmware disk is compared.
    let file = folder.path().join("tiny.ova").display().to_string();
    pool.ok("h1", &["snapshot-export", "tiny", "three", &file]);
    pool.ok("h1", &["vm-import", "copy", &file, "--host", "h1"]);
    let (copy, tiny) = (pool.vm("h1", "copy"), pool.vm("h1", "tiny"));
    assert!(copy.devices.extras.tpm, "{copy:?}");
    let three = crate::snapshots::snapshots(pool, "tiny").into_iter().find(|snapshot| snapshot.name == "three");
    let exported = crate::snapshots::copy(&lab, "h1", &tiny, &three.expect("it is listed"), 16);
    let vms = lab.plan().state_dir(lab.plan().node("h1").expect("a host")).join("vms");
    let imported = vms.join(copy.uuid.to_string()).join("disk-16.raw");
    assert!(std::fs::read(imported).expect("it is there") == std::fs::read(exported).expect("it is there"));
}

/// A secret is sealed after the standby has begun to wait, and the host dies at once.
pub fn secrets_outlast_a_takeover(system: System<'_>) {
    let lab = system.lab;
    let before = boot_id(lab);
    let (system, stream) = system.with_client();
    system.assert_has_short_pauses("h1");
    system.goes_on_elsewhere_after(&stream, "h1", |active| {
        seal(lab, 1);
        lab.kill(active).expect("dies");
    });
    has_secrets(lab, &[1]);
    seal(lab, 2);
    assert_eq!(boot_id(lab), before);
    system.unnoticed(stream, &["h1", "h2"]);
}

fn secrets_outlast_a_takeover_and_a_restart(lab: &TestLab) {
    let system = System::start(lab, &TinyImage::find(), 2, &["--tpm"]);
    secrets_outlast_a_takeover(system);
    let before = boot_id(lab);
    system.pool.ok("h2", &["vm-reboot", "tiny", "--force"]);
    another_boot(lab, &before);
    has_secrets(lab, &[1, 2]);
}

#[test]
fn secrets_outlast_a_takeover_at_level_3() {
    secrets_outlast_a_takeover_and_a_restart(&TestLab::up(2, 1));
}

#[test]
fn secrets_of_a_guest_of_qemu_10_outlast_a_takeover_at_level_3() {
    secrets_outlast_a_takeover_and_a_restart(&TestLab::up_with_qemu_10(2, 1));
}
