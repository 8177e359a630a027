//! `ev backup-browse` lists the guest's files in a backup.

use std::fs;
use std::process::Command;

use ev_api::browse::{BrowseView, EntryKind};
use ev_tests::{Pool, TestLab};

use super::restores::refusal;
use super::{add_target, back_up, lend_kernel, text};

/// In a terminal, this name would clear the screen and forge a row.
const ODD_NAME: &str = "a\u{1b}[2J\nfile <b>";

/// For each running guestfish, whether it sees a mount at this place.
fn is_mounted_for_guestfish(place: &str) -> Vec<bool> {
    let processes = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
    processes
        .filter(|process| fs::read_to_string(process.join("comm")).is_ok_and(|name| name == "guestfish\n"))
        .filter_map(|process| Some(fs::read_to_string(process.join("mountinfo")).ok()?.contains(place)))
        .collect()
}

#[test]
fn ev_lists_odd_names_as_text_and_an_open_backup_keeps_no_other_drive_mounted() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    let (files, image) = (lab.outside("files"), lab.outside("images").join("disk.raw"));
    fs::create_dir_all(files.join("Büro/letters")).unwrap();
    fs::write(files.join("Büro").join(ODD_NAME), "Dear Anna").unwrap();
    assert!(
        Command::new("mkfs.ext4").args(["-q", "-d", text(&files), text(&image), "16M"]).status().unwrap().success()
    );
    pool.ok("h1", &["vm-import", "till", text(&image), "--memory", "64"]);
    add_target(pool, &folder);
    let id = back_up(pool, "till").id;
    lend_kernel(&lab, "h1");

    fs::rename(folder.join("nas"), folder.join("away")).unwrap();
    refusal(pool, &["backup-browse", &id], "check the location");
    fs::rename(folder.join("away"), folder.join("nas")).unwrap();

    // The host sees the mounts in this folder.
    let drive = lab.plan().node_dir(lab.plan().node("h1").unwrap()).join("drive");
    fs::create_dir(&drive).unwrap();
    assert!(Command::new("mount").args(["-t", "tmpfs", "drive", text(&drive)]).status().unwrap().success());
    let all: BrowseView = pool.json("h1", &["backup-browse", &id]);
    assert_eq!(
        all.file_systems.iter().map(|one| (&*one.device, &*one.kind)).collect::<Vec<_>>(),
        [("/dev/sda", "ext4")]
    );
    assert!(is_mounted_for_guestfish(text(&drive)).contains(&true));
    assert!(Command::new("umount").arg(&drive).status().unwrap().success());
    assert!(!is_mounted_for_guestfish(text(&drive)).contains(&true), "the drive stays in use");

    let office: BrowseView = pool.json("h1", &["backup-browse", &id, "/Büro", "--file-system", "/dev/sda"]);
    assert_eq!(
        office.entries.iter().map(|one| (&*one.name, one.kind, one.size_bytes)).collect::<Vec<_>>(),
        [(ODD_NAME, EntryKind::File, Some(9)), ("letters", EntryKind::Folder, None)]
    );
    let table = pool.ok("h1", &["backup-browse", &id, "/Büro", "--file-system", "/dev/sda"]);
    assert!(table.lines().count() == 3 && !table.contains('\u{1b}') && table.contains("file <b>"), "{table:?}");
    refusal(pool, &["backup-browse", &id, "/nowhere", "--file-system", "/dev/sda"], "cannot list that");
}
