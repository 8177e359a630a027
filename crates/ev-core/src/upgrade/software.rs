//! What a host runs, what its package manager offers, and what that must do now.

use std::collections::BTreeSet;

use derive_more::Display;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::features::FeatureLevel;
use crate::ids::{HostId, MemberId, VmId};
use crate::pool::{Command, PoolState, UpgradeStep};

/// The version of this program.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The version of all programs that are too old to report theirs.
const SILENT_RELEASE: &str = "0.1.0";

/// What a host runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Software {
    pub release: String,
    pub linux: String,
    /// The installed version. Empty: QEMU does not work.
    pub qemu: String,
    pub boot: Uuid,
    pub needs_reboot: bool,
    /// An uplink that does not work. A new kernel can rename or lose an adapter.
    pub failed_uplink: Option<String>,
    /// VMs whose Availability Manager runs a program or a library that has been replaced.
    pub old_managers: BTreeSet<VmId>,
    /// The same for their running or waiting QEMU.
    pub old_qemus: BTreeSet<VmId>,
    /// The other fields were read after this end.
    pub ended: Option<TaskEnd>,
    /// `None`: the host has not looked yet, or can't.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updates: Option<Updates>,
}

/// The packages that an upgrade would change, by the host's last look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Updates {
    pub count: usize,
    /// The host could not fetch all lists, so there can be more.
    pub is_incomplete: bool,
    pub unix_ms: u64,
}

/// Work for a host's package manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    #[display("download")]
    Download,
    #[display("install")]
    Install,
}

/// How a task of an upgrade has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskEnd {
    pub job: u64,
    pub task: Task,
    pub failure: Option<String>,
}

/// What a host's package manager would change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Offer {
    pub packages: Vec<Package>,
    /// Debian's version of the installed QEMU.
    pub qemu: Option<String>,
    /// The oldest release with which the offered Evenkeel can share a pool.
    pub oldest_release: Option<String>,
    /// An earlier installation was interrupted.
    pub is_unfinished: bool,
    /// The host could not look for all updates.
    pub is_incomplete: bool,
    pub warnings: Vec<String>,
}

/// A package with its Debian versions. `from` is absent if the package is new, and `to` if it is removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Package {
    pub name: String,
    pub from: Option<String>,
    pub to: Option<String>,
}

impl Software {
    #[must_use]
    pub fn runs_old_code(&self) -> bool {
        self.needs_reboot || !self.old_managers.is_empty() || !self.old_qemus.is_empty()
    }
}

impl Offer {
    pub(super) fn package(&self, name: &str) -> Option<&Package> {
        self.packages.iter().find(|package| package.name == name)
    }
}

/// The numbers that the makers gave a version: 10, 0 and 2 for `1:10.0.2+ds-2`.
pub(super) fn numbers(version: &str) -> Vec<u64> {
    let version = version.split_once(':').map_or(version, |(_epoch, rest)| rest);
    let plain = version.split(|letter: char| !letter.is_ascii_digit() && letter != '.').next().unwrap_or_default();
    plain.split('.').map_while(|number| number.parse().ok()).collect()
}

/// The version of Evenkeel on a member, as far as the pool state knows it.
#[must_use]
pub fn release_of(state: &PoolState, member: MemberId) -> Option<&str> {
    if state.supports.get(&member).is_some_and(|support| support.level < FeatureLevel::UPGRADES) {
        return Some(SILENT_RELEASE);
    }
    state.releases.get(&member).map(String::as_str)
}

/// The command by which a member corrects its release in the pool state, if that is needed and possible.
#[must_use]
pub fn report_release(state: &PoolState, id: MemberId, unix_ms: u64) -> Option<Command> {
    let differs = state.members.contains_key(&id) && state.releases.get(&id).is_none_or(|known| known != RELEASE);
    (differs && state.features_at(unix_ms) >= FeatureLevel::UPGRADES)
        .then(|| Command::MemberRelease { id, release: RELEASE.to_owned() })
}

/// The job for which a host's package manager must work now. An installation that a crash has ended is not begun again.
#[must_use]
pub fn task_of(state: &PoolState, host: HostId, own_boot: Uuid) -> Option<(u64, Task)> {
    let upgrade = state.running_upgrade().filter(|upgrade| upgrade.hosts.first() == Some(&host))?;
    match upgrade.step {
        UpgradeStep::Download => Some((upgrade.job, Task::Download)),
        UpgradeStep::Install { boot } if boot == own_boot => Some((upgrade.job, Task::Install)),
        _ => None,
    }
}
