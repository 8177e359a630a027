//! Makes the namespaces in which the processes of a guest run (ADR 89): no network, no shared memory of the host, and few files.
//!
//! A thread builds them, so that a failure has a message. The child only enters them.
//! This file has unsafe code, because no library leaves a namespace.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use rustix::mount::{
    MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind, mount_change, mount_move, mount_remount,
    unmount,
};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space, unshare_unsafe};

use crate::qemu::Qemu;
use crate::spec::GuestSpec;

/// Programs, libraries and firmware, which are the same on each machine of a distribution.
const SOFTWARE: [&str; 9] =
    ["/usr/bin", "/usr/lib", "/usr/lib64", "/usr/libexec", "/usr/share", "/usr/local/lib", "/bin", "/lib", "/lib64"];
/// A mount would vanish when an upgrade replaces such a file. The clock of a Windows guest needs the time zone, and QEMU reads the
/// kernel's settings when it maps memory.
const COPIED: [&str; 4] = [
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/proc/sys/vm/overcommit_memory",
    "/sys/kernel/mm/transparent_hugepage/hpage_pmd_size",
];
/// The user's own processes. The rest of `/proc` would describe the host.
const PROCESSES: &str = "/proc/own";
const DEVICES: [&str; 5] = ["/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/kvm"];
/// The new root is built here. Each host has this folder, and nothing in it is mounted in the jail.
const SITE: &str = "/sys";
const FOLDER_MODE: u32 = 0o755;
const FILE_MODE: u32 = 0o644;

/// The files that a guest's processes see, besides the system's software.
#[derive(Debug, Default)]
struct Files {
    readable: Vec<PathBuf>,
    writable: Vec<PathBuf>,
}

/// The namespaces last while a process is in them, or while this value exists.
#[derive(Debug)]
pub(crate) struct Jail {
    namespaces: Vec<(OwnedFd, LinkNameSpaceType)>,
}

impl Jail {
    /// `None`: the guest runs without a jail, which is better than not at all.
    pub fn for_guest(qemu: &Qemu, spec: &GuestSpec) -> Option<Self> {
        let files = Files::of(qemu, spec);
        if files.is_none() {
            tracing::warn!(program = %qemu.program.display(), "QEMU sees the host's files, because a script starts it");
        }
        Self::create(files.as_ref())
            .inspect_err(|error| tracing::warn!(%error, "QEMU sees the host's network and files: cannot make its jail"))
            .ok()
    }

    /// Without `files`, the host's files stay visible.
    fn create(files: Option<&Files>) -> io::Result<Self> {
        ev_net::on_own_thread(|| {
            let mut flags = UnshareFlags::NEWNET | UnshareFlags::NEWIPC;
            flags.set(UnshareFlags::NEWNS, files.is_some());
            // SAFETY: no descriptor is unshared, and this thread does nothing else.
            unsafe { unshare_unsafe(flags) }?;
            let mut kinds =
                vec![("net", LinkNameSpaceType::Network), ("ipc", LinkNameSpaceType::InterProcessCommunication)];
            kinds.extend(files.map(|_| ("mnt", LinkNameSpaceType::Mount)));
            let open = |(name, kind)| Ok((File::open(format!("/proc/thread-self/ns/{name}"))?.into(), kind));
            let namespaces = kinds.into_iter().map(open).collect::<io::Result<_>>()?;
            files.map_or(Ok(()), Files::become_root)?;
            Ok(Self { namespaces })
        })
    }

    /// Allocates no memory, so it can run between fork and exec. It changes the working directory.
    pub fn enter(&self) -> io::Result<()> {
        for (namespace, kind) in &self.namespaces {
            move_into_link_name_space(namespace.as_fd(), Some(*kind))?;
        }
        Ok(())
    }
}

/// The file that this name starts, without symbolic links. Some of those would lead out of the jail.
pub(crate) fn real_program(program: &Path) -> PathBuf {
    let path = std::env::var_os("PATH").filter(|_| program.components().count() == 1).unwrap_or_default();
    let found = std::env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file());
    found.and_then(|file| file.canonicalize().ok()).unwrap_or_else(|| program.to_owned())
}

