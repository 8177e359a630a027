//! Carries out a plan. A power cut at any point leaves drives that the next attempt may erase (`first_boot.rs`).

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use uuid::Uuid;

use super::plan::{Password, Plan, Purpose, Role};
use super::system::{self, Partition};
use crate::encryption::{self, KEY_FILE};
use crate::first_boot::LABEL;
use crate::program::{run, with_input};
use crate::terminal::say;

/// The system that is copied. Its MD5 sum is in a file beside it.
pub const SYSTEM: &str = "/run/evenkeel-image/medium/system.squashfs";
/// The new system is mounted here.
const TARGET: &str = "/mnt/new";
/// The stick's boot loader starts a system that has this file, instead of the installer.
const INSTALLED: &str = "/boot/evenkeel-installed";

/// A squashfs has no checksums, so a bad stick would be copied without an error.
pub fn check_image() -> Result<()> {
    let read = || -> Result<bool> {
        let (found, expected) = (run(&["md5sum", SYSTEM])?, fs::read_to_string(format!("{SYSTEM}.md5"))?);
        Ok(found.split(' ').next() == expected.split(' ').next())
    };
    let advice = "Nothing was erased. Write the image to another stick";
    ensure!(read().with_context(|| format!("the image can't be read. {advice}"))?, "the image is damaged. {advice}");
    Ok(())
}

/// Unmounts and closes what an installation has opened, also one that has failed.
pub fn release() -> Result<()> {
    if run(&["mountpoint", "--quiet", TARGET]).is_ok() {
        run(&["umount", "--recursive", TARGET])?;
    }
    for entry in fs::read_dir("/dev/mapper").into_iter().flatten() {
        if let Some(name) = entry?.file_name().to_str().filter(|name| name.starts_with(encryption::PREFIX)) {
            run(&["cryptsetup", "close", name])?;
        }
    }
    Ok(())
}

/// Returns the recovery key, if drives are encrypted.
pub fn install(plan: &Plan) -> Result<Option<String>> {
    type Step<'a> = (&'static str, fn(&Installation<'a>) -> Result<()>);
    let recovery_key = plan.encrypts.then(encryption::new_recovery_key).transpose()?;
    let work = Installation { plan, partitions: system::partitions(plan, Uuid::new_v4), recovery_key };
    let mut steps: Vec<Step<'_>> = vec![("making partitions", Installation::make_partitions)];
    if plan.encrypts {
        steps.push(("encrypting", Installation::encrypt));
    }
    steps.push(("making file systems", Installation::make_file_systems));
    steps.push(("copying the system", Installation::copy));
    steps.push(("configuring the system", Installation::configure));
    steps.push(("installing the boot loader", Installation::make_bootable));
    say("");
    for ((name, step), number) in steps.iter().zip(1..) {
        say(&format!("Step {number} of {}: {name}", steps.len()));
        step(&work).with_context(|| format!("{name} failed"))?;
    }
    Ok(work.recovery_key)
}

struct Installation<'a> {
    plan: &'a Plan,
    partitions: Vec<Partition>,
    recovery_key: Option<String>,
}

fn in_target(words: &[&str], input: &str) -> Result<()> {
    with_input(&[&["chroot", TARGET], words].concat(), input).map(drop)
}

fn write(path: &str, text: &str, mode: u32) -> Result<()> {
    let path = format!("{TARGET}{path}");
    let put = || {
        fs::create_dir_all(Path::new(&path).parent().expect("it is below the target"))?;
        fs::write(&path, text)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(mode))
    };
    put().with_context(|| format!("cannot write {path}"))
}

