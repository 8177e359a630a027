//! Empty servers boot from the installer image: questions, answer files, power cuts, encrypted drives, and a pool of three.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ev_api::vm::VmView;
use ev_tests::{BareServer, Medium, TestLab, TinyGuest, eventually, in_client, programs};

const LIMIT: Duration = Duration::from_secs(1_800);
const PASSWORD: &str = "velvet anchor mosaic tundra";
const DRIVE_MIB: u64 = 32 << 10;
const GUEST: &str = "192.0.2.30";
const LOCK: &str = "umount /var/lib/evenkeel/vms && udevadm settle && cryptsetup close evenkeel_vms";

fn answers(number: u8, more: &str) -> String {
    format!("address = '192.0.2.{number}/24'\nroot_password = '{PASSWORD}'\nsystem_drive = 'SYSTEM'\n{more}\n")
}

/// A server with one drive, and an answer file that encrypts it.
fn unattended_host(lab: &TestLab, number: u8) -> BareServer<'_> {
    let mut server = BareServer::new(lab, number);
    server.add_drive("SYSTEM", DRIVE_MIB);
    server.give_answers(&answers(number, "role = 'host'\nencrypt = true"));
    server
}

fn guests(name: &str) -> PathBuf {
    programs().with_file_name("guests").join(name)
}

