//! Reports the progress of jobs, and decides when a job is over.
//!
//! Only the pool state and the reports of the VM's hosts decide this. So a new pool master can continue.

mod conversion;
mod moves;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet};

pub use conversion::{Answer, Conversion, Converts};
pub use snapshots::taken as snapshot_taken;

use crate::authority::{Origin, Power};
use crate::ids::{DiskId, Generation, HostId};
use crate::pool::{AlertKind, DeviceWork, Job, JobKind, PoolState, needs_host};
use crate::report::{AmReport, Comparison, GuestState, Level3State, MemoryProgress};
use crate::vm::{Desired, Level, Vm};

/// If no report shows the work of a job after this time, the work was interrupted.
const SIGN_WITHIN_MS: u64 = 20_000;

/// An alert about a failed start ends a job only after this time. Before that, the alert can be about an earlier
/// attempt. The pool tries to start a VM each minute.
const OBSTACLE_LASTS_MS: u64 = 90_000;

/// Longest time in which a host restores old blocks. After this time, the job has failed. A new pool master does not
/// begin this work again.
pub const PUT_BACK_MAX_MS: u64 = 660_000;

/// Most VMs that a message names if they keep a host from leaving.
const NAMED_MAX: usize = 5;

const DELETED: &str = "the VM was deleted";
const WITH_TARGET: &str = "the hosts are working on it";
const CONVERTING: &str = "the image is being converted";

/// The progress or the outcome of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Look {
    UnderWay(Progress),
    /// The work succeeded.
    Done(String),
    /// The work failed, and a person must do something.
    Failed(String),
}

/// Progress of a job that is not over.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Progress {
    pub done_bytes: u64,
    /// 0: the work is not measured in bytes.
    pub total_bytes: u64,
    pub left_s: Option<u64>,
    /// The present step, or the obstacle.
    pub text: String,
}

type Reports = BTreeMap<HostId, AmReport>;

/// A last host needs no lease, so it ends the guest only when it hears of the record.
fn off(vm: &Vm, state: &PoolState, reports: &Reports) -> Look {
    let silent = vm.authority.only_holder().filter(|host| !vm.authority.clean && !reports.contains_key(host));
    Look::Done(silent.map_or_else(
        || "it is off".to_owned(),
        |host| {
            format!(
                "it counts as off, but {0} does not answer. If {0} is only cut off, it still runs the VM",
                state.member_name(host)
            )
        },
    ))
}

