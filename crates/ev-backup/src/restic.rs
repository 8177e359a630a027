//! Runs restic.

mod identity;
pub mod jail;
pub mod tool;

use std::collections::VecDeque;
use std::fs::{self, DirBuilder};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::AtomicBool;

use ev_backup::location::Location;
use ev_backup::order::{Cause, Target};
use serde::de::DeserializeOwned;

use self::jail::{Jail, Plan};
use crate::catalog::escape;
use crate::failure::{Context, Result, cause_of, explain, fail, is_hopeless};
use crate::target::{Access, Folder, access};
use crate::{kernel, manifest, watchdog};

/// The lines of a child's messages that are kept. Earlier ones are dropped.
const LINES_MAX: usize = 1000;
/// A failure quotes the end of these messages, up to this length.
const QUOTED_MAX_BYTES: usize = 700;
/// What restic says if Linux does not follow a link for it.
const LINK_REFUSED: &str = "too many levels of symbolic links";
const LINK_CURE: &str = "the target has a symbolic link, which Evenkeel does not follow. Remove the link that restic names. \
                         If you made it, put the real file or folder in its place";

pub struct Restic {
    pub target: Target,
    location: Location,
    access: Access,
    jail: Jail,
    /// Whether children may use the repository without a further look at its ID.
    is_identified: AtomicBool,
    /// This host's folder for this target.
    pub cache: PathBuf,
    /// A folder in memory that only this program and its children see.
    pub private: PathBuf,
}

impl Restic {
    pub fn new(target: &Target, cache: &Path) -> Result<Self> {
        let location = Location::parse_stored(&target.location)
            .or_else(|error| fail(Cause::Other, format!("{error}: {}", error.hint())))?;
        let make = |name: &str| {
            let folder = cache.join(name);
            let made = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
            made.and_then(|()| folder.canonicalize()).context(format!("make {}", folder.display()))
        };
        // restic leaves everything below its cache out of a backup. It does not see the third folder.
        let (cache, private, hidden) =
            (make(&manifest::hash(target.location.as_bytes())[..16])?, make("private")?, make("hidden")?);
        for folder in [&private, &hidden] {
            let flags = libc::MS_NOSYMFOLLOW | libc::MS_NODEV | libc::MS_NOSUID | libc::MS_NOEXEC;
            kernel::mount(Path::new("ev-backup"), folder, c"tmpfs", flags).context("make a folder in memory")?;
        }
        let mut plan = Plan::new(&hidden.join("jail"), location.kind())?;
        let access = access(target, &location, &mut plan, &hidden)?;
        let (jail, is_identified) = (plan.close(&cache, &private)?, AtomicBool::new(target.repository.is_none()));
        Ok(Self { target: target.clone(), location, access, jail, is_identified, cache, private })
    }

    /// The repository of a target that is a folder or a share. Linux follows no link below this path.
    ///
    /// It is for children that [`watchdog::command`] starts. restic has another path for it.
    pub fn local_folder(&self) -> Option<&Path> {
        self.local().map(Folder::path)
    }

    pub fn local(&self) -> Option<&Folder> {
        self.access.folder.as_ref()
    }

    /// Makes a folder in [`Self::private`].
    pub fn folder(&self, name: &str) -> Result<PathBuf> {
        let folder = self.private.join(name);
        fs::create_dir_all(&folder).context("make a folder in memory").map(|()| folder)
    }

    /// restic runs in its jail, where `folder` must be [`Self::cache`], [`Self::private`] or a folder below them.
    /// `wrapper` is a command that starts restic. It runs in the jail too, but has root's capabilities.
    pub fn command(&self, folder: &Path, wrapper: &[&str], arguments: &[&str]) -> Command {
        // A child that entered the view before `exec` would still hold the view's device, and could wait for itself.
        let mut command = watchdog::command("env");
        command.arg("--chdir").arg(folder).args(wrapper);
        self.jail.start_restic(&mut command);
        command.args(&self.access.arguments);
        command.arg("--cache-dir").arg(&self.cache).args(arguments).envs(self.access.environment.iter().cloned());
        // restic has buffers for each processor that it uses.
        command.env("TMPDIR", &self.cache).env("GOMAXPROCS", "2").env("GOGC", "40");
        command
    }

    pub fn text(&self, arguments: &[&str]) -> Result<String> {
        self.output(self.command(&self.cache, &[], arguments))
    }

    pub fn output(&self, command: Command) -> Result<String> {
        self.run(command, |output| io::read_to_string(output).context("read restic's answer")).0
    }

    /// Reads without a lock, so that it also works on a target that is full, locked or read-only.
    pub fn json<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T> {
        let text = self.text(&[&["--no-lock", "--quiet"], arguments].concat())?;
        serde_json::from_str(&text).context(format!("understand the answer of `restic {}`", arguments[0]))
    }

