//! Confines restic and `ssh`, because they read what a target sends. ADR 85 has the reasons.
//!
//! This file is allowed to have unsafe code, because no safe function runs code between fork and exec.
//!
//! | rule | enforced by |
//! |---|---|
//! | They see the system's programs, a few settings, their cache and the target, but no other file or socket | `chroot` into a folder in memory |
//! | They change only their cache and the target | read-only mounts, Landlock |
//! | They have no capability, except `CAP_DAC_OVERRIDE` for a folder that another user may own | `setpriv`, `no_new_privs` |
//! | They have no network if the target is a folder or a share | seccomp |
//! | They listen on no TCP port (Linux 6.7), and reach no other process by a signal or an abstract socket (Linux 6.12) | Landlock |

use std::ffi::CString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use ev_backup::location::Kind;
use ev_backup::order::Cause;
use ev_confine::{LANDLOCK, Rules, Sockets};
use landlock::{
    Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError, Scope, make_bitflags,
    path_beneath_rules,
};

use super::tool;
use crate::failure::{Context, Result, fail};
use crate::kernel::{self, c_path};

/// Where restic sees a target that is a folder or a share. Without a mount, this folder is empty and read-only.
pub const REPOSITORY: &str = "/target/repository";
/// The folder above [`REPOSITORY`]. Landlock's rule is for this one, because opening the target could hang.
const ABOVE_REPOSITORY: &str = "/target";
/// Has restic, and the files that [`Plan::give`] writes.
const GIVEN: &str = "/given";
const RESTIC: &str = "/given/restic";
/// Paths that do not exist are skipped, here and below.
const SYSTEM: [&str; 13] = [
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib64",
    "/dev/null",
    "/dev/urandom",
    "/etc/alternatives",
    "/etc/group",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/etc/nsswitch.conf",
    "/etc/passwd",
];
/// What resolves names, also those of multicast DNS, and what checks certificates.
const NETWORK: [&str; 9] = [
    "/etc/gai.conf",
    "/etc/host.conf",
    "/etc/hosts",
    "/etc/mdns.allow",
    "/etc/resolv.conf",
    "/etc/services",
    "/etc/ssl/certs",
    "/run/avahi-daemon/socket",
    "/run/systemd/resolve/io.systemd.Resolve",
];

/// A jail that can still get more files.
pub struct Plan {
    root: PathBuf,
    kind: Kind,
    shown: Vec<PathBuf>,
}

pub struct Jail {
    root: CString,
    kind: Kind,
    rules: Arc<Rules>,
}

fn sockets(kind: Kind) -> Sockets {
    match kind {
        Kind::Folder | Kind::Nfs | Kind::Smb => Sockets::Refused,
        Kind::Sftp | Kind::S3 | Kind::Rest => Sockets::Allowed,
    }
}

impl Plan {
    /// Creates the folder `root`.
    pub fn new(root: &Path, kind: Kind) -> Result<Self> {
        let Some(restic) = tool::find("restic") else {
            return fail(Cause::Other, "restic is not installed. Run `apt install restic`");
        };
        let mut plan = Self { root: root.to_owned(), kind, shown: Vec::new() };
        let make = || {
            fs::create_dir(root)?;
            kernel::mount(Path::new("ev-backup"), root, c"tmpfs", libc::MS_NOSUID)?;
            fs::create_dir_all(plan.outside(REPOSITORY))?;
            plan.bind(&restic, Path::new(RESTIC), libc::MOUNT_ATTR_RDONLY)
        };
        make().context("make the jail of restic, which needs Linux 5.14")?;
        let network = NETWORK.iter().filter(|_| sockets(kind) == Sockets::Allowed);
        SYSTEM.iter().chain(network).try_for_each(|path| plan.show(Path::new(path)))?;
        Ok(plan)
    }

    /// The path under which this program reaches a path of the jail.
    pub fn outside(&self, path: impl AsRef<Path>) -> PathBuf {
        self.root.join(path.as_ref().strip_prefix("/").unwrap_or(path.as_ref()))
    }

