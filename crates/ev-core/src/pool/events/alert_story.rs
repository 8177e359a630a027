//! Turns the alerts of a pool into one alert for each cause: with a title, and with its effect on the VMs.
//!
//! ```text
//!   alpha is down. db01 and web01 run on beta, without redundancy
//!     ├─ db01 has no redundancy        consequence
//!     └─ web01 has no redundancy       consequence
//! ```
//!
//! The pool state keeps none of this, so a story is always about the present.

use std::collections::{BTreeMap, BTreeSet};

use super::alert_kind::{AlertKind, listed};
use super::alerts::Alert;
use super::guard_alerts::of_guard;
use super::hardware_alerts::of_hardware;
use super::site_alerts::of_sites;
use crate::authority::Power;
use crate::ids::{HostId, NetworkId, VmId};
use crate::pool::state::PoolState;
use crate::troubles::{About, NO_INTERFACE, PathFault};
use crate::vm::{Desired, Level, Vm};

/// No chain of consequences is longer.
const CHAIN_MAX: usize = 4;

/// An alert as people see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Story {
    /// Names the object, and says in a few words what is wrong.
    pub title: String,
    pub message: String,
    pub action: String,
    /// Key of the alert that names the cause. `None`: this one does.
    pub consequence_of: Option<String>,
}

impl AlertKind {
    /// See [`Story::title`].
    #[must_use]
    pub fn title(&self, object: &str) -> String {
        let predicate = match self {
            Self::NetworkFaulty { network, fault, .. } => return format!("{network} {fault}"),
            Self::NetworkSilent { network, .. } => {
                return format!("{network} is down between {object} and the pool master");
            }
            Self::SystemDiskFails { fault, .. } => return format!("the system disk of {object} {fault}"),
            Self::DaemonSilent { .. } => return format!("the daemon of {object} does not answer"),
            Self::StorageAway { .. } => return format!("a storage of {object} can't be used"),
            Self::StorageLow { .. } => return format!("a storage of {object} is nearly full"),
            Self::LinkPortsBlocked { port, .. } => return format!("port {port} of {object} is blocked"),
            Self::FirewallDropsFrames { .. } => return format!("the firewall of {object} cuts its VMs off"),
            Self::DriveUnhealthy { device, .. } => return format!("the drive {device} of {object} reports a fault"),
            Self::UplinkManaged { manager, .. } => return format!("{manager} takes an uplink of {object}"),
            Self::UplinkDown { uplink, .. } => return format!("the uplink {uplink} of {object} fails"),
            Self::ReceiverAway { receiver, .. } => return format!("messages do not reach {receiver}"),
            Self::TokenWithoutEnd { id, .. } => return format!("the token {id} never ends"),
            Self::TokenEnds { id, .. } => return format!("the token {id} ends soon"),
            Self::TokenEnded { id, .. } => return format!("the token {id} has ended"),
            Self::CertificateEnds => return format!("the certificate of {object} ends soon"),
            Self::CertificateEnded => return format!("the certificate of {object} has ended"),
            Self::CertificateKeyKnown => return format!("the certificate of {object} is not safe"),
            Self::HostsSilent => return format!("all hosts of {object} are silent"),
            Self::ReplicasDiffer { .. } => return format!("the replicas of {object} differ"),
            Self::VmTrouble { host, trouble, .. } => return trouble_title(About::of(trouble), host, object),
            Self::DriveUnusable { host_name, .. } => return format!("{object} can't use its drive on {host_name}"),
            Self::HostDown { .. } | Self::HostAwaited { .. } => "is down",
            Self::HostOutOfService { .. } => "is out of service",
            Self::ClockWrong { .. } => "has a wrong clock",
            Self::HostRunsTwice { .. } => "runs on two machines",
            Self::HostOutOfMemory { .. } => "has run out of memory",
            Self::VoteMissing { .. } => "does not vote",
            Self::QuorumServerSilent { .. } => "does not answer",
            Self::QuorumServerSlow { .. } => "answers slowly",
            Self::QuorumServerInPool { .. } => "runs in a VM of its own pool",
            Self::NoPoolMaster { .. } => "has no pool master",
            Self::MemberStopped { .. } => "takes no part in its pool",
            Self::DrillFailed { .. } => "has failed a drill",
            Self::NoQuorumServer => "has no quorum server",
            Self::IsolationAddressSilent { .. } => "does not reach the isolation address",
            Self::PoolForked { .. } | Self::VmForked { .. } => "has two histories",
            Self::AuditTrailFails { .. } => "can't write its audit trail",
            Self::ProcessorFeatureLost { .. } => "has lost a processor feature",
            Self::KvmTrialFails { .. } => "fails the trial of KVM",
            Self::GuestsEmulated { .. } => "has no KVM",
            Self::SnapshotsLacking { .. } => "lacks copies of snapshots",
            Self::DisksPutAside { .. } => "has disks that belong to no VM",
            Self::VmFailing { .. } => "ends again and again",
            Self::ScheduleFailed { .. } => "has a schedule that fails",
            Self::ScheduleLate { .. } => "has a schedule that is late",
            Self::MachineTypeOld { .. } => "has an old machine type",
            Self::BackupKeyNotStored { .. } => "has a recovery key that nobody has stored",
            Self::BackupsDamaged { .. } => "has damaged backups",
            Self::BackupsUnchecked { .. } => "can't check its backups",
            Self::BackupsNotDeleted { .. } => "can't delete its expired backups",
            of_guard!() => self.guard_words().predicate,
            of_hardware!() => self.hardware_words().predicate,
            of_sites!() => self.site_words().predicate,
            Self::ShutdownIgnored { .. } => "has not shut down",
            Self::VmStuck { .. } => "is stuck",
            Self::HostsLeftBehind { .. } => "has lost a host",
            Self::DisksOutOfReach { .. } => "can't run",
            Self::NoRedundancy { .. } => "has no redundancy",
            Self::MemoryNotHeld { .. } => "would restart after a failure",
            Self::RoomMissing { .. } => "lacks space for its disks",
            Self::BlocksReplaced { .. } => "has blocks that a repair replaced",
        };
        format!("{object} {predicate}")
    }

