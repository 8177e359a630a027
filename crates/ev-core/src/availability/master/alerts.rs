//! What a person should know, and do: raised when it becomes so, cleared when it is over.

mod differences;
mod isolation;
mod kept;
mod storage;
mod trials;
mod uplinks;
mod voters;

use std::collections::BTreeMap;
use std::time::Duration;

pub(super) use self::voters::Voters;
use super::Master;
use super::hosts::{HostView, Path};
use crate::authority::Power;
use crate::features::FeatureLevel;
use crate::ids::HostId;
use crate::pool::{
    Alert, AlertKind, Causes, Command, JobKind, Left, Member, MemoryLack, PoolState, Purpose, Severity, Stage, token_id,
};
use crate::processor;
use crate::report::{AmReport, EndCause, GuestState, Level3State, ReplicaState};
use crate::time::Instant;
use crate::troubles::About;
use crate::vm::{Desired, DiskConfig, Level, Vm};

/// Failures in a row from which on a guest's restarts are an alert.
const FAILURES_WORTH_AN_ALERT: u32 = 3;

/// A network or a quorum server of which nothing was heard for so long is an alert; shorter gaps happen.
const SILENCE: Duration = Duration::from_secs(3);

/// A daemon that has crashed is back within this time. Its host is not called down for that.
const DAEMON_RESTART: Duration = Duration::from_secs(2);

/// A guest at level 3 whose memory no other host holds for so long is an alert; each start and takeover is followed by a shorter gap.
const WITHOUT_MEMORY: Duration = Duration::from_secs(10);

/// Hosts find a fault of a path or a storage within this time, and report it.
const CAUSE_FOUND: Duration = Duration::from_secs(12);

/// A host that has just joined, or is new to this master, may take so long until its first heartbeat.
const ARRIVAL: Duration = Duration::from_secs(10);

/// What is wrong now.
pub(super) struct Wanted {
    pub(super) unix_ms: u64,
    alerts: BTreeMap<String, Alert>,
}

impl Wanted {
    pub(super) fn add(&mut self, object: &str, kind: AlertKind) {
        self.alerts.insert(kind.key(), Alert::new(self.unix_ms, object, kind));
    }

    /// Keeps alerts that stand: a new master has not heard yet whether they are over.
    pub(super) fn keep<'a>(&mut self, standing: impl IntoIterator<Item = (&'a String, &'a Alert)>) {
        self.alerts.extend(standing.into_iter().map(|(key, alert)| (key.clone(), alert.clone())));
    }
}

const DAY_MS: u64 = 24 * 3600 * 1000;
/// Programs stop working when their token ends, so that is told some days before.
const TOKEN_ENDS_MS: u64 = 7 * DAY_MS;
/// Whoever makes a token for less time than this expects its end.
const LONG_TOKEN_MS: u64 = 20 * DAY_MS;

fn alerts_of_tokens(state: &PoolState, wanted: &mut Wanted) {
    if state.features_at(wanted.unix_ms) < FeatureLevel::TOKEN_RIGHTS {
        // A token with an end can't be made yet.
        return;
    }
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    for (hash, token) in &state.admin_tokens {
        let (id, name) = (token_id(hash), token.name.clone());
        let Some(rights) = &token.rights else {
            wanted.add(pool, AlertKind::TokenWithoutEnd { id, name });
            continue;
        };
        let life_ms = rights.expires_unix_ms.saturating_sub(token.created_unix_ms.unwrap_or_default());
        if life_ms < LONG_TOKEN_MS {
            continue;
        }
        match rights.expires_unix_ms.checked_sub(wanted.unix_ms) {
            Some(0) | None => wanted.add(pool, AlertKind::TokenEnded { id, name }),
            Some(left_ms) if left_ms <= TOKEN_ENDS_MS => wanted.add(pool, AlertKind::TokenEnds { id, name }),
            Some(_) => {}
        }
    }
}

/// A host that reboots for longer counts as down.
const REBOOT_MS: u64 = 15 * 60 * 1000;
/// A host that is back in service has this time to bring its replicas up to date before its VMs are an alert.
const CATCH_UP_MS: u64 = 5 * 60 * 1000;

