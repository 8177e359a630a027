//! Drills: their plans and reports.

mod page;

use ev_core::drill::{self, Verdict};
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::upgrade::VersionsView;

/// What a drill tests, besides receivers, private links and quorum servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillBegin {
    /// Names of VMs, or `label=NAME`. Empty: all VMs.
    pub vms: Vec<String>,
    /// Longest time for the boot of each backup, from 1 to 3600. Absent: 120.
    pub boot_s: Option<u64>,
}

/// What a drill would do now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillPlan {
    pub tests: Vec<DrillTest>,
    pub notes: Vec<String>,
}

/// One test in a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillTest {
    pub promise: String,
    pub expected: String,
    /// Why the drill would skip the test.
    pub skipped: Option<String>,
}

/// A drill that has a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillView {
    /// The number of its job.
    pub number: u64,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub ended: Timestamp,
    /// The result is `passed`.
    pub passed: bool,
    #[serde(default)]
    pub result: DrillResult,
    pub summary: String,
    /// Of the report's page.
    pub sha256: String,
}

/// What a drill expected, and what happened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillReport {
    pub number: u64,
    pub pool: String,
    pub by: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub begun: Timestamp,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub ended: Timestamp,
    /// The result is `passed`.
    pub passed: bool,
    #[serde(default)]
    pub result: DrillResult,
    pub summary: String,
    /// One for each chosen VM. Empty in reports of releases before 0.3.
    #[serde(default)]
    pub vms: Vec<DrillVm>,
    pub findings: Vec<DrillFinding>,
    /// What each member ran at the end of the drill. Empty in reports of releases before 0.3.
    #[serde(default)]
    pub versions: Vec<VersionsView>,
    /// What the drill does not prove.
    pub notes: Vec<String>,
    /// Screens, serial output or answers of receivers are left out, because only administrators may see them.
    #[serde(default)]
    pub is_abridged: bool,
}

/// The result of a whole drill.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DrillResult {
    /// Every promise was kept.
    Passed,
    /// No promise is broken, but a test was skipped or unproven, or the drill was cancelled.
    Incomplete,
    /// A promise is broken.
    Failed,
    /// The pool runs another release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// What a drill has proved of one VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillVm {
    pub uuid: Uuid,
    pub name: String,
    /// Absent: the VM was deleted before the first test.
    pub level: Option<u8>,
    /// Its backup or copy has booted. At Level 3, its takeover and its return have worked too.
    pub proved: bool,
    /// Of the takeover and the return together. Below Level 3 it is `skipped`: a drill restarts no VM.
    pub takeover: DrillVerdict,
    /// The reason for that verdict.
    pub takeover_note: String,
    /// Absent: the drill has tried no backup.
    pub backup: Option<DrillBackup>,
    /// The state that it has cloned instead, if the VM belongs to another site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<DrillCopy>,
    pub restore: DrillVerdict,
    pub boot: DrillVerdict,
    /// The reason for these two verdicts.
    pub backup_note: String,
}

/// The backup that a drill has tried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillBackup {
    pub id: String,
    pub target: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub taken: Timestamp,
}

/// The state of a copy that a drill has tried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillCopy {
    pub snapshot: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub taken: Timestamp,
}

/// The test of one promise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillFinding {
    pub promise: String,
    pub verdict: DrillVerdict,
    pub expected: String,
    pub happened: String,
    /// From the guest's last checkpoint to its first instruction on the other host.
    pub pause_ms: Option<u64>,
    /// The screen of a restored guest: PNG in Base64.
    pub screen: Option<String>,
    /// The end of its serial output.
    pub serial: Option<String>,
}

/// The result of a test. `unproven`: nothing failed, but a person must judge the evidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DrillVerdict {
    Kept,
    Broken,
    Unproven,
    Skipped,
}

/// A report for printing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillPage {
    /// It needs no other file. The audit trail has the SHA-256 of this text in UTF-8, unless the report is abridged.
    pub html: String,
}

impl DrillReport {
    /// The report for somebody who is no administrator.
    #[must_use]
    pub fn abridged(mut self) -> Self {
        for one in &mut self.findings {
            self.is_abridged |= one.screen.take().is_some() | one.serial.take().is_some();
            // The answer of a receiver can name its server and its account.
            if one.promise.starts_with("receiver ") && matches!(one.verdict, DrillVerdict::Kept | DrillVerdict::Broken)
            {
                one.happened = "only administrators see the receiver's answer".to_owned();
                self.is_abridged = true;
            }
        }
        self
    }
}

impl From<drill::DrillResult> for DrillResult {
    fn from(result: drill::DrillResult) -> Self {
        match result {
            drill::DrillResult::Passed => Self::Passed,
            drill::DrillResult::Incomplete => Self::Incomplete,
            drill::DrillResult::Failed => Self::Failed,
        }
    }
}

impl From<Verdict> for DrillVerdict {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Kept => Self::Kept,
            Verdict::Broken => Self::Broken,
            Verdict::Unproven => Self::Unproven,
            Verdict::Skipped => Self::Skipped,
        }
    }
}

#[cfg(test)]
mod saved_tests {
    use super::*;

    #[test]
    fn a_report_that_release_0_2_has_written_is_read() {
        let json = include_str!(
            "../../../tests/compat/cae0c16/drills/2090acab5fe8191901b56197f05a9db6305f4901f4a7e6db844b25acd66764b5"
        );
        let report = serde_json::to_value(serde_json::from_str::<DrillReport>(json).unwrap()).unwrap();
        assert_eq!((&report["passed"], &report["findings"][0]["verdict"]), (&false.into(), &"kept".into()));
    }
}
