//! Hosts that leave service for a while, and what becomes of their VMs.

use ev_core::pool;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// What a host leaves service for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MaintenancePurpose {
    /// It stays out of service until somebody ends that.
    #[default]
    Maintenance,
    /// It reboots when it is empty, and then returns to service.
    Reboot,
    /// It is switched off when it is empty. After its next start, it returns to service.
    PowerOff,
}

impl From<pool::Purpose> for MaintenancePurpose {
    fn from(purpose: pool::Purpose) -> Self {
        match purpose {
            pool::Purpose::Maintenance => Self::Maintenance,
            pool::Purpose::Reboot => Self::Reboot,
            pool::Purpose::PowerOff => Self::PowerOff,
        }
    }
}

impl From<MaintenancePurpose> for pool::Purpose {
    fn from(purpose: MaintenancePurpose) -> Self {
        match purpose {
            MaintenancePurpose::Maintenance => Self::Maintenance,
            MaintenancePurpose::Reboot => Self::Reboot,
            MaintenancePurpose::PowerOff => Self::PowerOff,
        }
    }
}

/// How a host leaves service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceBegin {
    #[serde(default)]
    pub purpose: MaintenancePurpose,
    /// Also move VMs at Level 0, with their disks. Otherwise they shut down, and start again when the host is back.
    #[serde(default)]
    pub move_all: bool,
    /// Shut down VMs that can't move. Otherwise nothing is changed if there are any. It does not override `obstacles` of the plan.
    #[serde(default)]
    pub force: bool,
    /// Leave VMs that were moved away where they are when the host is back.
    #[serde(default)]
    pub stay: bool,
    /// The host must be empty within this time. VMs that can't move in time restart on another host, or shut down. Absent: there is time.
    #[serde(default)]
    pub within_s: Option<u64>,
    /// The host's own system is shutting down, so Evenkeel does not reboot it or switch it off.
    #[serde(default)]
    pub system_stops: bool,
    /// Do not wait for another host that will soon be back.
    #[serde(default)]
    pub at_once: bool,
}

/// How a host returns to service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceEnd {
    /// Leave VMs that were moved away where they are.
    #[serde(default)]
    pub stay: bool,
}

/// What would happen if a host left service now. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenancePlan {
    pub host: String,
    /// Whether the host can leave. Otherwise `obstacles` and the VMs that stay say why.
    pub possible: bool,
    /// Obstacles that concern the whole host, not one VM. `force` does not override them.
    pub obstacles: Vec<String>,
    /// The VMs that need the host.
    pub vms: Vec<LeavingVm>,
    /// The hosts on which these VMs depend alone until the host is back.
    pub depend_on: Vec<String>,
}

/// What becomes of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LeavingWay {
    /// Its clients notice a short pause at most.
    Moves,
    /// It shuts down here, and starts on another host.
    Restarts,
    /// It starts again when its host is back.
    ShutsDown,
    /// It can't leave, and so its host can't.
    Stays,
}

/// A VM that needs a host which will leave service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeavingVm {
    pub vm: Uuid,
    pub name: String,
    pub level: u8,
    pub way: LeavingWay,
    /// Where it goes.
    pub to: Option<String>,
    /// What happens, in words.
    pub text: String,
    /// It shuts down only because nobody has asked to move all VMs: where it could go, and what that would take.
    pub could_move: Option<String>,
}

/// The state of a host that is not in service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MaintenanceStage {
    /// Its VMs move to other hosts, or shut down.
    Leaving,
    /// No VM needs it: it can be switched off.
    Out,
    /// Its disks are brought up to date. After five minutes, VMs that were moved away go back to it.
    Returning,
}

impl From<pool::Stage> for MaintenanceStage {
    fn from(stage: pool::Stage) -> Self {
        match stage {
            pool::Stage::Leaving => Self::Leaving,
            pool::Stage::Out => Self::Out,
            pool::Stage::Returning => Self::Returning,
        }
    }
}

/// What a host is not in service for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceView {
    pub stage: MaintenanceStage,
    pub purpose: MaintenancePurpose,
    /// When this stage began.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub since: Timestamp,
    /// The job that shows how the host leaves.
    pub job: u64,
    /// VMs that go back to it when it has been in sync for five minutes.
    pub go_back: Vec<String>,
    /// VMs that start again when it is back.
    pub start_again: Vec<String>,
}
