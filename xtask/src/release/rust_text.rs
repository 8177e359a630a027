//! Finds the tests in a file of Rust. It relies on the layout of rustfmt, and leaves all else to the code.

use std::collections::BTreeSet;

const FOR_TESTS: &str = "#[cfg(test)]\n";

#[derive(Debug, Default)]
pub struct Split {
    pub code: String,
    /// The rest of the modules that only unit tests have.
    pub of_tests: String,
    /// The name and the text of each test.
    pub functions: Vec<(String, String)>,
}

impl Split {
    pub fn of(text: &str) -> Self {
        let (lines, mut split): (Vec<&str>, Self) = (text.split_inclusive('\n').collect(), Self::default());
        let (mut at, mut end_of_module) = (0, 0);
        while let Some(line) = lines.get(at) {
            if *line == FOR_TESTS && lines.get(at + 1).is_some_and(|next| module(next).is_some()) {
                drop_lead(&mut split.code);
                end_of_module = end_of_item(&lines, at + 1);
            }
            let rest = if at < end_of_module { &mut split.of_tests } else { &mut split.code };
            if let Some((name, end)) = test_at(&lines, at) {
                drop_lead(rest);
                split.functions.push((name.to_owned(), lines[at..end].concat()));
                at = end;
            } else {
                rest.push_str(line);
                at += 1;
            }
        }
        split
    }
}

/// Removes the empty lines and the comment before an item.
fn drop_lead(text: &mut String) {
    let lead = text.split_inclusive('\n').rev().take_while(|line| *line == "\n" || line.trim().starts_with("///"));
    text.truncate(text.len() - lead.map(str::len).sum::<usize>());
}

/// The name of the test that begins at this line, and its end.
fn test_at<'a>(lines: &[&'a str], at: usize) -> Option<(&'a str, usize)> {
    ["#[test]", "#[tokio::test"].iter().find(|mark| lines[at].trim_start().starts_with(**mark))?;
    let head = (at..lines.len()).find(|line| !lines[*line].trim_start().starts_with('#'))?;
    Some((lines[head].split_once("fn ")?.1.split_once('(')?.0, end_of_item(lines, head)))
}

/// The line after the item with this first line.
fn end_of_item(lines: &[&str], head: usize) -> usize {
    let closing = format!("{}}}\n", " ".repeat(lines[head].len() - lines[head].trim_start().len()));
    let has_body = !lines[head].trim_end().ends_with([';', '}']);
    1 + (head..lines.len()).find(|line| has_body && lines[*line] == closing).unwrap_or(head)
}

/// What follows `mod`.
fn module(line: &str) -> Option<&str> {
    line.split_once("mod ").filter(|(before, _)| before.is_empty() || before.starts_with("pub")).map(|(_, rest)| rest)
}

/// The modules in other files that only unit tests have.
pub fn modules_of_tests(text: &str) -> impl Iterator<Item = &str> {
    text.split(FOR_TESTS).skip(1).filter_map(|after| module(after.lines().next()?)?.strip_suffix(';'))
}

/// Each word before a `::`, except in imports from our other crates.
pub fn named_modules(text: &str) -> BTreeSet<String> {
    let starts = text.lines().filter(|line| !line.starts_with("use ev_")).flat_map(|line| line.rsplit("::").skip(1));
    let is_between = |letter: char| !letter.is_alphanumeric() && letter != '_';
    starts.filter_map(|start| start.rsplit(is_between).next()).map(str::to_owned).collect()
}
