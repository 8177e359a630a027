//! Decides what a drill tests, which tests are unsafe now, and what their results prove (ADR 81).

mod actions;
mod backup;
mod copy;
mod engine;
mod happened;
mod paths;
mod result;
mod switch;

use std::collections::{BTreeMap, BTreeSet};

pub use actions::{Action, Answer, Ending, Facts, Guest, OwnHost};
use derive_more::Display;
pub use engine::Drill;
pub use happened::{Fault, Happened, Skip};
pub use result::{ChosenVm, DrillResult, Findings, TestedBackup, TestedCopy, read_summary, summary};
use serde::{Deserialize, Serialize};

use crate::authority::Power;
use crate::candidacy::LINK_MIN_MBIT_PER_S;
use crate::features::FeatureLevel;
use crate::ids::{HostId, MemberId, VmId};
use crate::pool::{Backup, BackupId, Command, MemberKind, PoolState};
use crate::qemu_versions::one_way_note;
use crate::vm::{Desired, Level, Vm};

/// Memory that a test guest leaves for its QEMU and for the host.
pub const MARGIN_MIB: u64 = 512;
/// A guest that has read less from its first disk has loaded no operating system.
const SYSTEM_BYTES_MIN: u64 = 64 << 10;

/// Something that a drill tests.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Promise {
    Quorum(MemberId),
    /// Private links are numbered from 1.
    Link {
        from: HostId,
        to: HostId,
        number: u8,
    },
    Receiver(String),
    Takeover(VmId),
    Return(VmId),
    Restore(VmId),
    Boot(VmId),
    /// These two replace the tests of a backup if the VM belongs to another site.
    CloneCopy(VmId),
    BootCopy(VmId),
}

/// The result of one test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Kept,
    Broken,
    /// Nothing failed, but a person must judge the evidence.
    Unproven,
    Skipped,
}

impl Promise {
    /// The test that makes a test guest's disks, and their boot.
    #[must_use]
    pub fn of_disks(vm: VmId, is_copy: bool) -> [Self; 2] {
        if is_copy { [Self::CloneCopy(vm), Self::BootCopy(vm)] } else { [Self::Restore(vm), Self::Boot(vm)] }
    }

    #[must_use]
    pub fn vm(&self) -> Option<VmId> {
        match self {
            Self::Takeover(vm)
            | Self::Return(vm)
            | Self::Restore(vm)
            | Self::Boot(vm)
            | Self::CloneCopy(vm)
            | Self::BootCopy(vm) => Some(*vm),
            Self::Quorum(_) | Self::Link { .. } | Self::Receiver(_) => None,
        }
    }

    #[must_use]
    pub fn name(&self, state: &PoolState) -> String {
        let vm = self.vm().and_then(|vm| state.vms.get(&vm)).map_or("a deleted VM", |vm| vm.name.as_str());
        match self {
            Self::Quorum(server) => format!("quorum server {}", state.member_name(*server)),
            Self::Link { from, to, number } => {
                format!("private link {number} from {} to {}", state.member_name(*from), state.member_name(*to))
            }
            Self::Receiver(name) => format!("receiver {name}"),
            Self::Takeover(_) => format!("takeover of {vm}"),
            Self::Return(_) => format!("return of {vm}"),
            Self::Restore(_) => format!("restore of {vm}"),
            Self::Boot(_) => format!("boot of the backup of {vm}"),
            Self::CloneCopy(_) => format!("clone of the copy of {vm}"),
            Self::BootCopy(_) => format!("boot of the copy of {vm}"),
        }
    }

    #[must_use]
    pub fn expected(&self) -> String {
        match self {
            Self::Quorum(_) => "it answers, and follows the pool's decisions",
            Self::Link { .. } => return format!("it carries at least {LINK_MIN_MBIT_PER_S} Mbit/s"),
            Self::Receiver(_) => "it accepts a test message",
            Self::Takeover(_) => "the standby continues the guest from its checkpoints, without a restart",
            Self::Return(_) => "the guest returns to its host, and is protected at Level 3 again",
            Self::Restore(_) => "all disks of the newest backup can be read from the target",
            Self::Boot(_) => "a guest without a network boots from the restored disks",
            Self::CloneCopy(_) => "all disks of the newest state can be cloned",
            Self::BootCopy(_) => "a guest without a network boots from the cloned disks",
        }
        .to_owned()
    }
}