/// The one alert about a host that is out of service. Its silence is none.
fn alert_of_maintenance(host: HostId, state: &PoolState, unix_ms: u64) -> Option<AlertKind> {
    let known = state.maintenance.get(&host).filter(|known| known.stage == Stage::Out)?;
    let purpose = known.how.purpose;
    let is_late = purpose == Purpose::Reboot && unix_ms > known.since_unix_ms.saturating_add(REBOOT_MS);
    (!is_late).then_some(AlertKind::HostOutOfService { host, purpose })
}

/// Whether a VM is less protected than it should be only because a host of it is out of service, or has just come back.
fn is_of_maintenance(kind: &AlertKind, vm: &Vm, state: &PoolState, unix_ms: u64) -> bool {
    let is_known = |host: &HostId| {
        state.maintenance.get(host).is_some_and(|known| match known.stage {
            Stage::Leaving => false,
            Stage::Out => true,
            Stage::Returning => unix_ms < known.since_unix_ms.saturating_add(CATCH_UP_MS),
        })
    };
    let is_lack = matches!(kind, AlertKind::NoRedundancy { .. } | AlertKind::MemoryNotHeld { .. });
    is_lack && vm.hosts.iter().any(is_known)
}

/// To get a certificate can take people some weeks.
const CERTIFICATE_ENDS_MS: u64 = 30 * DAY_MS;

fn alerts_of_certificate(state: &PoolState, wanted: &mut Wanted) {
    let Some(own) = &state.web.certificate else { return };
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    match own.ends_unix_ms.checked_sub(wanted.unix_ms) {
        Some(0) | None => wanted.add(pool, AlertKind::CertificateEnded),
        Some(left_ms) if left_ms <= CERTIFICATE_ENDS_MS => wanted.add(pool, AlertKind::CertificateEnds),
        Some(_) => {}
    }
    if own.generation < state.shared_keys.generation {
        wanted.add(pool, AlertKind::CertificateKeyKnown);
    }
}

fn old_machine(vm: &Vm, state: &PoolState) -> Option<AlertKind> {
    let ends_with =
        crate::qemu_versions::machine_ends_with(state, vm).filter(|_| state.features >= FeatureLevel::MACHINE_TYPES)?;
    Some(AlertKind::MachineTypeOld { vm: vm.id, machine: vm.config.machine.clone(), ends_with })
}

fn alerts_of_processors(state: &PoolState, wanted: &mut Wanted) {
    for host in state.hosts() {
        let (features, vms) = processor::lost_features(state, host);
        if !vms.is_empty() {
            wanted.add(&host.name, AlertKind::ProcessorFeatureLost { host: host.id, features, vms });
        }
    }
}

impl Master {
    pub(super) fn settle_alerts(&mut self, now: Instant, unix_ms: u64, state: &PoolState, out: &mut Vec<Command>) {
        let mut wanted = Wanted { unix_ms, alerts: BTreeMap::new() };
        self.alerts_of_members(now, state, &mut wanted);
        alerts_of_tokens(state, &mut wanted);
        alerts_of_certificate(state, &mut wanted);
        for kind in state.backup_alerts().into_iter().chain(state.alerts_of_secrets()) {
            wanted.add(state.pool.as_ref().map_or("", |pool| pool.name.as_str()), kind);
        }
        self.alerts_of_receivers(state, &mut wanted);
        self.alerts_of_host_troubles(state, &mut wanted);
        alerts_of_processors(state, &mut wanted);
        self.alerts_of_vms(now, state, &mut wanted);
        let view = self.seen.at(now, state);
        kept::add_put_aside(view, &mut wanted);
        kept::add_missing_storages(view, &mut wanted);
        storage::add(view, &mut wanted);
        uplinks::add(view, &mut wanted);
        isolation::add(view, &mut wanted);
        differences::add(view, &mut wanted);
        self.voters.add(view, &mut wanted);
        trials::add(view, &mut wanted);
        for (object, kind) in crate::schedules::alerts(state, wanted.unix_ms) {
            wanted.add(object, kind);
        }
        if let Some((pool, kind)) = state.pool.as_ref().zip(state.alert_of_drills()) {
            wanted.add(&pool.name, kind);
        }
        let mut wanted = wanted.alerts;
        self.hold_back(now, state, &mut wanted);
        for (key, alert) in &wanted {
            let stands =
                state.alerts.get(key).is_some_and(|old| old.text == alert.text && old.severity == alert.severity);
            // The troubles of a VM are numbered, so a mere notice can get the key of a warning. Receivers must learn that it is over.
            let is_notice = alert.kind.as_ref().is_some_and(|kind| kind.worst() == Severity::Info);
            if is_notice && state.alerts.get(key).is_some_and(|old| old.severity > Severity::Info) {
                out.push(Command::AlertClear { key: key.clone() });
            } else if !stands {
                out.push(Command::AlertRaise { key: key.clone(), alert: alert.clone() });
            }
        }
        for key in state.alerts.keys().filter(|key| !wanted.contains_key(*key)) {
            out.push(Command::AlertClear { key: key.clone() });
        }
    }