impl Installation<'_> {
    fn make_partitions(&self) -> Result<()> {
        for drive in self.plan.drives().map(|drive| drive.device.name.as_str()) {
            let sfdisk = ["sfdisk", "--lock", "--wipe=always", "--wipe-partitions=always", drive];
            with_input(&sfdisk, &system::table(drive, &self.partitions))?;
        }
        run(&["udevadm", "settle"])?;
        self.partitions.iter().try_for_each(|one| run(&["udevadm", "wait", "--timeout=90", &one.device()]).map(drop))
    }

    fn encrypt(&self) -> Result<()> {
        let key = self.recovery_key.as_deref().expect("a plan that encrypts has a key");
        self.partitions.iter().filter_map(Partition::volume).try_for_each(|volume| volume.create(key))
    }

    fn make_file_systems(&self) -> Result<()> {
        for partition in &self.partitions {
            let make: &[&str] = match partition.purpose {
                Purpose::Boot => &["mkfs.vfat", "-F", "32", "-n", LABEL],
                Purpose::System => &["mkfs.ext4", "-F", "-L", LABEL],
                Purpose::State | Purpose::Vms => &["mkfs.xfs", "-f", "-m", "reflink=1", "-L", LABEL],
            };
            let (source, folder) = (partition.source(), format!("{TARGET}{}", partition.folder()));
            run(&[make, &[&source]].concat())?;
            fs::create_dir_all(&folder)?;
            let has_data = matches!(partition.purpose, Purpose::State | Purpose::Vms);
            if has_data {
                // Nothing can then write into the empty folder while the drive is locked or missing.
                run(&["chattr", "+i", &folder])?;
            }
            run(&["mount", "-t", partition.file_system(), &source, &folder])?;
            if has_data {
                fs::set_permissions(&folder, fs::Permissions::from_mode(0o700))?;
            }
        }
        Ok(())
    }

    fn copy(&self) -> Result<()> {
        // The boot partition is mounted at the excluded folder, and FAT has no owners.
        run(&["unsquashfs", "-force", "-no-progress", "-dest", TARGET, "-excludes", SYSTEM, "boot/efi"])?;
        for folder in ["/dev", "/proc", "/sys", "/sys/firmware/efi/efivars"] {
            run(&["mount", "--bind", "--make-private", folder, &format!("{TARGET}{folder}")])?;
        }
        Ok(())
    }

    fn configure(&self) -> Result<()> {
        let others: &[&str] =
            if self.plan.chosen.role() == Role::Host { &["evenkeel-quorum", "evenkeel-usb"] } else { &["evenkeel"] };
        in_target(&[&["dpkg", "--purge"], others].concat(), "")?;
        for (name, text) in system::files(self.plan, &self.partitions, Uuid::new_v4()) {
            write(&format!("/etc/{name}"), &text, 0o644)?;
        }
        match &self.plan.password {
            Password::Plain(text) => in_target(&["chpasswd"], &format!("root:{text}\n"))?,
            Password::Hash(hash) => in_target(&["chpasswd", "--encrypted"], &format!("root:{hash}\n"))?,
        }
        if !self.plan.ssh_keys.is_empty() {
            let script = "umask 077 && mkdir -p ~root/.ssh && cat >~root/.ssh/authorized_keys";
            in_target(&["sh", "-c", script], &format!("{}\n", self.plan.ssh_keys.join("\n")))?;
        }
        in_target(&["ssh-keygen", "-A"], "")?;
        self.recovery_key.iter().try_for_each(|key| write(KEY_FILE, &format!("{key}\n"), 0o600))
    }

    /// The firmware can boot the drive only when everything else is durable.
    fn make_bootable(&self) -> Result<()> {
        fs::create_dir_all(format!("{TARGET}/boot/grub"))?;
        in_target(&["update-grub"], "")?;
        self.flush()?;
        // Some firmware refuses or forgets boot entries. It then finds the copy at the path for removable drives.
        let grub = ["grub-install", "--target=x86_64-efi", "--uefi-secure-boot", "--force-extra-removable"];
        in_target(&grub, "").or_else(|_| in_target(&[&grub[..], &["--no-nvram"]].concat(), ""))?;
        self.flush()?;
        write(INSTALLED, "", 0o644)?;
        self.flush()?;
        release()
    }

    /// Unlike a plain `sync`, this reports a drive that has failed to write.
    fn flush(&self) -> Result<()> {
        let flush = |one: &Partition| run(&["sync", "--file-system", &format!("{TARGET}{}", one.folder())]).map(drop);
        self.partitions.iter().try_for_each(flush)
    }
}
