//! Runs `qemu-img` with limits for files, memory, processor time, time without progress, and disk space.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use ev_priority::memory::{Worth, set_worth};
use rustix::process::Resource;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::confined::{Confinement, FileAccess, GivenFile, confine};
use crate::room::Room;
use crate::{Format, ImageError, ImageTool, Part, Refusal, Source, vmdk};

/// Largest address space of one `qemu-img`, in bytes. The check of an image of 64 TiB needs about half of this.
const MEMORY_BYTES_MAX: u64 = 4 << 30;
/// Most threads of all running `qemu-img` together. Each copy has about ten.
const THREADS_MAX: u64 = 512;
/// Longest time for a subcommand that only reads metadata, such as `qemu-img info`.
const QUESTION_TIME_MAX: Duration = Duration::from_secs(30);
/// Most processor time of a subcommand that only reads metadata, in seconds.
const QUESTION_PROCESSOR_SECONDS_MAX: u64 = 30;
/// Most processor time of a check or a copy, in seconds. For each [`WORK_BYTES_PER_SECOND`] of the disk, one second is
/// added.
const WORK_PROCESSOR_SECONDS: u64 = 3600;
const WORK_BYTES_PER_SECOND: u64 = 16 << 20;
/// A check or a copy is stopped after this time without progress.
const SILENCE_TIME_MAX: Duration = Duration::from_secs(600);
/// How often the free space of the target disk is checked during a copy.
const ROOM_INTERVAL: Duration = Duration::from_millis(50);
/// Most bytes of output that are kept. The rest is discarded.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// A file that belongs to the tool's user while this value exists. The tool opens it through an inherited descriptor,
/// so the tool needs no access to the file's folder.
pub(crate) struct Lent {
    source: Source,
    given: GivenFile,
    owner: u32,
    /// The text by which the tool opens a sparse extent of a VMDK.
    descriptor: Option<Box<Lent>>,
}

impl Lent {
    pub(crate) fn new(source: &Source, access: FileAccess, user: u32) -> Result<Self, ImageError> {
        let lend = || -> io::Result<Self> {
            let file = File::options().read(true).write(access != FileAccess::Read).open(&source.path)?;
            let owner = file.metadata()?.uid();
            fchown(&file, Some(user), None)?;
            let given = GivenFile { file: Arc::new(file), access };
            Ok(Self { source: source.clone(), given, owner, descriptor: None })
        };
        lend().map_err(|error| source.unreadable(error))
    }

    /// Lets the tool open this file as a VMDK, although it is only a sparse extent with `bytes` of a disk.
    pub(crate) fn describe_as_extent(&mut self, bytes: u64, scratch: &Path, user: u32) -> Result<(), ImageError> {
        let text = vmdk::descriptor_of(&self.path(), bytes);
        std::fs::write(scratch, text).map_err(|source| ImageError::Write { path: scratch.into(), source })?;
        self.descriptor = Some(Box::new(Self::new(&scratch.into(), FileAccess::Read, user)?));
        Ok(())
    }

    pub(crate) fn source(&self) -> &Source {
        &self.source
    }

    pub(crate) fn file(&self) -> &File {
        &self.given.file
    }

    /// The path under which the tool opens the file.
    pub(crate) fn path(&self) -> String {
        format!("/proc/self/fd/{}", self.given.file.as_raw_fd())
    }

    /// The name of the image for QEMU's tools. It names the format and the driver, so that the tools guess nothing and
    /// open no other file.
    pub(crate) fn name(&self, format: Format) -> OsString {
        let mut file = json!({"driver": "file"});
        // QEMU takes the name of an extent from its descriptor.
        if self.descriptor.is_none() {
            file["filename"] = self.path().into();
        }
        if let Some(Part { offset, length }) = self.source.part.map(Part::whole_sectors) {
            file = json!({"driver": "raw", "offset": offset, "size": length, "file": file});
        }
        let node = match format {
            Format::Raw => json!({"driver": "raw", "file": file}),
            Format::Qcow2 => json!({"driver": "qcow2", "backing": null, "file": file}),
            Format::Vmdk => match &self.descriptor {
                Some(text) => {
                    let text = json!({"driver": "file", "filename": text.path()});
                    json!({"driver": "vmdk", "backing": null, "file": text, "extents": {"0": file}})
                }
                None => json!({"driver": "vmdk", "backing": null, "file": file}),
            },
            Format::Vdi => json!({"driver": "vdi", "file": file}),
            // For some VHDs, QEMU calculates the size from the geometry. Then the end of the disk would be missing.
            Format::Vhd => json!({"driver": "vpc", "force_size_calc": "current_size", "file": file}),
            Format::Vhdx => json!({"driver": "vhdx", "file": file}),
        };
        format!("json:{node}").into()
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let Err(error) = fchown(&*self.given.file, Some(self.owner), None) {
            tracing::warn!(path = %self.source.path.display(), %error, "could not give a file back to its owner");
        }
    }
}