/// Returns the progress or the outcome of a job. `reports` are the recent reports of the VM's hosts. If the job
/// converts an image, [`Conversion`] knows its progress.
#[must_use]
pub fn look(job: &Job, state: &PoolState, reports: &Reports, now_unix_ms: u64) -> Look {
    if let JobKind::LeaveService { host } = job.kind {
        return under_way(&leaving(host, state));
    }
    if let JobKind::Drill { .. } = job.kind {
        return under_way(state.running_drill().and_then(|drill| drill.step.as_deref()).unwrap_or("the drill begins"));
    }
    if job.kind == JobKind::UpgradePool {
        return under_way(&crate::upgrade::progress(state));
    }
    if let (JobKind::BackupWork { .. }, None) = (&job.kind, job.vm) {
        return under_way(WITH_TARGET);
    }
    let Some(vm) = job.vm else { return under_way(CONVERTING) };
    let Some(vm) = state.vms.get(&vm) else { return Look::Failed(DELETED.to_owned()) };
    let age_ms = now_unix_ms.saturating_sub(job.begun_unix_ms);
    let name = |host: HostId| state.member_name(host);
    match &job.kind {
        JobKind::Start => running((job, vm), state, reports, None, age_ms),
        JobKind::Reboot { since } => running((job, vm), state, reports, Some(*since), age_ms),
        JobKind::ShutDown | JobKind::ForceOff if vm.authority.power == Power::Off => off(vm, state, reports),
        JobKind::ShutDown => under_way("the guest is shutting down; if it does not end: ev vm-force-off"),
        JobKind::ForceOff => under_way("the VM is being forced off"),
        JobKind::Protect { level } => protected(vm, *level, state, reports),
        JobKind::Switch { host } if vm.authority.active == Some(*host) => {
            arrived((job, vm), *host, state, reports, age_ms)
        }
        JobKind::Switch { host } if vm.moving.is_some() => moves::look(vm, *host, state, reports),
        JobKind::Switch { .. } => {
            Look::Failed("another request has moved the VM meanwhile: ev event-list shows which one".to_owned())
        }
        JobKind::Move { to } if vm.authority.active == Some(*to) => arrived((job, vm), *to, state, reports, age_ms),
        JobKind::Move { to } => moves::look(vm, *to, state, reports),
        JobKind::CompareDisks { disks } => compared(vm, disks, state, reports, age_ms > SIGN_WITHIN_MS),
        JobKind::PutBlocksBack { .. } if age_ms > PUT_BACK_MAX_MS => {
            Look::Failed("it was interrupted: ev alert-list shows whether the host still keeps old blocks".to_owned())
        }
        JobKind::PutBlocksBack { host } => under_way(&format!("{} restores the old blocks", name(*host))),
        JobKind::Revert { host } => under_way(&format!("{} restores the older state", name(*host))),
        JobKind::ConvertImage { .. } | JobKind::LeaveService { .. } | JobKind::UpgradePool | JobKind::Drill { .. } => {
            under_way(CONVERTING)
        }
        JobKind::Snapshot { name, .. } => snapshots::of_job(job.is_begun, vm, name, state, reports),
        JobKind::RevertToSnapshot { name, .. } => snapshots::reverted(job, vm, name),
        JobKind::CloneSnapshot { name, .. } if job.is_begun => {
            Look::Done(format!("the VM {name} was created; start it with ev vm-start {name}"))
        }
        JobKind::CloneSnapshot { host, .. } => under_way(&format!("{} copies the disks", name(*host))),
        JobKind::ExportSnapshot { host, .. } => under_way(&format!("{} exports the disks", name(*host))),
        JobKind::BackupWork { .. } if job.is_begun => snapshots::reverted(job, vm, "the backup"),
        JobKind::Backup { .. } | JobKind::BackupWork { .. } => under_way(WITH_TARGET),
        JobKind::ChangeDevice { change: DeviceWork::ChangeCd { cd: Some(_), .. } } => {
            under_way("the hosts fetch the CD and insert it")
        }
        JobKind::ChangeDevice { .. } => under_way("the hosts and the guest change the device"),
    }
}

/// Says why a host can't leave service yet. The step that takes the host out of service also ends the job.
fn leaving(host: HostId, state: &PoolState) -> String {
    let names: Vec<&str> =
        state.vms.values().filter(|vm| needs_host(vm, host)).map(|vm| vm.name.as_str()).take(NAMED_MAX + 1).collect();
    match names.len() {
        0 => state.restoring_job(host).map_or_else(
            || "the programs of Evenkeel on it are ending".to_owned(),
            |(number, job)| format!("job {number} restores disks of {} there", job.object),
        ),
        count if count > NAMED_MAX => format!("{} and other VMs still need it", names[..NAMED_MAX].join(", ")),
        _ => format!("still needed by {}", names.join(", ")),
    }
}

fn under_way(text: &str) -> Look {
    Look::UnderWay(Progress { text: text.to_owned(), ..Progress::default() })
}