/// Makes a file system with this file, and leaves it as a power cut does. Any ordinary mount would replay its journal.
fn put_file(drive: &Path, kind: &str, file: &str) {
    let script = format!(
        "mkfs.{kind} -q \"$0\"; mount -o loop \"$0\" /mnt; mkdir -p /mnt/a/vms; echo 7 >/mnt/a/vms/{file}
        umount /mnt; mount -o loop \"$0\" /mnt; echo 1 >/mnt/newer; xfs_io -x -c 'shutdown -f' /mnt; umount /mnt"
    );
    let mut shell = Command::new("unshare");
    let output = shell.args(["--mount", "--propagation", "slave", "sh", "-ec", &script]).arg(drive).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn hash(drive: &Path) -> blake3::Hash {
    blake3::hash(&fs::read(drive).unwrap())
}

fn has_text(drive: &Path, text: &str) -> bool {
    let status = Command::new("grep").env("LC_ALL", "C").args(["-qF", text]).arg(drive).status().unwrap();
    assert!(matches!(status.code(), Some(0 | 1)), "{status}");
    status.success()
}

#[track_caller]
fn assert_says(said: &str, words: &[&str]) {
    assert!(words.iter().all(|word| said.contains(word)), "{words:?} in: {said}");
}

/// Answers the six questions, and signs in after the restart. The server has a third drive with replicas, which nobody names.
fn install_by_hand(server: &mut BareServer<'_>) {
    server.add_drive("SYSTEM", DRIVE_MIB);
    put_file(&server.add_drive("FOR-VMS", 16 << 10), "ext4", "letter.odt");
    let other = server.add_drive("OTHER", 320);
    put_file(&other, "xfs", ".storage-mark");
    let before = hash(&other);
    server.switch_on();
    let list = server.sees("1. Role");
    assert_says(&list, &["SYSTEM: empty", "FOR-VMS: DATA (ext4)", "OTHER: EVENKEEL"]);
    let number =
        |serial: &str| list.split(serial).next().unwrap().rsplit(" /dev/").nth(1).unwrap().chars().last().unwrap();
    server.answer("1. Role", "");
    server.answer("2. Drives", &format!("{} {}", number("SYSTEM"), number("FOR-VMS")));
    server.answer("3. Fixed address", "192.0.2.11");
    server.answer("with its prefix or netmask", "192.0.2.11 255.255.255.0");
    server.answer("4. Password", PASSWORD);
    server.answer("The same again", PASSWORD);
    server.answer("5. Encrypt", "");
    server.answer("type \"erase data\"", "");
    server.sees("nothing was erased");
    server.take_picture("questions");
    server.answer("nothing was erased", "erase data");
    server.sees("Press Enter to restart");
    server.take_picture("installed");
    server.press(&["ret"]);
    server.restart();
    server.sees("none yet");
    assert_eq!(hash(&other), before, "a drive that was not named has changed");
    server.take_picture("first-boot");
    // A busy emulator needs more than the usual minute to open a session.
    server.ok("sed -i 's/^LOGIN_TIMEOUT.*/LOGIN_TIMEOUT 900/' /etc/login.defs");
    server.answer("login:", "root");
    server.answer("Password:", PASSWORD);
    server.answer("Choose 1 or 2", "1");
    server.sees("Name of the pool");
    server.take_picture("setup");
    server.press(&["ctrl", "c"]);
    server.answer("root@host-11", "exit");
}

fn install_unattended(server: &mut BareServer<'_>) {
    server.switch_on();
    server.restart();
    server.sees("none yet");
}

/// Emulation alone makes leases run out. So the new system is told a time stamp counter of 20 GHz, which slows its clocks (ADR 57).
fn install_with_slow_clock(server: &mut BareServer<'_>) {
    server.switch_on();
    server.sees("copying the system");
    server.ok(
        "mkdir -p /mnt/new/etc/default/grub.d && cd /mnt/new/etc/default/grub.d &&
        echo 'GRUB_CMDLINE_LINUX=\"no_timer_check nohpet tsc=reliable clocksource=tsc tsc_early_khz=20000000\"' >slow.cfg",
    );
    server.restart();
    server.sees("none yet");
}

/// Slow clocks differ if their machines have booted at different times.
fn set_clocks(servers: [&mut BareServer<'_>; 3]) {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    for server in servers {
        server.ok(&format!("date --set @{now}"));
    }
}

fn ask_guest(lab: &TestLab, command: &str) -> String {
    eventually("an answer of the guest", LIMIT, || {
        in_client(lab, || TinyGuest::connect_patiently(GUEST)?.call(command))
    })
    .join(" ")
}

fn wait_until_protected(host: &mut BareServer<'_>) -> VmView {
    eventually("a protected VM", LIMIT, || {
        std::thread::sleep(Duration::from_secs(5));
        let text = host.run("ev --output json vm-show tiny")?;
        let vm: VmView = serde_json::from_str(&text).map_err(|_| text.clone())?;
        if vm.health == ev_api::vm::Health::Good { Ok(vm) } else { Err(text) }
    })
}

fn form_pool(first: &mut BareServer<'_>, second: &mut BareServer<'_>, third: &mut BareServer<'_>) {
    let invitation = third.ok("ev-quorumd invite");
    let said = first.ok(&format!("ev setup --yes --pool-name office --quorum {invitation}"));
    let token = said.split_whitespace().find(|word| word.starts_with("EKT1-")).expect("a token");
    // Three emulated machines share this machine's processors.
    first.ok("ev pool-set --detection 2500 --lease 7000 --storage-timeout 10000");
    second.ok(&format!("EV_TOKEN={token} ev setup --yes --join"));
    let advice = said.lines().find_map(|line| line.split_once("Run: ev network-add")).expect("advice for the bridge").1;
    first.ok(&format!("ev network-add {advice}"));
}

#[test]
fn three_empty_machines_form_a_pool_that_protects_a_vm_through_a_power_cut() {
    let lab = TestLab::bare(1);
    let (mut first, mut second, mut third) =
        (unattended_host(&lab, 11), unattended_host(&lab, 12), BareServer::new(&lab, 13));
    third.add_drive("SYSTEM", 8 << 10);
    third.give_answers(&answers(13, "role = 'quorum'\nname = 'third'\nadapter = '52-54-00-00-00-0D'"));
    third.adapters = 2;
    std::thread::scope(|scope| {
        scope.spawn(|| install_with_slow_clock(&mut second));
        scope.spawn(|| install_with_slow_clock(&mut third));
        install_with_slow_clock(&mut first);
    });
    let identity = "set -e; mokutil --sb-state | grep -q enabled; cat /etc/machine-id /etc/hostname /var/lib/evenkeel/recovery-key
        cut -d' ' -f2 /etc/ssh/ssh_host_*.pub; grep ^root: /etc/shadow | cut -d: -f2; findmnt -no UUID /; md5sum </var/lib/systemd/random-seed";
    let [one, other] = [&mut first, &mut second].map(|host| host.ok(identity));
    assert!(one.lines().count() >= 9 && one.lines().all(|line| !other.contains(line)), "{one}\n{other}");
    assert_says(
        &first.ok("xfs_info /var/lib/evenkeel/vms; systemctl is-system-running --wait"),
        &["reflink=1", "running"],
    );

    set_clocks([&mut first, &mut second, &mut third]);
    form_pool(&mut first, &mut second, &mut third);
    first.receive("192.0.2.11", PASSWORD, &[&guests("tiny/vmlinuz"), &guests("tiny/initrd")]);
    first.ok(&format!(
        "set -e; cd /var/tmp
        ev vm-create tiny --memory 128 --disk 16M --nic lan --host host-11 --kernel vmlinuz --initrd initrd \
            --append 'console=ttyS0 quiet mitigations=off nokaslr no_timer_check ev.address={GUEST}/24'
        ev vm-protect tiny --level 2 --wait; ev vm-start tiny"
    ));
    let marker = "only-the-guest-has-written-this";
    ask_guest(&lab, &format!("shell echo {marker} | dd of=/dev/vda bs=1M seek=8 conv=fsync"));
    assert_eq!(ask_guest(&lab, "write 1 4711"), "written 1 4711");
    assert_eq!(wait_until_protected(&mut first).active.as_deref(), Some("host-11"));
    assert_says(
        &first.sees("Survives the loss of either host"),
        &["192.0.2.11/24", "https://192.0.2.11:7411/", "office"],
    );
    first.take_picture("host");
    third.sees("office: this machine votes");
    third.take_picture("quorum-server");

    first.cut_power();
    assert_eq!(ask_guest(&lab, "read 1"), "record 1 4711");
    first.medium = None;
    first.switch_on();
    set_clocks([&mut first, &mut second, &mut third]);
    assert_eq!(wait_until_protected(&mut second).active.as_deref(), Some("host-12"));
    for host in [&mut first, &mut second] {
        host.ok(&format!("grep -rqF {marker} /var/lib/evenkeel/vms && echo found-by-the-search >/etc/motd && sync"));
        host.cut_power();
        assert!(has_text(&host.file("SYSTEM"), "found-by-the-search"));
        assert!(!has_text(&host.file("SYSTEM"), marker), "a drive shows what the guest has written");
    }
}

#[test]
fn after_a_power_cut_at_each_step_the_next_attempt_succeeds() {
    let lab = TestLab::bare(1);
    let mut server = unattended_host(&lab, 11);
    for step in 1..=6 {
        server.switch_on();
        let screen = server.sees(&format!("Step {step} of 6"));
        assert!(!screen.contains(&format!("Step {}", step + 1)), "the power fails too late: {screen}");
        assert!(step <= 2 || screen.contains("an unfinished installation"), "{screen}");
        server.cut_power();
    }
    install_unattended(&mut server);
    // A drive that was missing at the first boot leaves this state.
    server.ok(LOCK);
    server.ok(
        "lsblk -rno PARTUUID,PARTLABEL /dev/nvme0n1 | sed -n 's|^[0-9a-f]|/dev/disk/by-partuuid/&|p' >/etc/evenkeel/first-boot",
    );
    server.sees("installation is not finished");
    server.take_picture("unfinished");
    server.ok("ev-machine unlock && test ! -e /etc/evenkeel/first-boot && mountpoint /var/lib/evenkeel/vms");
    assert_says(&server.ok("ev-machine unlock; lsblk -no PARTLABEL /dev/nvme0n1"), &["All drives", "evenkeel-vms"]);
}

#[test]
fn an_answer_file_erases_no_replicas_and_promises_no_encryption_without_a_tpm() {
    let lab = TestLab::bare(1);
    let mut server = unattended_host(&lab, 11);
    server.tpm = None;
    let replicas = server.add_drive("FOR-VMS", 320);
    put_file(&replicas, "xfs", ".storage-mark");
    let before = hash(&replicas);
    for (more, words) in
        [("", "needs a TPM 2.0"), ("vm_drive = 'FOR-VMS'\nerase_data_on = ['FOR-VMS']", "Only a person at the machine")]
    {
        server.give_answers(&answers(11, &format!("role = 'host'\nencrypt = true\n{more}")));
        let stick = hash(&server.file("answers"));
        server.switch_on();
        assert_says(&server.sees("1. Role"), &[words, "Nothing was erased"]);
        server.take_picture("refusal");
        server.ok("sync");
        server.cut_power();
        assert_eq!((hash(&replicas), hash(&server.file("answers"))), (before, stick));
        assert_eq!(std::os::unix::fs::MetadataExt::blocks(&server.file("SYSTEM").metadata().unwrap()), 0);
    }
}

#[test]
fn after_six_questions_another_tpm_needs_the_recovery_key_once_and_a_new_kernel_needs_none() {
    let lab = TestLab::bare(1);
    let mut server = BareServer::new(&lab, 11);
    server.medium = Some(Medium::Cd);
    install_by_hand(&mut server);
    assert_says(&server.ok("ev setup --yes --pool-name office"), &["the default storage is encrypted", "recovery-key"]);
    let key = server.ok("cat /var/lib/evenkeel/recovery-key; sync");
    server.cut_power();

    (server.tpm, server.medium) = (Some("of-another-board"), None);
    server.switch_on();
    server.sees("run: ev-machine unlock");
    assert_says(&server.run("systemctl is-system-running --wait").unwrap_err(), &["degraded"]);
    let kernel: Vec<PathBuf> =
        fs::read_dir(guests("machine-kernel")).unwrap().map(|entry| entry.unwrap().path()).collect();
    let kernel: Vec<&Path> =
        kernel.iter().map(PathBuf::as_path).filter(|file| file.to_string_lossy().contains("/linux-")).collect();
    server.receive("192.0.2.11", PASSWORD, &kernel);
    server.take_picture("locked");
    assert_says(&server.run("ev check").unwrap_err(), &["/var/lib/evenkeel is not mounted", "Run: ev-machine unlock"]);
    server.run("systemctl start evd || ev setup --yes || timeout 20 evd").expect_err("nothing starts");
    assert_eq!(server.ok("pidof evd; ls -A /var/lib/evenkeel"), "");
    assert_says(&server.run("echo 123 | ev-machine unlock").unwrap_err(), &["the key has not unlocked"]);
    assert_says(
        &server.ok(&format!("echo {} | ev-machine unlock", key.replace('-', " "))),
        &["from now on", "All drives"],
    );
    server.sees("Pool office Survives");

    let old = server.ok("uname -r");
    // evd would take most of the emulated processor.
    server.ok("systemctl stop evd && apt-get install --yes /var/tmp/linux-*.deb && sync");
    server.cut_power();
    server.switch_on();
    assert_ne!(server.ok("uname -r"), old);
    eventually("the pool", LIMIT, || server.run("sleep 3; ev pool-show"));
}

#[test]
fn the_manuals_recipe_encrypts_the_drives_of_a_host_that_was_installed_without() {
    let lab = TestLab::bare(1);
    let mut server = BareServer::new(&lab, 11);
    for (serial, mib) in [("SYSTEM", DRIVE_MIB), ("STATE", 2 << 10), ("VMS", 2 << 10)] {
        server.add_drive(serial, mib);
    }
    server.give_answers(&answers(11, "role = 'host'\nencrypt = false"));
    install_unattended(&mut server);
    assert_says(&server.run("ev check").unwrap_err(), &["the default storage is not encrypted"]);
    // A host that was installed by hand has only an empty folder.
    server.ok("umount -R /var/lib/evenkeel && chattr -i /var/lib/evenkeel && sed -i /evenkeel/d /etc/fstab");
    let recipe = ev_tests::from_manual("encryption.md", "sh");
    let recipe =
        recipe.replace("/dev/sdb", "/dev/disk/by-id/virtio-STATE").replace("/dev/sdc", "/dev/disk/by-id/virtio-VMS");
    server.run(&recipe.replace("virtio-VMS", "mistyped")).expect_err("the second drive is not there");
    server.ok(&recipe);
    let key = server.ok("cat /var/lib/evenkeel/recovery-key");
    // The manual's steps for a broken drive.
    server.ok(&format!("{LOCK}; sed -i /evenkeel_vms/d /etc/fstab /etc/crypttab"));
    let with_key = |key: &str| format!("echo {key} >/var/lib/evenkeel/recovery-key\n{recipe}");
    assert_says(&server.run(&with_key("123")).unwrap_err(), &["No key available"]);
    server.ok(&with_key(&key));
    server.ok(
        "set -e; for drive in /dev/disk/by-id/virtio-*; do
            tr -d '\\n' </var/lib/evenkeel/recovery-key | cryptsetup open --test-passphrase --disable-external-tokens --key-file - $drive
        done; sync",
    );
    server.cut_power();
    server.switch_on();
    server.sees("none yet");
    let encrypted = "the default storage is encrypted, and the pool's state is encrypted";
    assert_says(&server.ok("ev setup --yes"), &[encrypted, "recovery-key", "chronyc sources"]);
    unlock_after_mishaps(&mut server, &key);
}

fn unlock_after_mishaps(server: &mut BareServer<'_>, key: &str) {
    let warns = |server: &mut BareServer<'_>| server.ok("ev check; true").contains("may not unlock");
    server.ok(&format!("systemctl stop evd; {LOCK}; printf '# caf\\351\\n' >>/etc/crypttab"));
    assert_says(&server.ok("echo 123 | ev-machine unlock"), &["All drives"]);
    assert!(!warns(server), "a wrong key has removed that of the TPM");

    // An unlock that is cut off can leave this state.
    server.ok("systemd-cryptenroll --wipe-slot=tpm2 /dev/disk/by-id/virtio-VMS");
    assert!(warns(server));
    assert_says(&server.run("echo 123 | ev-machine unlock").unwrap_err(), &["this key is wrong"]);
    assert_says(&server.ok(&format!("echo {key} | ev-machine unlock")), &["from now on"]);
    assert!(!warns(server));

    server.ok("systemctl stop evd; rm /etc/evenkeel/evd.toml; umount /var/lib/evenkeel/vms; echo junk >/dev/mapper/evenkeel_vms");
    let said = server.run("ev-machine unlock").unwrap_err();
    server.ok(&format!("{} && ev-machine unlock", said.split_once("Run: ").expect(&said).1));
    let said = server.run("sed -i /evenkeel_vms/d /etc/crypttab; ev-machine unlock").unwrap_err();
    assert_says(&said, &["add this to /etc/crypttab"]);
}
