//! Writes results and times into `target/junit`, in the format that CI services read.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::run::target;

/// A test or a step that has ended.
#[derive(Debug, Clone)]
pub struct Case {
    pub name: String,
    pub took: Duration,
    pub has_passed: bool,
}

pub fn folder() -> PathBuf {
    target().join("junit")
}

/// Removes the reports of earlier runs, so that no test seems to have passed that this run did not reach.
pub fn clear() -> Result<()> {
    if !folder().exists() {
        return Ok(());
    }
    fs::remove_dir_all(folder()).with_context(|| format!("removing {}", folder().display()))
}

/// Keeps a report as `<name>.xml`.
pub fn keep(name: &str, report: &str) -> Result<()> {
    let path = folder().join(format!("{name}.xml"));
    fs::create_dir_all(folder())
        .and_then(|()| fs::write(&path, report))
        .with_context(|| format!("writing {}", path.display()))
}

/// The report of these cases.
pub fn report(suite: &str, cases: &[Case]) -> String {
    let (suite, failures) = (escaped(suite), cases.iter().filter(|case| !case.has_passed).count());
    let mut text = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n");
    let _ = writeln!(text, r#"<testsuite name="{suite}" tests="{}" failures="{failures}">"#, cases.len());
    for Case { name, took, has_passed } in cases {
        let (name, seconds, result) = (escaped(name), took.as_secs_f64(), if *has_passed { "" } else { "<failure/>" });
        let _ =
            writeln!(text, r#"<testcase classname="{suite}" name="{name}" time="{seconds:.3}">{result}</testcase>"#);
    }
    text + "</testsuite>\n</testsuites>\n"
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_has_the_time_and_the_result_of_each_case() {
        let case =
            |name: &str, has_passed| Case { name: name.to_owned(), took: Duration::from_millis(1_500), has_passed };
        let text = report("steps", &[case("a <&> \"b\"", true), case("broken", false)]);
        assert!(text.contains(r#"<testsuite name="steps" tests="2" failures="1">"#), "{text}");
        assert!(text.contains(r#"name="a &lt;&amp;> &quot;b&quot;" time="1.500"></testcase>"#), "{text}");
        assert!(text.contains(r#"name="broken" time="1.500"><failure/></testcase>"#), "{text}");
    }
}