    /// The first alert must name the cause, which can take some seconds to be found. So an alert that says only what a VM lacks
    /// waits until another alert explains it, or until [`CAUSE_FOUND`] has passed.
    fn hold_back(&mut self, now: Instant, state: &PoolState, wanted: &mut BTreeMap<String, Alert>) {
        // The troubles of a VM are numbered, so a lack can get the key of another trouble.
        let is_lack = |alert: &Alert| alert.kind.as_ref().is_some_and(|kind| kind.lacking_vm().is_some());
        let new = wanted
            .iter()
            .filter(|(key, alert)| state.alerts.get(*key).is_none_or(|old| is_lack(alert) && !is_lack(old)));
        let new: Vec<_> = new.filter_map(|(key, alert)| Some((key, alert.kind.as_ref()?))).collect();
        let causes = (!new.is_empty()).then(|| Causes::of(state, &state.alerts));
        let is_explained = |key, kind| causes.as_ref().is_some_and(|causes| causes.cause_of(key, kind).is_some());
        let (before, mut waiting) = (std::mem::take(&mut self.held_back), Vec::new());
        for (key, kind) in new {
            let wait = match kind {
                AlertKind::LinkPortsBlocked { .. } | AlertKind::DriveUnusable { .. } => SILENCE * 2,
                AlertKind::HostDown { .. } | AlertKind::DaemonSilent { .. } => DAEMON_RESTART,
                // It has waited already.
                AlertKind::MemoryNotHeld { .. } => continue,
                _ if kind.lacking_vm().is_some() && !is_explained(key, kind) => CAUSE_FOUND,
                _ => continue,
            };
            let since = before.get(key).copied().unwrap_or(now);
            self.held_back.insert(key.clone(), since);
            waiting.extend((now.since(since) < wait).then(|| key.clone()));
        }
        for key in waiting {
            wanted.remove(&key);
        }
    }

    /// Notes since when hosts that were never heard are awaited.
    pub(super) fn note_newcomers(&mut self, now: Instant, state: &PoolState) {
        let is_heard = |id| self.seen.hosts.was_ever_heard(id);
        let awaited = |id| self.awaited.get(&id).copied().unwrap_or(now);
        let never_heard = state.hosts().map(|host| host.id).filter(|id| !is_heard(*id));
        self.awaited = never_heard.map(|id| (id, awaited(id))).collect();
    }

    /// It is silent because it has not begun to speak yet.
    pub(super) fn is_on_its_way(&self, now: Instant, host: HostId) -> bool {
        self.awaited.get(&host).is_some_and(|since| now.since(*since) < ARRIVAL)
    }

    fn alerts_of_receivers(&self, state: &PoolState, wanted: &mut Wanted) {
        let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
        for name in state.receivers.keys() {
            let tried = self.seen.findings.receiver(name);
            let why = tried.cloned().flatten().unwrap_or_default();
            let kind = AlertKind::ReceiverAway { receiver: name.clone(), why };
            match state.alerts.get_key_value(&kind.key()) {
                // Mail servers word each refusal in another way, which must not make a new event of each. A new master has not tried yet.
                Some(standing) if tried.is_none_or(Option::is_some) => wanted.keep([standing]),
                None if tried.is_some_and(Option::is_some) => wanted.add(pool, kind),
                Some(_) | None => {}
            }
        }
    }