/// The promises about the pool and these VMs, in the order of their tests.
#[must_use]
pub fn promises(state: &PoolState, vms: &BTreeSet<VmId>) -> Vec<Promise> {
    let servers = state.members.values().filter(|member| member.kind == MemberKind::QuorumServer);
    let mut all: Vec<Promise> = servers.map(|server| Promise::Quorum(server.id)).collect();
    for from in state.hosts() {
        for to in state.hosts().filter(|to| to.id > from.id) {
            let numbers = (1..=u8::MAX).take(from.private.len().min(to.private.len()));
            all.extend(numbers.map(|number| Promise::Link { from: from.id, to: to.id, number }));
        }
    }
    all.extend(state.receivers.keys().cloned().map(Promise::Receiver));
    let mut vms: Vec<&Vm> = vms.iter().filter_map(|vm| state.vms.get(vm)).collect();
    vms.sort_by(|one, other| one.name.cmp(&other.name));
    // Restores take long. The pauses come first, at the time that the person has chosen.
    for vm in vms.iter().filter(|vm| vm.level == Level::System && state.owns(vm.id)) {
        all.extend([Promise::Takeover(vm.id), Promise::Return(vm.id)]);
    }
    all.extend(vms.iter().flat_map(|vm| Promise::of_disks(vm.id, !state.owns(vm.id))));
    all
}

/// What a drill of these promises does not prove.
#[must_use]
pub fn limits(state: &PoolState, promises: &[Promise]) -> Vec<String> {
    let has = |fits: fn(&Promise) -> bool| promises.iter().any(fits);
    let death = format!(
        "A drill hands guests over while both hosts run. A real death adds the time to detect it (up to {} ms in this \
         pool), and an election if the pool master has died. Clients can wait longer than the guest was paused.",
        state.settings.detection_ms
    );
    let restarts = |vm: &Vm| matches!(vm.level, Level::Restart | Level::Component);
    let has_restarts = promises.iter().filter_map(|one| state.vms.get(&one.vm()?)).any(restarts);
    let notes = [
        (has_restarts, "A drill does not test the restart of a VM at Level 1 or 2 on its other host."),
        (has(|one| matches!(one, Promise::Takeover(_))), death.as_str()),
        (has(|one| matches!(one, Promise::Boot(_))), "A drill does not test the applications in a restored guest."),
        (
            has(|one| matches!(one, Promise::BootCopy(_))),
            "A drill tests neither the networks nor the applications of a copy.",
        ),
        (!has(|one| matches!(one, Promise::Takeover(_))), "No chosen VM is at Level 3, so no takeover is tested."),
        (!has(|one| matches!(one, Promise::Quorum(_))), "The pool has no quorum server."),
        (!has(|one| matches!(one, Promise::Link { .. })), "The pool has no private link."),
        (!has(|one| matches!(one, Promise::Receiver(_))), "The pool has no receiver of alerts."),
    ];
    notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect()
}

/// Includes damaged backups: an older good one must not hide the damage.
#[must_use]
pub fn newest_backup(state: &PoolState, vm: VmId) -> Option<(&BackupId, &Backup)> {
    state.newest_backup(|backup| backup.vm == vm && !is_deleted(backup))
}

fn is_deleted(backup: &Backup) -> bool {
    backup.is_leaving || backup.deleted.is_some()
}

/// The feature levels that a VM's Availability Managers have reported lately.
pub type Managers = BTreeMap<HostId, FeatureLevel>;

/// Why a promise is not tested now, in words.
#[must_use]
pub fn obstacle(state: &PoolState, promise: &Promise, managers: &Managers) -> Option<String> {
    skip(state, promise, managers).map(|why| why.to_string())
}

