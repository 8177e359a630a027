//! Decides what a drill tests, which tests are unsafe now, and what their results prove (ADR 81).

use std::collections::{BTreeMap, BTreeSet};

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
    #[must_use]
    pub fn vm(&self) -> Option<VmId> {
        match self {
            Self::Takeover(vm) | Self::Return(vm) | Self::Restore(vm) | Self::Boot(vm) => Some(*vm),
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
    for vm in vms.iter().filter(|vm| vm.level == Level::System) {
        all.extend([Promise::Takeover(vm.id), Promise::Return(vm.id)]);
    }
    all.extend(vms.iter().flat_map(|vm| [Promise::Restore(vm.id), Promise::Boot(vm.id)]));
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
    let notes = [
        (has(|one| matches!(one, Promise::Takeover(_))), death.as_str()),
        (has(|one| matches!(one, Promise::Boot(_))), "A drill does not test the applications in a restored guest."),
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
    state.newest_backup(|backup| backup.vm == vm)
}

/// The feature levels that a VM's Availability Managers have reported lately.
pub type Managers = BTreeMap<HostId, FeatureLevel>;

/// Why a promise is not tested now.
#[must_use]
pub fn obstacle(state: &PoolState, promise: &Promise, managers: &Managers) -> Option<String> {
    if matches!(promise, Promise::Quorum(_) | Promise::Receiver(_)) {
        return None;
    }
    if state.running_upgrade().is_some() {
        return Some("the pool is being upgraded".to_owned());
    }
    if let Some(host) = state.maintenance.keys().next() {
        return Some(format!("{} is in maintenance", state.member_name(*host)));
    }
    let Some(vm) = state.vms.get(&promise.vm()?) else { return Some("the VM was deleted".to_owned()) };
    if matches!(promise, Promise::Restore(_) | Promise::Boot(_)) {
        return newest_backup(state, vm.id).is_none().then(|| "the VM has no backup".to_owned());
    }
    if vm.level != Level::System || vm.authority.power == Power::Off || vm.desired != Desired::Running {
        return Some("the VM is off, is shutting down, or has left Level 3".to_owned());
    }
    if let Some((job, _)) = state.move_job(vm.id).or_else(|| state.device_job(vm.id)) {
        return Some(format!("job {job} is changing the VM"));
    }
    if let Some((host, _)) = managers.iter().find(|(_, level)| **level < FeatureLevel::CLOSED_SESSIONS) {
        let host = state.member_name(*host);
        return Some(format!("its Availability Manager on {host} is too old for a safe takeover: ev pool-upgrade"));
    }
    let newer = vm.hosts.iter().find(|host| one_way_note(state, vm, **host).is_some())?;
    Some(format!("{} has a newer QEMU, so the guest could not return: ev pool-upgrade", state.member_name(*newer)))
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
        && obstacle(state, &Promise::Takeover(vm.id), managers).is_none();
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

impl BootSigns<'_> {
    /// The verdict, if more time would not change it.
    #[must_use]
    pub fn early_verdict(&self) -> Option<(Verdict, &'static str)> {
        if self.has_stopped {
            Some((Verdict::Broken, "the guest had stopped or restarted"))
        } else if self.serial.contains("Kernel panic - ") {
            Some((Verdict::Broken, "the guest reported a kernel panic"))
        } else if self.agent_answers {
            Some((Verdict::Kept, "the agent in the guest answered"))
        } else {
            self.serial.contains(" login: ").then_some((Verdict::Kept, "the serial line showed a login prompt"))
        }
    }

    /// The verdict when the time is over.
    #[must_use]
    pub fn verdict(&self) -> (Verdict, &'static str) {
        self.early_verdict().unwrap_or(match self.read_bytes {
            Some(..SYSTEM_BYTES_MIN) => (Verdict::Broken, "the guest had loaded no system from its first disk"),
            _ => (
                Verdict::Unproven,
                "the guest was running, but no agent or login prompt proved a boot. Look at its screen and serial output",
            ),
        })
    }
}

/// Whether a drill has passed, and its result in one line. A drill that has proved nothing has not passed.
#[must_use]
pub fn summary(verdicts: &[(Promise, Verdict)], is_complete: bool) -> (bool, String) {
    let count = |wanted: Verdict| verdicts.iter().filter(|(_, verdict)| *verdict == wanted).count();
    let (passed, head) = match (count(Verdict::Broken), count(Verdict::Kept)) {
        (1.., _) => (false, "failed"),
        _ if !is_complete => (false, "cancelled"),
        (_, 0) => (false, "nothing tested"),
        _ => (true, "passed"),
    };
    let mut parts = vec![format!("{head}: {} of {} promises kept", count(Verdict::Kept), verdicts.len())];
    for (verdict, word) in [(Verdict::Broken, "broken"), (Verdict::Unproven, "unproven"), (Verdict::Skipped, "skipped")]
    {
        parts.extend((count(verdict) > 0).then(|| format!("{} {word}", count(verdict))));
    }
    (passed, parts.join(", "))
}

#[cfg(test)]
mod tests;
