//! Makes the installer image: a Debian 13 with our packages, which boots from a stick or a CD and copies itself (ADR 99).

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::guests::cache::{self, Inputs};
use crate::guests::cpio::Archive;
use crate::guests::debian;
use crate::run::{quiet, target, workspace};
use crate::steps::step;
use crate::{packages, setup};

/// It fits on a CD, and management boards accept it.
const BYTES_MAX: u64 = 700 << 20;
/// `packaging/image/mount-root` and `ev-machine` find the image by this name.
const LABEL: &str = "EVENKEELISO";

/// What the system has, besides our packages and those that they need.
const PACKAGES: [&str; 6] = [
    "linux-image-amd64,initramfs-tools,busybox,shim-signed,grub-efi-amd64,grub-efi-amd64-signed,efibootmgr",
    "firmware-bnx2,firmware-bnx2x,firmware-qlogic,firmware-realtek,firmware-intel-misc,amd64-microcode,intel-microcode",
    "systemd-sysv,dbus,udev,libpam-systemd,login,linux-sysctl-defaults,openssh-server",
    "dosfstools,e2fsprogs,xfsprogs,squashfs-tools",
    "chrony,cifs-utils,guestfish,ipmitool,libguestfs-xfs,nut,smartmontools,tzdata",
    "bash-completion,iputils-ping,less,man-db,nano,wget",
];

/// `own` are our packages, and `source` is apt's file for their repository. Returns the image.
pub fn make(own: &[PathBuf], source: Option<&Path>) -> Result<PathBuf> {
    setup::install_missing(&["dosfstools", "mmdebstrap", "mtools", "squashfs-tools", "xorriso"])?;
    let work = target().join("image");
    let (root, tree) = (work.join("root"), work.join("tree"));
    debian::remove(&work)?;
    fs::create_dir_all(tree.join("boot/grub"))?;
    let base = step("installing Debian 13 for the image", 300, || base(own))?;
    step("installing our packages there", 30, || install(&base, own, &root))?;
    match source {
        Some(source) => drop(fs::copy(source, root.join("etc/apt/sources.list.d/evenkeel.sources"))?),
        None => eprintln!("Without --url, machines from this image know no repository with upgrades of Evenkeel."),
    }
    let image = target().join("packages").join(concat!("evenkeel_", env!("CARGO_PKG_VERSION"), ".iso"));
    step("packing the image", 180, || {
        pack_system(&root, &tree)?;
        pack_boot_files(&work)?;
        let mut xorriso = Command::new("xorriso");
        xorriso.args(["-as", "mkisofs", "-quiet", "-rational-rock", "-volid", LABEL, "-o"]).arg(&image);
        // The same FAT serves as the boot image of a CD and as the boot partition of a stick.
        xorriso.args(["-append_partition", "2", "0xef", "efi.img", "-appended_part_as_gpt", "-partition_offset", "16"]);
        quiet(xorriso.args(["-e", "--interval:appended_partition_2:all::", "-no-emul-boot", "tree"]).current_dir(&work))
    })?;
    debian::remove(&work)?;
    let bytes = image.metadata()?.len();
    ensure!(bytes <= BYTES_MAX, "{} has {} MiB, and the limit is {}", image.display(), bytes >> 20, BYTES_MAX >> 20);
    eprintln!("The image has {} MiB.", bytes.div_ceil(1 << 20));
    Ok(image)
}

/// Debian with all that our packages need. It is used again on the same day, so an image has that day's security updates.
fn base(own: &[PathBuf]) -> Result<PathBuf> {
    let mut names = PACKAGES.join(",");
    for package in own {
        let needed = quiet(Command::new("dpkg-deb").arg("--field").arg(package).arg("Depends"))?;
        names.extend(needed.split(',').filter_map(|entry| Some(format!(",{}", entry.split_whitespace().next()?))));
    }
    let of_machine = debian::package_sources()?;
    let sources = with_firmware(&fs::read_to_string(&of_machine)?);
    let inputs = Inputs::default().text(&names).text(&sources).text(&quiet(Command::new("date").arg("+%F"))?);
    let made = cache::ensure("installer-base", &inputs.path("packaging/image/prepare")?, |folder| {
        let file = folder.join(of_machine.file_name().context("a file has a name")?);
        fs::write(&file, &sources)?;
        bootstrap(&folder.join("root"), &names, &file)
    })?;
    Ok(made.join("root"))
}

