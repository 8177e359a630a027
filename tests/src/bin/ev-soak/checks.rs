//! What must hold during a fault, and after each round.

use std::fs::File;
use std::io::Read;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use ev_api::backup::BackupView;
use ev_api::event::{AlertView, Severity};
use ev_api::forecast::{FailureKind, Fate, NetworkKind, OutlookView};
use ev_api::job::{JobState, JobView};
use ev_api::pool::PoolView;
use ev_api::snapshot::SnapshotView;
use ev_api::vm::{Health, PowerState, VmView};
use ev_lab::Network;
use ev_tests::eventually;

use crate::faults::Fault;
use crate::guest::{SLOTS, count_in};
use crate::site::{LIMIT, Site};

/// As in `guests/tiny/src/record.rs`.
const BLOCK_BYTES: usize = 4_096;
/// Says what the machine that runs this lacks.
pub const EMULATED: &str = "emulated";

/// What the pool has promised before a fault.
pub struct Forecast {
    pool: PoolView,
    /// Of each guest.
    boots: Vec<String>,
    /// Hosts that have the only copy of a snapshot.
    only_copies: Vec<String>,
}

impl Forecast {
    pub fn now(site: &Site<'_>) -> Self {
        let boots = site.guests.iter().map(|guest| guest.boot_id(site.lab)).collect();
        let snapshots = site.guests.iter().flat_map(|guest| site.snapshots_of(guest.name));
        let only_copies = snapshots.filter(|snapshot| snapshot.hosts.len() == 1).flat_map(|only| only.hosts).collect();
        Self { pool: site.ask(&["pool-show"]), boots, only_copies }
    }

    pub fn can_lose_drives_of(&self, host: &str) -> bool {
        let vms = self.of_member(FailureKind::Storage, host);
        let continues = vms.is_some_and(|vms| vms.iter().all(|vm| vm.fate == Fate::Continues));
        continues && !self.only_copies.iter().any(|only| only == host)
    }

    fn of_member(&self, kind: FailureKind, member: &str) -> Option<&[OutlookView]> {
        let found = self.pool.forecast.iter().find(|known| known.failure == kind && known.member == member);
        found.map(|known| known.vms.as_slice())
    }

    /// Only the VMs that notice the failure.
    fn of_network(&self, kind: NetworkKind, host: Option<&str>, name_ends: &str) -> Option<&[OutlookView]> {
        let mut known = self.pool.network_forecast.iter();
        let found =
            known.find(|one| one.kind == kind && one.host.as_deref() == host && one.network.ends_with(name_ends));
        found.map(|known| known.affected.as_slice())
    }

    /// `None`: the pool makes no forecast for this fault.
    fn of(&self, fault: &Fault) -> Option<&[OutlookView]> {
        let of_link =
            |link| self.of_network(NetworkKind::PrivateLink, None, if link == Network::Private1 { "1" } else { "2" });
        match fault {
            Fault::PowerCut(machines) => match machines[..] {
                [one] => self.of_member(FailureKind::Host, one).or(self.of_member(FailureKind::QuorumServer, one)),
                _ => None,
            },
            Fault::DeadDrive(host, ..) => self.of_member(FailureKind::Storage, host),
            Fault::Cut(links) => links.first().filter(|_| links.len() == 1).and_then(|link| of_link(*link)),
            Fault::BadLink(link, _) => of_link(*link),
            Fault::Unplugged(host) => self.of_network(NetworkKind::Management, Some(host), ""),
            Fault::RenamedUplink(_)
            | Fault::Crash(..)
            | Fault::BadTarget(_)
            | Fault::DeadStandbySite
            | Fault::CutStandbySite => None,
        }
    }

    /// While the fault lasts, each VM must fare as the pool has said, or better. `false`: the pool has said nothing.
    pub fn check(&self, site: &Site<'_>, fault: &Fault) -> bool {
        let Some(vms) = self.of(fault) else { return false };
        for (guest, boot) in site.guests.iter().zip(&self.boots) {
            let outlook = vms.iter().find(|vm| vm.name == guest.name);
            let fate = outlook.map_or(Fate::Continues, |outlook| outlook.fate);
            if fate >= Fate::Restarts {
                guest.writes();
            }
            if fate == Fate::Continues {
                assert_eq!(
                    guest.boot_id(site.lab),
                    *boot,
                    "{} has restarted against the forecast {outlook:?}",
                    guest.name
                );
            }
        }
        true
    }
}

pub fn jobs_end(site: &Site<'_>) {
    eventually("all jobs to end", LIMIT, || {
        let jobs: Vec<JobView> = site.ask(&["job-list"]);
        jobs.into_iter().find(|job| job.state == JobState::UnderWay).map_or(Ok(()), |job| Err(format!("{job:?}")))
    });
}

