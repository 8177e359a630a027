//! Snapshots of running guests: one instant, the same on both hosts, to which the VM can go back and of which a new VM can be made.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ev_api::snapshot::SnapshotView;
use ev_api::vm::VmView;
use ev_tests::{
    BESIDE_LOAD, DebianGuest, EvFailure, Load, Pool, Postgres, Protected, Service, System, TestLab, TinyGuest,
    TinyImage, assert_median_below, eventually, in_client, logged, rows_after_recovery,
};

/// A guest boots, or its database recovers, on an emulated processor.
const LIMIT: Duration = Duration::from_secs(180);
const HOSTS: [&str; 2] = ["h1", "h2"];
/// What the guest changes after a snapshot.
const FILLED_MIB: u64 = 16;

pub fn snapshots(pool: Pool<'_>, vm: &str) -> Vec<SnapshotView> {
    pool.json("h1", &["snapshot-list", vm])
}

/// The snapshots of a VM, when each copy is complete or lost. `ev vm-snapshot --wait` does not wait for a host that is
/// silent for a moment.
#[track_caller]
fn complete(pool: Pool<'_>, asked: &str, vm: &str) -> Vec<SnapshotView> {
    eventually("each copy to be complete or lost", LIMIT, || {
        let listed: Vec<SnapshotView> =
            pool.try_json(asked, &["snapshot-list", vm]).map_err(|failure| failure.to_string())?;
        let is_settled = listed.iter().all(|snapshot| snapshot.unfinished.is_empty());
        if is_settled { Ok(listed) } else { Err(format!("{listed:?}")) }
    })
}

/// The copy of a disk on a host.
pub fn copy(lab: &TestLab, host: &str, vm: &VmView, snapshot: &SnapshotView, disk: u64) -> PathBuf {
    let state = lab.plan().state_dir(lab.plan().node(host).expect("a host"));
    state.join(format!("vms/{}/snapshots/{}/disk-{disk}.raw", vm.uuid, snapshot.uuid))
}

#[test]
fn a_snapshot_is_the_same_on_both_hosts_and_the_guest_goes_back_to_it() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, first, count) = (protected.pool, BESIDE_LOAD.0, FILLED_MIB);
    protected.fill(first, count, 7);
    let acknowledged = load.acknowledged();
    protected.in_sync("h1");
    pool.ok("h1", &["vm-snapshot", "tiny", "--name", "before", "--wait"]);
    let before = complete(pool, "h1", "tiny").pop().expect("it is listed");
    assert_eq!((before.name.as_str(), &before.hosts[..]), ("before", &HOSTS.map(str::to_owned)[..]), "{before:?}");

    protected.fill(first, count, 8);
    load.wait_for_more(50, LIMIT);
    let vm = protected.in_sync("h1");
    let [one, other] = HOSTS.map(|host| copy(&lab, host, &vm, &before, 0));
    assert_same(&one, &other);
    let refusal = pool.ev("h1", &["snapshot-revert", "tiny", "before"]).expect_err("it runs");
    assert!(refusal.message.contains("is running"), "{refusal}");
    protected.assert_nothing_lost(load);

    pool.ok("h1", &["vm-force-off", "tiny", "--wait"]);
    pool.ok("h1", &["snapshot-revert", "tiny", "before", "--wait"]);
    pool.ok("h1", &["vm-start", "tiny"]);
    protected.check(first, count, 7);
    let missing = in_client(&lab, || {
        eventually("the guest to answer", LIMIT, || TinyGuest::connect(TinyImage::ADDRESS)?.missing(acknowledged))
    });
    assert_eq!(missing, Vec::<u64>::new());
    protected.in_sync("h1");
    let listed = snapshots(pool, "tiny");
    assert!(listed.iter().any(|snapshot| snapshot.name.starts_with("before-revert-")), "{listed:?}");
    pool.ok("h1", &["snapshot-delete", "tiny", "before", "--yes"]);
    eventually("both hosts to remove their copies", LIMIT, || {
        if one.exists() || other.exists() { Err("a copy is still there") } else { Ok(()) }
    });
}

#[test]
fn a_snapshot_is_taken_on_one_host_while_the_other_one_is_away() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let away = protected.other_than(&protected.in_sync("h1").active.expect("it runs"));
    let here = protected.other_than(&away);
    lab.kill(&away).expect("dies");
    load.wait_for_more(50, LIMIT);
    let pool = protected.pool;
    eventually("the pool to miss the host", LIMIT, || {
        pool.ev(&here, &["vm-snapshot", "tiny", "--name", "alone", "--wait"]).map_err(|failure| failure.to_string())
    });
    let alone: Vec<SnapshotView> = pool.json(&here, &["snapshot-list", "tiny"]);
    assert_eq!(alone[0].hosts, [here]);
    protected.assert_nothing_lost(load);
}

