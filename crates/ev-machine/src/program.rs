//! Runs the programs of the system. Secrets go to their standard input, so no command line has them.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

/// Returns the program's output. The error names the command, and has the program's own message.
pub fn run(words: &[&str]) -> Result<String> {
    with_input(words, "")
}

/// The same with a text on standard input. The text must fit into a pipe.
pub fn with_input(words: &[&str], input: &str) -> Result<String> {
    let (program, arguments) = words.split_first().expect("a command has a program");
    let mut command = Command::new(program);
    command.args(arguments).env("LC_ALL", "C.UTF-8").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn().with_context(|| format!("cannot start {program}"))?;
    // A program that fails early reads nothing. Its own message says more than a broken pipe.
    let _ = child.stdin.take().expect("it is piped").write_all(input.as_bytes());
    let output = child.wait_with_output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{}` failed ({}): {}", words.join(" "), output.status, said.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
