//! Running other programs, with errors that say what was run.

use std::ffi::OsStr;
use std::fs::Permissions;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

/// The folder of the checkout.
pub fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies one folder below the workspace")
}

/// Where builds and made things go.
pub fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from)
}

/// Runs a command to its end with its output on ours.
pub fn show(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("starting {command:?}"))?;
    if !status.success() {
        bail!("{} failed ({status})", name_of(command));
    }
    Ok(())
}

/// Runs a command to its end, silently; its output is shown if it fails.
pub fn quiet(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("starting {command:?}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        bail!("{command:?} failed ({}):\n{text}{}", output.status, String::from_utf8_lossy(&output.stderr));
    }
    Ok(text)
}

/// `cargo`, the one that runs us, in the workspace.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(workspace());
    command
}

/// Gives each line of a command's output to `take` at once. If that fails, the command is interrupted.
pub fn by_lines(command: &mut Command, mut take: impl FnMut(&str) -> Result<()>) -> Result<ExitStatus> {
    let mut child = command.stdout(Stdio::piped()).spawn().with_context(|| format!("starting {}", name_of(command)))?;
    let mut lines = BufReader::new(child.stdout.take().context("the command has an output")?).lines();
    let taken = lines.try_for_each(|line| take(&line?));
    if taken.is_err() {
        kill_process(Pid::from_child(&child), Signal::INT)?;
        lines.map_while(Result::ok).for_each(drop);
    }
    taken.and(Ok(child.wait()?))
}

/// The same command, which gets a processor only when no other program wants one.
pub fn with_lowest_priority(command: &Command) -> Command {
    let mut idle = Command::new("chrt");
    idle.args(["--idle", "0"]).arg(command.get_program()).args(command.get_args());
    idle.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    idle.current_dir(command.get_current_dir().unwrap_or(workspace()));
    idle
}

/// Runs a command with the lowest priority. Its output is shown when it has ended.
pub fn in_spare_time(command: &mut Command) -> Result<()> {
    let mut idle = with_lowest_priority(command);
    let output = idle.output().with_context(|| format!("starting {idle:?}"))?;
    eprint!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if !output.status.success() {
        bail!("{} failed ({})", name_of(command), output.status);
    }
    Ok(())
}

/// A command with its first arguments. Filters of tests would fill the screen.
fn name_of(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args()).map(OsStr::to_string_lossy);
    words.take_while(|word| word != "--filterset").collect::<Vec<_>>().join(" ")
}

/// Does two things at the same time.
pub fn together<A, B: Send>(first: impl FnOnce() -> A, second: impl FnOnce() -> B + Send) -> (A, B) {
    std::thread::scope(|scope| {
        let second = scope.spawn(second);
        (first(), second.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Replaces a file in one step. A link in its place is not followed.
pub fn replace_file(path: &Path, content: &[u8]) -> Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(path.parent().context("a file has a folder")?)?;
    file.write_all(content)?;
    file.as_file().set_permissions(Permissions::from_mode(0o644))?;
    file.as_file().sync_all()?;
    file.persist(path).map(drop).with_context(|| format!("writing {}", path.display()))
}