fn skip(state: &PoolState, promise: &Promise, managers: &Managers) -> Option<Skip> {
    if matches!(promise, Promise::Quorum(_) | Promise::Receiver(_)) {
        return None;
    }
    if state.running_upgrade().is_some() {
        return Some(Skip::Upgrade);
    }
    if let Some(host) = state.maintenance.keys().next() {
        return Some(Skip::Maintenance { host: state.member_name(*host) });
    }
    let Some(vm) = state.vms.get(&promise.vm()?) else { return Some(Skip::VmDeleted) };
    if matches!(promise, Promise::Restore(_) | Promise::Boot(_)) {
        let why = if state.are_backups_known() { Skip::NoBackup } else { Skip::BackupsUnknown };
        return newest_backup(state, vm.id).is_none().then_some(why);
    }
    if matches!(promise, Promise::CloneCopy(_) | Promise::BootCopy(_)) {
        return state.drilled_state(vm.id).is_none().then_some(Skip::NoCopy);
    }
    if vm.level != Level::System || vm.authority.power == Power::Off || vm.desired != Desired::Running {
        return Some(Skip::NotAtLevel3);
    }
    if let Some((job, _)) = state.move_job(vm.id).or_else(|| state.device_job(vm.id)) {
        return Some(Skip::Busy { job });
    }
    if let Some((host, _)) = managers.iter().find(|(_, level)| **level < FeatureLevel::CLOSED_SESSIONS) {
        return Some(Skip::OldManager { host: state.member_name(*host) });
    }
    let newer = vm.hosts.iter().find(|host| one_way_note(state, vm, **host).is_some())?;
    Some(Skip::NewerQemu { host: state.member_name(*newer) })
}

/// The host that holds the guest's memory and disks, once no move is left.
#[must_use]
pub fn standby(vm: &Vm) -> Option<HostId> {
    vm.authority
        .memory
        .filter(|host| vm.moving.is_none() && !vm.authority.closing && vm.authority.holds_all_good(*host))
}

/// The standby, and the command that hands the guest over to it. `None`: that could lose the guest now.
#[must_use]
pub fn hand_over(state: &PoolState, vm: &Vm, managers: &Managers) -> Option<(HostId, Command)> {
    let to = standby(vm)?;
    let command = crate::moves::switch(state, vm, to);
    let is_safe = matches!(command, Command::VmMove { .. })
        && vm.hosts.iter().all(|host| managers.contains_key(host))
        && skip(state, &Promise::Takeover(vm.id), managers).is_none();
    is_safe.then_some((to, command))
}

/// The memory that a host with `memory_mib` has left for a test guest if it takes over all its VMs.
#[must_use]
pub fn spare_mib(state: &PoolState, host: HostId, memory_mib: u64) -> u64 {
    memory_mib.saturating_sub(crate::reserve::promised_mib(state, host) + MARGIN_MIB)
}

/// What a test guest has shown so far.
#[derive(Debug, Clone, Copy, Default)]
pub struct BootSigns<'a> {
    pub agent_answers: bool,
    pub has_stopped: bool,
    pub serial: &'a str,
    /// From its first disk. `None`: the VM does not depend on that disk to boot.
    pub read_bytes: Option<u64>,
}

/// The sign by which a test guest is judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
pub enum BootSign {
    #[display("the guest had stopped or restarted")]
    Stopped,
    #[display("the guest reported a kernel panic")]
    Panic,
    #[display("the guest had loaded no system from its first disk")]
    NoSystem,
    #[display("the agent in the guest answered")]
    Agent,
    #[display("the serial line showed a login prompt")]
    Login,
    #[display(
        "the guest was running, but no agent or login prompt proved a boot. Look at its screen and serial output"
    )]
    OnlyRunning,
}

impl BootSign {
    #[must_use]
    pub fn verdict(self) -> Verdict {
        match self {
            Self::Stopped | Self::Panic | Self::NoSystem => Verdict::Broken,
            Self::Agent | Self::Login => Verdict::Kept,
            Self::OnlyRunning => Verdict::Unproven,
        }
    }
}

impl BootSigns<'_> {
    /// The verdict, if more time would not change it.
    #[must_use]
    pub fn early_verdict(&self) -> Option<(Verdict, BootSign)> {
        let signs = [
            (self.has_stopped, BootSign::Stopped),
            (self.serial.contains("Kernel panic - "), BootSign::Panic),
            (self.agent_answers, BootSign::Agent),
            (self.serial.contains(" login: "), BootSign::Login),
        ];
        signs.into_iter().find(|(is_seen, _)| *is_seen).map(|(_, sign)| (sign.verdict(), sign))
    }

    /// The verdict when the time is over.
    #[must_use]
    pub fn verdict(&self) -> (Verdict, BootSign) {
        let has_read_nothing = self.read_bytes.is_some_and(|bytes| bytes < SYSTEM_BYTES_MIN);
        let sign = if has_read_nothing { BootSign::NoSystem } else { BootSign::OnlyRunning };
        self.early_verdict().unwrap_or((sign.verdict(), sign))
    }
}

#[cfg(test)]
mod tests;
