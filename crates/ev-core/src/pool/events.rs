//! Events: what happened. Most are left behind by a command when it is applied.

pub(super) mod receivers;

pub(super) mod causes;

pub(super) mod alert_story;

pub(super) mod alert_cure;

pub(super) mod alert_kind;

pub(super) mod alerts;

pub(super) mod event_kind;

pub(super) mod guard_alerts;

mod hardware_alerts;
mod planned;
mod site_alerts;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::WebAuthority;
use super::access::second_factor::{FactorChange, SignInCode};
use super::author::Author;
use super::command::Command;
use super::maintenance::MaintenanceChange;
use super::state::PoolState;
use super::vms::storages::StorageChange;
use crate::access::{Grant, Role};
use crate::authority::AuthorityChange;
use crate::features::FeatureLevel;
use crate::ids::VmId;
use crate::tolerant::or_default;
use crate::vm::{MoveWay, Vm};
use alerts::Severity;
use event_kind::EventKind;
use receivers::Way;

/// People are asked to import a web authority that lasts this much longer than the one before: a year.
const IMPORTED_AGAIN_MS: u64 = 365 * 24 * 3_600_000;

/// Events kept; the oldest is dropped for one more.
pub const EVENTS_MAX: usize = 10_000;

/// Something that happened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Rises by one; a gap at the front means that older ones were dropped.
    pub number: u64,
    pub unix_ms: u64,
    /// Who asked for it; `None`: it happened before that was kept.
    #[serde(default)]
    pub by: Option<Author>,
    /// Number of the first event with the same cause. `None`: no other event is known to have this cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<u64>,
    /// Name of the host, VM or other object that it is about.
    pub object: String,
    /// `None`: it was recorded by an older or a newer release.
    #[serde(default, deserialize_with = "or_default")]
    pub kind: Option<EventKind>,
    pub severity: Severity,
    /// Made of the kind.
    pub text: String,
}

/// An event in the making.
pub(super) struct Note {
    pub object: String,
    pub kind: EventKind,
}

/// The most that these roles allow.
fn highest(grants: &[Grant]) -> Role {
    grants.iter().map(|grant| grant.role).max().unwrap_or(Role::Viewer)
}

/// `None`: a step on the way, of which the VM's own events tell.
fn kind_of_maintenance(change: &MaintenanceChange) -> Option<EventKind> {
    match change {
        MaintenanceChange::Begin { how, .. } => Some(EventKind::HostLeaves { purpose: how.purpose }),
        MaintenanceChange::Gone => Some(EventKind::HostOut),
        MaintenanceChange::End { why, .. } => Some(EventKind::HostReturns { why: why.clone() }),
        MaintenanceChange::Back => Some(EventKind::HostBack),
        MaintenanceChange::Leave { .. }
        | MaintenanceChange::Carried { .. }
        | MaintenanceChange::EndGuest { .. }
        | MaintenanceChange::Settled { .. } => None,
    }
}

impl PoolState {
    pub(super) fn add_event(&mut self, unix_ms: u64, object: String, kind: EventKind) {
        self.add_told(unix_ms, kind.severity(), object, kind.to_string(), Some(kind));
    }

    pub(super) fn add_told(
        &mut self,
        unix_ms: u64,
        severity: Severity,
        object: String,
        text: String,
        kind: Option<EventKind>,
    ) {
        let event = Event { number: self.next_event, unix_ms, by: None, cause: None, object, kind, severity, text };
        self.events.push_back(Arc::new(event));
        self.next_event += 1;
        while self.events.len() > EVENTS_MAX {
            self.events.pop_front();
        }
    }

    /// Notes who asked in the events from a number on.
    pub(super) fn sign_events(&mut self, first: u64, by: Option<&Author>) {
        for event in self.events.iter_mut().rev().take_while(|event| event.number >= first) {
            Arc::make_mut(event).by = by.cloned();
        }
    }

