//! A guest with the devices of Windows reads its generation ID from its memory.

use std::collections::BTreeSet;

use ev_api::backup::BackupView;
use ev_tests::{Pool, System, TestLab, TinyImage};

use crate::cds::shell;

/// The firmware writes the address into the ACPI object `VGIA`, and the ID is 40 bytes further (QEMU, `docs/specs/vmgenid.rst`).
const READ: &str = r#"at=$(cat /sys/firmware/acpi/tables/SSDT* | hexdump -v -e '1/1 "%02x"' | sed -E 's/.*564749410c(..)(..)(..)(..).*/0x\4\3\2\1/'); devmem $((at + 40)) 64"#;

#[test]
fn the_id_outlasts_a_takeover_at_level_3_and_changes_when_disks_go_back() {
    let lab = TestLab::up(2, 1);
    let image = TinyImage::find_for_pc().showing_firmware();
    // With IDE, it has a BIOS. Linux does not show the memory in which UEFI keeps the ID.
    let (system, stream) =
        System::start_in(&lab, Pool::create(&lab), &image, 1, &["--windows", "--disk-bus", "ide"]).with_client();
    let run = |line: &str| system.pool.ok("h2", &line.split(' ').collect::<Vec<_>>());
    let first = shell(&lab, READ);
    assert!(first.starts_with("0x"), "{first}");
    let gone_on = system.kill_active(&stream, "h1");
    assert_eq!(shell(&lab, READ), first);
    system.bring_back(&stream, &gone_on);
    drop(stream);

    run("vm-protect tiny --level 2 --wait");
    run("vm-force-off tiny --wait");
    run(&format!("backup-target-add nas {}", lab.outside("backups").display()));
    run("vm-snapshot tiny --name old --wait");
    run("vm-backup tiny --wait");
    let backup = system.pool.json::<Vec<BackupView>>("h2", &["backup-list"]).remove(0).id;
    let mut seen = BTreeSet::from([first]);
    for (vm, command, is_new) in [
        ("tiny", "vm-snapshot tiny", false),
        ("tiny", "snapshot-revert tiny old", true),
        ("tiny", &format!("backup-restore {backup} --over"), true),
        ("clone", "snapshot-clone tiny old clone", true),
        ("copy", &format!("backup-restore {backup} --name copy"), true),
    ] {
        run(&format!("{command} --wait"));
        run(&format!("vm-start {vm} --wait"));
        lab.shell("client", "ip neighbour flush all");
        assert_eq!(seen.insert(shell(&lab, READ)), is_new, "{command}: {seen:?}");
        run(&format!("vm-force-off {vm} --wait"));
    }
}
