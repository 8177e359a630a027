//! Builds the real guest: Debian 12 with systemd and PostgreSQL, in a qcow2 image that boots without outside help.
//!
//! `mmdebstrap` installs the system into a folder, from the package source that this machine uses. `disk` then writes that
//! folder into a disk image.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::cache::Inputs;
use super::disk;
use crate::packages;
use crate::run::quiet;

/// Address of the guest on the VM network of a lab.
const ADDRESS: &str = "10.10.3.20";
/// PostgreSQL role and database that the scenarios use.
pub const DATABASE: &str = "app";
/// Its password; the guest exists only in a lab.
pub const PASSWORD: &str = "evenkeel";
/// Virtual size of the disk.
const DISK_BYTES: u64 = 3 << 30;
/// Raise when the recipe changes, so that cached images are rebuilt.
const RECIPE_VERSION: u32 = 11;

const PACKAGES: &str = "systemd-sysv,dbus,udev,linux-image-cloud-amd64,initramfs-tools,postgresql-15,qemu-guest-agent,\
                        iproute2,kmod,zstd";

/// What the guest needs to find its disk, file system and network; keeps the initial RAM disk small, which an emulated
/// processor unpacks slowly.
const INITRD_MODULES: &str = "virtio_pci\nvirtio_blk\nvirtio_net\next4\ncrc32c_generic\n";

/// The kernel's command line.
const APPEND: &str = "root=/dev/vda2 ro console=ttyS0 net.ifnames=0 rootwait quiet systemd.show_status=true mitigations=off \
                      no_timer_check";

fn network() -> String {
    format!("[Match]\nType=ether\n[Network]\nAddress={ADDRESS}/24\nLinkLocalAddressing=no\nIPv6AcceptRA=no\n")
}

const POSTGRES_CONFIG: &str = "listen_addresses = '*'\nshared_buffers = 32MB\nmax_connections = 100\ncheckpoint_timeout = 60s\n\
     fsync = on\nsynchronous_commit = on\nfull_page_writes = on\n";

/// Starts the server itself. Debian's unit starts it through Perl and waits for the network, which takes an emulated processor 15 s.
const POSTGRES_UNIT: &str = "[Unit]\nDescription=PostgreSQL\n\n[Service]\nType=notify\nTimeoutStartSec=infinity\nUser=postgres\nRuntimeDirectory=postgresql\n\
     ExecStart=/usr/lib/postgresql/15/bin/postgres -D /var/lib/postgresql/15/main \
     -c config_file=/etc/postgresql/15/main/postgresql.conf\nKillMode=mixed\nKillSignal=SIGINT\n\n\
     [Install]\nWantedBy=multi-user.target\n";

/// Counts on four disks, if the guest has them beside its own one (`guests/tiny/src/counter.rs`). The database is more important.
const COUNTER_UNIT: &str = "[Unit]\nDescription=Counter\nConditionPathExists=/dev/vde\n\n[Service]\nNice=19\n\
     ExecStart=/usr/bin/ev-guest-tiny /dev/vdb /dev/vdc /dev/vdd /dev/vde\n\n[Install]\nWantedBy=multi-user.target\n";

/// The guest agent runs this before it brings the file systems to rest, and waits for its end. The file is there if a
/// scenario wants the agent to hang, and says for how many seconds (`tests/src/postgres.rs`).
const AGENT_HOOK: &str = "#!/bin/sh\n[ \"$1\" = freeze ] && [ -e /tmp/agent-hangs ] || exit 0\n\
                          seconds=$(cat /tmp/agent-hangs)\nrm /tmp/agent-hangs\nsleep \"$seconds\"\n";

/// Units that a guest in a lab does not need. Together they take an emulated processor ten seconds.
pub(super) const MASKED_UNITS: [&str; 33] = [
    "dev-hugepages.mount",
    "dev-mqueue.mount",
    "getty@tty1.service",
    "modprobe@configfs.service",
    "modprobe@dm_mod.service",
    "modprobe@drm.service",
    "modprobe@efi_pstore.service",
    "modprobe@fuse.service",
    "modprobe@loop.service",
    "postgresql.service",
    "serial-getty@ttyS0.service",
    "sys-fs-fuse-connections.mount",
    "sys-kernel-config.mount",
    "sys-kernel-debug.mount",
    "sys-kernel-tracing.mount",
    "systemd-journal-flush.service",
    "systemd-machine-id-commit.service",
    "systemd-modules-load.service",
    "systemd-random-seed.service",
    "systemd-sysusers.service",
    "systemd-user-sessions.service",
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "e2scrub_reap.service",
    "fstrim.timer",
    "systemd-timesyncd.service",
    "systemd-networkd-wait-online.service",
    "systemd-update-utmp.service",
    "systemd-pstore.service",
    "man-db.timer",
    "logrotate.timer",
];

