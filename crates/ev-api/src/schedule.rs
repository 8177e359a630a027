//! Schedules for snapshots, backups and drills.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The settings of a schedule. An absent field stays as it is, or has its default in a new schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleSettings {
    /// `snapshot`, `backup` or `drill`. It can't be changed.
    pub work: Option<String>,
    /// The target of backups.
    pub target: Option<String>,
    /// Snapshots do not ask the guest's agent to bring the file systems to rest.
    pub no_freeze: Option<bool>,
    /// For this VM, or for several with commas between their names.
    pub vm: Option<String>,
    /// For all VMs that have this label at the time of a run.
    pub label: Option<String>,
    /// For all VMs.
    pub all: Option<bool>,
    /// `hour`, `day`, `week`, `month`, or a time that divides a day, such as `15m`. Default: `day`.
    pub every: Option<String>,
    /// The local time. Default: `02:00`.
    pub at: Option<String>,
    /// The days of the week, such as `mon-fri`, or the day of the month. Default: `Sunday` or `1`.
    pub on: Option<String>,
    /// Such as `Europe/Berlin`. Default: the time zone of the pool master.
    pub time_zone: Option<String>,
    /// Keeps this number of the newest copies.
    pub keep_last: Option<u16>,
    /// Keeps the newest copy of each hour, for this number of hours that have one.
    pub keep_hourly: Option<u16>,
    pub keep_daily: Option<u16>,
    pub keep_weekly: Option<u16>,
    pub keep_monthly: Option<u16>,
}

/// A schedule, and the state of its runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleView {
    pub name: String,
    pub settings: ScheduleSettings,
    /// Its work and its VMs, in words.
    pub what: String,
    /// Its times, in words.
    pub when: String,
    /// Its retention, in words. Empty for drills.
    pub keeps: String,
    /// The next regular run.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub next: Timestamp,
    /// When the last good run ended, for the VM where that is longest ago. Absent: a VM has had none.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub last_good: Option<Timestamp>,
    /// The number of its good snapshots or backups.
    pub copies: usize,
    pub is_running: bool,
    /// Runs that have failed or are late, and other things that a person should correct.
    pub troubles: Vec<String>,
}

/// An extra run of a schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleRunning {
    pub jobs: Vec<u64>,
    pub notes: Vec<String>,
    /// Why the runs of some VMs could not begin. The schedule tries them again.
    pub failures: Vec<String>,
}
