//! Starts a QEMU process: detached, unprivileged, with exactly the descriptors that it is to have.
//! One of the files that may hold unsafe code: what runs between fork and exec can't be had otherwise.

use std::ffi::{CString, OsString};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;

use rustix::io::FdFlags;
use rustix::process::{Resource, Rlimit};

use crate::jail::Jail;
use crate::user::User;

/// What to start.
pub(crate) struct ChildSpec {
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    pub environment: Vec<(&'static str, OsString)>,
    /// Whom to become; `None`: stay who we are.
    pub user: Option<User>,
    pub jail: Option<Arc<Jail>>,
    /// Working directory. Root enters it, so the user need not be able to walk to it.
    pub directory: Option<PathBuf>,
    /// Inherited with the numbers that they have here.
    pub inherited: Vec<OwnedFd>,
    pub pid_file: Option<PidFile>,
    /// The file that takes a process into its control group, open for writing.
    pub control_group: Option<OwnedFd>,
    /// Linux kills it when the thread that has started it ends. For a QEMU that runs no guest, or a throw-away one.
    pub ends_with_parent: bool,
    /// Standard input. `None`: it is empty.
    pub input: Option<OwnedFd>,
    /// Standard output and error.
    pub output: File,
}

/// Two descriptors of the file that names the process.
pub(crate) struct PidFile {
    /// Receives the process id as decimal digits and a line feed, before the program begins. Not inherited: a guest that has taken
    /// over its QEMU could name another process, which root would then end in QEMU's place.
    pub number: OwnedFd,
    /// Open for reading and inherited: a lock on it (flock) lives as long as the process.
    pub lock: OwnedFd,
}

/// Starts it and returns its process id. All descriptors in `spec` are closed on this side.
pub(crate) fn spawn(spec: ChildSpec) -> io::Result<u32> {
    let ChildSpec {
        program,
        arguments,
        environment,
        user,
        jail,
        directory,
        inherited,
        pid_file,
        control_group,
        ends_with_parent,
        input,
        output,
    } = spec;
    let mut command = Command::new(program);
    let input = input.map_or_else(Stdio::null, Stdio::from);
    command.args(arguments).envs(environment).stdin(input).stdout(output.try_clone()?).stderr(output);
    let directory = directory.map(|path| CString::new(path.into_os_string().into_vec())).transpose()?;
    let prepare = move || {
        rustix::process::setsid()?;
        if let Some(control_group) = &control_group {
            // Before it has memory or threads. Without a group it runs all the same; `launch` looks whether this worked.
            let _ = rustix::io::write(control_group, b"0");
        }
        if let Some(pid_file) = &pid_file {
            write_pid(&pid_file.number)?;
            keep(&pid_file.lock)?;
        }
        inherited.iter().try_for_each(keep)?;
        if let Some(jail) = &jail {
            jail.enter()?;
        }
        if let Some(directory) = &directory {
            rustix::process::chdir(directory.as_c_str())?;
        }
        if let Some(user) = &user {
            if let Some(max) = user.threads_max {
                rustix::process::setrlimit(Resource::Nproc, Rlimit { current: Some(max), maximum: Some(max) })?;
            }
            rustix::thread::set_thread_groups(&user.groups)?;
            rustix::thread::set_thread_res_gid(user.gid, user.gid, user.gid)?;
            rustix::thread::set_thread_res_uid(user.uid, user.uid, user.uid)?;
        }
        if ends_with_parent {
            // After the change of the user, which would clear it.
            rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
        }
        rustix::thread::set_no_new_privs(true)?;
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
        Ok(())
    };
    // SAFETY: `prepare` runs in the child between fork and exec, where only async-signal-safe calls are allowed: it
    // makes system calls by rustix (linux_raw: no libc, no lock, no allocation) on memory that was filled before the
    // fork. There is no safe way to set groups, session and namespaces.
    unsafe {
        command.pre_exec(prepare);
    }
    // Not waited for here: whoever watches its pidfd reaps it.
    command.spawn().map(|child| child.id())
}

/// Lets the child inherit the descriptor.
pub(crate) fn keep(fd: impl AsFd) -> io::Result<()> {
    rustix::io::fcntl_setfd(fd, FdFlags::empty()).map_err(io::Error::from)
}

/// Without allocation: see above.
fn write_pid(file: &OwnedFd) -> io::Result<()> {
    const DIGITS_MAX: usize = 10;
    let mut text = [b'\n'; DIGITS_MAX + 1];
    let mut start = DIGITS_MAX;
    let mut rest = rustix::process::getpid().as_raw_nonzero().get().unsigned_abs();
    while rest > 0 && start > 0 {
        start -= 1;
        let digit = u8::try_from(rest % 10).unwrap_or_default();
        text[start] = b'0' + digit;
        rest /= 10;
    }
    rustix::fs::ftruncate(file.as_fd(), 0)?;
    rustix::io::pwrite(file.as_fd(), &text[start..], 0)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Seek, SeekFrom};

    use super::*;
    use crate::user::QemuUser;

    #[test]
    fn a_user_of_its_own_cannot_start_processes_without_end() {
        let mut output = tempfile::tempfile().unwrap();
        let user = User { threads_max: Some(20), ..User::find(&QemuUser::Own(70_008)).unwrap() };
        let script = "for each in $(seq 100); do sleep 3 & echo started; done";
        let spec = ChildSpec {
            program: "/bin/sh".into(),
            arguments: vec!["-c".into(), script.into()],
            environment: Vec::new(),
            user: Some(user),
            jail: None,
            directory: None,
            inherited: Vec::new(),
            pid_file: None,
            control_group: None,
            ends_with_parent: false,
            input: None,
            output: output.try_clone().unwrap(),
        };
        let child = rustix::process::Pid::from_raw(spawn(spec).unwrap().try_into().unwrap());
        rustix::process::waitpid(child, rustix::process::WaitOptions::empty()).unwrap();
        let mut said = String::new();
        output.seek(SeekFrom::Start(0)).unwrap();
        output.read_to_string(&mut said).unwrap();
        assert!(said.matches("started").count() < 20 && said.contains("Cannot fork"), "{said}");
    }
}