/// The name changes with the recipe and with the program that counts.
pub fn image_name() -> Result<String> {
    let counter = Inputs::default().path("guests/tiny/Cargo.toml")?.path("guests/tiny/src")?;
    Ok(format!("debian-{RECIPE_VERSION}-{:.8}.qcow2", counter.hash()))
}

/// Builds the image at `image`, working below `work`, which it empties first. `counter` is the program of the tiny guest. Takes about two minutes.
pub fn build(image: &Path, work: &Path, counter: &Path) -> Result<()> {
    remove(work)?;
    fs::create_dir_all(work)?;
    let root = work.join("rootfs");
    bootstrap(&root, PACKAGES)?;
    fs::copy(counter, root.join("usr/bin/ev-guest-tiny")).context("copying the program that counts")?;
    configure(&root)?;
    prepare_database(&root)?;
    let raw = work.join("disk.raw");
    disk::write(&raw, DISK_BYTES, &root, "boot/vmlinuz", "boot/initrd.img", APPEND)?;
    let partial = image.with_extension("partial");
    quiet(Command::new("qemu-img").args(["convert", "-f", "raw", "-O", "qcow2"]).arg(&raw).arg(&partial))?;
    fs::rename(&partial, image)?;
    remove(work)
}

/// The Debian package sources that this machine itself uses.
pub fn package_sources() -> Result<PathBuf> {
    ["/etc/apt/sources.list.d/debian.sources", "/etc/apt/sources.list"]
        .into_iter()
        .map(PathBuf::from)
        .find(|path| fs::metadata(path).is_ok_and(|meta| meta.len() > 0))
        .context("neither debian.sources nor sources.list below /etc/apt names a package source: set one up")
}

/// Installs Debian 12 with these packages, separated by commas, into a folder.
pub fn bootstrap(root: &Path, packages: &str) -> Result<()> {
    bootstrap_suite("bookworm", root, packages)
}

/// The same for another release of Debian, from the same servers.
pub fn bootstrap_suite(suite: &str, root: &Path, packages: &str) -> Result<()> {
    let (own, folder) = (package_sources()?, tempfile::tempdir()?);
    let sources = folder.path().join(own.file_name().context("a file has a name")?);
    fs::write(&sources, fs::read_to_string(own)?.replace("bookworm", suite))?;
    packages::with_patience(|| {
        remove(root)?;
        quiet(
            Command::new("mmdebstrap")
                .args(["--quiet", "--variant=minbase", &format!("--include={packages}")])
                .arg("--dpkgopt=force-unsafe-io")
                .args(["man", "locale", "doc"].map(|kind| format!("--dpkgopt=path-exclude=/usr/share/{kind}/*")))
                .arg(suite)
                .arg(root)
                .arg(&sources),
        )
    })?;
    Ok(())
}

fn configure(root: &Path) -> Result<()> {
    let write = |path: &str, text: &str| -> Result<()> {
        let path = root.join(path);
        fs::create_dir_all(path.parent().context("a path below the root has a parent")?)?;
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))
    };
    write("etc/hostname", "db01\n")?;
    write("etc/hosts", "127.0.0.1 localhost db01\n")?;
    write("etc/fstab", "/dev/vda2 / ext4 defaults,noatime 0 1\n")?;
    write("etc/systemd/network/10-lab.network", &network())?;
    write("etc/systemd/journald.conf.d/lab.conf", "[Journal]\nStorage=volatile\n")?;
    write("etc/initramfs-tools/modules", INITRD_MODULES)?;
    write("etc/initramfs-tools/conf.d/lab", "MODULES=list\nCOMPRESS=zstd\nFSTYPE=ext4\n")?;
    write("etc/postgresql/15/main/conf.d/lab.conf", POSTGRES_CONFIG)?;
    write("etc/systemd/system/postgres.service", POSTGRES_UNIT)?;
    write("etc/systemd/system/counter.service", COUNTER_UNIT)?;
    write("etc/qemu/qemu-ga.conf", "[general]\nfsfreeze-hook=/etc/qemu/lab-hook\n")?;
    write("etc/qemu/lab-hook", AGENT_HOOK)?;
    fs::set_permissions(root.join("etc/qemu/lab-hook"), fs::Permissions::from_mode(0o755))?;
    write(
        "etc/postgresql/15/main/pg_hba.conf",
        "local all all peer\nhost all all 127.0.0.1/32 scram-sha-256\nhost all all 10.10.3.0/24 scram-sha-256\n",
    )?;
    for unit in MASKED_UNITS {
        let link = root.join("etc/systemd/system").join(unit);
        let _absent_is_fine = fs::remove_file(&link);
        symlink("/dev/null", &link).with_context(|| format!("masking {unit}"))?;
    }
    quiet(chroot(root, "systemctl").args([
        "enable",
        "systemd-networkd.service",
        "postgres.service",
        "counter.service",
    ]))?;
    quiet(chroot(root, "sh").args([
        "-c",
        "ln -sf boot/vmlinuz-* /vmlinuz && cd /boot && ln -sf vmlinuz-* vmlinuz && ln -sf initrd.img-* initrd.img",
    ]))?;
    let mounts = Mounts::of(root)?;
    quiet(chroot(root, "update-initramfs").args(["-u", "-k", "all"]))?;
    mounts.release()
}

