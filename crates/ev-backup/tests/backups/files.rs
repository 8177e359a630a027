//! Lists and copies a guest's files, with the real guestfish.

use std::time::{Duration, Instant};

use ev_backup::browse::{Listing, Question};
use ev_backup::order::{Answer, Cause, Failure, Work};

use crate::place::{MIB, Place, Running, path, shell, unpacked, wait_until, with_place};

/// guestfish boots the host's kernel, and a machine for tests may have none on its disk.
fn lend_kernel() {
    shell(&format!(
        "cp -r '{0}/lib' .; mount --bind lib/modules /lib/modules; mount --bind '{0}/boot' /boot; depmod $(ls lib/modules)",
        unpacked("guests/kernel").display()
    ));
}

fn extract(place: &Place, file_system: Option<&str>, paths: &[&str]) -> Result<Answer, Failure> {
    place.run(Work::Extract {
        id: place.ids[0].clone(),
        disks: vec!["disk-0".to_owned()],
        file_system: file_system.map(str::to_owned),
        paths: paths.iter().map(|path| (*path).to_owned()).collect(),
        scratch: path("scratch"),
        uid: 61_234,
        has_kvm: false,
        into: path("files.tar"),
    })
}

fn browse(place: &Place) -> Running {
    let (id, disks) = (place.ids[0].clone(), vec!["disk-0".to_owned()]);
    place.start(Work::Browse {
        id,
        disks,
        scratch: path("scratch"),
        uid: 61_234,
        has_kvm: false,
        mailbox: path("mailbox"),
    })
}