#[test]
fn the_command_of_everrun_takes_a_snapshot_on_the_named_host_and_of_an_outdated_replica_only_with_force() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let mut arguments = TinyImage::find().create_arguments("tiny", "256M", TinyImage::ADDRESS);
    arguments.extend(["--host", "h1"].map(str::to_owned));
    pool.ok("h1", &arguments);
    pool.ok("h1", &["vm-protect", "tiny", "--level", "1", "--wait"]);
    pool.ok("h1", &["vm-start", "tiny"]);
    let load = Load::start(&lab, 0, || TinyGuest::connect(TinyImage::ADDRESS));
    load.wait_for_more(50, LIMIT);
    let uuid = format!("uuid={}", pool.wait_in_sync("h1", "tiny", LIMIT).uuid);
    let take = |name: &str, more: &[&str]| {
        pool.ev("h2", &[&["pvm-snapshot", &uuid, "--name", name, "--wait"], more].concat())?;
        let listed = complete(pool, "h2", "tiny");
        Ok::<_, EvFailure>(listed.into_iter().find(|snapshot| snapshot.name == name).expect("it is listed").hosts)
    };
    assert_eq!(take("both", &[]).expect("it is taken"), HOSTS);
    assert_eq!(take("first", &["--host1"]).expect("it is taken"), ["h1"]);
    assert_eq!(take("second", &["--host2"]).expect("it is taken"), ["h2"]);

    // The guest writes without the second host, and then only that host is left.
    lab.kill("h2").expect("dies");
    load.wait_for_more(200, LIMIT);
    load.stop();
    pool.ok("h1", &["vm-force-off", "tiny", "--wait"]);
    lab.kill("h1").expect("dies");
    lab.start("h2").expect("starts");
    eventually("the refusal of the outdated replica", LIMIT, || match take("old", &["--host2"]) {
        Err(refusal) if refusal.message.contains("out of date") => Ok(()),
        Err(other) => Err(other),
        Ok(hosts) => panic!("it was taken on {hosts:?}"),
    });
    let forced = eventually("the second host to take it", LIMIT, || take("old", &["--host2", "--force"]));
    assert_eq!(forced, ["h2"]);
    let refusal = pool.ev("h2", &["vm-unprotect", "tiny"]).expect_err("h2 would delete the only disks that are left");
    assert!(refusal.message.contains("stays protected"), "{refusal}");
}

#[test]
fn a_rotten_block_of_a_level_3_vm_is_found_by_snapshots_that_are_deleted_afterwards() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let (pool, standby) = (system.pool, system.other_than(&system.protected("h1").active_host()));
    let state = lab.plan().state_dir(lab.plan().node(&standby).expect("a host"));
    let folder = state.join("vms").join(system.uuid());
    let replica = std::fs::File::options().write(true).open(folder.join("disk-0.raw")).expect("it is there");
    // The guest does not write at the end of its disk.
    let offset = replica.metadata().expect("it is open").len() - (1 << 20);
    replica.write_all_at(&[0x5a; 4096], offset).expect("it is written");
    pool.ok("h1", &["pool-set", "--scrub-interval", "1s"]);
    eventually("the alert", LIMIT, || {
        let alerts = pool.ev("h1", &["alert-list", "--output", "json"]).map_err(|failure| failure.to_string())?;
        if alerts.contains(&format!("at offset {offset}")) { Ok(()) } else { Err(alerts) }
    });
    pool.ok("h1", &["pool-set", "--scrub-interval", "0"]);
    eventually("the copies to be deleted", LIMIT, || {
        let left = std::fs::read_dir(folder.join("snapshots")).expect("the standby had a copy").count();
        if left == 0 { Ok(()) } else { Err(format!("{left} are left")) }
    });
    assert!(snapshots(pool, system.vm).is_empty());
    system.goes_on(&stream);
}

