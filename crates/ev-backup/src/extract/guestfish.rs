//! Runs `guestfish` without privileges or a network, and sends it commands. A guest's file system may have taken it over.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, PipeReader, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use ev_backup::order::Cause;

use super::Request;
use crate::failure::{Result, fail};
use crate::manifest::hash;
use crate::restic::quote;
use crate::watchdog;

/// Where guestfish sees the scratch folder. Its user may not be allowed to enter the folders above the real one.
const INSIDE: &str = "/var/tmp";
/// Names in that folder, which belongs to root.
pub const DISKS: &str = "disks";
pub const OUTPUT: &str = "output";
const HOME: &str = "home";
/// What libguestfs says then.
const VM_HAS_ENDED: [&str; 2] = ["appliance closed the connection", "call launch before"];
/// A longer answer is a failure.
const ANSWER_MAX_BYTES: u64 = 1 << 20;

pub fn check(request: &Request) -> Result<()> {
    if request.uid == 0 {
        return fail(Cause::Other, "root must not read the file systems of a guest");
    }
    if Command::new("guestfish").arg("--version").output().is_err() {
        return fail(
            Cause::Other,
            "single files need guestfish on this host. Run `apt install guestfish libguestfs-xfs`",
        );
    }
    Ok(())
}

/// With each byte escaped, no name can be taken for a command.
pub fn word(text: impl AsRef<[u8]>) -> String {
    format!("\"{}\"", text.as_ref().iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>())
}

/// guestfish ends when this is dropped.
pub struct Process {
    child: Child,
    output: PathBuf,
    /// Counts the beginnings and the ends of commands.
    turns: Arc<AtomicU64>,
}

impl Process {
    pub fn written_bytes(&self) -> u64 {
        fs::metadata(&self.output).map_or(0, |file| file.len())
    }

    /// Identifies the command that has no answer yet.
    pub fn open_command(&self) -> Option<u64> {
        Some(self.turns.load(SeqCst)).filter(|turns| turns % 2 == 1)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

pub struct Guestfish {
    input: ChildStdin,
    answers: BufReader<PipeReader>,
    /// The last line of each answer. A guest can't know it, so none of its names can end an answer.
    end: String,
    output: PathBuf,
    turns: Arc<AtomicU64>,
}

impl Guestfish {
    pub fn start(request: &Request, folder: &Path) -> io::Result<(Process, Self)> {
        let (output, (answers, speaker)) = (folder.join(OUTPUT), io::pipe()?);
        fs::set_permissions(folder, Permissions::from_mode(0o711))?;
        fs::create_dir(folder.join(HOME))?;
        File::create_new(&output)?;
        for path in [&folder.join(HOME), &output] {
            fs::set_permissions(path, Permissions::from_mode(0o700))?;
            chown(path, Some(request.uid), None)?;
        }
        let mut child =
            command(request, folder).stdin(Stdio::piped()).stdout(speaker.try_clone()?).stderr(speaker).spawn()?;
        let (input, turns) = (child.stdin.take().expect("it is a pipe"), Arc::default());
        let end = hash(folder.as_os_str().as_encoded_bytes()) + "\n";
        let process = Process { child, output: output.clone(), turns: Arc::clone(&turns) };
        Ok((process, Self { input, answers: BufReader::new(answers), end, output, turns }))
    }

    /// What a command has written to [`OUTPUT`].
    pub fn output(&self) -> io::Result<File> {
        File::open(&self.output)
    }

    /// After the error of a command, guestfish takes further ones.
    pub fn ask(&mut self, command: &str) -> io::Result<String> {
        self.turns.fetch_add(1, SeqCst);
        let answer = self.exchange(command);
        self.turns.fetch_add(1, SeqCst);
        let answer = answer?;
        match answer.split_once("libguestfs: error: ") {
            Some((_, why)) if VM_HAS_ENDED.iter().any(|sign| why.contains(sign)) => Err(io::Error::other(
                "the small VM of guestfish has ended. If that happens again, run libguestfs-test-tool on this host",
            )),
            Some((_, why)) => Err(io::Error::other(quote(why))),
            None => Ok(answer.strip_suffix('\n').unwrap_or(&answer).to_owned()),
        }
    }

    /// Asks for a command that prints nothing. Any message is an error, such as that of a full disk.
    pub fn order(&mut self, command: &str) -> io::Result<()> {
        let answer = self.ask(command)?;
        if answer.is_empty() { Ok(()) } else { Err(io::Error::other(quote(&answer))) }
    }

    fn exchange(&mut self, command: &str) -> io::Result<String> {
        // If guestfish has ended, its last words say more than this error.
        let _ = self.input.write_all(format!("-{command}\necho {}", self.end).as_bytes());
        let (mut answer, mut lines) = (Vec::new(), self.answers.by_ref().take(ANSWER_MAX_BYTES));
        while lines.read_until(b'\n', &mut answer)? > 0 {
            if let Some(answer) = answer.strip_suffix(self.end.as_bytes()) {
                return Ok(String::from_utf8_lossy(answer).into_owned());
            }
        }
        Err(io::Error::other(format!("guestfish has failed. {}", quote(&String::from_utf8_lossy(&answer)))))
    }
}

fn command(request: &Request, folder: &Path) -> Command {
    let (uid, home) = (request.uid, Path::new(INSIDE).join(HOME));
    let kvm = fs::metadata("/dev/kvm").map(|device| device.gid()).ok().filter(|group| *group != 0);
    let enter = format!(r#"mount --rbind "$0" {INSIDE} && cd {INSIDE} && exec "$@""#);
    let mut command = watchdog::command("unshare");
    // With private mounts, which are the default, a drive that the host unmounts would stay mounted here.
    command.arg("--propagation=slave");
    command.args(["--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c", &enter]).arg(folder);
    command.args([
        "setpriv",
        "--no-new-privs",
        "--pdeathsig=KILL",
        &format!("--reuid={uid}"),
        &format!("--regid={uid}"),
    ]);
    command.arg(kvm.map_or("--clear-groups".to_owned(), |group| format!("--groups={group}")));
    command.args(["guestfish", "--ro", "--format=raw"]);
    command.args((0..request.disks.len()).map(|place| format!("--add={INSIDE}/{DISKS}/{place}")));
    command.envs(["HOME", "TMPDIR", "XDG_RUNTIME_DIR"].map(|name| (name, &home))).env("LIBGUESTFS_BACKEND", "direct");
    command.envs((!request.has_kvm).then_some(("LIBGUESTFS_BACKEND_SETTINGS", "force_tcg")));
    command
}