impl Files {
    /// `None`: QEMU's program is a script, which can need any file.
    fn of(qemu: &Qemu, spec: &GuestSpec) -> Option<Self> {
        let (program, mut start) = (real_program(&qemu.program), [0; 2]);
        if File::open(&program).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == *b"#!" {
            return None;
        }
        // An installation in `/opt/qemu/bin` has its other files beside that folder.
        let prefix = program.parent().filter(|folder| folder.ends_with("bin")).and_then(Path::parent);
        let beside =
            prefix.into_iter().flat_map(|prefix| ["lib", "lib64", "libexec", "share"].map(|name| prefix.join(name)));
        let named = qemu.data_dirs.iter().chain(&qemu.module_dir).cloned();
        let readable = beside.chain(named).chain([program.clone()]).collect();
        let sockets = spec.disks.iter().map(|disk| &disk.nbd_socket);
        let sockets = sockets.chain(spec.firmware_disk.iter().map(|disk| &disk.nbd_socket));
        let elsewhere = sockets.filter(|socket| !socket.starts_with(&spec.paths.run_dir));
        let folders = elsewhere.filter_map(|socket| socket.parent()).chain([spec.paths.run_dir.as_path()]);
        Some(Self { readable, writable: folders.map(Path::to_owned).collect() })
    }

    /// The calling thread must have a mount namespace of its own.
    fn become_root(&self) -> io::Result<()> {
        mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
        let plain = MountFlags::NOSUID | MountFlags::NODEV;
        let copies: Vec<_> = COPIED.iter().map(Path::new).filter_map(|path| Some((path, content_of(path)?))).collect();
        mount("jail", SITE, "tmpfs", plain, c"mode=755")?;
        let software = SOFTWARE.iter().map(Path::new);
        for path in software.chain(self.readable.iter().map(PathBuf::as_path)) {
            if path.exists() && inside(path).symlink_metadata().is_err() {
                match fs::read_link(path) {
                    Ok(target) if path.parent() == Some(Path::new("/")) => symlink(target, inside(path))?,
                    _ => bind(path, plain | MountFlags::RDONLY)?,
                }
            }
        }
        for (path, content) in copies {
            make_parents(path)?;
            fs::write(inside(path), content)?;
            fs::set_permissions(inside(path), fs::Permissions::from_mode(FILE_MODE))?;
        }
        DEVICES
            .iter()
            .map(Path::new)
            .filter(|path| path.exists())
            .try_for_each(|path| bind(path, MountFlags::NOSUID))?;
        self.writable.iter().try_for_each(|path| bind(path, plain | MountFlags::NOEXEC))?;
        // QEMU opens inherited files as `/proc/self/fd/<number>`.
        let processes = Path::new(PROCESSES);
        make_parents(&processes.join("self"))?;
        mount("proc", inside(processes), "proc", plain, c"hidepid=invisible,subset=pid")?;
        for name in ["self", "thread-self"] {
            symlink(processes.join(name), inside(&processes.with_file_name(name)))?;
        }
        mount_remount(SITE, plain | MountFlags::RDONLY | MountFlags::BIND, "")?;
        rustix::process::chdir(SITE)?;
        match rustix::process::pivot_root(".", ".") {
            Ok(()) => unmount(".", UnmountFlags::DETACH)?,
            // The root is an initramfs, which can only be covered.
            Err(rustix::io::Errno::INVAL) => mount_move(".", "/")?,
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

/// `None`: QEMU must do without the file, as it would outside of the jail.
fn content_of(path: &Path) -> Option<Vec<u8>> {
    let tell = |error: &io::Error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(path = %path.display(), %error, "QEMU lacks a file that can't be read");
        }
    };
    fs::read(path).inspect_err(tell).ok()
}

fn inside(path: &Path) -> PathBuf {
    Path::new(SITE).join(path.strip_prefix("/").unwrap_or(path))
}

/// Everybody can enter them, whatever the umask is.
fn make_parents(path: &Path) -> io::Result<()> {
    let parents: Vec<&Path> = path.ancestors().skip(1).collect();
    for folder in parents.into_iter().rev().map(inside).filter(|folder| !folder.exists()) {
        fs::create_dir(&folder)?;
        fs::set_permissions(&folder, fs::Permissions::from_mode(FOLDER_MODE))?;
    }
    Ok(())
}

/// Shows a file or folder of the host under the same path.
fn bind(path: &Path, flags: MountFlags) -> io::Result<()> {
    let place = inside(path);
    let show = || -> io::Result<()> {
        make_parents(path)?;
        match (place.exists(), path.is_dir()) {
            (true, _) => {}
            (false, true) => fs::create_dir(&place)?,
            (false, false) => drop(File::create(&place)?),
        }
        mount_bind(path, &place)?;
        Ok(mount_remount(&place, flags | MountFlags::BIND, "")?)
    };
    show().map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}
