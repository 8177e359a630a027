//! A guest with a mirrored disk under two AMs: copy, takeover, loss and return of the partner, of the link, of the AM.
//!
//! The guest is one boot sector. Told `w` it adds one to the first character of its second sector, on the disk, and says the
//! new one; told `r` it reads it.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use ev_core::authority::AuthorityChange;
use ev_core::ids::{HostId, SnapshotId};
use ev_core::pool::{Command, SnapshotChange, SnapshotPurpose};
use ev_core::vm::{Desired, Level};
use ev_wire::am::{AmAnswer, AmCall};
use uuid::Uuid;

use crate::support::path::Path;
use crate::support::pool::{Answers, DISK, FIRMWARE_DISK, ONE, Pool, TWO, VM};
use crate::support::{Host, Serial, running, until, until_guest};

/// Two hosts, and between them two paths in each direction.
struct Pair {
    pool: Pool,
    one: Host,
    two: Host,
    to_one: Vec<Path>,
    to_two: Vec<Path>,
}

fn good(pool: &Pool) -> Vec<HostId> {
    pool.vm().authority.good[&DISK].iter().copied().collect()
}

async fn paths_to(host: &Host) -> Vec<Path> {
    vec![Path::to(host.link).await, Path::to(host.link).await]
}

fn addresses(paths: &[Path]) -> Vec<std::net::SocketAddr> {
    paths.iter().map(|path| path.address).collect()
}

impl Pair {
    /// A VM with an imported disk on host 1, then placed on both, and both replicas good; not started.
    async fn protected() -> Self {
        let pool = Pool::start(1).await;
        // Long enough that no partner counts as lost that only had to wait for a processor.
        pool.change_settings(|settings| settings.partner_timeout_ms = 10_000);
        let (mut one, two) = (Host::new(&pool, ONE), Host::new(&pool, TWO));
        one.import_boot_disk();
        one.configure(&pool, &[]);
        one.start_am();
        until("the replica", || one.file("disk-0.meta").exists()).await;
        pool.place(Level::Component, &[ONE, TWO]);
        let (to_one, to_two) = (paths_to(&one).await, paths_to(&two).await);
        let mut pair = Self { pool, one, two, to_one, to_two };
        pair.configure();
        pair.one.call(AmCall::Reload).await;
        pair.two.start_am();
        pair.until_in_step().await;
        pair
    }

    /// The same, running on host 1.
    async fn running() -> (Self, Serial) {
        let pair = Self::protected().await;
        pair.pool.desire(Desired::Running);
        until_guest(&pair.pool, ONE, "the guest's start", running).await;
        let mut serial = Serial::connect(&pair.one).await;
        serial.wake().await;
        (pair, serial)
    }

    fn configure(&self) {
        self.one.configure(&self.pool, &addresses(&self.to_two));
        self.two.configure(&self.pool, &addresses(&self.to_one));
    }

    async fn until_in_step(&self) {
        until("both replicas to be good", || good(&self.pool) == [ONE, TWO]).await;
    }