#[test]
fn a_database_starts_from_a_clone_with_every_row_that_was_acknowledged_before() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.ok("h1", &DebianGuest::find().import_arguments("db01"));
    pool.ok("h1", &["vm-protect", "db01", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-start", "db01"]);
    let load = Load::start(&lab, 0, Postgres::connect);
    load.wait_for_more(200, LIMIT);
    let acknowledged = load.acknowledged();
    pool.ok("h1", &["vm-snapshot", "db01", "--name", "before", "--wait"]);
    load.wait_for_more(50, LIMIT);
    load.stop();
    // The clone has the same IP address.
    pool.ok("h1", &["vm-force-off", "db01", "--wait"]);
    pool.ok("h1", &["snapshot-clone", "db01", "before", "db02", "--wait"]);
    let [original, clone]: [VmView; 2] = ["db01", "db02"].map(|vm| pool.json("h1", &["vm-show", vm]));
    assert_ne!(clone.nics[0].mac, original.nics[0].mac);
    assert_ne!(clone.disks[0].uuid, original.disks[0].uuid);
    pool.ok("h1", &["vm-start", "db02"]);
    let missing =
        in_client(&lab, || eventually("the database to answer", LIMIT, || Postgres::connect()?.missing(acknowledged)));
    assert_eq!(missing, Vec::<u64>::new());
    if let Err(complaint) = Postgres::check_integrity(&lab) {
        panic!("pg_amcheck: {complaint}");
    }
}

const SNAPSHOTS: usize = 20;
/// A snapshot must hold the guest's writes for less time.
const HOLD_MAX: Duration = Duration::from_millis(20);

#[test]
fn each_of_twenty_snapshots_shows_one_moment_on_both_hosts_although_hosts_die_meanwhile() {
    count_while_hosts_die("2");
}

#[test]
fn each_of_twenty_snapshots_shows_one_moment_at_level_3_although_hosts_die_meanwhile() {
    count_while_hosts_die("3");
}

fn count_while_hosts_die(level: &str) {
    let lab = TestLab::up(2, 1);
    let counting = Counting::start(&lab, "tiny", 0, &TinyImage::find().create_counting_arguments("tiny"), level);
    let (_, asked) = counting.take_snapshots(|number| {
        in_client(&lab, || eventually("the guest to count", LIMIT, || counted(number)));
    });
    let (vm, listed) = counting.settled(asked);
    for snapshot in &listed {
        counting.assert_one_moment(&vm, snapshot);
    }
}

#[test]
fn a_database_starts_from_each_of_twenty_snapshots_that_show_one_moment_although_hosts_die_meanwhile() {
    let lab = TestLab::up(2, 1);
    let counting = Counting::start(&lab, "db01", 1, &DebianGuest::find().import_counting_arguments("db01"), "2");
    let load = Load::start(&lab, 0, Postgres::connect);
    let (acknowledged, asked) = counting.take_snapshots(|_| {
        load.wait_for_more(10, LIMIT);
        load.acknowledged()
    });
    let (vm, listed) = counting.settled(asked);
    load.stop();
    // What follows needs the processors.
    counting.pool.ok(asked, &["vm-force-off", "db01", "--wait"]);
    let mut counts = Vec::new();
    for snapshot in &listed {
        counts.push(counting.assert_one_moment(&vm, snapshot));
        // Both copies were compared, so one may change now.
        let rows = rows_after_recovery(&copy(&lab, &snapshot.hosts[0], &vm, snapshot, 0), acknowledged[&snapshot.name]);
        assert_eq!(rows, acknowledged[&snapshot.name], "acknowledged rows are missing in {}", snapshot.name);
    }
    assert!(counts.iter().max() > counts.iter().min(), "the guest did not count: {counts:?}");
    let holds = lab.manager_logs().into_values().flat_map(|log| logged(&log, "held_us"));
    let holds: Vec<Duration> = holds.map(Duration::from_micros).collect();
    println!("the longest of {} holds: {:?}", holds.len(), holds.iter().max());
    assert_median_below(HOLD_MAX, "writes were held", holds);
}

/// A guest that writes one rising number to some of its disks in turn. So these disks hold numbers that follow one another at any moment.
struct Counting<'a> {
    lab: &'a TestLab,
    pool: Pool<'a>,
    vm: &'a str,
    first_disk: u64,
}

impl<'a> Counting<'a> {
    /// The VM that these arguments of `ev` make, in a new pool.
    fn start(lab: &'a TestLab, vm: &'a str, first_disk: u64, arguments: &[String], level: &str) -> Self {
        let pool = Pool::create(lab);
        pool.ok("h1", arguments);
        pool.ok("h1", &["vm-protect", vm, "--level", level, "--wait"]);
        pool.ok("h1", &["vm-start", vm]);
        Self { lab, pool, vm, first_disk }
    }