/// `blank`: the host that has got a blank drive in this round.
pub fn after_round(site: &mut Site<'_>, blank: Option<&str>) {
    jobs_end(site);
    eventually("the pool to become healthy without a person", LIMIT, || {
        blank.into_iter().for_each(|host| site.allow_overwriting_if_asked(host));
        health(site)
    });
    for guest in 0..site.guests.len() {
        let (before, acknowledged) = (site.guests[guest].checked, site.guests[guest].stop_writing());
        site.written += acknowledged - before;
        site.guests[guest].check(site.lab);
        check_snapshots(site, site.guests[guest].name, &(before..=acknowledged + 1));
        for backup in site.ask::<Vec<BackupView>>(&["backup-list", site.guests[guest].name]) {
            site.backups.entry(backup.id).or_insert(before..=acknowledged + 1);
        }
    }
}

/// What is still wrong.
fn health(site: &Site<'_>) -> Result<(), String> {
    let is_well = |vm: &VmView| {
        let has_memory = vm.level < 3 || vm.memory.is_some();
        vm.power == PowerState::Running && vm.health == Health::Good && vm.moving_to.is_none() && has_memory
    };
    let vms: Vec<VmView> = site.ask(&["vm-list"]);
    if let Some(vm) = vms.iter().find(|vm| !is_well(vm)) {
        return Err(format!("{vm:?}"));
    }
    let alerts: Vec<AlertView> = site.ask(&["alert-list"]);
    if let Some(alert) = alerts.iter().find(|one| one.severity != Severity::Info && !one.message.contains(EMULATED)) {
        return Err(format!("{alert:?}"));
    }
    for vm in &vms {
        // The pool takes half a minute to notice a lost copy.
        let has_files = |snapshot: &SnapshotView| vm.hosts.iter().all(|host| copy(site, host, vm, snapshot).exists());
        let mut listed = site.snapshots_of(&vm.name).into_iter();
        if let Some(snapshot) = listed.find(|snapshot| snapshot.hosts != vm.hosts || !has_files(snapshot)) {
            return Err(format!("{} is on {:?}, and a copy is missing: {snapshot:?}", vm.name, vm.hosts));
        }
    }
    Ok(())
}

/// Each snapshot is still listed, and each of its copies has the state of its time. `now`: the counts that a new one can have.
fn check_snapshots(site: &mut Site<'_>, name: &'static str, now: &RangeInclusive<u64>) {
    let (vm, listed) = (site.vm(name), site.snapshots_of(name));
    for (_, known) in site.snapshots.keys().filter(|(of, _)| *of == name) {
        assert!(listed.iter().any(|snapshot| snapshot.name == *known), "the snapshot {known} of {name} is lost");
    }
    for snapshot in listed {
        for host in &snapshot.hosts {
            let path = copy(site, host, &vm, &snapshot);
            let counts = site.snapshots.entry((name, snapshot.name.clone())).or_insert_with(|| now.clone());
            let found = check_file(&path, counts);
            // All copies must be the same, now and later.
            *counts = found..=found;
        }
    }
}

pub fn check_clone(site: &Site<'_>, clone: &VmView, counts: &RangeInclusive<u64>) {
    check_file(&folder(site, &clone.hosts[0], clone).join("disk-0.raw"), counts);
}

pub fn folder(site: &Site<'_>, host: &str, vm: &VmView) -> PathBuf {
    let plan = site.lab.plan();
    plan.state_dir(plan.node(host).expect("a host of the lab")).join(format!("vms/{}", vm.uuid))
}

pub fn copy(site: &Site<'_>, host: &str, vm: &VmView, snapshot: &SnapshotView) -> PathBuf {
    folder(site, host, vm).join(format!("snapshots/{}/disk-0.raw", snapshot.uuid))
}

/// Returns the count of writes in a raw disk, which must be one of `counts`.
pub fn check_file(path: &Path, counts: &RangeInclusive<u64>) -> u64 {
    let mut bytes = vec![0; BLOCK_BYTES * usize::try_from(SLOTS).expect("a small number")];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut bytes));
    read.unwrap_or_else(|error| panic!("{} is listed, and can't be read: {error}", path.display()));
    let value = |block: &[u8]| match block.split_at(16) {
        (head, rest) if head.starts_with(b"EVRECORD") => {
            rest.first_chunk().map(|value| Some(u64::from_le_bytes(*value)))
        }
        _ => Some(None),
    };
    let found = count_in(&bytes.chunks(BLOCK_BYTES).map(value).collect::<Vec<_>>());
    let found = found.unwrap_or_else(|why| panic!("{} is wrong: {why}", path.display()));
    assert!(counts.contains(&found), "{} has {found} writes instead of {counts:?}", path.display());
    found
}

/// Both replicas of each protected VM have the same bytes.
pub fn compare_replicas(site: &Site<'_>) {
    for guest in site.guests.iter().filter(|guest| site.vm(guest.name).level > 0) {
        // At Level 3 the standby's replica waits for the next checkpoint, so the two can't be compared.
        if site.vm(guest.name).level == 3 {
            site.pool.ok("h1", &["vm-protect", guest.name, "--level", "2", "--wait"]);
        }
        site.pool.compare("h1", guest.name, &[]).unwrap_or_else(|failure| panic!("{failure}"));
    }
}
