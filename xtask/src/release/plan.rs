//! Lists all that must pass before a release.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, ensure};
use clap::ValueEnum;

use super::inputs::Inputs;
use super::results::Key;
use crate::advisories::Registry;
use crate::needs::{self, Need, Test};
use crate::nextest::UNFILTERED;
use crate::run::workspace;
use crate::{ci, console, dependencies, faults, fuzz, tidy, tiers};

pub const SOAK_MINUTES: u64 = 15;

/// The code that makes what the long tests install.
const PACKING: [&str; 6] = [
    "xtask/src/arm64.rs",
    "xtask/src/container.rs",
    "xtask/src/image.rs",
    "xtask/src/packaging.rs",
    "xtask/src/repository.rs",
    "xtask/src/reproducible.rs",
];

/// In the order in which they run. A test is in one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Tier {
    Checks,
    EachChange,
    All,
    Soak,
    Fuzz,
    Faults,
    Long,
    Kvm,
}

impl fmt::Display for Tier {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

#[derive(Debug)]
pub enum Work {
    Check(fn() -> Result<()>),
    Advisories(Registry),
    Test(Test),
    Soak,
    SecondBuild,
    Fault,
    Fuzz(String),
}

#[derive(Debug)]
pub struct Item {
    pub tier: Tier,
    pub key: Key,
    pub work: Work,
}

/// The tests must be built.
pub fn all(inputs: &Inputs) -> Result<Vec<Item>> {
    let mut items = tests(inputs)?;
    let mut add = |tier: Tier, name: &str, (package, paths): (&str, &[&str]), work: Work| {
        items.push(Item { tier, key: Key { name: name.to_owned(), sources: inputs.of_check(package, paths) }, work });
    };
    let mut check = |name: &str, path: &str, work: Work| add(Tier::Checks, name, ("", &[path]), work);
    check("format", "", Work::Check(ci::check_format));
    check("tidy", "", Work::Check(tidy::run));
    check("lints", "", Work::Check(ci::lint));
    check("the code's documentation", "", Work::Check(ci::document));
    check("the console's lints", "console/", Work::Check(console::lint));
    check("the console's types and unit tests", "console/src/", Work::Check(console::check));
    check("the tracking library's unit tests", "crates/ev-ramtrack/", Work::Check(ci::test_tracking_library));
    check("licences", "deny.toml", Work::Check(dependencies::check));
    check("advisories for crates", "deny.toml", Work::Advisories(Registry::Crates));
    check("advisories for npm packages", "console/package", Work::Advisories(Registry::Npm));
    let of_soak = ["tests/src/bin/ev-soak/", "xtask/src/soak.rs"];
    add(Tier::Soak, &format!("soak for {SOAK_MINUTES} minutes"), ("tests", &of_soak), Work::Soak);
    add(Tier::Long, "a second build gives the same packages", ("", &PACKING), Work::SecondBuild);
    for name in fuzz::targets()? {
        add(Tier::Fuzz, &format!("fuzz {name}"), ("", &["fuzz/src/", "fuzz/fuzz_targets/"]), Work::Fuzz(name));
    }
    for name in faults::names()? {
        add(Tier::Faults, &name, ("tests", &["tests/src/bin/ev-faults/"]), Work::Fault);
    }
    let mut names = BTreeSet::new();
    for Item { key: Key { name, .. }, .. } in &items {
        ensure!(names.insert(name), "two tests are called {name}: rename one");
    }
    Ok(items)
}

fn tests(inputs: &Inputs) -> Result<Vec<Item>> {
    let list = |filter: &str| needs::list(&["--workspace", UNFILTERED, "--filterset", filter].map(str::to_owned));
    let names = |filter: &str| anyhow::Ok(list(filter)?.iter().map(Test::full_name).collect::<BTreeSet<_>>());
    let (each_change, long) = (names(&tiers::each_change())?, names(&tiers::long())?);
    let item = |test: Test| {
        let name = test.full_name();
        let (tier, paths): (Tier, &[&str]) = if needs::need_of(&test.name).is_some_and(Need::is_for_kvm) {
            (Tier::Kvm, &["xtask/src/kvm/"])
        } else if long.contains(&name) {
            (Tier::Long, &PACKING)
        } else {
            (if each_change.contains(&name) { Tier::EachChange } else { Tier::All }, &[])
        };
        let sources = inputs.of_test(&test.folder.strip_prefix(workspace())?.to_string_lossy(), &test.name, paths);
        Ok(Item { tier, key: Key { name, sources }, work: Work::Test(test) })
    };
    list("all()")?.into_iter().map(item).collect()
}