/// Checks whether the guest runs. After a reboot, the guest must have started later than `after`.
fn running(
    (job, vm): (&Job, &Vm),
    state: &PoolState,
    reports: &Reports,
    after: Option<Generation>,
    age_ms: u64,
) -> Look {
    // A guest that continued on another host has not rebooted.
    let is_new = |since: Generation| after.is_none_or(|after| since > after && vm.authority.origin == Origin::Boot);
    let since = match vm.authority.power {
        Power::On { since } if is_new(since) => Some(since),
        Power::On { .. } | Power::Off => None,
    };
    let active = vm.authority.active.and_then(|host| Some((host, reports.get(&host)?)));
    if let (Some(since), Some((host, report))) = (since, active)
        && report.guest == (GuestState::Running { since })
    {
        return Look::Done(format!("it runs on {}", state.member_name(host)));
    }
    if job.is_begun && vm.authority.power == Power::Off && vm.desired != Desired::Running {
        return Look::Failed("it was shut down again".to_owned());
    }
    let is_obstacle = |kind: &AlertKind| match kind {
        AlertKind::VmFailing { vm: of, .. }
        | AlertKind::VmStuck { vm: of, .. }
        | AlertKind::DisksOutOfReach { vm: of, .. } => *of == vm.id,
        _ => false,
    };
    let obstacle = state.alerts.values().find(|alert| alert.kind.as_ref().is_some_and(is_obstacle));
    match obstacle {
        // The alert can be about an attempt before this job.
        Some(alert) if age_ms > OBSTACLE_LASTS_MS => {
            Look::Failed(format!("not started yet: {}; the pool tries again", alert.text))
        }
        Some(alert) => under_way(&format!("not started yet: {}", alert.text)),
        None if active.is_none() => under_way("no host reports on the VM at present"),
        None if since.is_some() => under_way("the guest is being started"),
        None if after.is_some() && vm.authority.power != Power::Off => {
            under_way("the guest is shutting down first; if it does not end: ev vm-reboot --force")
        }
        None => under_way("the guest will start soon"),
    }
}

/// Checks whether the guest runs on `host`. The VM's record names this host as active already.
fn arrived((job, vm): (&Job, &Vm), host: HostId, state: &PoolState, reports: &Reports, age_ms: u64) -> Look {
    match running((job, vm), state, reports, None, age_ms) {
        Look::Done(_) if vm.authority.origin == Origin::Memory => {
            let name = state.member_name(host);
            Look::Done(format!("it continues on {name}{}", stood_still(reports.get(&host))))
        }
        look => look,
    }
}

fn stood_still(report: Option<&AmReport>) -> String {
    let blackout = report.and_then(|report| report.level3.as_ref()?.blackout_us);
    blackout.map_or_else(String::new, |us| format!("; the guest was paused for {} ms", us / 1_000))
}

fn protected(vm: &Vm, level: u8, state: &PoolState, reports: &Reports) -> Look {
    if vm.level.number() != level {
        return Look::Failed(format!("it is at level {} now", vm.level.number()));
    }
    if vm.authority.closing {
        return under_way("its checkpoints are being ended");
    }
    let has_disks = vm.hosts.iter().all(|host| vm.authority.holds_all_good(*host));
    let has_memory = level < 3 || vm.authority.memory.is_some() || vm.authority.power == Power::Off;
    if has_disks && has_memory {
        let hosts: Vec<String> = vm.hosts.iter().map(|host| state.member_name(*host)).collect();
        return Look::Done(format!("it is protected at level {level}, on {}", hosts.join(" and ")));
    }
    let active = vm.authority.active.and_then(|host| reports.get(&host));
    Look::UnderWay(if has_disks { memory_sent(active) } else { disks_copied(active) })
}

/// How much of the guest's memory was sent to the other host.
fn memory_sent(active: Option<&AmReport>) -> Progress {
    let level3 = active.and_then(|report| report.level3.as_ref());
    let text = match level3.map(|level3| &level3.state) {
        Some(Level3State::Simplex(why)) => why.clone(),
        Some(Level3State::Queued { position }) => format!("its memory waits to be sent: number {position}"),
        Some(Level3State::Synchronising | Level3State::Joining) => "its memory is being sent".to_owned(),
        Some(Level3State::Protected | Level3State::Parting) | None => "its memory will be sent soon".to_owned(),
    };
    match level3.and_then(|level3| level3.memory) {
        Some(MemoryProgress { done_bytes, total_bytes, left_s }) => Progress { done_bytes, total_bytes, left_s, text },
        None => Progress { text, ..Progress::default() },
    }
}

