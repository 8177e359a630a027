//! Decides what a whole drill has proved. Only a drill that has kept every promise has passed.

use super::{Happened, Promise, Verdict};
use crate::ids::{SnapshotId, VmId};
use crate::pool::BackupId;
use crate::vm::Level;

/// Most VMs that a summary names. It counts the others.
const NAMED_MAX: usize = 5;

/// The result of a whole drill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrillResult {
    Passed,
    /// No promise is broken, but a proof is missing.
    Incomplete,
    Failed,
}

/// A VM that was chosen for a drill, as it was when the drill began.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChosenVm {
    pub id: VmId,
    pub name: String,
    /// `None`: the VM was deleted before the first test.
    pub level: Option<Level>,
    /// The backup that the drill has tried to restore.
    pub backup: Option<TestedBackup>,
    /// The state that the drill has tried to clone instead.
    pub copy: Option<TestedCopy>,
}

/// A state from another site that a drill tests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TestedCopy {
    pub id: SnapshotId,
    pub name: String,
    pub unix_ms: u64,
}

/// A backup that a drill tests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TestedBackup {
    pub id: BackupId,
    pub target: String,
    pub unix_ms: u64,
}

/// All results of a drill.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    pub vms: Vec<ChosenVm>,
    pub tests: Vec<(Promise, Happened)>,
    pub is_cancelled: bool,
    /// The host could not remove the restored disks. It keeps trying after the drill.
    pub has_leftovers: bool,
}

impl Findings {
    #[must_use]
    pub fn verdicts(&self) -> Vec<(Promise, Verdict)> {
        self.tests.iter().map(|(promise, happened)| (promise.clone(), happened.verdict())).collect()
    }

    #[must_use]
    pub fn of(&self, promise: &Promise) -> Option<&Happened> {
        self.tests.iter().find(|(tested, _)| tested == promise).map(|(_, happened)| happened)
    }

    /// Whether the VM's backup or copy has booted, and the VM has kept all its other promises.
    #[must_use]
    pub fn proves(&self, vm: VmId) -> bool {
        let mut its = self.tests.iter().filter(|(promise, _)| promise.vm() == Some(vm));
        self.of(&Promise::Boot(vm)).or(self.of(&Promise::BootCopy(vm))).is_some()
            && its.all(|(_, happened)| happened.verdict() == Verdict::Kept)
    }

    /// Whether the job is done, and the result in one line.
    #[must_use]
    pub fn summary(&self) -> (bool, String) {
        let (is_done, line) = summary(&self.verdicts(), !self.is_cancelled);
        let names: Vec<&str> = self.vms.iter().filter(|vm| !self.proves(vm.id)).map(|vm| vm.name.as_str()).collect();
        let named = match names.len() {
            0 => return (is_done, line),
            1..=NAMED_MAX => names.join(", "),
            count => format!("{} and {} more", names[..NAMED_MAX].join(", "), count - NAMED_MAX),
        };
        (is_done, format!("{line}. Not proved: {named}"))
    }
}

/// Whether the job of a drill is done, and its result in one line.
///
/// A missing proof does not fail the job: a schedule repeats a failed drill each day, with all its takeovers.
#[must_use]
pub fn summary(verdicts: &[(Promise, Verdict)], has_run_to_end: bool) -> (bool, String) {
    let count = |wanted: Verdict| verdicts.iter().filter(|(_, verdict)| *verdict == wanted).count();
    let (is_done, head) = match (count(Verdict::Broken), count(Verdict::Kept)) {
        (1.., _) => (false, "failed"),
        _ if !has_run_to_end => (false, "cancelled"),
        (_, 0) => (false, "nothing tested"),
        (_, kept) if kept < verdicts.len() => (true, "incomplete"),
        _ => (true, "passed"),
    };
    let mut parts = vec![format!("{head}: {} of {} promises kept", count(Verdict::Kept), verdicts.len())];
    for (verdict, word) in [(Verdict::Broken, "broken"), (Verdict::Unproven, "unproven"), (Verdict::Skipped, "skipped")]
    {
        parts.extend((count(verdict) > 0).then(|| format!("{} {word}", count(verdict))));
    }
    (is_done, parts.join(", "))
}

/// Reads a line that [`summary`] of any release has written. Returns the result, and the line to show.
///
/// The pool state has the result only in this form. Releases before 0.3 wrote `passed` although they had skipped tests.
#[must_use]
pub fn read_summary(line: &str) -> (DrillResult, String) {
    match line.split_once(": ") {
        Some(("passed", counts)) if counts.ends_with(" promises kept") => (DrillResult::Passed, line.to_owned()),
        Some(("passed", counts)) => (DrillResult::Incomplete, format!("incomplete: {counts}")),
        Some(("failed", _)) => (DrillResult::Failed, line.to_owned()),
        _ => (DrillResult::Incomplete, line.to_owned()),
    }
}