    fn alerts_of_host_troubles(&self, state: &PoolState, wanted: &mut Wanted) {
        let mut raise =
            |host: &Member, reported: Option<&Option<String>>, alert: fn(HostId, String) -> AlertKind| match reported {
                None => wanted.keep(state.alerts.get_key_value(&alert(host.id, String::new()).key())),
                Some(None) => {}
                Some(Some(why)) => wanted.add(&host.name, alert(host.id, why.clone())),
            };
        for host in state.hosts() {
            raise(host, self.seen.findings.audit_trouble(host.id), |host, why| AlertKind::AuditTrailFails {
                host,
                why,
            });
            raise(host, self.seen.findings.kvm_trouble(host.id), |host, why| AlertKind::KvmTrialFails { host, why });
        }
    }

    fn alerts_of_members(&self, now: Instant, state: &PoolState, wanted: &mut Wanted) {
        for host in state.hosts().chain(state.awaited_hosts()) {
            if let Some(kind) = alert_of_maintenance(host.id, state, wanted.unix_ms) {
                wanted.add(&host.name, kind);
                continue;
            }
            if state.awaited.contains(&host.id) {
                if !isolation::has_forked(self.seen.at(now, state), host) {
                    wanted.add(&host.name, AlertKind::HostAwaited { host: host.id });
                }
                continue;
            }
            if self.host_view(now, host.id, state) == HostView::Dead {
                let kind = AlertKind::HostDown { host: host.id };
                if self.is_on_its_way(now, host.id) {
                    wanted.keep(state.alerts.get_key_value(&kind.key()));
                } else if self.seen.at(now, state).has_reporting_vms(host.id) {
                    wanted.add(&host.name, AlertKind::DaemonSilent { host: host.id });
                } else {
                    wanted.add(&host.name, kind);
                }
                continue;
            }
            for path in self.silent_paths(now, host) {
                let (network, for_s) = (path.to_string(), SILENCE.as_secs());
                wanted.add(&host.name, AlertKind::NetworkSilent { host: host.id, path: path.0, network, for_s });
            }
        }
        if state.is_pair() && !state.decides_by_isolation() {
            let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
            wanted.add(pool, AlertKind::NoQuorumServer);
        }
    }

    fn alerts_of_vms(&self, now: Instant, state: &PoolState, wanted: &mut Wanted) {
        for vm in state.vms.values() {
            let lacking = self.lacking(now, vm, state);
            let lacking = lacking.filter(|kind| !is_of_maintenance(kind, vm, state, wanted.unix_ms));
            let lacking = lacking.filter(|kind| !self.is_first_copy(now, kind, vm, state));
            let causes =
                [self.failing(vm), self.proposals.refused_in_vain(vm.id, state), lacking, old_machine(vm, state)];
            let alive = vm.hosts.iter().filter(|host| self.host_view(now, **host, state) == HostView::Alive);
            let reports = alive.filter_map(|host| self.last_report(vm.id, *host));
            let drives = reports.flat_map(|(_, report)| unusable_drives(vm, report, state));
            for kind in causes.into_iter().flatten().chain(self.troubles(vm, state)).chain(drives) {
                wanted.add(&vm.name, kind);
            }
        }
    }

    /// Whether a VM lacks its protection only because a person has just asked for it. The job shows the progress.
    fn is_first_copy(&self, now: Instant, kind: &AlertKind, vm: &Vm, state: &PoolState) -> bool {
        let is_lack = matches!(
            kind,
            AlertKind::NoRedundancy { .. } | AlertKind::MemoryNotHeld { lack: MemoryLack::BeingSent(_), .. }
        );
        let copies = |kind: &JobKind| {
            matches!(kind, JobKind::Protect { .. } | JobKind::ChangeDevice { .. } | JobKind::Move { .. })
        };
        let works = |host: &HostId| {
            let report = self.last_report(vm.id, *host).map(|(_, report)| report);
            let is_harmless = |trouble: &String| About::of(trouble) == About::Emulation;
            self.host_view(now, *host, state) == HostView::Alive
                && report.is_some_and(|report| report.troubles.iter().all(is_harmless))
        };
        is_lack
            && !state.alerts.contains_key(&kind.key())
            && vm.hosts.iter().all(works)
            && state.open_jobs().any(|(_, job)| job.vm == Some(vm.id) && copies(&job.kind))
    }