    /// Lets the jail read a file or folder of this host, if it exists.
    pub fn show(&mut self, path: &Path) -> Result<()> {
        let Ok(real) = path.canonicalize() else { return Ok(()) };
        let is_shown = |path: &Path| self.shown.iter().any(|shown| path.starts_with(shown));
        // A link in a folder that the jail has must lead somewhere.
        let place = if is_shown(path) || path.iter().any(|name| name == "..") { &real } else { path };
        if !is_shown(place) {
            let attributes = libc::MOUNT_ATTR_RDONLY | libc::MOUNT_ATTR_NOSUID;
            self.bind(&real, place, attributes).context(format!("show {} to restic", path.display()))?;
            self.shown.push(place.to_owned());
        }
        Ok(())
    }

    fn bind(&self, source: &Path, place: &Path, attributes: u64) -> io::Result<()> {
        let place = self.outside(place);
        if source.is_dir() {
            fs::create_dir_all(&place)?;
        } else {
            fs::create_dir_all(place.parent().unwrap_or(&place))?;
            File::create(&place)?;
        }
        kernel::bind(&c_path(source)?, &c_path(&place)?, attributes)
    }

    /// Writes a file that the jail can read and run, and returns its path there. It goes before the system's programs.
    ///
    /// OpenSSH refuses a key with a byte order mark, with CRLF, or without its last line break.
    pub fn give(&self, name: &str, text: &str) -> Result<String> {
        let (path, text) = (format!("{GIVEN}/{name}"), text.trim_start_matches('\u{feff}').trim().replace('\r', ""));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o700).open(self.outside(&path));
        file.and_then(|mut file| writeln!(file, "{text}")).context(format!("give restic the file {name}"))?;
        Ok(path)
    }

    /// The jail can write to `cache` and `private`. It also sees later mounts in `private`.
    pub fn close(self, cache: &Path, private: &Path) -> Result<Jail> {
        let close = || -> io::Result<Jail> {
            kernel::mount(Path::new("none"), private, c"", libc::MS_SHARED)?;
            [cache, private].into_iter().try_for_each(|folder| self.bind(folder, folder, kernel::ONLY_DATA))?;
            let root = c_path(&self.root)?;
            kernel::restrict(&root, libc::MOUNT_ATTR_RDONLY)?;
            let landlock = self.landlock_rules(cache, private).map_err(io::Error::other)?;
            Ok(Jail { root, kind: self.kind, rules: Arc::new(Rules::new(landlock, sockets(self.kind))?) })
        };
        close().context("make the jail of restic")
    }

    /// `None`: this kernel has no Landlock.
    fn landlock_rules(&self, cache: &Path, private: &Path) -> std::result::Result<Option<OwnedFd>, RulesetError> {
        let write =
            make_bitflags!(AccessFs::{WriteFile | Truncate | MakeReg | MakeDir | RemoveFile | RemoveDir | Refer});
        let rules = Ruleset::default()
            .handle_access(AccessFs::from_all(LANDLOCK))?
            .handle_access(AccessNet::BindTcp)?
            .scope(Scope::from_all(LANDLOCK))?
            .create()?
            .add_rules(path_beneath_rules([&self.root], AccessFs::from_read(LANDLOCK)))?
            .add_rules(path_beneath_rules([self.outside("/dev/null")], AccessFs::WriteFile))?
            .add_rules(path_beneath_rules([cache, &self.outside(ABOVE_REPOSITORY)], write))?
            // `restic restore` makes links there, which this program can't follow.
            .add_rules(path_beneath_rules([private], write | AccessFs::MakeSym))?;
        Ok(rules.into())
    }
}

impl Jail {
    /// Makes `command` run in the jail, and adds the arguments that start restic without root's capabilities.
    pub fn start_restic(&self, command: &mut Command) {
        let kept = if self.kind == Kind::Folder { ",+dac_override" } else { "" };
        command.args(["setpriv", "--inh-caps=-all", &format!("--bounding-set=-all{kept}"), RESTIC]);
        command.env("PATH", format!("{GIVEN}:/usr/local/bin:/usr/bin:/bin"));
        let (root, rules) = (self.root.clone(), self.rules.clone());
        let enter = move || {
            rustix::process::chroot(root.as_c_str())?;
            rustix::process::chdir(c"/")?;
            rules.enforce()
        };
        // SAFETY: `enter` runs between fork and exec. It only makes system calls on memory that was filled before the fork.
        unsafe { command.pre_exec(enter) };
    }
}
