//! `cargo xtask bench console`: compares what `crates/evd/tests/console.rs` measures with the console's budgets.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value};

use super::{Output, busy_pool};
use crate::{console, setup};

/// The most that each figure may be.
const BUDGETS: &str = include_str!("../../../console/budgets.json");

pub fn run(hosts: u8, vms: u32, output: Output) -> Result<()> {
    setup::run()?;
    console::require()?;
    let measured =
        busy_pool::measure("console::a_page_stays_small_and_quick_however_long_it_is_open", hosts, vms, output)?;
    let broken = broken(&measured)?;
    ensure!(broken.is_empty(), "the console does not keep its budgets (console/budgets.json): {}", broken.join("; "));
    Ok(())
}

/// The budgets that are not kept, in words.
fn broken(measured: &Map<String, Value>) -> Result<Vec<String>> {
    let budgets: BTreeMap<String, f64> = serde_json::from_str(BUDGETS).context("reading the console's budgets")?;
    let broken = budgets.iter().filter_map(|(name, most)| match measured.get(name).and_then(Value::as_f64) {
        Some(found) if found <= *most => None,
        Some(found) => Some(format!("{name} is {found}, and may be {most} at most")),
        None => Some(format!("{name} was not measured")),
    });
    Ok(broken.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_over_its_budget_and_a_missing_one_are_named() {
        let budgets: Map<String, Value> = serde_json::from_str(BUDGETS).expect("the budgets are JSON");
        assert_eq!(broken(&budgets).expect("they can be read"), Vec::<String>::new(), "a budget may be used up");
        let mut measured = budgets;
        measured.insert("longest_task_ms".to_owned(), 61.into());
        measured.remove("axe_findings");
        let expected = ["axe_findings was not measured", "longest_task_ms is 61, and may be 50 at most"];
        assert_eq!(broken(&measured).expect("they can be read"), expected);
    }
}