    /// The worst thing that a VM lacks.
    fn lacking(&self, now: Instant, vm: &Vm, state: &PoolState) -> Option<AlertKind> {
        left_behind(vm, state)
            .or_else(|| self.disks_out_of_reach(now, vm, state))
            .or_else(|| without_redundancy(vm, state))
            .or_else(|| self.without_memory(now, vm, state))
    }

    /// The networks on which a host, though alive, has not been heard for long.
    fn silent_paths(&self, now: Instant, host: &Member) -> Vec<Path> {
        let paths = (0..=u8::try_from(host.private.len()).unwrap_or(u8::MAX)).map(Path);
        paths.filter(|path| self.seen.hosts.silence_on(now, host.id, *path) >= SILENCE).collect()
    }

    fn failing(&self, vm: &Vm) -> Option<AlertKind> {
        let times = self.guests.failures(vm.id);
        let active = vm.authority.active?;
        let (_, report) = self.last_report(vm.id, active)?;
        let ended = matches!(report.guest, GuestState::Ended { .. });
        let why = match &report.guest {
            GuestState::Ended { cause: EndCause::Crashed(why) | EndCause::StartFailed(why), .. } => why.as_str(),
            GuestState::Ended { .. }
            | GuestState::Absent
            | GuestState::Starting { .. }
            | GuestState::Running { .. }
            | GuestState::Paused { .. } => "the reason of the last time is in the events",
        };
        let is_worth_it = times >= FAILURES_WORTH_AN_ALERT && ended;
        is_worth_it.then(|| AlertKind::VmFailing { vm: vm.id, times, why: why.to_owned() })
    }

    /// A guest that is to run can't, because those who have the newest state of its disks are away.
    fn disks_out_of_reach(&self, now: Instant, vm: &Vm, state: &PoolState) -> Option<AlertKind> {
        let dead = |host: HostId| self.host_view(now, host, state) == HostView::Dead;
        let wished = matches!(vm.desired, Desired::Running | Desired::Reboot | Desired::ForceReboot);
        let holders: Vec<HostId> =
            vm.hosts.iter().copied().filter(|host| self.seen.at(now, state).has_newest_disks(vm, *host)).collect();
        let is_stuck = wished && vm.level != Level::Unprotected && holders.iter().all(|host| dead(*host));
        let names = || holders.iter().map(|host| state.member_name(*host)).collect();
        is_stuck.then(|| AlertKind::DisksOutOfReach { vm: vm.id, hosts: names() })
    }

    pub(super) fn note_lacking_memory(&mut self, now: Instant, state: &PoolState) {
        let lacks = |vm: &&Vm| {
            let runs = matches!(vm.authority.power, Power::On { .. });
            vm.level == Level::System && runs && vm.authority.memory.is_none()
        };
        let since = |id| self.without_memory_since.get(&id).copied().unwrap_or(now);
        self.without_memory_since = state.vms.values().filter(lacks).map(|vm| (vm.id, since(vm.id))).collect();
    }

    /// A guest at level 3 would be restarted, and not continue, if its host failed now.
    fn without_memory(&self, now: Instant, vm: &Vm, state: &PoolState) -> Option<AlertKind> {
        let since = self.without_memory_since.get(&vm.id)?;
        if now.since(*since) < WITHOUT_MEMORY {
            return None;
        }
        let active = vm.authority.active?;
        let level3 = self.last_report(vm.id, active).and_then(|(_, report)| report.level3.as_ref());
        let standby = vm.authority.standby.map(|host| state.member_name(host)).unwrap_or_default();
        let lack = match level3.map(|report| &report.state) {
            Some(Level3State::Synchronising | Level3State::Joining | Level3State::Protected) => {
                MemoryLack::BeingSent(standby)
            }
            // Nothing is wrong: `ev vm-show` says so too.
            Some(Level3State::Queued { .. }) => return None,
            Some(Level3State::Simplex(why)) => MemoryLack::Off(why.clone()),
            Some(Level3State::Parting) | None => MemoryLack::Missing(standby),
        };
        Some(AlertKind::MemoryNotHeld { vm: vm.id, lack })
    }

