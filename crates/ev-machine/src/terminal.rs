//! Talks with the person at the machine.

use std::io::{IsTerminal, stdin};

use anyhow::{Result, ensure};
use rustix::termios::{self, LocalModes, OptionalActions, QueueSelector};

/// A text without control characters. Drives and files of strangers give some of the words.
pub fn plain(text: &str) -> String {
    text.chars().filter(|letter| *letter == '\n' || !letter.is_control()).collect()
}

pub fn say(text: &str) {
    eprintln!("{}", plain(text));
}

pub fn line(prompt: &str) -> Result<String> {
    Ok(untrimmed(prompt)?.trim().to_owned())
}

fn untrimmed(prompt: &str) -> Result<String> {
    if stdin().is_terminal() {
        eprint!("{}", plain(prompt));
    }
    let mut answer = String::new();
    ensure!(stdin().read_line(&mut answer)? > 0, "the question was not answered");
    Ok(answer.trim_end_matches(['\r', '\n']).to_owned())
}

/// Asks until `read` accepts the answer.
pub fn ask<T>(prompt: &str, read: impl Fn(&str) -> Result<T>) -> Result<T> {
    loop {
        match read(&line(prompt)?) {
            Ok(value) => return Ok(value),
            Err(error) => say(&format!("  {error:#}")),
        }
    }
}

/// A line that is not shown.
pub fn secret(prompt: &str) -> Result<String> {
    let before = termios::tcgetattr(stdin())?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    termios::tcsetattr(stdin(), OptionalActions::Now, &silent)?;
    let typed = untrimmed(prompt);
    termios::tcsetattr(stdin(), OptionalActions::Now, &before)?;
    eprintln!();
    typed
}

/// Drops the keys that were pressed before the person could read what follows.
pub fn forget_keys() {
    // A pipe has no such keys.
    let _ = termios::tcflush(stdin(), QueueSelector::IFlush);
}
