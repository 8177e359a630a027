//! The keys, titles and cures of the alerts that guard backups and secrets.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::alert_kind::AlertKind;

/// Matches these alerts. As a pattern, it keeps the matches over all alerts exhaustive.
macro_rules! of_guard {
    () => {
        AlertKind::LastBackupsDeleted { .. }
            | AlertKind::BackupTargetUnconfirmed { .. }
            | AlertKind::BackupTargetRemoved { .. }
            | AlertKind::BackupTargetLocal { .. }
            | AlertKind::BackupTargetLow { .. }
            | AlertKind::BackupKeyPending { .. }
            | AlertKind::ScheduleIdle { .. }
            | AlertKind::SecretKnown { .. }
    };
}
pub(super) use of_guard;

/// Why a schedule makes no backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum Idleness {
    #[display("no VM belongs to it")]
    NoVm,
    #[display("its target {_0} was removed")]
    NoTarget(String),
    #[display("its target was removed, and {_0} is now the name of another repository")]
    OtherRepository(String),
}

/// The texts of one alert, besides its message.
pub(super) struct Words {
    pub key: String,
    /// Follows the name of the pool or the host in the title.
    pub predicate: &'static str,
    pub action: String,
}

impl AlertKind {
    /// # Panics
    /// The alert does not match `of_guard!`.
    pub(super) fn guard_words(&self) -> Words {
        let (key, predicate, action) = match self {
            Self::LastBackupsDeleted { name, .. } => (
                format!("last-backups-deleted/{name}"),
                "has a VM whose backups were all deleted",
                "look at them: ev backup-list --deleted. If a thief has deleted them, revoke the token, and run ev \
                 backup-undelete --all. Otherwise delete them for good as root or with a fresh password: ev backup-delete ID --force"
                    .to_owned(),
            ),
            Self::BackupTargetUnconfirmed { name, former, .. } => (
                format!("backup-target-unconfirmed/{name}"),
                "sends backups to a place that no person has confirmed",
                format!(
                    "if this place is yours: ev backup-target-confirm {name}. Otherwise revoke the token, and run ev \
                     backup-target-{} {name}",
                    if former.is_some() { "undo" } else { "remove" }
                ),
            ),
            Self::BackupTargetRemoved { name, .. } => (
                format!("backup-target-removed/{name}"),
                "has lost a backup target",
                format!("to restore it: ev backup-target-undo {name}. To drop its key for good: ev backup-target-remove {name}"),
            ),
            Self::BackupTargetLocal { name, .. } => (
                format!("backup-target-local/{name}"),
                "keeps backups on a drive of a host",
                format!("add a target on another machine or drive. If you have chosen this place yourself, and want it: ev backup-target-confirm {name}"),
            ),
            Self::BackupTargetLow { name } => (
                format!("backup-target-low/{name}"),
                "has a backup target that is nearly full",
                format!("give it more space, or keep fewer backups (ev schedule-set). Then: ev backup-verify {name} --percent 0"),
            ),
            Self::BackupKeyPending { name } => (
                format!("backup-key-pending/{name}"),
                "has not finished replacing a recovery key",
                format!("store the new key, which ev backup-key-replace {name} shows again. Then: ev backup-key-confirm {name}"),
            ),
            Self::ScheduleIdle { schedule, idleness } => (
                format!("schedule-idle/{schedule}"),
                "has a schedule that makes no backups",
                idle_action(schedule, idleness),
            ),
            Self::SecretKnown { secret, name } => {
                (format!("secret-known/{}/{name}", secret.key()), "has a secret that is not safe", secret.action(name))
            }
            other => unreachable!("{other:?} is no alert of the guard"),
        };
        Words { key, predicate, action }
    }
}

fn idle_action(schedule: &str, idleness: &Idleness) -> String {
    if *idleness == Idleness::NoVm {
        return format!(
            "choose its VMs (ev schedule-set {schedule} --vm NAME), or remove it: ev schedule-remove {schedule}"
        );
    }
    format!(
        "restore its target (ev backup-target-list --removed), or choose a target whose location you have checked: ev \
         schedule-set {schedule} --to TARGET"
    )
}
