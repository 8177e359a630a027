//! Runs a program that asks hardware, which may never answer.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};

/// A longer output is cut off, and the program fails.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug)]
pub struct Probe {
    name: &'static str,
    package: &'static str,
    program: PathBuf,
    timeout: Duration,
    /// Killed processes, by their arguments. A process that waits in the kernel survives that, and gets no successor.
    killed: BTreeMap<String, Child>,
}

#[derive(Debug)]
pub struct Answer {
    pub text: String,
    /// The last complaint of a program that has failed.
    pub failure: Option<String>,
}

impl Probe {
    /// The variable `EVENKEEL_<NAME>` can name another program than the one in the search path.
    #[must_use]
    pub fn installed(name: &'static str, package: &'static str, timeout: Duration) -> Self {
        let program = std::env::var_os(format!("EVENKEEL_{}", name.to_uppercase())).unwrap_or_else(|| name.into());
        Self { name, package, program: program.into(), timeout, killed: BTreeMap::new() }
    }

    /// # Errors
    /// The program did not start, or did not end in time.
    pub async fn run(&mut self, arguments: &[&str]) -> Result<Answer, String> {
        let (name, key) = (self.name, arguments.join(" "));
        let is_late = format!("{name} did not answer within {} s", self.timeout.as_secs());
        self.killed.retain(|_, child| matches!(child.try_wait(), Ok(None)));
        if self.killed.contains_key(&key) {
            return Err(format!("{name} still hangs in an earlier check"));
        }
        let mut command = Command::new(&self.program);
        command.args(arguments).kill_on_drop(true).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // The start of a program waits for the system disk.
        let started = tokio::task::spawn_blocking(move || command.spawn()).await.map_err(|error| error.to_string())?;
        let mut child = started.map_err(|error| match error.kind() {
            ErrorKind::NotFound => format!("{name} is missing. Install it: apt install {}", self.package),
            _ => format!("cannot start {name}: {error}"),
        })?;
        let Ok(answer) = tokio::time::timeout(self.timeout, answer_of(&mut child)).await else {
            let _ = child.start_kill();
            self.killed.insert(key, child);
            return Err(is_late);
        };
        answer.map_err(|error| format!("cannot read the output of {name}: {error}"))
    }
}

async fn answer_of(child: &mut Child) -> io::Result<Answer> {
    let (text, complaints) = tokio::try_join!(text_of(child.stdout.take()), text_of(child.stderr.take()))?;
    let status = child.wait().await?;
    let last = || complaints.trim().lines().last().map_or_else(|| status.to_string(), str::to_owned);
    Ok(Answer { text, failure: (!status.success()).then(last) })
}

async fn text_of(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    pipe.expect("the output is piped").take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_hanging_program_is_killed_and_is_not_started_twice() {
        let mut probe = Probe::installed("sleep", "coreutils", Duration::from_millis(50));
        assert!(probe.run(&["60"]).await.unwrap_err().contains("did not answer"));
        assert!(!probe.killed.get_mut("60").unwrap().wait().await.unwrap().success());
        assert!(probe.run(&["60"]).await.unwrap_err().contains("did not answer"));
        let survivor = Command::new("sleep").arg("60").kill_on_drop(true).spawn().unwrap();
        probe.killed.insert("60".to_owned(), survivor);
        assert!(probe.run(&["60"]).await.unwrap_err().contains("still hangs"));
    }
}
