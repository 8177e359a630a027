//! Starts a tool that reads files from strangers. The tool runs as an unprivileged user, can open only a few files, and
//! has no network.
//!
//! This file is allowed to have unsafe code, because no safe function runs code between fork and exec.
//!
//! | rule | enforced by |
//! |---|---|
//! | The tool opens no file but its own program, libraries, and the files that it was given | Landlock (Linux 5.13), and the user's rights |
//! | The tool can't connect to anything, not even to a socket of this host | seccomp, which refuses `socket` |
//! | The tool has limits for memory, time, threads, and the size of a file | resource limits |

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, Once};

use ev_confine::{LANDLOCK, Rules, Sockets};
use landlock::{
    Access, AccessFs, AccessNet, PathBeneath, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError, Scope,
    path_beneath_rules,
};
use rustix::fs::{Gid, Mode, Uid};
use rustix::io::FdFlags;
use rustix::process::{Resource, Rlimit};
use tokio::process::Command;

/// The libraries that the tool may load. Paths that do not exist are skipped.
const LIBRARIES: [&str; 5] = ["/usr/lib", "/usr/lib64", "/lib", "/lib64", "/etc/ld.so.cache"];

/// What the tool may do with a file that it was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileAccess {
    Read,
    ReadAndWrite,
    ReadWriteAndResize,
}

/// A file that the tool inherits. The tool opens it as `/proc/self/fd/<number>`.
#[derive(Debug, Clone)]
pub(crate) struct GivenFile {
    pub file: Arc<File>,
    pub access: FileAccess,
}

/// The limits of one run.
pub(crate) struct Confinement {
    /// Number of the user, and of its only group. Never 0.
    pub user: u32,
    pub files: Vec<GivenFile>,
    pub limits: Vec<(Resource, u64)>,
}

/// Prepares `command` so that it starts `program` within these limits, in a new session and with the priority of a
/// guest. `program` must be the absolute path of the command's program.
pub(crate) fn confine(command: &mut Command, program: &Path, confinement: Confinement) -> io::Result<()> {
    let Confinement { user, files, limits } = confinement;
    if user == 0 {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the tool must not run as root"));
    }
    let rules = landlock_rules(program, &files).map_err(io::Error::other)?;
    warn_without_landlock(rules.is_none());
    let rules = Rules::new(rules, Sockets::Refused)?;
    let (uid, gid) = (Uid::from_raw(user), Gid::from_raw(user));
    let prepare = move || {
        rustix::process::setsid()?;
        // If this fails, the tool has the daemon's priority, and still works.
        let _ = rustix::process::setpriority_process(None, 0);
        for given in &files {
            rustix::io::fcntl_setfd(&*given.file, FdFlags::empty())?;
        }
        for (resource, max) in &limits {
            rustix::process::setrlimit(*resource, Rlimit { current: Some(*max), maximum: Some(*max) })?;
        }
        rustix::thread::set_thread_groups(&[])?;
        rustix::thread::set_thread_res_gid(gid, gid, gid)?;
        rustix::thread::set_thread_res_uid(uid, uid, uid)?;
        rustix::process::umask(Mode::from_raw_mode(0o077));
        rules.enforce()
    };
    // SAFETY: `prepare` runs in the child between fork and exec, where only async-signal-safe calls are allowed: it only makes system calls
    // on memory that was filled before the fork. There is no safe way to change the user, the rules and the session of a child.
    unsafe {
        command.pre_exec(prepare);
    }
    Ok(())
}

/// Whether this kernel can limit the tool to the files that it was given.
pub(crate) fn has_landlock() -> bool {
    landlock_rules(Path::new(LIBRARIES[0]), &[]).is_ok_and(|rules| rules.is_some())
}

/// Creates the Landlock rules. `None`: this kernel has no Landlock.
fn landlock_rules(program: &Path, files: &[GivenFile]) -> Result<Option<OwnedFd>, RulesetError> {
    let run = AccessFs::Execute | AccessFs::ReadFile;
    let mut rules = Ruleset::default()
        .handle_access(AccessFs::from_all(LANDLOCK))?
        .handle_access(AccessNet::from_all(LANDLOCK))?
        .scope(Scope::from_all(LANDLOCK))?
        .create()?
        .add_rules(path_beneath_rules(LIBRARIES.iter().map(Path::new).chain([program]), run))?;
    for given in files {
        let access = match given.access {
            FileAccess::Read => AccessFs::ReadFile.into(),
            FileAccess::ReadAndWrite => AccessFs::ReadFile | AccessFs::WriteFile,
            FileAccess::ReadWriteAndResize => AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::Truncate,
        };
        rules = rules.add_rule(PathBeneath::new(&*given.file, access))?;
    }
    Ok(rules.into())
}

fn warn_without_landlock(is_missing: bool) {
    static SAID: Once = Once::new();
    if is_missing {
        SAID.call_once(|| {
            tracing::warn!(
                "this kernel has no Landlock, so qemu-img can read each file that every user can read. Install Linux \
                 5.13 or newer. If the kernel has an lsm= parameter, add landlock to it"
            );
        });
    }
}
