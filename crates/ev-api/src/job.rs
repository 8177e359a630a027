//! Jobs: work that goes on after the answer.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Whether a job is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JobState {
    UnderWay,
    /// The work succeeded.
    Done,
    Failed,
}

/// Work on a VM or on an uploaded image that somebody has asked for. It goes on when the one who asked is gone, and when the pool gets another master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobView {
    pub number: u64,
    /// The name of its kind, such as `protect`, which stays the same in later releases.
    pub kind: String,
    /// What is to be done.
    pub what: String,
    /// All zeros: the job is not about a VM.
    pub vm: Uuid,
    /// The uploaded image, if the job is about one.
    #[serde(default)]
    pub image: Option<Uuid>,
    /// Name of the VM when the job began, or `image` and the name of the uploaded file.
    pub object: String,
    /// Who asked for it.
    pub by: Option<String>,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub begun: Timestamp,
    pub state: JobState,
    /// The present step or obstacle; after the end, the result.
    pub message: String,
    /// Absent: the work is not measured in bytes, or it is over.
    #[serde(default)]
    pub progress: Option<JobProgress>,
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub ended: Option<Timestamp>,
    /// Its state is `failed` because somebody asked for something else meanwhile: the number of that job. Nothing is wrong then.
    #[serde(default)]
    pub replaced_by: Option<u64>,
    #[serde(default)]
    pub can_be_cancelled: bool,
    /// A person has cancelled it. If its work was nearly complete, it can still have succeeded.
    #[serde(default)]
    pub is_cancelled: bool,
    /// Absent: the job is under way, or has made no VM, files or report.
    #[serde(default)]
    pub result: Option<JobResult>,
}

/// What a job has made.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JobResult {
    /// The name that the new VM got.
    pub new_vm: Option<String>,
    /// Until this time, `GET /v1/backup-files/{job}` has the files.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub files_until: Option<Timestamp>,
    /// The pool has the report of the drill with the job's number.
    pub has_report: bool,
}

/// How far a job is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobProgress {
    pub done_bytes: u64,
    pub total_bytes: u64,
    /// Whole seconds left at the present rate, when one can be told.
    pub left_s: Option<u64>,
}
