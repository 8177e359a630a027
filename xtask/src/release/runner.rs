//! Runs what is due in a tier, and keeps each result at once. If a build or an installation fails, no test counts as failed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::Value;

use super::checkout::Checkout;
use super::plan::{Item, SOAK_MINUTES, Tier, Work};
use super::results::{Entry, Results, Verdict};
use crate::advisories::{self, Answer};
use crate::needs::{self, Need, Test};
use crate::nextest::Run;
use crate::run::{together, with_lowest_priority};
use crate::steps::heading;
use crate::{ci, faults, fuzz, kvm, reproducible, soak, speed, tiers};

const FUZZ_MINUTES: u64 = 10;

#[derive(Debug)]
pub struct Runner<'a> {
    pub checkout: &'a Checkout,
    pub results: &'a Results,
    pub due: Vec<&'a Item>,
}

impl Runner<'_> {
    pub fn run(&self, tier: Tier) -> Result<()> {
        self.checkout.check_unchanged()?;
        match tier {
            Tier::Checks | Tier::Soak => {}
            Tier::EachChange | Tier::All => self.ordinary_tests()?,
            Tier::Fuzz => self.fuzz()?,
            Tier::Faults => self.faults()?,
            Tier::Long => {
                let tests = self.tests(|_| true);
                let programs = ci::prepare_long(|module| tests.iter().any(|test| test.name.starts_with(module)))?;
                self.nextest("long", &tests, Value::Null, |run| {
                    run.command.env("EV_TEST_PROGRAMS", programs);
                })?;
            }
            Tier::Kvm => self.under_kvm()?,
        }
        self.due.iter().try_for_each(|item| self.check(item))
    }

    fn keep(&self, name: &str, verdict: Verdict, took: Duration, note: Value) -> Result<()> {
        self.checkout.check_unchanged()?;
        let item = self.due.iter().find(|item| item.key.name == name).with_context(|| format!("{name} was not due"))?;
        let took_s = (took.as_secs_f64() * 10.0).round() / 10.0;
        self.results.add(&Entry { key: item.key.clone(), verdict, took_s, note })
    }

    fn keep_outcome(&self, name: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        heading(name);
        let begun = Instant::now();
        let outcome = work().inspect_err(|error| eprintln!("    {name}: {error:#}"));
        self.keep(name, Verdict::of(outcome.is_ok()), begun.elapsed(), Value::Null)
    }

    fn check(&self, item: &Item) -> Result<()> {
        let (name, begun) = (&item.key.name, Instant::now());
        match item.work {
            Work::Check(check) => self.keep_outcome(name, check),
            Work::Soak => {
                let slowness = speed::slowness()?;
                self.keep_outcome(name, || soak::built(SOAK_MINUTES, 1, slowness))
            }
            Work::SecondBuild => {
                heading(name);
                self.keep(name, Verdict::of(reproducible::are_two_builds_equal()?), begun.elapsed(), Value::Null)
            }
            Work::Advisories(registry) => {
                heading(name);
                let (verdict, note) = match advisories::ask(registry)? {
                    Answer::Unreachable => (Verdict::NotRun, "their database could not be reached".into()),
                    answer => (Verdict::of(answer == Answer::Clean), Value::Null),
                };
                self.keep(name, verdict, begun.elapsed(), note)
            }
            Work::Test(_) | Work::Fault | Work::Fuzz(_) => Ok(()),
        }
    }

    fn tests(&self, is_wanted: impl Fn(&Test) -> bool) -> Vec<Test> {
        let all = self.due.iter().filter_map(|item| if let Work::Test(test) = &item.work { Some(test) } else { None });
        all.filter(|test| is_wanted(test)).cloned().collect()
    }

    /// A failure is kept with `note`.
    fn nextest(&self, profile: &'static str, tests: &[Test], note: Value, adjust: impl FnOnce(&mut Run)) -> Result<()> {
        if tests.is_empty() {
            return Ok(());
        }
        let mut run = Run::exactly(profile, tests, speed::slowness()?)?;
        adjust(&mut run);
        run.each(|case| {
            let note = if case.has_passed { Value::Null } else { note.clone() };
            self.keep(&case.name, Verdict::of(case.has_passed), case.took, note)
        })
    }

    fn ordinary_tests(&self) -> Result<()> {
        let computes = |test: &Test| tiers::DECISIONS.contains(&test.package.as_str());
        let seed = ci::first_seed()?;
        let (programs, decisions) = together(
            || self.nextest("programs", &self.tests(|test| !computes(test)), Value::Null, |_| ()),
            || {
                self.nextest("decisions", &self.tests(computes), format!("{}={seed}", ci::FIRST_SEED).into(), |run| {
                    run.command = with_lowest_priority(run.command.env(ci::FIRST_SEED, &seed));
                })
            },
        );
        programs.and(decisions)
    }

    fn under_kvm(&self) -> Result<()> {
        let runs_here = |test: &Test| needs::need_of(&test.name).and_then(Need::why_not).is_none();
        self.nextest("selected", &self.tests(runs_here), Value::Null, |_| ())?;
        kvm::each(&self.tests(|test| !runs_here(test)), |test, case| {
            self.keep(&test.full_name(), Verdict::of(case.has_passed), case.took, Value::Null)
        })
    }

    fn fuzz(&self) -> Result<()> {
        fuzz::build()?;
        let half = |first: usize| {
            self.due.iter().skip(first).step_by(2).try_for_each(|item| match &item.work {
                Work::Fuzz(target) => self.keep_outcome(&item.key.name, || fuzz::search(target, FUZZ_MINUTES)),
                _ => Ok(()),
            })
        };
        let (even, odd) = together(|| half(0), || half(1));
        even.and(odd)
    }

    fn faults(&self) -> Result<()> {
        let mut begun = Instant::now();
        faults::each(self.due.iter().map(|item| item.key.name.as_str()), |name, row| {
            let took = std::mem::replace(&mut begun, Instant::now()).elapsed();
            self.keep(name, Verdict::of(row["ok"] == true), took, row)
        })
    }
}