    /// The VM, if the alert says only that the VM lacks something. Another alert usually says why.
    pub(crate) fn lacking_vm(&self) -> Option<VmId> {
        match self {
            Self::NoRedundancy { vm, .. } | Self::MemoryNotHeld { vm, .. } => Some(*vm),
            Self::VmTrouble { vm, trouble, .. } => {
                matches!(About::of(trouble), About::OwnReplica | About::OtherStorage | About::Link).then_some(*vm)
            }
            _ => None,
        }
    }
}

fn trouble_title(about: About, host: &str, vm: &str) -> String {
    match about {
        About::Emulation => format!("{vm} is emulated on {host}"),
        About::OwnStorage => format!("a drive of {host} fails"),
        About::OwnBlocks => format!("a drive of {host} has unreadable blocks"),
        About::OwnReplica => format!("{vm} can't use its replica on {host}"),
        About::OtherStorage => format!("{vm} can't use the replica on its other host"),
        About::Link => format!("{vm} has no link between its hosts"),
        About::Nic => format!("{vm} lacks a network on {host}"),
        About::Other => format!("{vm} has a problem on {host}"),
    }
}

/// The alerts that can explain others, the most basic ones first.
pub struct Causes<'a> {
    state: &'a PoolState,
    causes: Vec<(&'a str, &'a AlertKind)>,
}

/// A cause can be the consequence only of a cause with a lower rank. `None`: it explains no other alert.
fn rank(kind: &AlertKind) -> Option<u8> {
    Some(match kind {
        AlertKind::HostDown { .. } | AlertKind::HostAwaited { .. } | AlertKind::HostOutOfService { .. } => 0,
        AlertKind::SystemDiskFails { .. } | AlertKind::NetworkSilent { .. } | AlertKind::GuestsEmulated { .. } => 1,
        AlertKind::StorageAway { .. } | AlertKind::StorageLow { urgent: true, .. } => 2,
        AlertKind::VmTrouble { trouble, .. } if About::of(trouble) == About::OwnStorage => 3,
        AlertKind::RoomMissing { .. } | AlertKind::DriveUnusable { .. } => 4,
        AlertKind::NetworkFaulty { .. } => 5,
        AlertKind::LinkPortsBlocked { .. } => 6,
        AlertKind::VmTrouble { trouble, .. } if About::of(trouble) == About::OtherStorage => 7,
        _ => return None,
    })
}

