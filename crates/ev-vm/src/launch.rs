//! From a [`GuestSpec`] to a started QEMU process: folders, links to its sockets, open files, the lock that says that
//! it lives.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ev_ram::prepare::{Offers, OtherBlocks, prepare};
use ev_types::vm::{DISKS_MAX, Firmware, NICS_MAX, variables_part};
use rustix::fs::{FlockOperation, Gid};

use crate::accelerator::Accelerator;
use crate::args::{OpenFiles, OpenUefi, Variables, command_line};
use crate::child::{ChildSpec, PidFile, spawn};
use crate::control_group;
use crate::firmware::Ovmf;
use crate::guest::StartError;
use crate::jail::{Jail, real_program};
use crate::qemu::{Qemu, Version};
use crate::spec::{
    AGENT_SOCKET, BootSource, CHECKPOINT_SOCKET, GuestPaths, GuestSpec, INCOMING_SOCKET, Memory, PID_FILE, SAVE_SOCKET,
    StartState,
};
use crate::tpm::{self, Confined};
use crate::user::{QemuUser, User, UserError};

/// Longest path of a unix socket, in bytes (`sockaddr_un`).
const SOCKET_PATH_BYTES_MAX: usize = 107;
/// The first version with `-machine aux-ram-share`.
const SHARES_OTHER_BLOCKS: Version = Version { major: 10, minor: 0, micro: 0 };
/// The versions of QEMU whose tables and functions `ev-ramtrack` knows, without their last number. Before you add a later one, compare
/// its `migration/vmstate.c` with `queues.rs` there, and its `system/cpus.c` with `pause/qemu.rs`.
const KNOWN_TO_LIBRARY: std::ops::RangeInclusive<(u32, u32)> = (7, 2)..=(10, 0);
/// [`is_locked`] holds the lock of `qemu.pid` for an instant, so a start tries it this often, with this pause.
const LOCK_ATTEMPTS: u32 = 50;
const LOCK_PAUSE: Duration = Duration::from_millis(5);

fn file_error<'a>(what: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> StartError + 'a {
    move |source| StartError::File { what, path: path.to_owned(), source }
}

/// Locks `qemu.pid`. The lock goes over to QEMU and lives as long as it: whoever can't get it knows that QEMU runs,
/// and that the number in the file is QEMU's.
pub(crate) fn lock_pid_file(paths: &GuestPaths) -> Result<PidFile, StartError> {
    let path = paths.pid_file();
    let open = || -> io::Result<PidFile> {
        let number = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path)?;
        Ok(PidFile { number: number.into(), lock: File::open(&path)?.into() })
    };
    let file = open().map_err(file_error("could not open", &path))?;
    for _ in 0..LOCK_ATTEMPTS {
        // The number of the last QEMU may be that of another VM's by now.
        let locked = rustix::fs::flock(&file.lock, FlockOperation::NonBlockingLockExclusive)
            .and_then(|()| rustix::fs::ftruncate(&file.number, 0));
        match locked {
            Ok(()) => return Ok(file),
            Err(rustix::io::Errno::WOULDBLOCK) => std::thread::sleep(LOCK_PAUSE),
            Err(error) => return Err(file_error("could not lock", &path)(error.into())),
        }
    }
    Err(StartError::AlreadyRuns { pid: read_pid(&path).unwrap_or_default() })
}

/// The number in `qemu.pid`. Means something only while the file is locked.
pub(crate) fn read_pid(path: &Path) -> Option<u32> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// Whether the QEMU of these folders lives.
pub(crate) fn is_locked(path: &Path) -> io::Result<bool> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(false),
        Err(rustix::io::Errno::WOULDBLOCK) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// Refuses what QEMU would refuse less clearly, or not at all.
fn check(spec: &GuestSpec) -> Result<(), StartError> {
    if let Memory::Tracked(memory) = &spec.memory
        && memory.file.bytes() != spec.memory_bytes()
    {
        return Err(StartError::MemorySize { file_bytes: memory.file.bytes(), guest_bytes: spec.memory_bytes() });
    }
    if spec.disks.len() > DISKS_MAX || spec.nics.len() > NICS_MAX {
        return Err(StartError::TooManyDevices { disks: spec.disks.len(), nics: spec.nics.len() });
    }
    let sockets = spec.disks.iter().map(|disk| &disk.nbd_socket);
    let sockets = sockets.chain(spec.firmware_disk.iter().map(|disk| &disk.nbd_socket));
    let sockets = sockets.map(|socket| crate::spec::from_qemu_dir(&spec.paths, socket));
    for path in sockets.chain([spec.paths.nic(NICS_MAX)]) {
        if path.as_os_str().len() > SOCKET_PATH_BYTES_MAX || path.to_str().is_none() {
            return Err(StartError::SocketPath { path });
        }
    }
    Ok(())
}