    /// What to record if `command` is carried out; written from the state as it is before.
    pub(super) fn note_before(&self, command: &Command) -> Option<Note> {
        let note = |object: &str, kind| Some(Note { object: object.to_owned(), kind });
        let of_vm = |id: &VmId, kind| note(&self.vm_name(*id), kind);
        let pool = self.pool.as_ref().map_or("pool", |pool| pool.name.as_str());
        match command {
            Command::PoolCreate { pool, first, .. } => {
                note(&pool.name, EventKind::PoolCreated { host: first.name.clone() })
            }
            Command::MemberJoin { member, .. } | Command::MemberAdd { member } => {
                note(&member.name, EventKind::MemberJoined)
            }
            Command::MemberKey { id, key } if self.key_of(*id).is_some_and(|known| known != key) => {
                note(&self.member_name(*id), EventKind::MemberKeyChanged)
            }
            Command::KeysRenewed { .. } => note(pool, EventKind::KeysRenewed),
            Command::MemberRemove { id } => note(&self.member_name(*id), EventKind::MemberRemoved),
            Command::MemberReturn { id } => note(&self.member_name(*id), EventKind::MemberReturned),
            Command::Maintenance { host, change: MaintenanceChange::EndGuest { vm, by_force } } => {
                of_vm(vm, EventKind::VmDesired { desired: self.asked_at_end(*host, *vm, *by_force)? })
            }
            Command::Maintenance { host, change } => note(&self.member_name(*host), kind_of_maintenance(change)?),
            Command::AdminTokenAdd { name, .. } | Command::LimitedTokenAdd { name, .. } => {
                note(pool, EventKind::TokenCreated { name: name.clone() })
            }
            Command::ApiNames { names } => {
                note(pool, EventKind::ApiNamesSet { names: names.iter().cloned().collect() })
            }
            Command::WebAuthoritySet { authority } => {
                self.kind_of_authority(authority).and_then(|kind| note(pool, kind))
            }
            Command::CertificateSet { certificate: Some(own) } => {
                note(pool, EventKind::CertificateSet { names: own.names.iter().cloned().collect() })
            }
            Command::CertificateSet { certificate: None } => note(pool, EventKind::CertificateRemoved),
            Command::UserSet { name, grants } => {
                note(pool, EventKind::UserSet { name: name.clone(), role: highest(grants) })
            }
            Command::UserRestore { name, user } => {
                note(pool, EventKind::UserSet { name: name.clone(), role: highest(&user.grants) })
            }
            Command::UserInvite { name, .. } => note(pool, EventKind::UserInvited { name: name.clone() }),
            Command::UserRemove { name } => note(pool, EventKind::UserRemoved { name: name.clone() }),
            Command::SecondFactor { user, change: FactorChange::On { .. } } => {
                note(pool, EventKind::SecondFactorOn { name: user.clone() })
            }
            Command::SecondFactor { user, change: FactorChange::Off { .. } } => {
                note(pool, EventKind::SecondFactorOff { name: user.clone() })
            }
            Command::SessionBegin { session, code: Some(SignInCode::Recovery(_)), .. } => {
                let factor = self.users.get(&session.user)?.second_factor.as_ref()?;
                let left = factor.recovery.len().saturating_sub(1);
                note(pool, EventKind::RecoveryCodeUsed { name: session.user.clone(), left })
            }
            Command::AdminTokenRevoke { hash_start } => {
                let meant = self.admin_tokens.iter().find(|(hash, _)| hash.starts_with(hash_start.as_str()));
                let name = meant.map_or_else(String::new, |(_, token)| token.name.clone());
                note(pool, EventKind::TokenRevoked { id: hash_start.clone(), name })
            }
            Command::NetworkAdd { network } => {
                note(&network.name, EventKind::NetworkAdded { bridge: network.bridge.clone() })
            }
            Command::Storages { change: StorageChange::Add { name, host, folder } } => {
                let kind = EventKind::StorageAdded { storage: name.clone(), folder: folder.path.clone() };
                note(&self.member_name(*host), kind)
            }
            Command::Storages { change: StorageChange::Remove { name, host } } => {
                let object = host.map_or_else(|| pool.to_owned(), |host| self.member_name(host));
                note(&object, EventKind::StorageRemoved { storage: name.clone() })
            }
            Command::NetworkSet { id, .. } | Command::NetworkFilter { id, .. } => {
                note(&self.network_name(*id), EventKind::NetworkChanged)
            }
            // A log from before the floor must give the same state when a new member applies it.
            Command::NetworkRemove { id } if self.features >= FeatureLevel::FLOOR => {
                note(&self.network_name(*id), EventKind::NetworkRemoved)
            }
            Command::ReceiverSet { name, to } if matches!(to.way, Way::WatchUrl(_)) => {
                note(pool, EventKind::WatchUrlSet { name: name.clone() })
            }
            Command::ReceiverSet { name, .. } => note(pool, EventKind::ReceiverSet { name: name.clone() }),
            Command::ReceiverRemove { name } if self.is_watch_url(name) => {
                note(pool, EventKind::WatchUrlRemoved { name: name.clone() })
            }
            Command::ReceiverRemove { name } => note(pool, EventKind::ReceiverRemoved { name: name.clone() }),
            Command::SnmpReaderSet { name, .. } => note(pool, EventKind::SnmpReaderSet { name: name.clone() }),
            Command::SnmpReaderRemove { name } => note(pool, EventKind::SnmpReaderRemoved { name: name.clone() }),
            Command::VmCreate { name, host, .. } => note(name, EventKind::VmCreated { host: self.member_name(*host) }),
            Command::VmFirmwareDisk { id, .. } => of_vm(id, EventKind::VmFirmwareMirrored),
            Command::VmRename { id, name } => note(name, EventKind::VmRenamed { before: self.vm_name(*id) }),
            Command::VmLabels { id, labels } => {
                of_vm(id, EventKind::VmLabelled { labels: labels.iter().cloned().collect() })
            }
            Command::VmDelete { id } => of_vm(id, EventKind::VmDeleted),
            Command::VmRestore { id, name } => {
                note(&name.clone().unwrap_or_else(|| self.deleted_name(*id)), EventKind::VmRestored)
            }
            Command::VmPurge { id } => note(&self.deleted_name(*id), EventKind::VmPurged),
            Command::VmDesire { id, desired } => of_vm(id, EventKind::VmDesired { desired: *desired }),
            Command::VmBoot { id, boot } => of_vm(id, EventKind::VmBootChanged { boot: boot.clone() }),
            Command::VmDevices { id, devices } => of_vm(id, EventKind::VmDevicesChanged { devices: devices.clone() }),
            Command::VmHardware { id, change } => {
                let vm = self.vms.get(id)?;
                note(&vm.name, EventKind::VmHardwareChanged { news: self.news_of(vm, change)? })
            }
            Command::VmPlace { id, level, hosts } => {
                let hosts = hosts.iter().map(|host| self.member_name(*host)).collect();
                of_vm(id, EventKind::VmPlaced { level: level.number(), hosts })
            }
            Command::VmAuthority { id, change, .. } => {
                let vm = self.vms.get(id)?;
                note(&vm.name, self.kind_of_change(vm, change)?)
            }
            Command::Job { begin: Some(command), .. }
            | Command::JobStep { command: Some(command), .. }
            | Command::Once { command, .. } => self.note_before(command),
            // Events, alerts and `VmCreateWhole` add their own events. Join tokens and settings leave no trace that a
            // person would look for here. A move is recorded when the VM has arrived. Before that, it is a job.
            Command::EventAdd { .. }
            | Command::VmCreateWhole { .. }
            | Command::VmMove { .. }
            | Command::VmMoveByRestart { .. }
            | Command::VmMoveEnd { .. }
            | Command::VmRelease { .. }
            | Command::StorageMark { .. }
            | Command::StorageSetBack { .. }
            | Command::Storages { .. }
            | Command::DiskCompared { .. }
            | Command::Snapshot { .. }
            | Command::Job { begin: None, .. }
            | Command::JobStep { command: None, .. }
            | Command::JobOver { .. }
            | Command::JobCancel { .. }
            | Command::ImageJob { .. }
            | Command::AlertRaise { .. }
            | Command::AlertClear { .. }
            | Command::ReceiverMessage { .. }
            | Command::ReceiverTold { .. }
            | Command::TokenAdd { .. }
            | Command::MemberUpdate { .. }
            | Command::MemberSupports { .. }
            | Command::MemberRelease { .. }
            | Command::Upgrade { .. }
            | Command::VmHome { .. }
            | Command::Sites(_)
            | Command::Drill { .. }
            | Command::MemberKey { .. }
            | Command::UserPassword { .. }
            | Command::AuditMark { .. }
            | Command::SecondFactor { .. }
            | Command::SessionBegin { .. }
            | Command::SessionUse { .. }
            | Command::SessionEnd { .. }
            | Command::SessionHandOver { .. }
            | Command::AdminTokenUse { .. }
            | Command::OtherPools { .. }
            | Command::Schedule { .. }
            | Command::Note { .. }
            | Command::Backups { .. }
            | Command::Guard { .. }
            | Command::MemberTells { .. }
            | Command::NetworkRemove { .. }
            | Command::SettingsSet { .. }
            | Command::LicenceSet { .. } => None,
        }
    }