    /// Gives restic's output to `read`. Also returns restic's messages.
    ///
    /// The first call checks that the location has the expected repository.
    pub fn run<T>(&self, command: Command, read: impl FnOnce(&mut dyn Read) -> Result<T>) -> (Result<T>, String) {
        match self.identify(&command) {
            Ok(()) => self.run_unchecked(command, read),
            Err(failure) => (Err(failure), String::new()),
        }
    }

    fn run_unchecked<T>(
        &self,
        mut command: Command,
        read: impl FnOnce(&mut dyn Read) -> Result<T>,
    ) -> (Result<T>, String) {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = match watchdog::spawn(&mut command).context("start restic") {
            Ok(child) => child,
            Err(failure) => return (Err(failure), String::new()),
        };
        let (mut output, errors) = child.stdout.take().zip(child.stderr.take()).expect("both are pipes");
        let must_end = |line: &str| is_hopeless(line) || (line.contains("retrying") && line.contains(LINK_REFUSED));
        let listener = std::thread::spawn(move || listen(errors, must_end));
        let outcome = read(&mut output);
        let has_refused = outcome.is_err() && output.read(&mut [0]).is_ok_and(|bytes| bytes > 0);
        if has_refused {
            let _ = child.kill();
        }
        let _ = io::copy(&mut output, &mut io::sink());
        let (messages, was_interrupted) = listener.join().expect("the listener does not panic");
        let location = self.location.to_string();
        let messages = match self.local_folder() {
            Some(path) => {
                messages.replace(&*path.to_string_lossy(), jail::REPOSITORY).replace(jail::REPOSITORY, &location)
            }
            None => messages,
        };
        let outcome = watchdog::wait(&mut child).context("wait for restic").and_then(|status| match status.code() {
            _ if has_refused => outcome,
            Some(0) if !was_interrupted => outcome,
            _ => {
                // The errors of a share whose server has gone can look like damage.
                self.local().map_or(Ok(()), Folder::require_answer)?;
                let cause = cause_of(&messages.replace(&location, ""));
                let why = if messages.contains(LINK_REFUSED) { LINK_CURE } else { explain(cause) };
                fail(cause, format!("{why} (restic, {status}: {})", quote(&self.hide_secrets(&messages))))
            }
        });
        (outcome, messages)
    }

    fn hide_secrets(&self, text: &str) -> String {
        let secrets = self
            .target
            .secret
            .iter()
            .chain(&self.target.proxy)
            .chain([&self.target.key])
            .filter(|secret| !secret.is_empty());
        secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "***").replace(&escape(secret), "***"))
    }
}

/// Collects the child's messages, and interrupts it after a line that `must_end` selects. Also returns whether it did.
pub fn listen(errors: impl Read, must_end: impl Fn(&str) -> bool) -> (String, bool) {
    let (mut lines, mut was_interrupted) = (VecDeque::new(), false);
    for line in BufReader::new(errors).split(b'\n').map_while(io::Result::ok) {
        let line = String::from_utf8_lossy(&line).into_owned();
        if was_interrupted {
            continue;
        }
        if is_source_line(&line) {
            // The line before names the function.
            lines.pop_back();
            continue;
        }
        if must_end(&line) {
            was_interrupted = true;
            watchdog::interrupt_child();
        }
        lines.push_back(line);
        lines.drain(..lines.len().saturating_sub(LINES_MAX));
    }
    (Vec::from(lines).join("\n"), was_interrupted)
}

/// Whether a line is the file and line number of a frame in Go's stack trace.
fn is_source_line(line: &str) -> bool {
    let place = line.strip_prefix('\t').and_then(|place| place.split(' ').next()?.rsplit_once(':'));
    place.is_some_and(|(file, number)| {
        matches!(file.rsplit_once('.'), Some((_, "go" | "s"))) && number.parse::<u32>().is_ok()
    })
}

/// The end of a child's messages, as one line.
pub fn quote(messages: &str) -> String {
    let start = messages.ceil_char_boundary(messages.len().saturating_sub(QUOTED_MAX_BYTES));
    messages[start..].trim().replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_trace_does_not_push_the_cause_out_of_a_message() {
        let cause = "Fatal: the real cause\n\tof the failure: 3";
        let frames = "golang.org/x/sync/errgroup.(*Group).Go.func1\n\tgolang.org/x/sync/errgroup/errgroup.go:78\n\
                      main.run(0x1)\n\t./cmd/restic/main.go:12 +0x3b\nruntime.goexit\n\truntime/asm_amd64.s:1700\n";
        assert_eq!(listen(format!("{cause}\n{}", frames.repeat(9)).as_bytes(), |_| false).0, cause);
    }
}