/// The system keeps the `sources`, but none of the options that only speed up the build.
fn bootstrap(root: &Path, names: &str, sources: &Path) -> Result<()> {
    let mut command = Command::new("mmdebstrap");
    command.args(["--quiet", "--variant=minbase", "--dpkgopt=force-unsafe-io", "--dpkgopt=force-confold"]);
    // `prepare` makes the initial RAM disk once, at the end.
    let no_initrd =
        r#"cd "$1/etc" && mkdir initramfs-tools && echo update_initramfs=no >initramfs-tools/update-initramfs.conf"#;
    command.args([format!("--include={names}"), format!("--essential-hook={no_initrd}")]);
    command.arg(r#"--customize-hook=chroot "$1" sh -ec "$(cat packaging/image/prepare)""#);
    command.arg("trixie").arg(root).arg(sources).current_dir(workspace());
    packages::with_patience(|| debian::remove(root).and_then(|()| quiet(&mut command)))?;
    Ok(fs::remove_file(root.join("etc/dpkg/dpkg.cfg.d/99mmdebstrap"))?)
}

/// Copies the system to `root`, and installs our packages there. `systemd-update-done` saves each boot from making caches again.
fn install(base: &Path, own: &[PathBuf], root: &Path) -> Result<()> {
    let script = r#"base=$1; shift; cp -a "$base" "$0"; cp "$@" "$0/tmp"
        mount -t proc proc "$0/proc"
        chroot "$0" sh -ec 'dpkg --install /tmp/*.deb; rm /tmp/*.deb; /usr/lib/systemd/systemd-update-done'"#;
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "--propagation", "slave", "sh", "-ec", script]).arg(root).arg(base).args(own);
    quiet(shell.env("LC_ALL", "C.UTF-8")).map(drop)
}

/// Debian 12's sources in either of apt's formats, for Debian 13 and with the firmware of network adapters.
fn with_firmware(sources: &str) -> String {
    let line = |line: &str| {
        let has_components = line.starts_with("Components:") || line.starts_with("deb ");
        let more = if has_components && !line.contains("non-free-firmware") { " non-free-firmware" } else { "" };
        format!("{}{more}\n", line.replace("bookworm", "trixie"))
    };
    sources.lines().filter(|line| !line.starts_with('#')).map(line).collect()
}

fn pack_system(root: &Path, tree: &Path) -> Result<()> {
    let system = tree.join("system.squashfs");
    let options = ["-comp", "zstd", "-Xcompression-level", "9", "-quiet", "-no-progress"];
    quiet(Command::new("mksquashfs").arg(root).arg(&system).args(options))?;
    let sum = quiet(Command::new("md5sum").stdin(File::open(&system)?))?;
    Ok(fs::write(tree.join("system.squashfs.md5"), sum)?)
}

/// Debian has signed the boot loaders and the kernel, so the image boots under Secure Boot.
fn pack_boot_files(work: &Path) -> Result<()> {
    let mut archive = Archive::default();
    archive.folder("scripts");
    archive.program("scripts/evenkeel-image", include_bytes!("../../packaging/image/mount-root"));
    fs::write(work.join("tree/boot/image.cpio"), archive.finish())?;
    // Debian's GRUB for CDs looks for `.disk/info`.
    let script = r#"cp -r "$0/live" tree; cp "$0/grub.cfg" tree/boot/grub
        cp root/boot/vmlinuz-* tree/boot/vmlinuz; cp root/boot/initrd.img-* tree/boot/initrd.img
        mkdir tree/.disk; echo Evenkeel >tree/.disk/info
        mkfs.vfat -C efi.img 8192; mmd -i efi.img ::EFI ::EFI/BOOT
        mcopy -i efi.img root/usr/lib/shim/shimx64.efi.signed ::EFI/BOOT/BOOTX64.EFI
        mcopy -i efi.img root/usr/lib/shim/mmx64.efi.signed ::EFI/BOOT/mmx64.efi
        mcopy -i efi.img root/usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed ::EFI/BOOT/grubx64.efi"#;
    quiet(Command::new("sh").args(["-ec", script]).arg(workspace().join("packaging/image")).current_dir(work)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_of_sources_get_debian_13_and_its_firmware_once() {
        assert_eq!(
            with_firmware("# old\ndeb http://x bookworm main\n"),
            "deb http://x trixie main non-free-firmware\n"
        );
        let new = "Suites: trixie trixie-updates\nComponents: main non-free-firmware\n";
        assert_eq!(with_firmware("Suites: bookworm bookworm-updates\nComponents: main\n"), new);
        assert_eq!(with_firmware(new), new);
    }
}