/// Starts QEMU and returns its process id; all that it needs has been prepared.
pub(crate) fn launch(
    qemu: &Qemu,
    version: Version,
    accelerator: &Accelerator,
    spec: &GuestSpec,
) -> Result<u32, StartError> {
    check(spec)?;
    let mut user = User::find(&spec.user)?;
    user.threads_max = user.threads_max.map(|max| max + u64::from(spec.vcpus));
    let lock = lock_pid_file(&spec.paths)?;
    let directory = prepare_folder(spec, &user)?;
    let jail = Jail::for_guest(qemu, spec).map(Arc::new);
    let mut inherited = Vec::new();
    let mut files = open_files(spec, &user, &mut inherited)?;
    files.taps = crate::offloads::prepare(spec, &mut inherited);
    let mut environment = qemu.environment();
    if let (Memory::Tracked(memory), StartState::Never) = (&spec.memory, spec.start) {
        let file = memory.file.duplicate().map_err(file_error("could not open", Path::new("(memory file)")))?;
        files.ram = Some(file.as_raw_fd());
        inherited.push(file);
    } else if let Memory::Tracked(memory) = &spec.memory {
        let others = if version >= SHARES_OTHER_BLOCKS { OtherBlocks::Shared } else { OtherBlocks::Private };
        let offers = Offers {
            is_known: KNOWN_TO_LIBRARY.contains(&(version.major, version.minor)),
            kvm_log: *accelerator == Accelerator::Kvm,
        };
        let prepared = prepare(memory, others, offers, &mut inherited).map_err(|(path, source)| StartError::File {
            what: "could not open",
            path,
            source,
        })?;
        files.ram = Some(prepared.ram);
        files.other_blocks = Some(others);
        environment.extend(prepared.environment);
    }
    let log = spec.paths.log();
    let output = OpenOptions::new().append(true).create(true).mode(0o600).open(&log);
    let output = output.map_err(file_error("could not open", &log))?;
    if spec.extras.tpm {
        let confined = Confined {
            user: user.clone(),
            jail: jail.clone(),
            directory: &directory,
            group: control_group(spec),
            log: &output,
        };
        let control = tpm::start(spec, confined).map_err(StartError::Tpm)?;
        files.tpm = Some(control.as_raw_fd());
        inherited.push(control);
    }
    let child = ChildSpec {
        program: real_program(&qemu.program),
        arguments: command_line(qemu, accelerator, spec, &files),
        environment,
        user: Some(user),
        jail,
        directory: Some(directory),
        inherited,
        pid_file: Some(lock),
        control_group: control_group(spec),
        ends_with_parent: matches!(spec.start, StartState::Never | StartState::Throwaway),
        input: None,
        output,
    };
    tracing::debug!(program = %child.program.display(), arguments = ?child.arguments, "starting QEMU");
    let pid = spawn(child).map_err(|source| StartError::Spawn { program: qemu.program.clone(), source })?;
    if let Some(parent) = &spec.control_group
        && !control_group::holds(parent, spec.group(), pid)
    {
        tracing::warn!(
            pid,
            "QEMU could not be put into its control group, and runs without limits for memory and processors"
        );
    }
    Ok(pid)
}

/// `None`: the guest runs without limits, which is better than not at all.
fn control_group(spec: &GuestSpec) -> Option<OwnedFd> {
    let parent = spec.control_group.as_deref()?;
    let group = control_group::create(parent, spec);
    group
        .inspect_err(
            |error| tracing::warn!(parent = %parent.display(), %error, "could not make a control group for QEMU"),
        )
        .ok()
        .map(Into::into)
}

