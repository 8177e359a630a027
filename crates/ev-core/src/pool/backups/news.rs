//! The events about backups, their targets and their schedules.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::pool::events::alerts::Severity;

/// What has happened. `backup` is the short form of an id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(tag = "change", rename_all = "kebab-case")]
pub enum BackupNews {
    #[display(
        "backup {backup} of {vm} was deleted without a fresh password. It stays in {target} for 7 days. To keep it: ev \
         backup-undelete {backup}"
    )]
    Deleted { backup: String, vm: String, target: String },
    #[display(
        "backups that have expired after a change of their schedule: {count}. They stay in their target for 7 days: ev \
         backup-list --deleted"
    )]
    Expired { count: usize },
    #[display("backup {backup} of {vm} is no longer deleted")]
    Undeleted { backup: String, vm: String },
    #[display("the backup target {target} is at {location}{}", how(*is_proved))]
    Named { target: String, location: String, is_proved: bool },
    #[display("a person has confirmed that the backup target {target} is at {location}")]
    Confirmed { target: String, location: String },
    #[display("the backup target {target} at {location} was removed{}", how(*is_proved))]
    Removed { target: String, location: String, is_proved: bool },
    #[display("the backup target {target} has a new recovery key")]
    KeyReplaced { target: String },
    #[display(
        "the schedule {schedule} may keep less history now. Its {count} present backups will stay for 7 days after they \
         expire"
    )]
    RetentionShortened { schedule: String, count: usize },
    #[display("the schedule {schedule} of backups to {target} was added or changed without a fresh password")]
    ScheduleChanged { schedule: String, target: String },
    #[display("the schedule {schedule} of backups to {target} was removed without a fresh password")]
    ScheduleRemoved { schedule: String, target: String },
    #[display("a token has removed the disks of the deleted VM {vm}. Its backups stay, if it has any: ev backup-list")]
    VmPurged { vm: String },
}

impl BackupNews {
    pub(in crate::pool) fn severity(&self) -> Severity {
        match self {
            Self::Undeleted { .. }
            | Self::Confirmed { .. }
            | Self::KeyReplaced { .. }
            | Self::Named { is_proved: true, .. }
            | Self::Removed { is_proved: true, .. } => Severity::Info,
            _ => Severity::Warning,
        }
    }
}

fn how(is_proved: bool) -> &'static str {
    if is_proved { "" } else { ". This change was made without a fresh password" }
}