    /// Takes all snapshots, while each host dies once. `works` returns when the guest has done something new. Returns what it said before each snapshot, by
    /// name, and a host that can be asked.
    fn take_snapshots<T>(&self, works: impl Fn(usize) -> T) -> (BTreeMap<String, T>, &'static str) {
        let (mut before, mut asked) = (BTreeMap::new(), "h1");
        for number in 0..SNAPSHOTS {
            // In the middle of a snapshot the active host dies, and later the other one.
            let dies =
                (number % 8 == 5).then(|| self.pool.wait_in_sync(asked, self.vm, LIMIT).active.expect("it runs"));
            let name = format!("number-{number}");
            before.insert(name.clone(), works(number));
            let mut words = vec!["vm-snapshot", self.vm, "--name", &name];
            words.extend(dies.is_none().then_some("--wait"));
            match self.pool.ev(asked, &words) {
                Ok(said) => println!("{name}: {said}"),
                // The last one may not have ended yet when its host died.
                Err(failure) => println!("{name}: {failure}"),
            }
            if let Some(dead) = dies {
                self.lab.kill(&dead).expect("dies");
                asked = HOSTS.into_iter().find(|host| *host != dead).expect("there are two");
                works(number);
                self.lab.start(&dead).expect("starts");
            }
        }
        (before, asked)
    }

    /// The VM and its snapshots, when each copy is complete or lost.
    fn settled(&self, asked: &str) -> (VmView, Vec<SnapshotView>) {
        let vm = self.pool.wait_in_sync(asked, self.vm, LIMIT);
        let listed = complete(self.pool, asked, self.vm);
        let on_both = listed.iter().filter(|snapshot| snapshot.hosts.len() == 2).count();
        println!("{} are listed, {on_both} on both hosts", listed.len());
        assert!(listed.len() >= SNAPSHOTS / 2 && on_both >= SNAPSHOTS / 4, "{listed:?}");
        (vm, listed)
    }

    /// Compares the copies of both hosts, and the numbers on the disks. Returns the highest number.
    fn assert_one_moment(&self, vm: &VmView, snapshot: &SnapshotView) -> u64 {
        for disk in 0..vm.disks.len() {
            let disk = u64::try_from(disk).expect("few");
            let copies = snapshot.hosts.iter().map(|host| copy(self.lab, host, vm, snapshot, disk));
            if let [one, other] = &copies.collect::<Vec<_>>()[..] {
                assert_same(one, other);
            }
        }
        let disks = self.first_disk..self.first_disk + TinyImage::COUNTED_DISKS;
        let host = &snapshot.hosts[0];
        let mut numbers: Vec<u64> = disks.map(|disk| number_on(&copy(self.lab, host, vm, snapshot, disk))).collect();
        numbers.sort_unstable_by_key(|number| Reverse(*number));
        // A disk without a number reads as 0.
        let expected: Vec<u64> =
            (0..TinyImage::COUNTED_DISKS).map(|behind| numbers[0].saturating_sub(behind)).collect();
        assert_eq!(numbers, expected, "{}", snapshot.name);
        numbers[0]
    }
}

/// Compares two raw images to their ends. Skips what neither of them has stored.
fn assert_same(one: &Path, other: &Path) {
    let compared = Command::new("qemu-img").args(["compare", "-f", "raw", "-F", "raw"]).args([one, other]).output();
    let compared = compared.expect("qemu-img is installed");
    let said = [compared.stdout, compared.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    assert!(compared.status.success(), "{} and {}: {said}", one.display(), other.display());
}

/// Whether the guest has written to all disks several times.
fn counted(round: usize) -> Result<(), String> {
    let mut guest = TinyGuest::connect(TinyImage::ADDRESS).map_err(|error| error.to_string())?;
    let number = guest.read(0).map_err(|error| error.to_string())?.unwrap_or_default();
    let wanted = 10 * (u64::try_from(round).expect("few") + 1);
    if number >= wanted { Ok(()) } else { Err(format!("it is at {number}, and not yet at {wanted}")) }
}

/// The value of the record at the beginning of a disk: see `guests/tiny/src/record.rs`.
fn number_on(disk: &Path) -> u64 {
    let mut bytes = [0; 8];
    let file = std::fs::File::open(disk).unwrap_or_else(|error| panic!("{}: {error}", disk.display()));
    file.read_exact_at(&mut bytes, 16).expect("a disk has more bytes");
    u64::from_le_bytes(bytes)
}