/// QEMU's own folder, empty, and links to the sockets that QEMU will make in it. Only QEMU's group can enter the run folder around it.
fn prepare_folder(spec: &GuestSpec, user: &User) -> Result<PathBuf, StartError> {
    let run_dir = &spec.paths.run_dir;
    let folder = spec.paths.qemu_dir();
    match DirBuilder::new().mode(0o700).create(&folder) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            return Err(file_error("could not create", &folder)(error));
        }
        Ok(()) | Err(_) => {}
    }
    let own = || -> io::Result<()> {
        chown(&folder, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
        // QEMU reaches the disk servers' sockets, one step up, without being able to list or change what is there.
        chown(run_dir, None, Some(user.gid.as_raw()))?;
        fs::set_permissions(run_dir, fs::Permissions::from_mode(0o710))?;
        // They may still belong to the group of an earlier QEMU. One that is not served yet gets its group in `allow_connect`.
        let sockets = spec.disks.iter().map(|disk| &disk.nbd_socket);
        let sockets = sockets.chain(spec.firmware_disk.iter().map(|disk| &disk.nbd_socket));
        sockets
            .filter(|socket| socket.starts_with(run_dir) && socket.exists())
            .try_for_each(|socket| give(socket, user.gid))
    };
    own().map_err(file_error("could not hand over to QEMU's user", &folder))?;
    // Also of those that the guest gets later.
    let nics = (0..NICS_MAX).map(|place| format!("nic-{place}.sock"));
    for name in ["qmp.sock", "serial.sock", "vnc.sock", INCOMING_SOCKET, CHECKPOINT_SOCKET, SAVE_SOCKET, AGENT_SOCKET]
        .map(str::to_owned)
        .into_iter()
        .chain(nics)
    {
        let link = run_dir.join(&name);
        let relink = || -> io::Result<()> {
            remove(&folder.join(&name))?;
            remove(&link)?;
            symlink(Path::new(crate::spec::QEMU_DIR).join(&name), &link)
        };
        relink().map_err(file_error("could not make the link", &link))?;
    }
    Ok(folder)
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn open_files(spec: &GuestSpec, user: &User, inherited: &mut Vec<OwnedFd>) -> Result<OpenFiles, StartError> {
    let log = spec.paths.serial_log();
    let serial_log = OpenOptions::new().append(true).create(true).mode(0o600).open(&log);
    let serial_log = serial_log.map_err(file_error("could not open", &log))?;
    let mut files = OpenFiles { serial_log: serial_log.as_raw_fd(), ..OpenFiles::default() };
    inherited.push(serial_log.into());
    // `-kernel` and `-initrd` take names only: this one opens the file anew, with the user's rights to the file.
    let mut by_name = |path: &Path| -> Result<String, StartError> {
        let file = open_for(user, path)?;
        let name = format!("/proc/self/fd/{}", file.as_raw_fd());
        inherited.push(file);
        Ok(name)
    };
    match &spec.boot {
        BootSource::Disk => {}
        BootSource::Kernel { kernel, initrd, command_line: _ } => {
            files.kernel = Some(by_name(kernel)?);
            files.initrd = initrd.as_deref().map(by_name).transpose()?;
        }
        BootSource::Iso(path) | BootSource::IsoFirst(path) => files.iso = Some(open_cd(path, inherited)?),
    }
    if let Some(path) = &spec.driver_cd {
        files.driver_cd = Some(open_cd(path, inherited)?);
    }
    if spec.firmware == Firmware::Uefi {
        files.uefi = Some(open_uefi(spec, inherited)?);
    }
    Ok(files)
}

/// Returns the descriptor's number.
fn open_cd(path: &Path, inherited: &mut Vec<OwnedFd>) -> Result<i32, StartError> {
    let file = File::open(path).map_err(file_error("could not open", path))?;
    let number = file.as_raw_fd();
    inherited.push(file.into());
    Ok(number)
}

fn open_uefi(spec: &GuestSpec, inherited: &mut Vec<OwnedFd>) -> Result<OpenUefi, StartError> {
    if let Some(disk) = &spec.firmware_disk {
        let ovmf = Ovmf::of_disk(disk.size_bytes, spec.extras.secure_boot).ok_or(StartError::NoFirmware)?;
        let socket = crate::spec::from_qemu_dir(&spec.paths, &disk.nbd_socket);
        let is_served = spec.start != StartState::Never;
        let bytes = variables_part(disk.size_bytes);
        let variables = if is_served { Variables::Disk { socket, bytes } } else { Variables::Empty { bytes } };
        return Ok(OpenUefi { code: ovmf.code.to_string_lossy().into_owned(), variables });
    }
    let variables = &spec.paths.uefi_vars();
    let length = fs::metadata(variables).ok().map(|metadata| metadata.len());
    let ovmf = Ovmf::with_variables_of(length).ok_or(StartError::NoFirmware)?;
    ovmf.ensure_variables(variables).map_err(file_error("could not create the UEFI variables", variables))?;
    if spec.start == StartState::Never {
        let bytes = fs::metadata(variables).map_err(file_error("could not look at", variables))?.len();
        return Ok(OpenUefi { code: ovmf.code.to_string_lossy().into_owned(), variables: Variables::Empty { bytes } });
    }
    let file = OpenOptions::new().read(true).write(true).open(variables);
    let file = file.map_err(file_error("could not open the UEFI variables", variables))?;
    let descriptor = file.as_raw_fd();
    inherited.push(file.into());
    Ok(OpenUefi { code: ovmf.code.to_string_lossy().into_owned(), variables: Variables::File(descriptor) })
}

fn open_for(user: &User, path: &Path) -> Result<OwnedFd, StartError> {
    let file = File::open(path).map_err(file_error("could not open", path))?;
    let metadata = file.metadata().map_err(file_error("could not look at", path))?;
    let (mode, owner, group) = (metadata.mode(), metadata.uid(), metadata.gid());
    let readable = if owner == user.uid.as_raw() {
        mode & 0o400 != 0
    } else if group == user.gid.as_raw() {
        mode & 0o040 != 0
    } else {
        mode & 0o004 != 0
    };
    if !readable {
        return Err(StartError::NotReadable { path: path.to_owned() });
    }
    Ok(file.into())
}

/// Lets the VM's QEMU connect to the unix socket at `path` (of a disk server, in the VM's run folder), besides its owner. `user` is for the
/// QEMU that will be started. One that runs already keeps its user, which can be another one after an upgrade.
///
/// # Errors
/// No such user, or the socket can't be given to it.
pub fn allow_connect(path: &Path, user: &QemuUser) -> Result<(), AllowError> {
    let group = match group_of_running(&path.with_file_name(PID_FILE)) {
        Some(group) => group,
        None => User::find(user)?.gid,
    };
    give(path, group).map_err(|source| AllowError::Socket { path: path.to_owned(), source })
}

fn give(socket: &Path, group: Gid) -> io::Result<()> {
    chown(socket, None, Some(group.as_raw()))?;
    fs::set_permissions(socket, fs::Permissions::from_mode(0o660))
}

/// The group of the QEMU that holds the lock on this file, if one does.
fn group_of_running(pid_file: &Path) -> Option<Gid> {
    if !is_locked(pid_file).unwrap_or(false) {
        return None;
    }
    let status = fs::read_to_string(format!("/proc/{}/status", read_pid(pid_file)?)).ok()?;
    let groups = status.lines().find_map(|line| line.strip_prefix("Gid:"))?;
    groups.split_whitespace().next()?.parse().ok().map(Gid::from_raw)
}

/// Why a socket could not be opened to QEMU.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum AllowError {
    #[error(transparent)]
    User(#[from] UserError),
    #[error("could not let QEMU's user connect to {}: {source}; ev-am must run as root", path.display())]
    Socket { path: PathBuf, source: io::Error },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_look_at_the_lock_does_not_count_as_a_running_qemu_and_the_old_number_is_gone() {
        let folder = tempfile::tempdir().unwrap();
        let mut paths = crate::args::tests::spec(ev_types::vm::GuestSystem::Linux, 1).paths;
        paths.run_dir = folder.path().to_owned();
        fs::write(paths.pid_file(), "4711\n").unwrap();
        let look = File::open(paths.pid_file()).unwrap();
        rustix::fs::flock(&look, FlockOperation::LockShared).unwrap();
        std::thread::spawn(move || {
            std::thread::sleep(LOCK_PAUSE);
            drop(look);
        });
        let _lock = lock_pid_file(&paths).unwrap();
        assert_eq!(read_pid(&paths.pid_file()), None);
        assert!(matches!(lock_pid_file(&paths), Err(StartError::AlreadyRuns { .. })));
    }
}