    fn replicas_are_alike(&self) -> bool {
        let read = |host: &Host| std::fs::read(host.file("disk-0.raw")).unwrap();
        read(&self.one) == read(&self.two)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guest_runs_on_its_own_disk_alone() {
    let pool = Pool::start(1).await;
    let mut host = Host::new(&pool, ONE);
    host.import_boot_disk();
    host.configure(&pool, &[]);
    host.start_am();
    pool.desire(Desired::Running);
    until_guest(&pool, ONE, "the guest's start", running).await;
    let mut serial = Serial::connect(&host).await;
    serial.wake().await;
    serial.ask("r", "a").await;
    serial.ask("w", "b").await;
    serial.send("s").await;
    until("the guest's end", || pool.since().is_none()).await;
    assert!(pool.vm().authority.clean, "the disk was flushed");
    assert_eq!(std::fs::read(host.file("disk-0.raw")).unwrap()[512], b'b');
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_of_the_host_cannot_read_the_guests_disks() {
    let (pair, _serial) = Pair::running().await;
    let mut names = Vec::new();
    // Its AM has made the replica, while the guest runs with QEMU as another user.
    for entry in std::fs::read_dir(pair.two.file("")).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        let mode = match entry.metadata() {
            // The AM has deleted this file since the test listed the folder.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            metadata => metadata.unwrap().permissions().mode(),
        };
        assert_eq!(mode & 0o077, 0, "{name} has mode {mode:o}");
        names.push(name);
    }
    assert!(names.contains(&"disk-0.raw".to_owned()), "{names:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_partner_gets_a_copy_and_then_every_write() {
    let (pair, mut serial) = Pair::running().await;
    assert!(pair.replicas_are_alike());
    serial.ask("w", "b").await;
    serial.ask("w", "c").await;
    serial.send("s").await;
    until("the guest's end", || pair.pool.since().is_none()).await;
    assert!(pair.pool.vm().authority.clean);
    assert!(pair.replicas_are_alike());
    assert_eq!(std::fs::read(pair.two.file("disk-0.raw")).unwrap()[512], b'c');
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guest_with_uefi_finds_its_newest_variables_on_the_other_host() {
    let mut pair = Pair::protected().await;
    pair.pool.use_uefi();
    let both = [ONE, TWO].into();
    until("both replicas of the variables to be good", || pair.pool.vm().authority.good[&FIRMWARE_DISK] == both).await;
    let variables = |host: &Host| std::fs::read(host.file("disk-16.raw")).unwrap();
    let new = variables(&pair.one);
    assert!(new.iter().any(|byte| *byte != 0) && variables(&pair.two) == new);
    pair.pool.desire(Desired::Running);
    until_guest(&pair.pool, ONE, "the guest's start", running).await;
    until("the variables of the first start", || variables(&pair.two) != new).await;
    pair.one.power_cut();
    pair.pool.set_alive(ONE, false);
    until_guest(&pair.pool, TWO, "the guest's start on the other host", running).await;
    assert!(variables(&pair.two) != new);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_power_cut_the_partner_goes_on_and_the_lost_host_comes_back() {
    let (mut pair, mut serial) = Pair::running().await;
    serial.ask("w", "b").await;
    pair.one.power_cut();
    pair.pool.set_alive(ONE, false);
    until_guest(&pair.pool, TWO, "the guest's start on the other host", running).await;
    assert_eq!(pair.pool.vm().authority.active, Some(TWO));
    let mut serial = Serial::connect(&pair.two).await;
    serial.wake().await;
    serial.ask("r", "b").await;
    serial.ask("w", "c").await;

    pair.configure();
    pair.pool.set_alive(ONE, true);
    pair.one.start_am();
    pair.until_in_step().await;
    assert!(pair.one.qemu_pid().is_none(), "the lost host must not start its guest again");
    serial.ask("w", "d").await;

    pair.two.power_cut();
    pair.pool.set_alive(TWO, false);
    until("the takeover", || pair.pool.vm().authority.active == Some(ONE)).await;
    until_guest(&pair.pool, ONE, "the guest's start on the first host", running).await;
    let mut serial = Serial::connect(&pair.one).await;
    serial.wake().await;
    serial.ask("r", "d").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_waits_for_a_record_without_the_lost_partner() {
    let (mut pair, mut serial) = Pair::running().await;
    pair.two.kill_am();
    serial.ask("w", "b").await;
    assert_eq!(good(&pair.pool), [ONE], "it was acknowledged only under this record");
    pair.two.start_am();
    pair.until_in_step().await;
    serial.ask("w", "c").await;
    let byte = std::fs::read(pair.two.file("disk-0.raw")).unwrap()[512];
    assert_eq!(byte, b'c', "acknowledged, so it is on both");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_cut_path_is_not_noticed_by_the_guest() {
    let (pair, mut serial) = Pair::running().await;
    let before = pair.pool.history().len();
    pair.to_two[0].cut();
    serial.ask("w", "b").await;
    pair.to_two[0].heal();
    pair.to_two[1].cut();
    serial.ask("w", "c").await;
    let lost =
        pair.pool.history()[before..].iter().any(|(change, _)| matches!(change, AuthorityChange::ReplicaLost { .. }));
    assert!(!lost, "the other path was taken in time");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_paths_cut_and_healed() {
    let (pair, mut serial) = Pair::running().await;
    for path in &pair.to_two {
        path.cut();
    }
    serial.ask("w", "b").await;
    assert_eq!(good(&pair.pool), [ONE]);
    for path in &pair.to_two {
        path.heal();
    }
    pair.until_in_step().await;
    serial.ask("w", "c").await;
    serial.send("s").await;
    until("the guest's end", || pair.pool.since().is_none()).await;
    assert!(pair.replicas_are_alike());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_am_of_the_active_side_holds_up_the_disk_and_loses_nothing() {
    let (mut pair, mut serial) = Pair::running().await;
    serial.ask("w", "b").await;
    let (since, qemu) = (pair.pool.since(), pair.one.qemu_pid());
    pair.one.kill_am();
    serial.send("w").await;
    assert!(serial.is_silent(Duration::from_millis(300)).await, "nobody is there to take the write");
    pair.one.start_am();
    serial.expect("c").await;
    serial.ask("r", "c").await;
    assert_eq!((pair.pool.since(), pair.one.qemu_pid()), (since, qemu));
    pair.until_in_step().await;
    serial.ask("w", "d").await;
    serial.send("s").await;
    until("the guest's end", || pair.pool.since().is_none()).await;
    assert!(pair.replicas_are_alike());
}

fn run_file(host: &Host, name: &str) -> std::path::PathBuf {
    host.paths().run_dir.join(name)
}

/// `evd` writes `am.json` from its own pool state, which can be behind the records that the pool master has sent to the AM.
async fn relying_on_the_partner_with_an_old_configuration() -> (Pair, Serial) {
    let (mut pair, mut serial) = Pair::running().await;
    serial.ask("r", "a").await;
    pair.configure();
    let (if_generation, change) =
        (pair.pool.vm().authority.generation, AuthorityChange::ReplicaLost { disk: DISK, host: ONE });
    pair.pool.command(Command::VmAuthority { id: VM, if_generation, change });
    until("the guest to rely on the partner", || run_file(&pair.one, "disk-0.partner").exists()).await;
    serial.ask("w", "b").await;
    pair.one.kill_am();
    (pair, serial)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_am_with_an_old_record_ends_a_guest_whose_only_good_replica_has_lost_writes() {
    for emptied in [None, Some("kept-record.json"), Some("disk-0.partner")] {
        let (mut pair, _serial) = relying_on_the_partner_with_an_old_configuration().await;
        let guest = pair.one.qemu_pid();
        if let Some(name) = emptied {
            std::fs::write(run_file(&pair.one, name), "").unwrap();
        }
        pair.two.power_cut();
        std::fs::remove_file(run_file(&pair.two, "disk-0.instance")).unwrap();
        pair.two.start_am();
        pair.one.start_am();
        until(&format!("the guest's end ({emptied:?})"), || pair.one.qemu_pid() != guest).await;
        pair.one.until_logged("DiskSetBack").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_kept_record_alone_does_not_end_the_guest() {
    let (mut pair, mut serial) = relying_on_the_partner_with_an_old_configuration().await;
    let guest = pair.one.qemu_pid();
    std::fs::write(run_file(&pair.one, "kept-record.json"), "{").unwrap();
    pair.one.start_am();
    serial.ask("r", "b").await;
    assert_eq!(pair.one.qemu_pid(), guest);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_kept_record_outlasts_an_am_that_cannot_take_up_the_guest() {
    let (mut pair, _serial) = relying_on_the_partner_with_an_old_configuration().await;
    let (pid_file, records) = (pair.one.paths().pid_file(), |host: &Host| host.log().matches("acting on").count());
    let (pid, records_before) = (std::fs::read(&pid_file).unwrap(), records(&pair.one));
    pair.pool.set_answers(Answers::NotMaster);
    std::fs::write(&pid_file, "").unwrap();
    pair.one.start_am();
    until("the new AM to act", || records(&pair.one) > records_before).await;
    std::fs::write(&pid_file, pid).unwrap();
    assert!(pair.one.log().contains("can't be taken up"));
    assert!(run_file(&pair.one, "kept-record.json").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn both_hosts_lose_power_and_come_back() {
    let (mut pair, mut serial) = Pair::running().await;
    serial.ask("w", "b").await;
    let since = pair.pool.since().unwrap();
    pair.one.power_cut();
    pair.two.kill_am();
    pair.one.start_am();
    pair.two.start_am();
    until("a new start", || pair.pool.since().is_some_and(|new| new > since)).await;
    let active = pair.pool.vm().authority.active.unwrap();
    until_guest(&pair.pool, active, "the guest's restart", running).await;
    let mut serial = Serial::connect(if active == ONE { &pair.one } else { &pair.two }).await;
    serial.wake().await;
    serial.ask("r", "b").await;
    pair.until_in_step().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_the_same_on_both_hosts_and_the_disks_go_back_to_it() {
    let (pair, mut serial) = Pair::running().await;
    pair.pool.upgrade();
    let (id, hosts) = (SnapshotId(Uuid::from_u128(7)), BTreeSet::from([ONE, TWO]));
    let (name, purpose) = ("before".to_owned(), SnapshotPurpose::Person);
    pair.pool.snapshot(id, SnapshotChange::Begin { vm: VM, name, hosts: hosts.clone(), purpose });
    serial.ask("w", "b").await;
    let taken = pair.one.call(AmCall::Snapshot { id, hosts: hosts.clone(), no_freeze: false }).await;
    let AmAnswer::Snapshot { unix_ms, not_quiesced } = taken.clone() else { panic!("{taken:?}") };
    assert!(not_quiesced.as_ref().is_some_and(|why| why.contains("at its next start")), "{not_quiesced:?}");
    assert_eq!(
        pair.one.call(AmCall::Snapshot { id, hosts: hosts.clone(), no_freeze: false }).await,
        taken,
        "the answer was lost"
    );
    serial.ask("w", "c").await;
    pair.pool.snapshot(id, SnapshotChange::Taken { unix_ms, not_quiesced, off_at: None });
    until("both copies", || pair.pool.holders(id) == hosts).await;
    let [first, second] = [&pair.one, &pair.two].map(|host| {
        let copy = host.file("snapshots").join(id.to_string()).join("disk-0.raw");
        std::fs::read(copy).unwrap()
    });
    assert!(first == second && first[512] == b'b');

    serial.send("s").await;
    until("the guest's end", || pair.pool.since().is_none()).await;
    // A preparation changes no replica, and one that fails or is dropped leaves no file.
    let (new, prepare) = (pair.one.file("disk-0.raw.restored"), |id| pair.one.call(AmCall::SnapshotPrepare { id }));
    std::fs::create_dir(&new).unwrap();
    assert!(matches!(prepare(Some(id)).await, AmAnswer::Refused(_)));
    std::fs::remove_dir(&new).unwrap();
    assert_eq!(prepare(Some(id)).await, AmAnswer::Done);
    let bytes = [&new, &pair.one.file("disk-0.raw")].map(|file| std::fs::read(file).unwrap()[512]);
    assert_eq!((bytes, pair.one.file("restored").exists()), (*b"bc", false));
    assert_eq!(prepare(None).await, AmAnswer::Done);
    until("the end of the new file", || !new.exists()).await;
    assert_eq!(prepare(Some(id)).await, AmAnswer::Done);
    pair.pool.snapshot(id, SnapshotChange::Revert { off_at: pair.pool.vm().authority.generation });
    let vm = pair.pool.vm();
    for host in [&pair.one, &pair.two] {
        assert_eq!(host.call(AmCall::Vm(Box::new(vm.clone()))).await, AmAnswer::Done);
        assert_eq!(host.call(AmCall::SnapshotRestore { id }).await, AmAnswer::Done);
    }
    pair.pool.snapshot(id, SnapshotChange::Reverted { hosts, at: vm.authority.generation });
    pair.pool.desire(Desired::Running);
    until_guest(&pair.pool, ONE, "the guest's start", running).await;
    let mut serial = Serial::connect(&pair.one).await;
    serial.wake().await;
    serial.ask("r", "b").await;
    serial.ask("w", "c").await;
    assert_eq!(good(&pair.pool), [ONE, TWO], "nothing had to be copied");
    serial.send("s").await;
    until("the guest's end", || pair.pool.since().is_none()).await;
    assert!(pair.replicas_are_alike());
    for host in [&pair.one, &pair.two] {
        assert_eq!(host.call(AmCall::SnapshotDelete { id }).await, AmAnswer::Done);
        assert!(!host.file("snapshots").join(id.to_string()).exists());
    }
}
