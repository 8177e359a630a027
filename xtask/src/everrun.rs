//! Checks the comparison with everRun: each known issue has a row, each row names a test, and each named test exists.

use std::fs;

use crate::run::workspace;

/// The page for administrators.
const COMPARISON: &str = "docs/user/everrun.md";
/// The same rows, with tests in their last column.
const TESTS: &str = "docs/internals/everrun-tests.md";

/// Rows about these may have no test, because Evenkeel has nothing of the kind.
const WITHOUT_TEST: [&str; 3] = ["XenServer", "XenCenter", "Flash"];

/// The known issues in the release notes of everRun 6.0, as far as they have a number.
const KNOWN_ISSUES: [&str; 37] = [
    "1278", "2079", "2131", "2190", "2243", "2251", "2264", "2270", "2841", "2903", "2922", "2933", "2943", "3059",
    "3074", "3083", "3095", "3102", "3133", "3170", "3252", "3255", "3356", "3492", "3519", "3535", "3599", "3722",
    "3752", "3796", "3820", "3899", "3933", "3950", "3976", "4009", "4094",
];

fn page(path: &str) -> String {
    fs::read_to_string(workspace().join(path)).expect("the page is there")
}

/// The rows of all tables, without their heads.
fn rows(page: &str) -> Vec<&str> {
    let lines: Vec<&str> = page.lines().collect();
    let is_head = |number: usize| lines.get(number + 1).is_some_and(|next| next.starts_with("|---"));
    let rows = lines.iter().enumerate().filter(|(number, line)| line.starts_with("| ") && !is_head(*number));
    rows.map(|(_, row)| *row).collect()
}

/// All cells of each row but the last one. They say what the row is about.
fn subjects(page: &str) -> Vec<&str> {
    rows(page).into_iter().map(|row| row.rsplit_once(" | ").map_or(row, |(subject, _)| subject)).collect()
}

/// The tests that a row links to, each with its file.
fn tests(row: &str) -> impl Iterator<Item = (&str, &str)> {
    let links = row.split('[').filter_map(|part| part.split_once("](../../"));
    links.filter_map(|(name, rest)| Some((name, rest.split_once(')')?.0)))
}

fn is_test(source: &str, name: &str) -> bool {
    let Some((before, _)) = source.split_once(&format!("fn {name}(")) else { return false };
    let before = before.trim_end().trim_end_matches("async").trim_end_matches("pub").trim_end();
    before.lines().next_back().is_some_and(|line| ["#[test]", "#[tokio::test"].iter().any(|mark| line.contains(mark)))
}

#[test]
fn each_known_issue_of_everrun_has_a_row() {
    let page = page(COMPARISON);
    let numbers: Vec<&str> = rows(&page)
        .into_iter()
        .filter_map(|row| row.split('|').nth(1))
        .flat_map(|cell| cell.trim().split(", "))
        .collect();
    let missing: Vec<&str> = KNOWN_ISSUES.into_iter().filter(|issue| !numbers.contains(issue)).collect();
    assert!(missing.is_empty(), "these known issues have no row: {missing:?}");
}

#[test]
fn the_comparison_with_everrun_and_its_list_of_tests_have_the_same_rows() {
    let (comparison, tests) = (page(COMPARISON), page(TESTS));
    let (comparison, tests) = (subjects(&comparison), subjects(&tests));
    for (compared, tested) in comparison.iter().zip(&tests) {
        assert_eq!(compared, tested, "{COMPARISON} and {TESTS} must have the same rows, in the same order");
    }
    assert_eq!(comparison.len(), tests.len(), "{COMPARISON} and {TESTS} must have the same number of rows");
}

#[test]
fn each_row_for_administrators_of_everrun_names_tests_that_exist() {
    let page = page(TESTS);
    let rows = rows(&page);
    assert!(rows.len() > 50, "the tables were not found");
    for row in rows {
        let has_test = tests(row).next().is_some();
        assert!(has_test || WITHOUT_TEST.iter().any(|word| row.contains(word)), "this row has no test: {row}");
        for (name, file) in tests(row) {
            let source = fs::read_to_string(workspace().join(file)).unwrap_or_default();
            assert!(is_test(&source, name), "{file} has no test {name}: correct the row, or write the test");
        }
    }
}