fn ask(question: &Question) -> Listing {
    let until = Instant::now() + ev_pace::deadline(Duration::from_secs(180));
    loop {
        if let Some(listing) = question.ask(&path("mailbox")).unwrap() {
            return listing;
        }
        assert!(Instant::now() < until, "no answer to {question:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn names(file_system: Option<&str>, path: &str, offset: usize) -> Result<Vec<String>, String> {
    match ask(&Question::Folder { file_system: file_system.map(Into::into), path: path.into(), offset }) {
        Listing::Folder { entries, .. } => {
            Ok(entries.into_iter().filter_map(|one| one.status.map(|_| one.name)).collect())
        }
        other => Err(format!("{other:?}")),
    }
}

#[test]
fn files_and_folders_of_a_guest_are_extracted() {
    with_place(|mut place| {
        lend_kernel();
        shell(
            "mkdir -p scratch out guest/etc guest/bin guest/srv/data; cd guest; echo '/dev/sda / ext4 rw 0 0' >etc/fstab; \
             echo one >'etc/ä \"b\" | c'; chown 7:8 etc/*c; echo two >srv/data/a; ln srv/data/a srv/b; ln -s b srv/c; \
             chmod 6755 etc/*c srv/b; \
             head -c 40M /dev/urandom >srv/large; truncate -s 1T endless; truncate -s 64M ../disk; mkfs.ext4 -q -d . ../disk",
        );
        place.run(Work::Open { create: true }).unwrap();
        place.store().unwrap();
        let endless = extract(&place, Some("/dev/sda"), &["/endless"]).unwrap_err();
        assert!(endless.text.contains("has not ended after 256 MiB"), "{endless:?}");
        extract(&place, None, &["/etc/ä \"b\" | c", "/srv/"]).unwrap();
        shell("tar -C out -xf files.tar; diff -r guest/srv out/srv; rm files.tar; rmdir scratch; mkdir scratch");
        assert_eq!(shell("cat out/etc/*; stat -c %u:%g:%a out/etc/* out/srv/b"), "one\n7:8:755\n0:0:755");

        shell("find repository/data -size +4M -delete");
        let lost = extract(&place, Some("/dev/sda"), &["/srv/large"]).unwrap_err();
        assert!(lost.cause == Cause::Damaged && !path("files.tar").exists(), "{lost:?}");
    });
}

#[test]
fn the_drives_of_windows_are_browsed_beside_a_damaged_file_system() {
    with_place(|mut place| {
        lend_kernel();
        shell(&format!("mkdir scratch; python3 '{}/tests/backups/windows.py'", env!("CARGO_MANIFEST_DIR")));
        place.run(Work::Open { create: true }).unwrap();
        place.store().unwrap();
        let _running = browse(&place);
        let Listing::FileSystems { all, places_unknown: None } = ask(&Question::FileSystems) else { panic!() };
        assert_eq!(
            all.iter().map(|one| one.place.as_deref()).collect::<Vec<_>>(),
            [Some("C:"), Some("D:"), None],
            "{all:?}"
        );
        assert!(names(Some("/dev/sda3"), "/", 0).unwrap_err().contains("/dev/sda3 is missing, damaged or encrypted"));
        assert_eq!(names(None, r"d:\daten", 0).unwrap(), ["<b>\n!id \"", "Büro.xlsx"]);
        assert_eq!(names(Some("/dev/sda2"), "/Many", 200).unwrap(), ["200", "201"]);
        assert!(names(None, r"C:\absent", 0).unwrap_err().contains("No such file"));
        assert!(names(None, r"E:\", 0).unwrap_err().contains("Choose a file system: /dev/sda1"));
    });
}

#[test]
fn a_damaged_registry_is_named_and_hides_no_file() {
    with_place(|mut place| {
        lend_kernel();
        shell(&format!("mkdir scratch; python3 '{}/tests/backups/windows.py'", env!("CARGO_MANIFEST_DIR")));
        shell("LC_ALL=C sed -i s/regf/xxxx/g disk");
        place.run(Work::Open { create: true }).unwrap();
        place.store().unwrap();
        let _running = browse(&place);
        let listing = ask(&Question::FileSystems);
        assert!(
            matches!(&listing, Listing::FileSystems { all, places_unknown: Some(_) } if all.len() == 3),
            "{listing:?}"
        );
        assert!(names(None, r"D:\", 0).unwrap_err().contains("the installed system can't be read"));
        assert_eq!(names(Some("/dev/sda2"), "/Many", 200).unwrap(), ["200", "201"]);
    });
}

/// The target is a server on loopback, so the interface counts all that is fetched.
#[test]
fn a_small_file_needs_under_a_tenth_of_a_disk_with_4_gib() {
    with_place(|mut place| {
        lend_kernel();
        shell(
            "mkdir -p scratch ../guest/etc ../guest/bin ../served; cd ../guest; echo '/dev/sda / ext4 rw 0 0' >etc/fstab; \
             openssl enc -aes-128-ctr -K 0 -iv 0 </dev/zero 2>/dev/null | head -c 4G | split -b 16M - data; \
             echo small >letter; mkfs.ext4 -q -d . ../large 5G; cd ..; rm -r guest",
        );
        let mut server = std::process::Command::new(unpacked("backup-servers/usr/bin/rclone"));
        let _server = Running(server.args(["serve", "restic", "--addr=127.0.0.1:8000", "../served"]).spawn().unwrap());
        wait_until(|| std::net::TcpStream::connect("127.0.0.1:8000").is_ok());
        place.target.location = "rest:http://127.0.0.1:8000/".to_owned();
        place.run(Work::Open { create: true }).unwrap();
        let mut work = place.next_backup();
        if let Work::Store { files, .. } = &mut work {
            *files = crate::place::disk("../large");
        }
        let Answer::Stored { id, sent_bytes, .. } = place.run(work).unwrap() else { panic!() };
        place.ids.push(id);
        let carried = || shell("awk '/lo:/ { print $2 }' /proc/net/dev").parse::<u64>().unwrap();
        let before = carried();
        shell("rm -r cache ../large");
        extract(&place, None, &["/letter"]).unwrap();
        assert_eq!(shell("tar -xOf files.tar"), "small");
        let fetched_bytes = carried() - before;
        println!("fetched {} MiB of {} MiB", fetched_bytes / MIB, sent_bytes / MIB);
        assert!(sent_bytes >= 4_096 * MIB && (1..sent_bytes / 10).contains(&fetched_bytes));
    });
}