/// The progress of the copies of a VM's disks.
fn disks_copied(active: Option<&AmReport>) -> Progress {
    let copies = active.into_iter().flat_map(|report| &report.disks).filter_map(|disk| disk.copy);
    let mut progress = Progress { text: "its disks are being copied".to_owned(), ..Progress::default() };
    for copy in copies.filter(|copy| copy.done_bytes < copy.total_bytes) {
        progress.done_bytes += copy.done_bytes;
        progress.total_bytes += copy.total_bytes;
        progress.left_s = progress.left_s.max(copy.left_s);
    }
    progress
}

fn why_not_compared(vm: &Vm) -> String {
    if vm.level == Level::System && vm.authority.power != Power::Off {
        let cure = format!("ev vm-protect {} --level 2", vm.name);
        return format!("at Level 3 the replicas always differ a little, so compare them at Level 2: {cure}");
    }
    "it stopped before the end: ev vm-sync shows whether the replicas are in sync".to_owned()
}

fn compared(
    vm: &Vm,
    disks: &BTreeMap<DiskId, BTreeSet<u64>>,
    state: &PoolState,
    reports: &Reports,
    is_late: bool,
) -> Look {
    let active = vm.authority.active.and_then(|host| reports.get(&host));
    let mut progress = Progress { text: "both replicas are being compared".to_owned(), ..Progress::default() };
    let (mut different, mut repaired, mut open, mut is_running) = (0, 0, 0, false);
    for (disk, known_before) in disks {
        let is_new = |ended: u64| !known_before.contains(&ended);
        let told = active.and_then(|report| report.disks.iter().find(|told| told.disk == *disk));
        let told = told.and_then(|told| told.comparison.as_ref());
        progress.total_bytes += told.map_or(0, |told| told.total_bytes);
        match told {
            Some(Comparison { ended_unix_ms: None, compared_bytes, .. }) => {
                is_running = true;
                open += 1;
                progress.done_bytes += compared_bytes;
            }
            Some(told) if told.ended_unix_ms.is_some_and(is_new) && !told.complete => {
                return Look::Failed(why_not_compared(vm));
            }
            Some(told) if told.ended_unix_ms.is_some_and(is_new) => {
                (different, repaired) = (different + told.different_bytes, repaired + told.repaired_bytes);
                progress.done_bytes += told.compared_bytes;
            }
            // The Availability Manager was restarted after the comparison, and no longer reports it.
            _ => match state.compared.get(disk).filter(|known| is_new(known.unix_ms) && known.compared_bytes > 0) {
                Some(known) => {
                    (different, repaired) = (different + known.different_bytes, repaired + known.repaired_bytes)
                }
                None => open += 1,
            },
        }
    }
    match (open, different) {
        (0, 0) => Look::Done("the replicas are alike".to_owned()),
        (0, _) if repaired >= different => Look::Done(format!("{different} bytes differed and were replaced")),
        (0, _) => Look::Failed(format!("the replicas differ in {different} bytes: ev alert-list says what to do")),
        _ if is_late && active.is_some() && !is_running => {
            Look::Failed("it was interrupted: start the comparison again".to_owned())
        }
        _ => Look::UnderWay(progress),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::AuthorityChange;
    use crate::features::FeatureLevel;
    use crate::pool::fixtures::{H1, H2, disk_id, memory_held, place, pool, protected, upgraded, vm_id};
    use crate::pool::{Command, Outcome};
    use crate::report::{CopyProgress, DiskReport, Level3Report, ReplicaState};

    fn begin(state: &mut PoolState, kind: JobKind, command: Option<Command>) -> u64 {
        let command = Command::Job { vm: vm_id(1), kind, begin: command.map(Box::new) };
        let Outcome::Job(number) = state.run(command) else { panic!("it is refused") };
        number
    }

    pub(super) fn report(host: HostId, guest: GuestState) -> AmReport {
        AmReport {
            vm: vm_id(1),
            host,
            generation: Generation(1),
            power: Power::Off,
            guest,
            disks: vec![DiskReport::new(disk_id(1, 0), ReplicaState::Online)],
            accelerator: None,
            level3: None,
            troubles: Vec::new(),
            addresses: Vec::new(),
            inside: None,
            qemu: None,
            snapshots: Vec::new(),
            features: FeatureLevel::SUPPORTED,
        }
    }

    fn look_at(state: &PoolState, number: u64, reports: &[&AmReport], after_ms: u64) -> Look {
        let job = &state.jobs[&number];
        let reports = reports.iter().map(|report| (report.host, (*report).clone())).collect();
        look(job, state, &reports, job.begun_unix_ms + after_ms)
    }

    #[test]
    fn a_start_job_succeeds_when_the_guest_runs_and_fails_if_an_alert_lasts() {
        let mut state = upgraded(protected());
        let wish = Command::VmDesire { id: vm_id(1), desired: Desired::Running };
        let job = begin(&mut state, JobKind::Start, Some(wish));
        assert_eq!(state.vm(1).desired, Desired::Running);
        let absent = report(H1, GuestState::Absent);
        assert_eq!(look_at(&state, job, &[&absent], 0), under_way("the guest will start soon"));
        let kind = AlertKind::VmFailing { vm: vm_id(1), times: 3, why: "QEMU is missing".to_owned() };
        let alert = crate::pool::Alert::new(1, "vm1", kind.clone());
        state.must(Command::AlertRaise { key: kind.key(), alert });
        assert!(
            matches!(look_at(&state, job, &[&absent], 1_000), Look::UnderWay(_)),
            "the alert can be about an earlier attempt"
        );
        let Look::Failed(why) = look_at(&state, job, &[&absent], 100_000) else { panic!("it does not fail") };
        assert!(why.contains("QEMU is missing"), "{why}");
        state.must(Command::AlertClear { key: kind.key() });
        state.must(state.change(1, AuthorityChange::Start { host: H1, clean: true }));
        assert_eq!(look_at(&state, job, &[&absent], 0), under_way("the guest is being started"));
        let Power::On { since } = state.record(1).power else { panic!("it is off") };
        let runs = report(H1, GuestState::Running { since });
        assert_eq!(look_at(&state, job, &[&runs], 0), Look::Done("it runs on h1".to_owned()));
        let reboot = begin(&mut state, JobKind::Reboot { since }, None);
        assert!(matches!(look_at(&state, reboot, &[&runs], 0), Look::UnderWay(_)));
        state.must(state.change(1, AuthorityChange::Ended { clean: true }));
        assert_eq!(look_at(&state, job, &[&absent], 0), Look::Failed("it was shut down again".to_owned()));
    }

    #[test]
    fn a_protection_job_is_over_when_disks_and_memory_are_on_both_hosts() {
        let mut state = upgraded(pool());
        state.must(crate::pool::fixtures::create(1));
        let command = place(1, Level::Component, &[H1, H2]);
        let job = begin(&mut state, JobKind::Protect { level: 2 }, Some(command));
        let mut copying = report(H1, GuestState::Absent);
        let copy = CopyProgress { full: true, total_bytes: 100, done_bytes: 40, moved_bytes: 40, left_s: Some(6) };
        copying.disks[0].copy = Some(copy);
        let Look::UnderWay(progress) = look_at(&state, job, &[&copying], 0) else { panic!("it is over") };
        assert_eq!((progress.done_bytes, progress.total_bytes, progress.left_s), (40, 100, Some(6)));
        state.must(state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
        let done = Look::Done("it is protected at level 2, on h1 and h2".to_owned());
        assert_eq!(look_at(&state, job, &[&copying], 0), done);

        let mut state = upgraded(memory_held());
        let job = begin(&mut state, JobKind::Protect { level: 3 }, None);
        assert!(matches!(look_at(&state, job, &[], 0), Look::Done(_)));
        state.must(state.change(1, AuthorityChange::StandbyLost { host: H2 }));
        assert!(matches!(look_at(&state, job, &[], 0), Look::UnderWay(_)));
    }

    #[test]
    fn a_move_job_reports_each_step_and_is_over_when_the_guest_runs_on_its_new_host() {
        let mut state = upgraded(protected());
        state.start(1, H1, true);
        let command = Command::VmMove { id: vm_id(1), to: H2 };
        let job = begin(&mut state, JobKind::Move { to: H2 }, Some(command));
        let mut sending = report(H1, GuestState::Absent);
        let memory = Some(MemoryProgress { done_bytes: 30, total_bytes: 100, left_s: Some(7) });
        sending.level3 = Some(Level3Report { memory, ..Level3Report::new(Level3State::Synchronising) });
        let Look::UnderWay(progress) = look_at(&state, job, &[&sending], 0) else { panic!("it is over") };
        assert_eq!((progress.done_bytes, progress.total_bytes, progress.left_s), (30, 100, Some(7)));
        let cancelled = {
            let mut state = state.clone();
            state.must(Command::VmMoveEnd { id: vm_id(1) });
            look_at(&state, job, &[&sending], 0)
        };
        assert_eq!(cancelled, Look::Failed("the move was cancelled: it stays on h1".to_owned()));
        state.must(state.change(1, AuthorityChange::MemoryHeld { host: H2 }));
        assert_eq!(look_at(&state, job, &[&sending], 0), under_way("h2 is ready to continue it"));
        state.must(state.change(1, AuthorityChange::Continue { host: H2 }));
        let since = state.generation(1);
        let mut there = report(H2, GuestState::Starting { since });
        assert!(matches!(look_at(&state, job, &[&there], 0), Look::UnderWay(_)));
        there.guest = GuestState::Running { since };
        let level3 = Level3Report::new(Level3State::Simplex("the VM has moved".to_owned()));
        there.level3 = Some(Level3Report { blackout_us: Some(180_000), ..level3 });
        let done = "it continues on h2; the guest was paused for 180 ms";
        assert_eq!(look_at(&state, job, &[&there], 0), Look::Done(done.to_owned()));
    }

    #[test]
    fn a_comparison_job_ends_with_its_result_and_fails_if_the_host_no_longer_knows_it() {
        let mut state = upgraded(protected());
        let disks = BTreeMap::from([(disk_id(1, 0), BTreeSet::from([500, 600]))]);
        let job = begin(&mut state, JobKind::CompareDisks { disks }, None);
        let with = |ended_unix_ms, complete, different_bytes| {
            let mut told = report(H1, GuestState::Absent);
            told.disks[0].comparison = Some(Comparison {
                total_bytes: 100,
                compared_bytes: 50,
                different_bytes,
                repaired_bytes: 0,
                ended_unix_ms,
                complete,
                differences: Vec::new(),
                right: None,
            });
            told
        };
        for earlier in [500, 600] {
            assert!(matches!(look_at(&state, job, &[&with(Some(earlier), true, 0)], 0), Look::UnderWay(_)));
        }
        assert!(matches!(look_at(&state, job, &[&with(None, false, 0)], 60_000), Look::UnderWay(_)));
        assert_eq!(
            look_at(&state, job, &[&with(Some(400), true, 0)], 0),
            Look::Done("the replicas are alike".to_owned())
        );
        assert!(matches!(look_at(&state, job, &[&with(Some(900), true, 8)], 0), Look::Failed(_)));
        assert!(matches!(look_at(&state, job, &[&with(Some(900), false, 0)], 0), Look::Failed(_)));
        let forgotten = report(H1, GuestState::Absent);
        assert!(matches!(look_at(&state, job, &[&forgotten], 1_000), Look::UnderWay(_)));
        assert!(matches!(look_at(&state, job, &[&forgotten], 30_000), Look::Failed(_)));
        assert!(
            matches!(look_at(&state, job, &[], 30_000), Look::UnderWay(_)),
            "the host may still compare while no report arrives"
        );
        state.start(1, H1, true);
        state.must(place(1, Level::System, &[H1, H2]));
        let stopped = look_at(&state, job, &[&with(Some(900), false, 0)], 0);
        assert!(matches!(&stopped, Look::Failed(why) if why.ends_with("--level 2")), "{stopped:?}");
    }
}