/// The outcome of a run of `qemu-img`.
pub(crate) struct Run {
    pub status: ExitStatus,
    pub output: String,
    pub error: String,
}

impl Run {
    /// The error of a failed run on this image, with the last line that the tool has written. That line can contain
    /// text from the image.
    pub(crate) fn failed(&self, source: &Source) -> ImageError {
        // QEMU's words for a VHD whose last blocks are missing.
        if self.error.contains("The image has been truncated") {
            return source.refuse(Refusal::Truncated);
        }
        // QEMU's words for a VHDX that was not closed. The header alone does not show whether the log has entries.
        if self.error.contains("contains a log that needs to be replayed") {
            return source.refuse(Refusal::UnreplayedLog);
        }
        let said = self.error.lines().last().unwrap_or_default();
        let said = if said.is_empty() {
            self.status.to_string()
        } else {
            said.chars().filter(|found| !found.is_control()).take(300).collect()
        };
        ImageError::Tool { path: source.path.clone(), said }
    }

    /// Returns an error if the run was a copy of this image that has failed.
    pub(crate) fn copied(&self, source: &Source) -> Result<(), ImageError> {
        if self.status.success() {
            return Ok(());
        }
        let is_full = self.error.contains("No space left on device");
        Err(if is_full { ImageError::NoSpace } else { self.failed(source) })
    }
}

/// One subcommand of `qemu-img` with its arguments, and the files that the arguments name.
pub(crate) struct Job<'a> {
    pub tool: &'a ImageTool,
    pub arguments: Vec<OsString>,
    pub files: &'a [&'a Lent],
}

impl Job<'_> {
    /// Starts the subcommand. `written_bytes_max` is the largest size of a file that it may write.
    fn spawn(&self, processor_seconds_max: u64, written_bytes_max: u64) -> Result<Child, ImageError> {
        self.start(Stdio::null(), processor_seconds_max, written_bytes_max).map_err(ImageError::NoTool)
    }

    /// Starts a program that reads its standard input, and writes up to `bytes_max` to its standard output.
    pub(crate) fn filter(&self, bytes_max: u64) -> io::Result<Child> {
        self.start(Stdio::piped(), work_seconds_max(bytes_max), 0)
    }

    fn start(&self, input: Stdio, processor_seconds_max: u64, written_bytes_max: u64) -> io::Result<Child> {
        let program = &self.tool.program;
        let mut command = Command::new(program);
        command.args(&self.arguments).env_clear().env("LC_ALL", "C").current_dir("/").kill_on_drop(true);
        command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
        let files = self.files.iter().flat_map(|lent| [Some(*lent), lent.descriptor.as_deref()]).flatten();
        let confinement = Confinement {
            user: self.tool.user,
            files: files.map(|lent| lent.given.clone()).collect(),
            limits: vec![
                (Resource::As, MEMORY_BYTES_MAX),
                (Resource::Cpu, processor_seconds_max),
                (Resource::Nproc, THREADS_MAX),
                (Resource::Fsize, written_bytes_max),
                (Resource::Core, 0),
            ],
        };
        confine(&mut command, program, confinement)?;
        command.spawn().inspect(|child| child.id().into_iter().for_each(|pid| set_worth(pid, Worth::Tool)))
    }

    /// Runs a subcommand that ends within seconds.
    pub(crate) async fn ask(&self) -> Result<Run, ImageError> {
        self.run(QUESTION_PROCESSOR_SECONDS_MAX, QUESTION_TIME_MAX).await
    }

    /// Runs a subcommand that reads a disk of `disk_bytes`. This can take hours.
    pub(crate) async fn work(&self, disk_bytes: u64) -> Result<Run, ImageError> {
        self.run(work_seconds_max(disk_bytes), SILENCE_TIME_MAX).await
    }

    async fn run(&self, processor_seconds_max: u64, time_max: Duration) -> Result<Run, ImageError> {
        let mut child = self.spawn(processor_seconds_max, 0)?;
        let (output, error) = (child.stdout.take(), child.stderr.take());
        let all = async { tokio::try_join!(read_text(output), read_text(error), child.wait()) };
        match timeout(time_max, all).await {
            Ok(Ok((output, error, status))) => Ok(Run { status, output, error }),
            Ok(Err(error)) => Err(ImageError::NoTool(error)),
            Err(_) => Err(ImageError::TimedOut { waited: time_max }),
        }
    }

    /// Runs a copy into `target`, and reports its progress in per mille. The arguments must contain `-p`. The copy is
    /// stopped when the disk of `target` has too little free space. The file can become `written_bytes_max` long.
    pub(crate) async fn copy(
        &self,
        target: &File,
        written_bytes_max: u64,
        progress: impl FnMut(u16) + Send,
    ) -> Result<Run, ImageError> {
        let child = self.spawn(work_seconds_max(written_bytes_max), written_bytes_max)?;
        tokio::select! {
            run = follow(child, progress) => run,
            room = room_is_gone(target) => Err(ImageError::RoomRanOut { free_bytes: room.free_bytes }),
        }
    }
}

