//! Checks that the manual's references of commands and of the pool's settings say what the program says.

use std::fmt::Write as _;

use clap::{Arg, Command, CommandFactory};
use ev_core::pool::Settings;

use super::{GROUPS, members};
use crate::args::Arguments;

/// Text for Markdown, in one line.
fn cell(text: &str) -> String {
    text.replace('\n', " ").replace('|', "\\|").replace('<', "\\<")
}

fn name(argument: &Arg) -> String {
    format!("`{}`", argument.to_string().replace('|', "\\|"))
}

fn meaning(argument: &Arg) -> String {
    let mut text = argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default();
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values: Vec<&str> =
            values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()).collect();
        if !values.is_empty() {
            let _ = write!(text, " (one of: {})", values.join(", "));
        }
        if let Some(value) = argument.get_default_values().first() {
            let _ = write!(text, " (default: {})", value.to_string_lossy());
        }
    }
    cell(text.trim())
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = arguments.map(|argument| format!("| {} | {} |\n", name(argument), meaning(argument))).collect();
    if rows.is_empty() { rows } else { format!("| argument | meaning |\n|---|---|\n{rows}\n") }
}

fn own_arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|one| !one.is_global_set() && !one.is_hide_set() && one.get_id() != "help")
}

/// `words` are the command, and the one that it is a part of.
fn section(command: &Command, words: &str) -> String {
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    let mut text = format!("### {words}\n\n{}.\n\n", about.trim_end_matches('.').replace('<', "\\<"));
    let aliases: Vec<String> = command.get_all_aliases().map(|alias| format!("`{alias}`")).collect();
    if !aliases.is_empty() {
        let _ = write!(text, "Other names: {}.\n\n", aliases.join(", "));
    }
    let _ = write!(text, "```\n{}\n", command.clone().render_usage());
    if let Some(more) = command.get_after_long_help().or(command.get_after_help()) {
        let _ = writeln!(text, "\n{more}");
    }
    let _ = write!(text, "```\n\n{}", table(own_arguments(command)));
    let parts = command.get_subcommands().filter(|part| part.get_name() != "help" && command.get_name() != "help");
    text.extend(parts.map(|part| section(part, &format!("{words} {}", part.get_name()))));
    text
}

fn built() -> Command {
    let mut ev = Arguments::command();
    ev.build();
    ev
}

#[test]
fn the_reference_has_each_command() {
    let ev = built();
    let mut text = "| group | commands |\n|---|---|\n".to_owned();
    for (heading, names) in GROUPS {
        let links: Vec<String> = names.split(' ').map(|name| format!("[{name}](#{name})")).collect();
        let _ = writeln!(text, "| {heading} | {} |", links.join(", "));
    }
    let everywhere = table(ev.get_arguments().filter(|argument| argument.is_global_set()));
    let exit_codes = ev.get_after_help().expect("the help names the exit codes");
    let _ = write!(text, "\n## For every command\n\n{everywhere}```\n{exit_codes}\n```\n\n");
    for (heading, names) in GROUPS {
        let _ = write!(text, "## {heading}\n\n");
        text.extend(members(&ev, names).map(|command| section(command, command.get_name())));
    }
    ev_testkit::assert_reference("reference/commands.md", "commands", &text);
}

/// The value of a new pool, as the option takes it.
fn default_of(option: &str) -> String {
    let (new, days) = (Settings::default(), |seconds: u64| format!("{}d", seconds / (24 * 3600)));
    match option {
        "copy-rate" => new.copy_rate_limit_bytes.to_string(),
        "scrub-interval" => days(new.scrub_interval_s),
        "keep-deleted" => days(new.deleted_kept_s),
        "sync-at-once" => new.sync_at_once.to_string(),
        "blackout" => new.blackout_ms.to_string(),
        "storage-timeout" => new.storage_timeout_ms.to_string(),
        "lease" => new.lease_ms.to_string(),
        "detection" => new.detection_ms.to_string(),
        "second-factor" => {
            new.second_factor_from.map_or("nobody".to_owned(), |role| format!("{role:?}").to_lowercase())
        }
        "memory-reserve" => if new.memory_reserve { "on" } else { "off" }.to_owned(),
        "isolation-address" => new.isolation_address.map_or("none".to_owned(), |address| address.to_string()),
        "api-name" | "trust-console-of" => "none".to_owned(),
        _ => panic!("name the default of --{option} here"),
    }
}

#[test]
fn the_reference_has_each_setting_of_the_pool() {
    let ev = built();
    let mut text = "| option | default | meaning |\n|---|---|---|\n".to_owned();
    for option in own_arguments(ev.find_subcommand("pool-set").unwrap()).filter(|option| option.get_id() != "yes") {
        let default = default_of(option.get_long().unwrap());
        let _ = writeln!(text, "| {} | `{default}` | {} |", name(option), meaning(option));
    }
    ev_testkit::assert_reference("reference/settings.md", "pool", &text);
}
