//! Asks a person before something is deleted, changed or interrupted. `--yes` answers in advance.

use std::io::{IsTerminal, Write};

use crate::exit::Failure;

/// Asks a person to type the name of what is deleted or changed, unless `yes` was said.
pub fn confirm(yes: bool, name: &str, question: &str) -> Result<(), Failure> {
    ask(yes, &format!("you are sure about {name}"), &format!("{question} Type its name: "), |answer| answer == name)
}

/// Asks a person whether a plan may be carried out, unless `yes` was said.
pub fn confirm_plan(yes: bool, whether: &str) -> Result<(), Failure> {
    let agrees = |answer: &str| matches!(answer, "y" | "Y" | "yes");
    ask(yes, whether, "Continue? [y/N] ", agrees)
}

fn ask(yes: bool, whether: &str, prompt: &str, agrees: impl FnOnce(&str) -> bool) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(format!("cannot ask whether {whether} without a terminal: add --yes")));
    }
    if agrees(&answer(prompt)?) { Ok(()) } else { Err(Failure::local("nothing was changed")) }
}

/// Reads one line that a person types, without the spaces around it.
pub fn answer(prompt: &str) -> Result<String, Failure> {
    eprint!("{prompt}");
    let _ = std::io::stderr().flush();
    let mut answer = String::new();
    std::io::stdin()
        .read_line(&mut answer)
        .map_err(|error| Failure::local(format!("cannot read the answer: {error}")))?;
    Ok(answer.trim().to_owned())
}
