//! Style that a machine can check: sizes of files and functions, first lines, imports, leftovers.

mod imports;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use crate::run::{quiet, workspace};

/// Most lines of a source file, its tests not counted.
const FILE_LINES_MAX: usize = 600;
/// Most lines of a function.
const FUNCTION_LINES_MAX: usize = 70;

/// What must not be left in the sources. Written in two parts, so that this file does not find itself.
const LEFTOVERS: [(&str, &str); 9] = [
    ("todo", "!("),
    ("unimplemented", "!("),
    ("dbg", "!("),
    ("FIX", "ME"),
    ("XX", "X:"),
    ("#[ign", "ore"),
    // One machine's folders and package sources are not another's.
    ("/wo", "rk/"),
    ("/ro", "ot/"),
    ("debian", ".org"),
];

/// Checks every source file that git knows.
pub fn run() -> Result<()> {
    let listed = quiet(
        Command::new("git")
            .args(["ls-files", "--cached", "--others", "--exclude-standard", "*.rs"])
            .current_dir(workspace()),
    )?;
    let mut complaints = Vec::new();
    for name in listed.lines() {
        let path = workspace().join(name);
        if path.exists() {
            check_file(&path, name, &mut complaints)?;
        }
    }
    complaints.extend(imports::complaints(listed.lines())?);
    if complaints.is_empty() {
        return Ok(());
    }
    for complaint in &complaints {
        eprintln!("{complaint}");
    }
    bail!("{} places are not tidy (STYLE.md says why)", complaints.len());
}

fn check_file(path: &Path, name: &str, complaints: &mut Vec<String>) -> Result<()> {
    let text = fs::read_to_string(path)?;
    if !text.starts_with("//! ") {
        complaints.push(format!("{name}:1: the first line says what the file is for (//! …)"));
    }
    let is_test = name.contains("/tests/") || name.ends_with("tests.rs") || name.starts_with("tests/");
    if is_left_out(path) {
        complaints.push(format!("{name}: these tests never run: add the file to main.rs beside it"));
    }
    let code: Vec<&str> = text.lines().take_while(|line| *line != "#[cfg(test)]").collect();
    if !is_test && code.len() > FILE_LINES_MAX {
        complaints.push(format!("{name}: {} lines without tests; at most {FILE_LINES_MAX}", code.len()));
    }
    check_functions(&code, name, complaints);
    for (number, line) in text.lines().enumerate() {
        if let Some((first, second)) = LEFTOVERS.iter().find(|(a, b)| line.contains(&format!("{a}{b}"))) {
            complaints.push(format!("{name}:{}: left behind: {first}{second}", number + 1));
        }
    }
    Ok(())
}

/// Whether this is a file of tests that the test program of its folder lacks. The compiler does not notice that.
fn is_left_out(path: &Path) -> bool {
    let is_test = path.components().any(|part| part.as_os_str() == "tests");
    let module = path.file_stem().unwrap_or_default().to_string_lossy();
    let program = fs::read_to_string(path.with_file_name("main.rs"));
    is_test && module != "main" && program.is_ok_and(|text| !text.contains(&format!("mod {module};")))
}

/// A function ends at the closing brace in its own column, which rustfmt guarantees.
fn check_functions(code: &[&str], name: &str, complaints: &mut Vec<String>) {
    for (start, line) in code.iter().enumerate() {
        let trimmed = line.trim_start();
        let indent = line.len() - trimmed.len();
        let head = trimmed.split('(').next().unwrap_or_default();
        // The type of a pointer to a function has no name after `fn`.
        let has_name = head.split_whitespace().skip_while(|word| *word != "fn").nth(1).is_some();
        let is_function = has_name && !trimmed.starts_with("//");
        if !is_function || line.ends_with(';') || line.ends_with('}') {
            continue;
        }
        let end = format!("{}}}", " ".repeat(indent));
        if let Some(length) = code[start..].iter().position(|line| *line == end)
            && length + 1 > FUNCTION_LINES_MAX
        {
            complaints.push(format!(
                "{name}:{}: function of {} lines; at most {FUNCTION_LINES_MAX}",
                start + 1,
                length + 1
            ));
        }
    }
}
