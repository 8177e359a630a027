//! Copies files out of a backup's disks. `guestfish` reads the guest's file systems in a small VM, without privileges or a network.

mod archive;

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Component, Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use ev_backup::order::Cause;
use tar::{Builder, EntryType, Header};

use crate::failure::{Context, Result, fail};
use crate::restic::{Restic, listen, quote};
use crate::restore::{self, Unnamed};
use crate::{kernel, watchdog};

/// Where guestfish sees the scratch folder. Its user may not be allowed to enter the folders above the real one.
const INSIDE: &str = "/var/tmp";
/// The file that guestfish writes. Its folder belongs to root.
const OUTPUT: &str = "/var/tmp/output";
/// The time that guestfish has to build and boot its VM. Afterwards only a growing output counts as progress.
const BOOT_MAX: Duration = Duration::from_secs(600);
/// A longer answer of guestfish is a failure.
const ANSWER_MAX_BYTES: u64 = 1 << 16;

pub struct Request {
    pub id: String,
    pub disks: Vec<String>,
    pub file_system: Option<String>,
    pub paths: Vec<String>,
    pub scratch: PathBuf,
    pub uid: u32,
    pub has_kvm: bool,
    pub into: PathBuf,
}

pub fn run(restic: &Restic, request: &Request) -> Result<()> {
    if request.uid == 0 {
        return fail(Cause::Other, "root must not read the file systems of a guest");
    }
    let paths = request.paths.iter().map(|path| relative(path)).collect::<Result<Vec<_>>>()?;
    if Command::new("guestfish").arg("--version").output().is_err() {
        return fail(Cause::Other, "single files need guestfish on this host. Run `apt install guestfish`");
    }
    let output = Unnamed::create(&request.into)?;
    let folder = tempfile::tempdir_in(&request.scratch).context(format!("use {}", request.scratch.display()))?;
    let disks =
        request.disks.iter().zip(0..).map(|(name, place)| (name.clone(), folder.path().join(format!("{place}"))));
    restore::run(restic, &request.id, &disks.collect())?;
    let mut command = prepare(request, folder.path()).context("prepare a folder for guestfish")?;
    watch_growth(output.file.try_clone().context("watch the tar file")?);
    let mut child = watchdog::spawn(&mut command).context("start guestfish")?;
    let errors = child.stderr.take().expect("it is a pipe");
    let listener = std::thread::spawn(|| listen(errors, |_| false).0);
    let (input, answers) = child.stdin.take().zip(child.stdout.take()).expect("both are pipes");
    let copied = Guestfish { input, answers: BufReader::new(answers) }.copy(&paths, &output.file);
    let messages = listener.join().expect("the listener does not panic");
    watchdog::wait(&mut child).context("wait for guestfish")?;
    copied.map_err(|error| format!("{error}. {}", quote(&messages))).context("copy the guest's files")?;
    output.finish()
}

/// The path from the guest's root folder. It can be written as Windows does.
fn relative(typed: &str) -> Result<PathBuf> {
    let on_windows = typed.strip_prefix("C:").or(typed.strip_prefix("c:"));
    let path = PathBuf::from(on_windows.map_or_else(|| typed.to_owned(), |path| path.replace('\\', "/")));
    if !path.has_root() || path.components().any(|part| part == Component::ParentDir) {
        return fail(Cause::Other, format!("{typed:?} must be a full path in the guest, such as /etc/hosts"));
    }
    Ok(path.components().skip(1).collect())
}

