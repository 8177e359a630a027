//! One program that runs under KVM, as a shell script. The script is the same on this machine and in the emulated one.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A job that takes longer hangs, and is ended. This is time outside of the emulated machine.
const MINUTES_MAX: u32 = 120;
/// Added for each death that [`KILLS_VARIABLE`] asks for.
const MINUTES_FOR_KILL: u32 = 5;
/// Says how many hosts die in turn in a scenario.
pub const KILLS_VARIABLE: &str = "EVENKEEL_KILLS";

/// A program with its arguments and environment.
#[derive(Debug)]
pub struct Job {
    /// Keeps its output and all logs.
    pub folder: PathBuf,
    pub program: PathBuf,
    pub arguments: Vec<String>,
    pub working_folder: PathBuf,
    pub environment: Vec<(&'static str, String)>,
}

impl Job {
    /// The script for bash. `folder` is the path under which the script reaches [`Self::folder`].
    pub fn script(&self, folder: &Path) -> String {
        let mut text = format!("cd {} || exit\n", quoted(&self.working_folder));
        let _ = writeln!(text, "export EV_TEST_LOGS={}", quoted(folder.join("logs")));
        for (name, value) in &self.environment {
            let _ = writeln!(text, "export {name}={}", quoted(value));
        }
        let arguments: Vec<String> = self.arguments.iter().map(quoted).collect();
        text + &format!("exec {} {}\n", quoted(&self.program), arguments.join(" "))
    }

    /// A command that ends `program` when it hangs. Ctrl+C reaches the program.
    pub fn with_time_limit(program: impl AsRef<OsStr>) -> Command {
        let kills: u16 = std::env::var(KILLS_VARIABLE).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
        let time_max = format!("{}m", MINUTES_MAX + u32::from(kills) * MINUTES_FOR_KILL);
        let mut command = Command::new("timeout");
        command.args(["--foreground", "--kill-after=10", &time_max]).arg(program);
        command
    }
}

/// A text as one word of the shell.
pub fn quoted(text: impl AsRef<OsStr>) -> String {
    format!("'{}'", text.as_ref().to_string_lossy().replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::quiet;

    #[test]
    fn arguments_and_variables_reach_the_program_unchanged() {
        let odd = "it's $HOME `x` \"y\"";
        let job = Job {
            folder: PathBuf::new(),
            program: "sh".into(),
            arguments: ["-c", "echo \"$0|$ODD|$EV_TEST_LOGS\"", odd].map(str::to_owned).into(),
            working_folder: "/".into(),
            environment: vec![("ODD", odd.to_owned())],
        };
        let said = quiet(Command::new("bash").args(["-c", &job.script(Path::new("/a b"))])).unwrap();
        assert_eq!(said, format!("{odd}|{odd}|/a b/logs\n"));
    }
}