    /// Another certificate for the same key concerns people only if the one that they have imported ends much earlier.
    fn kind_of_authority(&self, new: &WebAuthority) -> Option<EventKind> {
        let Some(known) = self.web.authority.as_ref().filter(|known| known.key == new.key) else {
            return Some(EventKind::WebAuthorityMade);
        };
        let lasts_longer = new.ends_unix_ms.saturating_sub(known.ends_unix_ms) > IMPORTED_AGAIN_MS;
        (lasts_longer && self.features >= FeatureLevel::RENEWAL_EVENTS).then_some(EventKind::WebAuthorityRenewed)
    }

    fn kind_of_change(&self, vm: &Vm, change: &AuthorityChange) -> Option<EventKind> {
        let disk_number = |disk| vm.config.place_of(disk).unwrap_or_default();
        let name = |host| self.member_name(host);
        let before = |host| vm.authority.active.filter(|active| *active != host).map(name);
        let moves_to = |host, way| vm.moving.is_some_and(|moving| (moving.to, moving.way) == (host, way));
        let switches =
            || self.move_job(vm.id).is_some_and(|(_, job)| matches!(job.kind, super::JobKind::Switch { .. }));
        Some(match change {
            AuthorityChange::ReplicaLost { disk, host } => {
                EventKind::ReplicaLost { disk: disk_number(*disk), host: name(*host) }
            }
            AuthorityChange::ReplicaGood { disk, host } => {
                EventKind::ReplicaGood { disk: disk_number(*disk), host: name(*host) }
            }
            AuthorityChange::Start { host, .. } => match before(*host) {
                Some(from) if moves_to(*host, MoveWay::Restart) => EventKind::VmMoved { host: name(*host), from },
                Some(from) => EventKind::VmTakenOver { host: name(*host), from },
                None => EventKind::VmStarted { host: name(*host) },
            },
            AuthorityChange::Continue { host } | AuthorityChange::HandOver { host } => {
                let (host, from) = (*host, before(*host).unwrap_or_default());
                if moves_to(host, MoveWay::Memory) && !switches() {
                    EventKind::VmMoved { host: name(host), from }
                } else {
                    EventKind::VmContinued { host: name(host), from }
                }
            }
            AuthorityChange::MemoryHeld { host } => EventKind::MemoryHeld { host: name(*host) },
            AuthorityChange::StandbyLost { host } => EventKind::StandbyLost { host: name(*host) },
            AuthorityChange::Revert { host } => EventKind::VmReverted { host: name(*host) },
            AuthorityChange::Ended { clean } => {
                let by_guest = *clean && !vm.desired.is_off() && self.features >= FeatureLevel::PLANNED_EVENTS;
                EventKind::VmEnded { clean: *clean, by_guest }
            }
            AuthorityChange::MemoryReleased | AuthorityChange::StandbyBehind { .. } => return None,
        })
    }

    fn vm_name(&self, id: VmId) -> String {
        self.vms.get(&id).map_or_else(|| id.to_string(), |vm| vm.name.clone())
    }

    fn deleted_name(&self, id: VmId) -> String {
        self.deleted.get(&id).map_or_else(String::new, |deleted| deleted.vm.name.clone())
    }
}
