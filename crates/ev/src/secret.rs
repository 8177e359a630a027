//! Secrets that a person gives: from a file, the environment, standard input, or typed without being shown. A token on the command line
//! works with a warning, because every user of a machine can read it there.

use std::io::{IsTerminal, Write};
use std::path::Path;

use ev_receivers::read_secret;
use rustix::termios::{self, LocalModes, OptionalActions};

use crate::args::Global;
use crate::exit::Failure;

/// Instead of a file.
const VARIABLE: &str = "EV_TOKEN";

/// The token that a file or the environment has.
pub fn given_token(global: &Global) -> Result<Option<String>, Failure> {
    if let Some(token) = &global.token {
        return Ok(Some(of_command_line(token)));
    }
    match &global.token_file {
        Some(file) => read_secret(file).map(Some).map_err(Failure::local),
        None => Ok(std::env::var(VARIABLE).ok().filter(|token| !token.is_empty())),
    }
}

/// Takes a token that was given as an argument, and warns.
pub fn of_command_line(token: &str) -> String {
    eprintln!(
        "Warning: every user of this machine can read a token on the command line. Use --token-file FILE or set EV_TOKEN. \
         ev login and ev host-join also ask for it"
    );
    token.trim().to_owned()
}

/// The token, asked for if nobody has given it.
pub fn token(global: &Global) -> Result<String, Failure> {
    match given_token(global)? {
        Some(token) => Ok(token),
        None => typed("Token: "),
    }
}

/// A new password, which a person types twice.
pub fn new_password() -> Result<String, Failure> {
    let password = typed("New password: ")?;
    if std::io::stdin().is_terminal() && typed("The same again: ")? != password {
        return Err(Failure::usage("these were two different passwords: nothing was changed"));
    }
    Ok(password)
}

/// A secret that a person types, or that standard input has.
pub fn typed(prompt: &str) -> Result<String, Failure> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        return line();
    }
    eprint!("{prompt}");
    let _ = std::io::stderr().flush();
    let before = termios::tcgetattr(&stdin).ok();
    if let Some(mut silent) = before.clone() {
        silent.local_modes.remove(LocalModes::ECHO);
        let _ = termios::tcsetattr(&stdin, OptionalActions::Now, &silent);
    }
    let line = line();
    if let Some(before) = before {
        let _ = termios::tcsetattr(&stdin, OptionalActions::Now, &before);
    }
    eprintln!();
    line
}

fn line() -> Result<String, Failure> {
    read_secret(Path::new("-")).map_err(Failure::local)
}
