//! Says from the plan and the results what is due, and whether the programs may be released.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;

use super::plan::{Item, Tier, Work};
use super::results::{Entries, FILE, Verdict};
use crate::steps::readable;

/// Further tests without a result are only counted.
const MISSING_SHOWN_MAX: usize = 10;

#[derive(Debug)]
pub struct Standing<'a> {
    pub plan: &'a [Item],
    pub entries: Entries,
}

impl<'a> Standing<'a> {
    fn with(&self, wanted: Option<Verdict>) -> impl Iterator<Item = &'a Item> {
        self.plan.iter().filter(move |item| {
            let verdict = self.entries.get(&item.key).map(|entry| entry.verdict);
            wanted == verdict.filter(|verdict| *verdict != Verdict::NotRun || matches!(item.work, Work::Advisories(_)))
        })
    }

    /// A failed test is not due, because it could pass by luck.
    pub fn due(&self) -> impl Iterator<Item = &'a Item> {
        self.with(None).chain(self.with(Some(Verdict::NotRun)))
    }

    pub fn check(&self) -> Result<()> {
        let [failed, missing] = [Some(Verdict::Failed), None].map(|verdict| self.with(verdict).count());
        ensure!(
            failed == 0,
            "{failed} failed; target/failures and target/kvm-runs have the output of tests. A failed test runs again when it or the \
             programs have changed. If you have mended a document, a time limit or the machine instead, delete its line in {FILE}"
        );
        ensure!(missing == 0, "{missing} without a result for these sources: run cargo xtask release");
        Ok(())
    }
}

impl fmt::Display for Standing<'_> {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(to, "tier         passed  failed  not run  missing   sum of times")?;
        for tier in Tier::value_variants().iter().filter(|tier| self.plan.iter().any(|item| item.tier == **tier)) {
            let is_in = |item: &&Item| item.tier == *tier;
            let [passed, failed, not_run, missing] =
                [Some(Verdict::Passed), Some(Verdict::Failed), Some(Verdict::NotRun), None]
                    .map(|verdict| self.with(verdict).filter(is_in).count());
            let times = self.plan.iter().filter(is_in).filter_map(|item| Some(self.entries.get(&item.key)?.took_s));
            let time = readable(Duration::try_from_secs_f64(times.sum()).unwrap_or_default());
            writeln!(to, "{tier:<11} {passed:>7} {failed:>7} {not_run:>8} {missing:>8} {time:>14}")?;
        }
        for (word, verdict) in [("failed", Verdict::Failed), ("not run", Verdict::NotRun)] {
            for item in self.with(Some(verdict)) {
                let note = self.entries[&item.key].note.as_str().map(|note| format!(" ({note})"));
                writeln!(to, "{word}: {}{}", item.key.name, note.unwrap_or_default())?;
            }
        }
        let mut missing = self.with(None);
        missing.by_ref().take(MISSING_SHOWN_MAX).try_for_each(|item| writeln!(to, "missing: {}", item.key.name))?;
        match missing.count() {
            0 => Ok(()),
            more => writeln!(to, "missing: {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advisories::Registry;
    use crate::release::results::{Entry, Key};

    #[test]
    fn each_test_needs_a_pass_with_its_present_sources_and_only_advisories_may_be_left_out() {
        use Verdict::{Failed, NotRun, Passed};
        let key = |name: &str, sources: &str| Key { name: name.into(), sources: sources.into() };
        let plan = [("fire", Work::Fault), ("npm", Work::Advisories(Registry::Npm))].map(|(name, work)| Item {
            tier: Tier::All,
            key: key(name, "new"),
            work,
        });
        for (sources, verdict, passes, is_due, line) in [
            ("new", Passed, true, false, "not run: npm (why)"),
            ("new", Failed, false, false, "failed: fire"),
            ("new", NotRun, false, true, "missing: fire"),
            ("old", Passed, false, true, "missing: fire"),
            ("old", Failed, false, true, "missing: fire"),
        ] {
            let entries = [(key("fire", sources), verdict), (key("npm", "new"), NotRun)]
                .map(|(key, verdict)| (key.clone(), Entry { key, verdict, took_s: 1.0, note: "why".into() }));
            let standing = Standing { plan: &plan, entries: entries.into() };
            assert_eq!((standing.check().is_ok(), standing.due().count()), (passes, 1 + usize::from(is_due)));
            assert!(standing.to_string().contains(line), "{standing}");
        }
    }
}