impl<'a> Causes<'a> {
    #[must_use]
    pub fn of(state: &'a PoolState, alerts: &'a BTreeMap<String, Alert>) -> Self {
        let ranked = alerts.iter().filter_map(|(key, alert)| {
            let kind = alert.kind.as_ref()?;
            Some(((rank(kind)?, alert.since_unix_ms), key.as_str(), kind))
        });
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(order, ..)| *order);
        // Each VM reports the drive of its host. The first report stands for all.
        let mut reporting = BTreeSet::new();
        ranked.retain(|((rank, _), _, kind)| match kind {
            AlertKind::VmTrouble { host, .. } => reporting.insert((*rank, host)),
            _ => true,
        });
        Self { state, causes: ranked.into_iter().map(|(_, key, kind)| (key, kind)).collect() }
    }

    /// Key of the alert that names the cause of this one.
    #[must_use]
    pub fn cause_of(&self, key: &str, kind: &AlertKind) -> Option<&'a str> {
        let direct = |key: &str, kind: &AlertKind| {
            let earlier = self.causes.iter().take_while(|(cause, _)| *cause != key);
            earlier.copied().find(|(_, cause)| self.explains(cause, kind))
        };
        let chain = std::iter::successors(direct(key, kind), |(key, kind)| direct(key, kind));
        chain.take(CHAIN_MAX).last().map(|(key, _)| key)
    }

    fn explains(&self, cause: &AlertKind, kind: &AlertKind) -> bool {
        let vm = |id: Option<VmId>| id.and_then(|id| self.state.vms.get(&id));
        let lacking = vm(kind.lacking_vm());
        // The VM also if it does not run, or if it reports the drive of that host.
        let on = |host: HostId| {
            let suffering = match kind {
                AlertKind::DisksOutOfReach { vm, .. } | AlertKind::VmStuck { vm, .. } => Some(*vm),
                AlertKind::VmTrouble { vm, host: name, trouble, .. } if About::of(trouble) == About::OwnStorage => {
                    (*name == self.state.member_name(host)).then_some(*vm)
                }
                _ => kind.lacking_vm(),
            };
            vm(suffering).filter(|vm| vm.hosts.contains(&host))
        };
        match (cause, kind) {
            (AlertKind::SystemDiskFails { member, .. }, AlertKind::AuditTrailFails { host, .. }) => member == host,
            (AlertKind::NetworkSilent { path: 0, .. }, AlertKind::QuorumServerSilent { .. }) => true,
            (AlertKind::GuestsEmulated { host }, AlertKind::VmTrouble { host: name, trouble, .. }) => {
                About::of(trouble) == About::Emulation && *name == self.state.member_name(*host)
            }
            (AlertKind::StorageLow { host, storage, .. }, AlertKind::RoomMissing { host: on, storage: full, .. }) => {
                (host, storage) == (on, full)
            }
            (
                AlertKind::StorageAway { host, storage: None, .. },
                AlertKind::SnapshotsLacking { host: on, .. } | AlertKind::DriveUnusable { host: on, .. },
            ) => host == on,
            (
                AlertKind::HostDown { host }
                | AlertKind::HostAwaited { host }
                | AlertKind::HostOutOfService { host, .. },
                _,
            ) => on(*host).is_some(),
            (AlertKind::StorageAway { host, storage, .. }, _) => on(*host).is_some_and(|vm| {
                let mut folders = self.state.folders_on(*host);
                storage
                    .as_ref()
                    .is_none_or(|away| folders.any(|(name, folder)| name == away && vm.lies_in(*host, folder.id)))
            }),
            (AlertKind::VmTrouble { host, trouble, .. }, _) if About::of(trouble) == About::OwnStorage => {
                self.state.member_named(host).is_some_and(|host| on(host.id).is_some())
            }
            (
                AlertKind::VmTrouble { vm, .. }
                | AlertKind::RoomMissing { vm, .. }
                | AlertKind::DriveUnusable { vm, .. },
                _,
            ) => kind.lacking_vm() == Some(*vm),
            (AlertKind::NetworkFaulty { host_ids, fault, .. }, _) => {
                *fault != PathFault::Loss && lacking.is_some_and(|vm| vm.hosts.is_subset(host_ids))
            }
            (AlertKind::LinkPortsBlocked { host, .. }, _) => lacking.is_some_and(|vm| vm.hosts.contains(host)),
            _ => false,
        }
    }

    /// The story of one alert.
    #[must_use]
    pub fn story(&self, key: &str, alert: &Alert) -> Story {
        let (message, action) = (alert.text.clone(), alert.action.clone());
        let Some(kind) = &alert.kind else {
            return Story { title: format!("{} needs attention", alert.object), message, action, consequence_of: None };
        };
        let consequence_of = self.cause_of(key, kind).map(str::to_owned);
        let mut story = Story { title: kind.title(&alert.object), message, action, consequence_of };
        match kind {
            AlertKind::HostDown { host } | AlertKind::HostAwaited { host } => {
                story.message.clone_from(&story.title);
                self.add_effects(&mut story, *host, true);
                self.add_free_host(&mut story, *host);
            }
            AlertKind::StorageAway { host, .. } | AlertKind::LinkPortsBlocked { host, .. } => {
                self.add_effects(&mut story, *host, false);
            }
            AlertKind::StorageLow { host, storage, .. } => self.add_waiting(&mut story, *host, storage.as_deref()),
            AlertKind::UplinkDown { host, network, why, .. } if why.contains(NO_INTERFACE) => {
                story.action += &self.other_uplinks(*network, *host);
            }
            _ => {}
        }
        story
    }

    /// `ev network-set` replaces all uplinks, so a command for one host must repeat those of the others.
    fn other_uplinks(&self, network: NetworkId, host: HostId) -> String {
        let Some(network) = self.state.networks.get(&network) else { return String::new() };
        let others = network.settings.uplinks.iter().filter(|(other, _)| **other != host);
        let own = others.map(|(other, uplink)| format!("{}:{uplink}", self.state.member_name(*other)));
        network.settings.uplink.iter().cloned().chain(own).fold(String::new(), |all, one| all + " --uplink " + &one)
    }

    /// The alerts of guests that wait for room are consequences, which a list hides. So their cause names the guests.
    fn add_waiting(&self, story: &mut Story, host: HostId, storage: Option<&str>) {
        let waiting = self.causes.iter().filter_map(|(_, kind)| {
            let AlertKind::RoomMissing { vm, host: on, storage: full, waits: true, .. } = kind else { return None };
            Some(self.state.vms.get(vm).filter(|_| (*on, full.as_deref()) == (host, storage))?.name.clone())
        });
        let mut names: Vec<String> = waiting.collect();
        names.sort();
        if !names.is_empty() {
            let (host, wait) = (self.state.member_name(host), if names.len() == 1 { "waits" } else { "wait" });
            let storage = storage.map_or_else(|| "a storage".to_owned(), |name| format!("the storage {name}"));
            story.title = format!("a storage of {host} is full");
            story.message = format!("{storage} of {host} is full. {} {wait} until there is room", listed(&names));
        }
    }

    /// Offers a third host to the VMs that run without `lost`.
    fn add_free_host(&self, story: &mut Story, lost: HostId) {
        let has_trouble = |host: HostId| {
            self.causes.iter().any(|(_, kind)| {
                matches!(kind, AlertKind::HostDown { host: of } | AlertKind::StorageAway { host: of, .. } if *of == host)
            })
        };
        let offers = self.state.vms_on(lost).filter_map(|vm| {
            let is_free = |host: HostId| !vm.hosts.contains(&host) && self.state.takes_vms(host) && !has_trouble(host);
            let free = self.state.hosts().find(|host| is_free(host.id))?;
            matches!(effect(vm, lost, true), Some(Effect::RunsAlone(_))).then_some((&vm.name, vm.level, &free.name))
        });
        let offers: Vec<_> = offers.collect();
        if let Some((vm, level, free)) = offers.iter().min_by_key(|(vm, ..)| *vm) {
            let (level, others) =
                (level.number(), if offers.len() > 1 { ", and likewise for the other VMs" } else { "" });
            story.action +=
                &format!(". If that takes long, use {free}: ev vm-protect {vm} --level {level} --host {free}{others}");
        }
    }

    /// Says what has become of the VMs of a host.
    fn add_effects(&self, story: &mut Story, host: HostId, is_down: bool) {
        let mut by_effect: BTreeMap<Effect, Vec<String>> = BTreeMap::new();
        for vm in self.state.vms_on(host) {
            if let Some(effect) = effect(vm, host, is_down) {
                by_effect.entry(effect).or_default().push(vm.name.clone());
            }
        }
        for (effect, names) in &mut by_effect {
            names.sort();
            let (run, does, is) = if names.len() == 1 { ("runs", "does", "is") } else { ("run", "do", "are") };
            let predicate = match effect {
                Effect::Stranded => {
                    format!("can't run, because the newest data is on {}", self.state.member_name(host))
                }
                Effect::Stopped => format!("{does} not run"),
                Effect::TakenOver => format!("{is} being taken over"),
                Effect::RunsAlone(on) => format!("{run} on {}, without redundancy", self.state.member_name(*on)),
            };
            story.message += &format!(". {} {predicate}", listed(names));
        }
        if by_effect.contains_key(&Effect::Stranded) {
            story.action += ". If it is only cut off, its VMs may still run. Only if it is lost for good, switch it off and \
                             restore an older state: ev vm-revert";
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Stranded,
    Stopped,
    TakenOver,
    RunsAlone(HostId),
}

/// `None`: the VM is off on purpose, or lacks nothing.
fn effect(vm: &Vm, host: HostId, is_down: bool) -> Option<Effect> {
    let record = &vm.authority;
    let runs_on = record.active.filter(|_| record.power != Power::Off);
    let has_other_copy = vm.hosts.iter().any(|other| *other != host && record.holds_all_good(*other));
    match runs_on {
        None if vm.desired != Desired::Running => None,
        Some(active) if !is_down => {
            (!record.holds_all_good(host) && has_other_copy).then_some(Effect::RunsAlone(active))
        }
        None if !is_down => None,
        _ if vm.level == Level::Unprotected => runs_on.is_none_or(|active| active == host).then_some(Effect::Stopped),
        _ if !has_other_copy => Some(Effect::Stranded),
        Some(active) if active != host => Some(Effect::RunsAlone(active)),
        Some(_) | None => Some(Effect::TakenOver),
    }
}