    /// Each with the name of its host, which the text calls "this host".
    fn troubles(&self, vm: &Vm, state: &PoolState) -> Vec<AlertKind> {
        let mut troubles = Vec::new();
        for host in &vm.hosts {
            let Some((_, report)) = self.last_report(vm.id, *host) else { continue };
            for trouble in report.troubles.iter().cloned().chain(unused_replicas(vm, report)) {
                let (number, host) = (troubles.len(), state.member_name(*host));
                troubles.push(AlertKind::VmTrouble { vm: vm.id, number, host, trouble });
            }
        }
        troubles
    }
}

/// Why the active host can't open its replicas. The VM still has a standby then, so no other alert says that it lacks redundancy.
fn unused_replicas(vm: &Vm, report: &AmReport) -> Vec<String> {
    let is_told =
        report.troubles.iter().any(|trouble| matches!(About::of(trouble), About::OwnStorage | About::OwnReplica));
    if is_told || vm.authority.standby.is_none() || vm.authority.holds_all_good(report.host) {
        return Vec::new();
    }
    let why = |(place, disk): (usize, &DiskConfig)| {
        let failed = report.disks.iter().find(|told| told.disk == disk.id && told.local == ReplicaState::Failed)?;
        Some(format!("disk {place}: this host's replica is not used: {}", failed.trouble.as_ref()?))
    };
    vm.config.all_disks().filter_map(why).collect()
}

/// The files and devices of a person that a host can't open. A drive that fails while it is open has an alert of its own.
fn unusable_drives(vm: &Vm, report: &AmReport, state: &PoolState) -> Vec<AlertKind> {
    let fails = report.troubles.iter().any(|trouble| About::of(trouble) == About::OwnStorage);
    if fails || state.features < FeatureLevel::KNOWN_DRIVES {
        return Vec::new();
    }
    let alert = |(index, disk): (usize, &DiskConfig)| {
        let (host, _) = disk.given().find(|(host, _)| *host == report.host)?;
        let told = report.disks.iter().find(|told| told.disk == disk.id && told.local == ReplicaState::Failed)?;
        let (why, host_name) = (told.trouble.clone().filter(|_| told.missing_room.is_none())?, state.member_name(host));
        Some(AlertKind::DriveUnusable { vm: vm.id, disk: disk.id, index, host, host_name, why })
    };
    vm.config.all_disks().filter_map(alert).collect()
}

/// What became of a VM when a host of it was left behind.
fn left_behind(vm: &Vm, state: &PoolState) -> Option<AlertKind> {
    let away: Vec<HostId> = state.left_behind_of(vm).collect();
    if away.is_empty() {
        return None;
    }
    let mut remaining = vm.hosts.iter().filter(|host| !away.contains(host)).peekable();
    let left = if remaining.peek().is_none() {
        Left::Nothing
    } else if remaining.all(|host| !vm.authority.holds_all_good(*host)) {
        Left::OlderState
    } else {
        Left::NewestState
    };
    let hosts = away.iter().map(|host| state.member_name(*host)).collect();
    Some(AlertKind::HostsLeftBehind { vm: vm.id, hosts, left })
}

/// A protected VM could not survive the loss of a host now.
fn without_redundancy(vm: &Vm, state: &PoolState) -> Option<AlertKind> {
    if vm.level == Level::Unprotected || vm.authority.standby.is_some() {
        return None;
    }
    let runs = matches!(vm.authority.power, Power::On { .. });
    let lacking = vm.hosts.iter().filter(|host| !vm.authority.holds_all_good(**host));
    let hosts = lacking.map(|host| state.member_name(*host)).collect();
    Some(AlertKind::NoRedundancy { vm: vm.id, hosts, runs })
}
