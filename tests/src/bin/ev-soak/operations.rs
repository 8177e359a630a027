//! What an administrator asks for. Each operation has one command that a fault can interrupt. The pool may refuse it.

use std::collections::BTreeSet;
use std::process::{Child, Stdio};

use ev_api::host::HostView;
use ev_api::maintenance::MaintenanceStage;
use ev_api::schedule::ScheduleView;
use ev_api::vm::{DeletedVmView, DesiredState, VmView};
use ev_tests::eventually;
use fastrand::Rng;

use crate::checks;
use crate::guest::Reverted;
use crate::import::Import;
use crate::site::{HOSTS, LIMIT, OWN, Site};

/// With more snapshots, a VM loses one instead of getting one.
const SNAPSHOTS_MAX: usize = 3;
const SCHEDULE: &str = "often";
const CLONE: &str = "clone";

/// A command that runs.
pub struct Operation {
    command: String,
    child: Child,
    then: Then,
}

/// What the administrator does after the command.
enum Then {
    Nothing,
    /// Starts the guest that was switched off for a return to this snapshot.
    Start {
        guest: usize,
        snapshot: String,
    },
    /// Checks the clone of this snapshot, and deletes the clone.
    DeleteClone {
        guest: usize,
        snapshot: String,
    },
    /// Deletes this snapshot, if the command has not.
    DeleteSnapshot {
        guest: usize,
        snapshot: String,
    },
    /// Checks the imported VM, and deletes it.
    DeleteImport(Import),
    /// Checks the VM that was made of this backup, and deletes the VM.
    DeleteRestored(String),
    RemoveSchedule,
    /// Repeats this drill if the fault has made it fail.
    PassDrill(String),
    EndMaintenance(&'static str),
}

impl Operation {
    pub fn begin(site: &mut Site<'_>, rng: &mut Rng, round: u64) -> Self {
        let (line, then) = choose(site, rng, round);
        let host = rng.choice(HOSTS).expect("two");
        eprintln!("    on {host}: ev {line}");
        let mut command = site.lab.command(host, "ev").expect("the host is on");
        let child = command.args(line.split(' ')).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
        let command = line.split(' ').next().unwrap_or_default().to_owned();
        Self { command, child: child.expect("ev is installed"), then }
    }

