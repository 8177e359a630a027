//! `cargo xtask faults`: brings about all faults that the product promises to survive, against the real programs, and prints a table for
//! `docs/user`. The faults themselves are `tests/src/bin/ev-faults/`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::bench::Output;
use crate::programs::Build;
use crate::run::{by_lines, quiet};
use crate::steps::step;
use crate::{guests, kvm, setup, speed};

/// Sets up, builds, and tries all faults whose names contain the words, at one level if it is given. Fails if one was not survived.
pub fn run(words: &str, level: Option<u8>, output: Output) -> Result<()> {
    setup::run()?;
    guests::make()?;
    Build::Shared.programs(&["ev-faults"])?;
    let (mut wanted, mut rows) = (names()?, Vec::new());
    wanted.retain(|name| {
        let (at, fault) = name.split_once(": ").unwrap_or_default();
        fault.contains(words) && level.is_none_or(|level| at == format!("Level {level}"))
    });
    ensure!(!wanted.is_empty(), "no fault's name contains {words:?}: leave the words out to try all faults");
    let outcome = step("bringing faults about, one after the other", 10_000, || {
        each(wanted.iter().map(String::as_str), |_, row| {
            rows.push(row);
            Ok(())
        })
    });
    match output {
        Output::Json => println!("{}", Value::Array(rows.clone())),
        Output::Table => println!("{}", table(&rows)),
    }
    for row in rows.iter().filter(|row| !row["false_alert"].is_null()) {
        eprintln!("Level {}, {}: the first alert was {}", row["level"], row["fault"], row["false_alert"]);
    }
    let survived = rows.iter().filter(|row| row["ok"] == true).count();
    ensure!(
        survived == rows.len(),
        "{} of {} faults were not survived, or had a false alert",
        rows.len() - survived,
        rows.len()
    );
    outcome
}

fn program() -> PathBuf {
    Build::Shared.folder().join("ev-faults")
}

/// Each fault at each of its levels.
pub fn names() -> Result<Vec<String>> {
    Ok(quiet(Command::new(program()).arg("--list"))?.lines().map(str::to_owned).collect())
}

/// Tries these faults, and gives the name and the row of each one to `take`.
pub fn each<'a>(names: impl Iterator<Item = &'a str>, mut take: impl FnMut(&str, Value) -> Result<()>) -> Result<()> {
    let slowness = speed::slowness()?.to_string();
    let mut faults = kvm::without_useless_device(&program());
    let status = by_lines(faults.args(names).env(ev_pace::SLOWNESS_VARIABLE, slowness), |line| {
        let (name, row): (String, Value) = serde_json::from_str(line).context("reading what a fault did")?;
        take(&name, row)
    })?;
    ensure!(status.success(), "not all faults were tried; the messages above say why");
    Ok(())
}

/// What a fault did at all levels.
struct Fault<'a> {
    name: &'a str,
    /// At Levels 1 to 3.
    stood_still: [String; 3],
    /// Writes; `None`: not counted.
    lost: Option<u64>,
    /// Title and cure of the alert, at the first level that had one.
    told: Option<(&'a str, &'a str)>,
}

/// In Markdown: one row for each fault.
pub fn table(rows: &[Value]) -> String {
    let mut faults: Vec<Fault<'_>> = Vec::new();
    for row in rows {
        let name = row["fault"].as_str().unwrap_or_default();
        let index = faults.iter().position(|known| known.name == name).unwrap_or_else(|| {
            faults.push(Fault { name, stood_still: Default::default(), lost: Some(0), told: None });
            faults.len() - 1
        });
        let fault = &mut faults[index];
        let place = row["level"].as_u64().and_then(|level| usize::try_from(level).ok()?.checked_sub(1));
        if let Some(cell) = place.and_then(|place| fault.stood_still.get_mut(place)) {
            *cell = stood_still(row);
        }
        fault.lost = fault.lost.zip(row["lost"].as_u64()).map(|(before, more)| before + more);
        fault.told = fault.told.or(row["told"][0].as_str().zip(row["told"][1].as_str()));
    }
    let mut text = "| fault | Level 1 | Level 2 | Level 3 | lost | the alert |\n|---|---|---|---|---|---|".to_owned();
    for Fault { name, stood_still: [one, two, three], lost, told } in faults {
        let lost = match lost {
            Some(0) => "nothing".to_owned(),
            Some(writes) => format!("{writes} writes"),
            None => "not known".to_owned(),
        };
        let told = told.map_or_else(|| "none".to_owned(), |(title, cure)| format!("**{title}**: {cure}"));
        text += &format!("\n| {name} | {one} | {two} | {three} | {lost} | {told} |");
    }
    text
}

/// For how long the guest stood still.
fn stood_still(row: &Value) -> String {
    row["stood_still_s"].as_f64().map_or_else(|| "for ever".to_owned(), |seconds| format!("{seconds:.1} s"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_fault_has_one_row_with_what_happened_at_each_level() {
        let told = ["alpha is down", "check its power"];
        let fire = |level, seconds: f64, lost, told: &[&str]| json!({"fault": "a fire", "level": level, "stood_still_s": seconds, "lost": lost, "told": told, "ok": lost == 0});
        let dead =
            json!({"fault": "a flood", "level": 3, "stood_still_s": null, "lost": null, "told": [], "ok": false});
        let text = table(&[fire(1, 8.0, 2, &[]), fire(2, 1.2, 0, &told), dead]);
        let lines: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(
            lines,
            [
                "| a fire | 8.0 s | 1.2 s |  | 2 writes | **alpha is down**: check its power |",
                "| a flood |  |  | for ever | not known | none |"
            ]
        );
    }
}