/// Page checksums on, a role with rights for `pg_amcheck`, a database. In single-user mode, so that no server runs here.
fn prepare_database(root: &Path) -> Result<()> {
    let mounts = Mounts::of(root)?;
    let as_postgres = |script: &str| quiet(chroot(root, "su").args(["postgres", "-s", "/bin/sh", "-c", script]));
    as_postgres("/usr/lib/postgresql/15/bin/pg_checksums --enable -D /var/lib/postgresql/15/main")?;
    let single = "/usr/lib/postgresql/15/bin/postgres --single -D /var/lib/postgresql/15/main \
                  -c config_file=/etc/postgresql/15/main/postgresql.conf -c dynamic_shared_memory_type=mmap";
    as_postgres(&format!(
        "printf '%s\\n' \"CREATE ROLE {DATABASE} LOGIN SUPERUSER PASSWORD '{PASSWORD}'\" \"CREATE DATABASE {DATABASE} OWNER {DATABASE}\" | {single} postgres"
    ))?;
    as_postgres(&format!("echo 'CREATE EXTENSION amcheck' | {single} {DATABASE}"))?;
    mounts.release()
}

/// Removes a folder. First unmounts what an interrupted build left mounted in it, such as this machine's own `/dev`.
pub fn remove(folder: &Path) -> Result<()> {
    let Ok(folder) = folder.canonicalize() else { return Ok(()) };
    let mounts = fs::read_to_string("/proc/self/mountinfo").context("reading /proc/self/mountinfo")?;
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(4)).map(|point| point.replace("\\040", " "));
    // mountinfo lists parents first, so unmount in reverse order.
    for point in points.filter(|point| Path::new(point).starts_with(&folder)).collect::<Vec<_>>().iter().rev() {
        quiet(Command::new("umount").arg(point))?;
    }
    fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))
}

/// `/proc` and `/dev` inside a folder that programs are run in.
struct Mounts {
    points: Vec<PathBuf>,
}

impl Mounts {
    fn of(root: &Path) -> Result<Self> {
        let mut mounts = Self { points: Vec::new() };
        for name in ["proc", "dev"] {
            let point = root.join(name);
            quiet(Command::new("mount").arg("--bind").arg(Path::new("/").join(name)).arg(&point))?;
            mounts.points.push(point);
        }
        Ok(mounts)
    }

    fn release(mut self) -> Result<()> {
        while let Some(point) = self.points.pop() {
            quiet(Command::new("umount").arg(&point))?;
        }
        Ok(())
    }
}

impl Drop for Mounts {
    /// After an error: best effort, so that the error is what the user sees.
    fn drop(&mut self) {
        for point in self.points.iter().rev() {
            let _the_first_error_counts = Command::new("umount").arg(point).status();
        }
    }
}

fn chroot(root: &Path, program: &str) -> Command {
    let mut command = Command::new("chroot");
    command.arg(root).arg(program).env("LC_ALL", "C").env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command
}

/// Says early what would fail late.
pub fn check_tools() -> Result<()> {
    for tool in ["mmdebstrap", "qemu-img"].into_iter().chain(disk::TOOLS) {
        let found = Command::new("sh").args(["-c", &format!("command -v {tool}")]).output()?.status.success();
        ensure!(found, "{tool} is missing: run `cargo xtask setup`");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_a_folder_keeps_the_files_of_file_systems_mounted_in_it() {
        let outside = tempfile::tempdir().expect("a folder");
        fs::write(outside.path().join("kept"), "").expect("a file");
        let folder = tempfile::tempdir().expect("a folder");
        let work = folder.path().join("a work");
        let point = work.join("rootfs/dev");
        fs::create_dir_all(&point).expect("a folder");
        quiet(Command::new("mount").arg("--bind").arg(outside.path()).arg(&point)).expect("mounts");
        remove(&work).expect("is removed");
        assert!(outside.path().join("kept").exists() && !work.exists());
        remove(&work).expect("nothing is there");
    }
}