    /// Waits for the command, and undoes what it has switched off. Returns a line for the summary.
    pub fn end(mut self, site: &mut Site<'_>) -> String {
        eventually(&format!("ev {} to end", self.command), LIMIT, || {
            self.child.try_wait().ok().flatten().ok_or("it runs")
        });
        let output = self.child.wait_with_output().expect("it has ended");
        let is_done = output.status.success();
        if !is_done {
            eprintln!("    not done: {}", String::from_utf8_lossy(&output.stderr).trim().replace('\n', " "));
        }
        match self.then {
            Then::Nothing => {}
            Then::Start { guest, snapshot } => {
                checks::jobs_end(site);
                let name = site.guests[guest].name;
                let to = site.snapshots[&(name, snapshot)].clone();
                site.guests[guest].reverted = Some(Reverted { to, is_sure: is_done });
                site.insist(&["vm-start", name], || site.vm(name).desired != DesiredState::Running);
            }
            Then::DeleteClone { guest, snapshot } => {
                let counts = &site.snapshots[&(site.guests[guest].name, snapshot)];
                delete_clone(site, is_done, |clone| checks::check_clone(site, clone, counts));
            }
            Then::DeleteRestored(backup) => check_restored(site, &backup, is_done),
            Then::RemoveSchedule => remove_schedule(site, is_done),
            Then::PassDrill(line) => eventually("the alert of the drill to end", LIMIT, || {
                checks::jobs_end(site);
                let has_failed = site.ask::<serde_json::Value>(&["alert-list"]).to_string().contains("drill-failed");
                if has_failed {
                    Err(format!("{:?}", site.pool.ev("h1", &line.split(' ').collect::<Vec<_>>())))
                } else {
                    Ok(())
                }
            }),
            Then::DeleteImport(import) => delete_clone(site, is_done, |vm| import.check(site, vm)),
            Then::DeleteSnapshot { guest, snapshot } => {
                let name = site.guests[guest].name;
                let is_listed = || site.snapshots_of(name).iter().any(|listed| listed.name == snapshot);
                site.insist(&["snapshot-delete", name, &snapshot, "--yes"], is_listed);
                site.snapshots.remove(&(name, snapshot));
            }
            Then::EndMaintenance(name) => site.insist(&["host-maintenance", name, "--end"], || {
                let host = site.ask::<Vec<HostView>>(&["host-list"]).into_iter().find(|host| host.name == name);
                host.and_then(|host| host.maintenance).is_some_and(|known| known.stage != MaintenanceStage::Returning)
            }),
        }
        format!("ev {}: {}", self.command, if is_done { "done" } else { "refused or cut off" })
    }
}

/// First waits until the schedule has made two snapshots and deleted the older one.
fn remove_schedule(site: &Site<'_>, is_done: bool) {
    let (listed, mut runs) = (|| site.ask::<Vec<ScheduleView>>(&["schedule-list"]).pop(), BTreeSet::new());
    eventually("two runs of the schedule, of which one is kept", LIMIT, || {
        let Some(schedule) = listed() else {
            return if is_done { Err("the schedule was confirmed, and is not there".to_owned()) } else { Ok(()) };
        };
        runs.extend(schedule.last_good);
        if runs.len() >= 2 && schedule.copies == 1 { Ok(()) } else { Err(format!("{schedule:?}")) }
    });
    site.insist(&["schedule-remove", SCHEDULE], || listed().is_some());
}

fn check_restored(site: &Site<'_>, backup: &str, is_done: bool) {
    delete_clone(site, is_done, |clone| checks::check_clone(site, clone, &site.backups[backup]));
}

/// Each backup that was ever listed still has the state of its time.
pub fn restore_all(site: &Site<'_>) {
    site.backups.keys().for_each(|backup| restore(site, backup));
}

pub fn restore(site: &Site<'_>, backup: &str) {
    site.pool.ok("h1", &["backup-restore", backup, "--name", CLONE, "--wait"]);
    check_restored(site, backup, true);
}

fn delete_clone(site: &Site<'_>, is_done: bool, check: impl FnOnce(&VmView)) {
    checks::jobs_end(site);
    let clone = || site.ask::<Vec<VmView>>(&["vm-list"]).into_iter().find(|vm| vm.name == CLONE);
    match clone() {
        Some(clone) => check(&clone),
        None => assert!(!is_done, "the clone was confirmed, and is not there"),
    }
    site.insist(&["vm-delete", CLONE, "--yes"], || clone().is_some());
    site.insist(&["vm-purge", CLONE, "--yes"], || {
        !site.ask::<Vec<DeletedVmView>>(&["vm-list", "--deleted"]).is_empty()
    });
}

/// The command, without `ev`.
fn choose(site: &mut Site<'_>, rng: &mut Rng, round: u64) -> (String, Then) {
    let guest = rng.usize(..site.guests.len());
    let (name, host) = (site.guests[guest].name, rng.choice(HOSTS).expect("two"));
    let vm = site.vm(name);
    let line = match rng.u8(..24) {
        0..=4 => return with_snapshot(site, rng, guest, round),
        5 if vm.level == 3 => format!("vm-switch {name} --wait"),
        5 | 6 => format!("vm-move {name}"),
        7 if vm.level > 0 => format!("vm-unprotect {name} --wait"),
        7..=9 => protect(site, &vm, rng.u8(1..=3)),
        10 => with_disk(site, &vm, rng, round),
        11 => format!("disk-grow {name} 0 --size {}", vm.disks[0].size_bytes + 512 * rng.u64(1..8_192)),
        12 => format!("vm-set {name} --watchdog {}", rng.bool()),
        13 | 14 => {
            let (line, import) = Import::prepare(CLONE, rng);
            return (line, Then::DeleteImport(import));
        }
        16.. => return with_backup(site, rng, name),
        _ => {
            let line = format!("host-maintenance {host} --move-all --stay --within 60s --yes --wait");
            return (line, Then::EndMaintenance(host));
        }
    };
    (line, Then::Nothing)
}

fn with_backup(site: &Site<'_>, rng: &mut Rng, name: &str) -> (String, Then) {
    match (rng.u8(..8), rng.choice(site.backups.keys())) {
        (0, _) => {
            let line = format!("drill {name} --yes --boot-seconds 10");
            (line.clone(), Then::PassDrill(line))
        }
        (1, _) => (format!("vm-candidacy {name} --measure 5s"), Then::Nothing),
        (2, _) => {
            (format!("schedule-add {SCHEDULE} snapshot --vm {name} --every 5s --keep-last 1"), Then::RemoveSchedule)
        }
        (3 | 4, Some(id)) => (format!("backup-restore {id} --name {CLONE} --wait"), Then::DeleteRestored(id.clone())),
        _ => (format!("vm-backup {name} --wait"), Then::Nothing),
    }
}

fn protect(site: &Site<'_>, vm: &VmView, level: u8) -> String {
    let line = format!("vm-protect {} --level {level} --wait", vm.name);
    match HOSTS.into_iter().find(|host| !vm.hosts.iter().any(|own| own == host)) {
        Some(new) if vm.name == OWN => format!("{line} --overwrite {}", site.own_file(new)),
        Some(_) | None => line,
    }
}

fn with_snapshot(site: &mut Site<'_>, rng: &mut Rng, guest: usize, round: u64) -> (String, Then) {
    let name = site.guests[guest].name;
    let listed = site.snapshots_of(name);
    let (has_many, snapshot) = (listed.len() > SNAPSHOTS_MAX, rng.choice(listed).map(|listed| listed.name));
    match (snapshot, rng.u8(..5)) {
        (Some(snapshot), choice) if has_many || choice == 0 => {
            (format!("snapshot-delete {name} {snapshot} --yes"), Then::DeleteSnapshot { guest, snapshot })
        }
        (Some(snapshot), 1) => {
            (format!("snapshot-clone {name} {snapshot} {CLONE} --wait"), Then::DeleteClone { guest, snapshot })
        }
        (Some(snapshot), 2 | 3) => {
            site.insist(&["vm-force-off", name, "--wait"], || true);
            site.guests[guest].stop_writing();
            (format!("snapshot-revert {name} {snapshot} --wait"), Then::Start { guest, snapshot })
        }
        _ => (format!("vm-snapshot {name} --name round-{round} --wait"), Then::Nothing),
    }
}

/// Removes the VM's further disk, or an unused storage. Otherwise adds a disk, also on a new storage.
fn with_disk(site: &Site<'_>, vm: &VmView, rng: &mut Rng, round: u64) -> String {
    let name = &vm.name;
    if let Some(disk) = vm.disks.iter().find(|disk| disk.index > 0) {
        return format!("disk-remove {name} {} --yes", disk.index);
    }
    let storages: Vec<ev_api::storage::StorageView> = site.ask(&["storage-list"]);
    let spare = storages.into_iter().map(|storage| storage.name).find(|storage| storage.starts_with("spare"));
    match (spare, rng.bool()) {
        (Some(spare), true) => format!("storage-remove {spare}"),
        (Some(spare), false) => format!("disk-add {name} --size 8M --storage {spare}"),
        (None, true) => {
            let spare = format!("spare-{round}");
            let [first, second] = HOSTS.map(|host| (host, site.new_folder(host, &spare)));
            site.pool.ok("h1", &["storage-add", &spare, "--host", first.0, "--path", &first.1]);
            format!("storage-add {spare} --host {} --path {}", second.0, second.1)
        }
        (None, false) => format!("disk-add {name} --size 8M"),
    }
}