fn prepare(request: &Request, folder: &Path) -> io::Result<Command> {
    let (uid, home) = (request.uid, Path::new(INSIDE).join("home"));
    fs::set_permissions(folder, Permissions::from_mode(0o711))?;
    kernel::mount(folder, Path::new(INSIDE), c"", libc::MS_BIND)?;
    fs::create_dir(&home)?;
    File::create_new(OUTPUT)?;
    for entry in fs::read_dir(INSIDE)? {
        let path = entry?.path();
        fs::set_permissions(&path, Permissions::from_mode(0o700))?;
        chown(&path, Some(uid), None)?;
    }
    let kvm = fs::metadata("/dev/kvm").map(|device| device.gid()).ok().filter(|group| *group != 0);
    let mut command = watchdog::command("unshare");
    command.args(["--net", "--pid", "--mount-proc", "--kill-child", "setpriv", "--no-new-privs", "--pdeathsig=KILL"]);
    command.args([format!("--reuid={uid}"), format!("--regid={uid}")]);
    command.arg(kvm.map_or("--clear-groups".to_owned(), |group| format!("--groups={group}")));
    command.args(["guestfish", "--ro", "--format=raw"]);
    command.args((0..request.disks.len()).map(|place| format!("--add={INSIDE}/{place}")));
    command.arg(request.file_system.as_ref().map_or("--inspector".to_owned(), |device| format!("--mount={device}")));
    command.envs(["HOME", "TMPDIR", "XDG_RUNTIME_DIR"].map(|name| (name, &home))).env("LIBGUESTFS_BACKEND", "direct");
    command.envs((!request.has_kvm).then_some(("LIBGUESTFS_BACKEND_SETTINGS", "force_tcg")));
    command.current_dir(INSIDE).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

fn watch_growth(archive: File) {
    let (start, mut before) = (Instant::now(), [0; 2]);
    std::thread::spawn(move || {
        loop {
            let sizes = [fs::metadata(OUTPUT), archive.metadata()].map(|found| found.map_or(0, |file| file.len()));
            if std::mem::replace(&mut before, sizes) != sizes || start.elapsed() < BOOT_MAX {
                watchdog::beat();
            }
            std::thread::sleep(Duration::from_secs(1));
        }
    });
}

/// guestfish ends at its first error, or when this is dropped.
struct Guestfish {
    input: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Guestfish {
    fn ask(&mut self, command: &str) -> io::Result<String> {
        writeln!(self.input, "{command}\necho done")?;
        let (mut answer, mut lines) = (String::new(), self.answers.by_ref().take(ANSWER_MAX_BYTES));
        while !answer.ends_with("done\n") {
            if lines.read_line(&mut answer)? == 0 {
                return Err(io::Error::other("guestfish has failed"));
            }
        }
        Ok(answer)
    }

    fn copy(mut self, paths: &[PathBuf], into: &File) -> io::Result<()> {
        let mut archive = Builder::new(into);
        for path in paths {
            // With each byte escaped, no name can be taken for a command.
            let escaped: String = path.to_string_lossy().bytes().map(|byte| format!("\\x{byte:02x}")).collect();
            let status = self.ask(&format!("statns \"/{escaped}\""))?;
            let field = |name| status.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()).unwrap_or(0_u32);
            match field("st_mode: ") & libc::S_IFMT {
                libc::S_IFDIR => {
                    self.ask(&format!("tar-out \"/{escaped}\" {OUTPUT} numericowner:true"))?;
                    archive::append_folder(&mut archive, path, File::open(OUTPUT)?)?;
                }
                libc::S_IFREG => {
                    self.ask(&format!("download \"/{escaped}\" {OUTPUT}"))?;
                    let mut header = Header::new_gnu();
                    header.set_entry_type(EntryType::Regular);
                    header.set_size(fs::metadata(OUTPUT)?.len());
                    header.set_mode(field("st_mode: ") & archive::KEPT_MODE);
                    header.set_uid(field("st_uid: ").into());
                    header.set_gid(field("st_gid: ").into());
                    header.set_mtime(field("st_mtime_sec: ").into());
                    archive.append_data(&mut header, path, File::open(OUTPUT)?)?;
                }
                _ => return Err(io::Error::other(format!("/{} is neither a file nor a folder", path.display()))),
            }
        }
        archive.finish()
    }
}
