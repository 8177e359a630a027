//! `cargo xtask release`: runs each test that has no result for the present sources, and says whether all have passed (ADR 105).

mod checkout;
mod inputs;
mod plan;
mod results;
mod runner;
mod rust_text;
mod standing;

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use clap::ValueEnum;

use self::checkout::Checkout;
use self::plan::{Item, Tier};
use self::results::Results;
use self::runner::Runner;
use self::standing::Standing;
use crate::needs::{self, Need};
use crate::run::{replace_file, target, workspace};
use crate::steps::heading;
use crate::{ci, console, faults, programs, setup};

/// Variables that begin like this can shorten a test, repeat it, or give it other programs.
const WEAKENING: [&str; 11] = [
    "CARGO_BUILD_RUSTFLAGS",
    "CARGO_ENCODED_RUSTFLAGS",
    "CARGO_PROFILE_",
    "CARGO_TARGET_X86_64_",
    "EVENKEEL_",
    "EV_TEST_",
    "INSTA_",
    "NEXTEST_",
    "PROPTEST_",
    "RUSTFLAGS",
    "TRYCMD",
];
const HARMLESS: [&str; 2] = ["EVENKEEL_LICENCE_KEY", "EVENKEEL_SCREENSHOTS"];

#[derive(Debug, clap::Args)]
pub struct Release {
    /// Run no test. Report, and fail unless everything has passed
    #[arg(long, conflicts_with_all = ["tiers", "words"])]
    check: bool,
    /// Run and report only this tier. It can be given several times
    #[arg(long = "tier", value_name = "TIER", value_enum, value_delimiter = ',')]
    tiers: Vec<Tier>,
    /// Run and report only the tests whose names contain one of these words
    words: Vec<String>,
}

impl Release {
    pub fn run(&self) -> Result<()> {
        let (checkout, results) = (Checkout::read(workspace())?, Results::of(workspace()));
        // A damaged file is named before the long build.
        results.read()?;
        for name in &checkout.not_in_git {
            eprintln!("{name} is not in git, but counts as a source. Move logs and notes out of the checkout.");
        }
        if self.check {
            setup::for_listing().and_then(|()| programs::build_tests())?;
        } else {
            prepare()?;
        }
        let mut plan = plan::all(&checkout.inputs)?;
        let keys: BTreeSet<_> = plan.iter().map(|item| item.key.clone()).collect();
        plan.retain(|item| self.selects(item));
        ensure!(!plan.is_empty(), "no test of these tiers has one of these words in its name");
        if !self.check {
            results.sort()?;
            run_due(&plan, &checkout, &results)?;
        }
        checkout.check_unchanged()?;
        let standing = Standing { plan: &plan, entries: results.read()? };
        let (selected, all, programs) = (plan.len(), keys.len(), checkout.inputs.of_programs());
        print!("\nThis report covers {selected} of {all} tests, for the programs {programs}.\n{standing}");
        write_table_of_faults(&standing)?;
        standing.check()?;
        // Not earlier, because a change that has ended the other results can be a mistake.
        if !self.check && selected == all { results.prune(|key| keys.contains(key)) } else { Ok(()) }
    }

    fn selects(&self, item: &Item) -> bool {
        (self.tiers.is_empty() || self.tiers.contains(&item.tier))
            && (self.words.is_empty() || self.words.iter().any(|word| item.key.name.contains(word)))
    }
}

fn prepare() -> Result<()> {
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if WEAKENING.iter().any(|start| name.starts_with(start)) && !HARMLESS.contains(&name.as_str()) {
            bail!("{name} can change what a test proves: unset it");
        }
    }
    [Need::Tracking, Need::Node].into_iter().try_for_each(|need| need.require("release"))?;
    needs::require_public(&target(), "release")?;
    console::install_tools()?;
    ci::prepare(ci::for_any_test).map(drop)
}

fn run_due(plan: &[Item], checkout: &Checkout, results: &Results) -> Result<()> {
    for &tier in Tier::value_variants() {
        let due: Vec<&Item> =
            Standing { plan, entries: results.read()? }.due().filter(|item| item.tier == tier).collect();
        if due.is_empty() {
            continue;
        }
        heading(&format!("tier {tier}: {} due", due.len()));
        if let Err(error) = (Runner { checkout, results, due }).run(tier) {
            eprintln!("The tier {tier} has ended early: {error:#}");
        }
    }
    Ok(())
}

fn write_table_of_faults(standing: &Standing<'_>) -> Result<()> {
    let tried = standing.plan.iter().filter(|item| item.tier == Tier::Faults);
    let rows: Vec<_> = tried.filter_map(|item| Some(standing.entries.get(&item.key)?.note.clone())).collect();
    if rows.is_empty() { Ok(()) } else { replace_file(&target().join("faults.md"), faults::table(&rows).as_bytes()) }
}