fn work_seconds_max(disk_bytes: u64) -> u64 {
    WORK_PROCESSOR_SECONDS + disk_bytes / WORK_BYTES_PER_SECOND
}

/// Waits until the file system of `file` has less free space than must stay free.
async fn room_is_gone(file: &File) -> Room {
    loop {
        tokio::time::sleep(ROOM_INTERVAL).await;
        match Room::around(file) {
            Ok(room) if !room.has(0) => return room,
            Ok(_) | Err(_) => {}
        }
    }
}

pub(crate) async fn read_text(from: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(mut from) = from {
        (&mut from).take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
        // Read the rest and discard it. Otherwise the tool would wait until somebody reads it.
        tokio::io::copy(&mut from, &mut tokio::io::sink()).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads the output of a copy until the copy has ended.
async fn follow(mut child: Child, mut progress: impl FnMut(u16) + Send) -> Result<Run, ImageError> {
    let (output, error) = (child.stdout.take(), child.stderr.take());
    let follow = async {
        let Some(mut output) = output else { return Ok(()) };
        let (mut text, mut last) = (Vec::new(), None);
        loop {
            let mut bytes = [0; 4096];
            let count = match timeout(SILENCE_TIME_MAX, output.read(&mut bytes)).await {
                Ok(Ok(0)) => return Ok(()),
                Ok(Ok(count)) => count,
                Ok(Err(error)) => return Err(ImageError::NoTool(error)),
                Err(_) => return Err(ImageError::TimedOut { waited: SILENCE_TIME_MAX }),
            };
            text.extend_from_slice(&bytes[..count]);
            let now = last_per_mille(&text);
            if now.is_some() && now != last {
                last = now;
                progress(now.unwrap_or_default());
            }
            // Keep only the last figure, which can be incomplete.
            let keep = text.iter().rposition(|byte| *byte == b'(').unwrap_or(text.len());
            text.drain(..keep);
            text.truncate(64);
        }
    };
    let error = async { read_text(error).await.map_err(ImageError::NoTool) };
    let ((), error) = tokio::try_join!(follow, error)?;
    let status = child.wait().await.map_err(ImageError::NoTool)?;
    Ok(Run { status, output: String::new(), error })
}

/// The last progress that a copy has written. `qemu-img` writes `    (12.34/100%)` and a carriage return each time.
fn last_per_mille(text: &[u8]) -> Option<u16> {
    let text = std::str::from_utf8(text).ok()?;
    let end = text.rfind("/100%)")?;
    let number = text.get(..end)?.rsplit_once('(')?.1;
    let (whole, part) = number.split_once('.')?;
    let tenths = part.get(..1)?.parse::<u16>().ok()?;
    whole.parse::<u16>().ok().filter(|whole| *whole <= 100).map(|whole| (whole * 10 + tenths).min(1000))
}

/// Reads a number from the JSON that `qemu-img` writes.
pub(crate) fn number(answer: &Value, key: &str) -> Option<u64> {
    answer.get(key)?.as_u64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_read_from_the_last_complete_figure() {
        assert_eq!(last_per_mille(b"    (0.00/100%)\r    (12.34/100%)\r    (13.0"), Some(123));
        assert_eq!(last_per_mille(b"    (100.00/100%)\r"), Some(1000));
        assert_eq!(last_per_mille(b"(1000.0/100%)"), None);
        assert_eq!(last_per_mille(b"no figures"), None);
        assert_eq!(last_per_mille(b"\xff(1.0/100%)"), None);
    }

    /// A number that no account has.
    const USER: u32 = 70_000;

    fn tool() -> ImageTool {
        ImageTool::installed(USER)
    }

    async fn ask(files: &[&Lent], name: OsString) -> Run {
        let tool = tool();
        Job { tool: &tool, arguments: vec!["info".into(), name], files }.ask().await.unwrap()
    }

    /// Whether `qemu-img info` can read this image when it runs without limits.
    fn ask_freely(name: &OsString) -> bool {
        std::process::Command::new("qemu-img").arg("info").arg(name).output().unwrap().status.success()
    }

    /// A folder that every user can read, so that only Landlock prevents `qemu-img` from reading the files in it.
    fn open_folder() -> tempfile::TempDir {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
        folder
    }

    #[tokio::test]
    async fn qemu_img_reads_the_files_that_it_is_given_and_no_other() {
        let folder = open_folder();
        let (image, other) = (folder.path().join("image.raw"), folder.path().join("other.raw"));
        std::fs::write(&image, [1; 512]).unwrap();
        std::fs::write(&other, [2; 512]).unwrap();
        let lent = Lent::new(&image.as_path().into(), FileAccess::Read, USER).unwrap();
        let run = ask(&[&lent], lent.name(Format::Raw)).await;
        assert!(run.status.success(), "{}", run.error);
        for path in [other.as_path(), Path::new("/etc/passwd"), Path::new("/etc/shadow")] {
            let name = OsString::from(format!("json:{}", json!({"driver": "file", "filename": path.to_str()})));
            assert!(ask_freely(&name), "without limits, {} must be readable", path.display());
            let run = ask(&[&lent], name).await;
            assert!(!run.status.success() && run.error.contains("Permission denied"), "{}", run.error);
        }
        // An image with a backing file. The header check is left out here.
        let (backed, backed_name) = (folder.path().join("backed.qcow2"), other.to_str().unwrap());
        let create = ["create", "-q", "-f", "qcow2", "-F", "raw", "-b", backed_name, backed.to_str().unwrap()];
        assert!(std::process::Command::new("qemu-img").args(create).status().unwrap().success());
        let lent = Lent::new(&backed.as_path().into(), FileAccess::Read, USER).unwrap();
        let file = json!({"driver": "file", "filename": lent.path()});
        let name = OsString::from(format!("json:{}", json!({"driver": "qcow2", "file": file})));
        let arguments = vec!["convert".into(), "-O".into(), "raw".into(), name, "/dev/null".into()];
        let run = Job { tool: &tool(), arguments, files: &[&lent] }.ask().await.unwrap();
        assert!(!run.status.success() && run.error.contains("Permission denied"), "{}", run.error);
    }

    #[tokio::test]
    async fn qemu_img_connects_to_nothing() {
        use std::os::unix::fs::PermissionsExt;
        let folder = open_folder();
        let (disk, socket) = (folder.path().join("disk.raw"), folder.path().join("nbd.sock"));
        std::fs::write(&disk, [1; 512]).unwrap();
        let mut server = std::process::Command::new("qemu-nbd");
        server.args(["--format=raw", "--read-only", "--persistent", "--shared=8", "--socket"]).arg(&socket).arg(&disk);
        let mut server = server.spawn().unwrap();
        let deadline = std::time::Instant::now() + ev_pace::deadline(Duration::from_secs(10));
        // The socket has its name a moment before it takes connections.
        while std::os::unix::net::UnixStream::connect(&socket).is_err() && std::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        std::fs::set_permissions(&socket, std::fs::Permissions::from_mode(0o777)).unwrap();
        let address = json!({"type": "unix", "path": socket.to_str()});
        let name = OsString::from(format!("json:{}", json!({"driver": "nbd", "server": address})));
        let freely = ask_freely(&name);
        let run = ask(&[], name).await;
        let tcp = OsString::from("nbd://127.0.0.1:9/");
        let over_tcp = ask(&[], tcp).await;
        server.kill().unwrap();
        server.wait().unwrap();
        assert!(freely, "the server must answer a qemu-img without limits");
        for run in [run, over_tcp] {
            assert!(!run.status.success() && run.error.contains("Operation not permitted"), "{}", run.error);
        }
    }
}
