//! Keeps the results in a file of the repository, one line of JSON for each.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub const FILE: &str = "tests/results.jsonl";

/// Of two results for the same sources, the greater one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// It needs a service that could not be reached.
    NotRun,
    Passed,
    Failed,
}

impl Verdict {
    pub fn of(has_passed: bool) -> Self {
        if has_passed { Self::Passed } else { Self::Failed }
    }
}

/// A test or a check, with the hash of its sources.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    pub name: String,
    pub sources: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Entry {
    #[serde(flatten)]
    pub key: Key,
    pub verdict: Verdict,
    pub took_s: f64,
    /// A reason, a seed, or a row of the table of faults.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub note: Value,
}

pub type Entries = BTreeMap<Key, Entry>;

#[derive(Debug)]
pub struct Results(PathBuf);

impl Results {
    pub fn of(checkout: &Path) -> Self {
        Self(checkout.join(FILE))
    }

    pub fn read(&self) -> Result<Entries> {
        let text = match fs::read_to_string(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            other => other.with_context(|| format!("reading {FILE}"))?,
        };
        let mut entries = Entries::new();
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
            if line.trim().is_empty() {
                continue;
            }
            let entry: Entry = serde_json::from_str(line)
                .with_context(|| format!("line {number} of {FILE} is damaged: delete that line, and no other"))?;
            if entries.get(&entry.key).is_none_or(|known| known.verdict <= entry.verdict) {
                entries.insert(entry.key.clone(), entry);
            }
        }
        Ok(entries)
    }

    pub fn add(&self, entry: &Entry) -> Result<()> {
        let (_lock, line) = (self.lock()?, serde_json::to_string(entry)? + "\n");
        let file = File::options().create(true).append(true).open(&self.0);
        file.and_then(|mut file| file.write_all(line.as_bytes())).with_context(|| format!("writing {FILE}"))
    }

    /// Sorts the file, and ends its last line.
    pub fn sort(&self) -> Result<()> {
        self.prune(|_| true)
    }

    /// Sorts the file, and drops the results of other sources. Failures stay, because a change can be taken back.
    pub fn prune(&self, is_current: impl Fn(&Key) -> bool) -> Result<()> {
        let (_lock, mut text) = (self.lock()?, String::new());
        for entry in self.read()?.values().filter(|entry| entry.verdict == Verdict::Failed || is_current(&entry.key)) {
            text += &(serde_json::to_string(entry)? + "\n");
        }
        crate::run::replace_file(&self.0, text.as_bytes())
    }

    /// Several runs can share the file.
    fn lock(&self) -> Result<File> {
        let folder = File::open(self.0.parent().context("a file has a folder")?)?;
        folder.lock()?;
        Ok(folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(lines: &[(&str, Verdict)]) -> (tempfile::TempDir, Results) {
        let folder = tempfile::tempdir().unwrap();
        let results = Results(folder.path().join("results"));
        for &(name, verdict) in lines {
            let key = Key { name: name.into(), sources: "1".into() };
            results.add(&Entry { key, verdict, took_s: 1.0, note: Value::Null }).unwrap();
        }
        (folder, results)
    }

    fn verdicts(results: &Results) -> Vec<Verdict> {
        results.read().unwrap().values().map(|entry| entry.verdict).collect()
    }

    #[test]
    fn a_failure_outlasts_a_later_pass_and_a_change_that_is_taken_back() {
        use Verdict::{Failed, NotRun, Passed};
        let (_folder, results) = with(&[("a", Failed), ("a", Passed), ("b", NotRun), ("b", Passed)]);
        assert_eq!(verdicts(&results), [Failed, Passed]);
        results.prune(|_| false).unwrap();
        assert_eq!(verdicts(&results), [Failed]);
    }

    #[test]
    fn an_editor_may_save_the_file_but_a_damaged_line_is_named_and_nothing_is_lost() {
        let (_folder, results) = with(&[("a", Verdict::Passed)]);
        let saved = format!("\u{feff}{}\r\n\r\n", fs::read_to_string(&results.0).unwrap().trim());
        fs::write(&results.0, &saved).unwrap();
        assert_eq!(verdicts(&results), [Verdict::Passed]);
        fs::write(&results.0, format!("{saved}{{\"name")).unwrap();
        assert!(results.prune(|_| false).unwrap_err().to_string().starts_with("line 3 "));
        assert!(fs::read_to_string(&results.0).unwrap().starts_with(&saved));
    }
}
