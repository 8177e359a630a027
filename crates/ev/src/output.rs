//! Tables for people, JSON for programs.

use std::io::Write;

use comfy_table::{ContentArrangement, Table, presets};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;

use crate::args::Format;
use crate::exit::Failure;
use crate::plain::plain;

/// Writes to standard output; a reader that went away (`ev … | head`) is no failure.
pub fn print(text: &str) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        result => result.map_err(|error| Failure::local(format!("cannot write to standard output: {error}"))),
    }
}

/// `value` as JSON or, for people, what `text` makes of it.
pub fn show<T: Serialize + ?Sized>(format: Format, value: &T, text: impl FnOnce(&T) -> String) -> Result<(), Failure> {
    match format {
        Format::Table => print(&ending_in_newline(plain(&text(value)))),
        Format::Json => {
            let json = serde_json::to_string_pretty(value)
                .map_err(|error| Failure::local(format!("cannot print the answer as JSON: {error}")))?;
            print(&format!("{json}\n"))
        }
    }
}

fn ending_in_newline(mut text: String) -> String {
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    text
}

/// A table with these columns.
pub fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = empty_table();
    table.set_header(header);
    for row in rows {
        table.add_row(row);
    }
    trim_lines(&table.to_string())
}

/// Names and values below each other.
pub fn facts<'a>(rows: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let mut table = empty_table();
    for (name, value) in rows {
        table.add_row([name.to_owned(), value]);
    }
    trim_lines(&table.to_string())
}

/// Cells are wrapped to the terminal's width. A serial console reports a width of 0.
fn empty_table() -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    if table.width() != Some(0) {
        table.set_content_arrangement(ContentArrangement::Dynamic);
    }
    table
}

fn trim_lines(text: &str) -> String {
    text.lines().map(|line| line.strip_prefix(' ').unwrap_or(line).trim_end()).collect::<Vec<_>>().join("\n")
}

/// Local time, RFC 3339, whole seconds.
pub fn time(stamp: Timestamp) -> String {
    stamp.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%dT%H:%M:%S%:z").to_string()
}

/// A number of bytes with a binary unit.
pub fn bytes(count: u64) -> String {
    indicatif::BinaryBytes(count).to_string()
}

/// A note or a file's name. A line break in it must not look like another row.
pub fn one_line(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { plain(&text.replace('\n', "↵")) }
}

/// `yes` or `no`.
pub fn yes_no(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}

/// The word that a value has in JSON.
pub fn word(value: &impl Serialize) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(text)) => text,
        Ok(other) => other.to_string(),
        Err(_) => "?".to_owned(),
    }
}

/// A dash for nothing.
pub fn or_dash(value: Option<&str>) -> String {
    value.unwrap_or("-").to_owned()
}

/// Until when deleted disks are kept. The only copy of something has no such time.
pub fn kept_until(at: jiff::Timestamp, is_only_copy: bool) -> String {
    if is_only_copy { "you purge them".to_owned() } else { time(at) }
}
