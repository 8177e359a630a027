//! File systems that run full under a replica: small ones in memory. Needs root.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ev_mirror::{Disk, Initial};
use ev_types::report::ReplicaState;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::thread::{UnshareFlags, unshare_unsafe};

use super::client::Client;
use super::pair::{A, B, Pair, Side};
use super::{MIB, pattern};

const SIZE_BYTES: u64 = 64 * MIB;
/// Longer than a write waits before the engine hears of it.
const WAIT: Duration = Duration::from_millis(1_500);

/// A file system of 32 MiB for each host.
struct SmallStorage {
    folder: tempfile::TempDir,
}

impl SmallStorage {
    fn new() -> Self {
        // SAFETY: no descriptor is unshared; what this thread mounts from here on is its own, as is its working folder.
        unsafe { unshare_unsafe(UnshareFlags::NEWNS) }.expect("root is needed");
        let storage = Self { folder: tempfile::tempdir().unwrap() };
        storage
            .run("mount --make-rprivate /; mkdir a b; for host in a b; do mount -t tmpfs -o size=32M none $host; done");
        storage
    }

    fn run(&self, lines: &str) {
        let status = Command::new("sh").args(["-ec", lines]).current_dir(self.folder.path()).status().unwrap();
        assert!(status.success(), "{lines}");
    }

    fn pair(&self) -> Pair {
        let mut pair = Pair::new(SIZE_BYTES);
        let place = |side: &mut Side, host: &str, initial| {
            let folder = self.folder.path().join(host);
            (side.spec.replica, side.spec.metadata) = (folder.join("disk-0.raw"), folder.join("disk-0.meta"));
            Disk::create(&side.spec, initial).unwrap();
        };
        place(&mut pair.a, "a", Initial::Source);
        place(&mut pair.b, "b", Initial::Target);
        pair.into_step()
    }

    /// Takes all room of that host, until the file is removed.
    fn fill(&self, host: &str) -> PathBuf {
        let path = self.folder.path().join(host).join("filler");
        let file = File::create(&path).unwrap();
        let (mut length, mut step) = (0, 32 * MIB);
        while step >= 4096 {
            match fallocate(&file, FallocateFlags::empty(), length, step) {
                Ok(()) => length += step,
                Err(_) => step /= 2,
            }
        }
        path
    }
}

impl Drop for SmallStorage {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.run("umount --lazy a b");
        }
    }
}

fn empty(filler: &Path) {
    std::fs::remove_file(filler).unwrap();
}

fn must_wait(client: &mut Client) {
    client.set_timeout(Some(WAIT));
    assert!(client.reply().is_err(), "there is no room");
    client.set_timeout(None);
}

#[test]
fn a_guest_waits_while_both_hosts_are_full_and_continues_without_a_lost_write() {
    let storage = SmallStorage::new();
    let pair = storage.pair();
    let mut client = Client::connect(&pair.a.socket());
    client.write(0, &pattern(1, 64 << 10));
    let fillers = [storage.fill("a"), storage.fill("b")];
    for at in 1..6 {
        client.start_write(at * MIB, &pattern(2, 64 << 10));
    }
    must_wait(&mut client);
    pair.until_report("how much room is missing", |report| {
        report.missing_room.is_some_and(|missing| missing.writes_wait && missing.bytes > MIB)
    });
    // What has its room already is read and written as ever.
    let mut other = Client::connect(&pair.a.socket());
    assert!(other.read(0, 64 << 10) == pattern(1, 64 << 10));
    other.write(0, &pattern(3, 64 << 10));
    other.flush();

    fillers.iter().for_each(|filler| empty(filler));
    for _ in 1..6 {
        assert_eq!(client.reply().unwrap(), 0);
    }
    pair.until_report("enough room", |report| report.missing_room.is_none());
    let disk = pair.close_and_compare();
    assert!(disk[..64 << 10] == pattern(3, 64 << 10));
    for at in 1..6 {
        assert!(disk[at << 20..][..64 << 10] == pattern(2, 64 << 10));
    }
}

#[test]
fn a_full_partner_is_left_and_copied_to_when_it_has_room() {
    let storage = SmallStorage::new();
    let mut pair = storage.pair();
    let mut client = Client::connect(&pair.a.socket());
    let filler = storage.fill("b");
    client.start_write(MIB, &pattern(1, 64 << 10));
    must_wait(&mut client);
    pair.until_good(&[A]);
    assert_eq!(client.reply().unwrap(), 0);
    client.write(2 * MIB, &pattern(2, 64 << 10));
    empty(&filler);
    pair.until_good(&[A, B]);
    let report = pair.until_report("the partner", |report| report.partner == Some(ReplicaState::Online));
    assert!(report.copy.is_some_and(|copy| !copy.full), "{:?}", report.copy);
    let disk = pair.close_and_compare();
    assert!(disk[1 << 20..][..64 << 10] == pattern(1, 64 << 10));
}

#[test]
fn a_guest_on_a_full_host_continues_on_the_partners_replica() {
    let storage = SmallStorage::new();
    let mut pair = storage.pair();
    let mut client = Client::connect(&pair.a.socket());
    let filler = storage.fill("a");
    client.start_write(MIB, &pattern(1, 64 << 10));
    must_wait(&mut client);
    pair.until_good(&[B]);
    assert_eq!(client.reply().unwrap(), 0);
    client.write(2 * MIB, &pattern(2, 64 << 10));
    assert!(client.read(MIB, 64 << 10) == pattern(1, 64 << 10));
    pair.until_report("a replica that is left", |report| {
        report.local == ReplicaState::Failed && report.missing_room.is_some()
    });
    empty(&filler);
    pair.until_report("room", |report| report.missing_room.is_none());
    // As the Availability Manager does when there is room.
    pair.cut();
    pair.a.kill();
    pair.a.open();
    pair.commit();
    pair.connect();
    pair.until_good(&[A, B]);
    pair.until_report("the own replica", |report| report.local == ReplicaState::Online);
    let disk = pair.close_and_compare();
    assert!(disk[1 << 20..][..64 << 10] == pattern(1, 64 << 10));
    assert!(disk[2 << 20..][..64 << 10] == pattern(2, 64 << 10));
}

#[test]
fn a_disk_is_closed_although_a_write_waits_for_room() {
    let storage = SmallStorage::new();
    let mut pair = storage.pair();
    let mut client = Client::connect(&pair.a.socket());
    let fillers = [storage.fill("a"), storage.fill("b")];
    client.start_write(MIB, &pattern(1, 64 << 10));
    must_wait(&mut client);
    let (closed, told) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        pair.a.kill();
        pair.b.kill();
        let _ = closed.send(pair);
    });
    let pair = told.recv_timeout(ev_pace::deadline(Duration::from_secs(10))).expect("both threads end");
    drop((pair, fillers));
}
