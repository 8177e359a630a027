//! Debian's kernels, unpacked from their packages, not installed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::folder;
use crate::packages;
use crate::run::quiet;
use crate::steps::step;

/// One of Debian's kinds of kernels.
#[derive(Debug, Clone, Copy)]
pub struct Kind {
    /// Depends on the newest kernel of the kind.
    package: &'static str,
    folder: &'static str,
}

/// For virtual machines. It knows virtio devices, and few others.
pub const CLOUD: Kind = Kind { package: "linux-image-cloud-amd64", folder: "kernel" };
/// For PCs. It also knows the devices that Windows gets.
pub const PC: Kind = Kind { package: "linux-image-amd64", folder: "kernel-pc" };
/// For hosts: the kernel that `docs/user/install.md` names.
pub const HOST: Kind = Kind { package: "linux-image-6.12-amd64", folder: "kernel-host" };
/// What a module says that it needs: other modules' names, with commas between them.
const NEEDS: &[u8] = b"\0depends=";

/// An unpacked kernel package.
#[derive(Debug, Clone)]
pub struct Kernel {
    root: PathBuf,
    /// As in `/lib/modules/RELEASE`.
    pub release: String,
}

impl Kernel {
    pub fn image(&self) -> PathBuf {
        self.root.join("boot").join(format!("vmlinuz-{}", self.release))
    }

    /// The files of these modules and of those that they need, each after what it needs.
    pub fn modules(&self, names: &[&str]) -> Result<Vec<PathBuf>> {
        let mut files = BTreeMap::new();
        find_modules(&self.modules_folder().join("kernel"), &mut files)?;
        let mut ordered = Vec::new();
        names.iter().try_for_each(|name| add_module(name, &files, &mut ordered))?;
        Ok(ordered)
    }

    pub fn modules_folder(&self) -> PathBuf {
        self.root.join("lib/modules").join(&self.release)
    }

    /// The same for a kernel whose modules are compressed, but their content. Afterwards `modprobe` can use the kernel's folder.
    pub fn compressed_modules(&self, names: &[&str]) -> Result<Vec<Vec<u8>>> {
        if !self.modules_folder().join("modules.dep.bin").exists() {
            quiet(Command::new("depmod").arg("--basedir").arg(&self.root).arg(&self.release))?;
        }
        let mut modprobe = Command::new("modprobe");
        modprobe.arg("--dirname").arg(&self.root).args(["--set-version", &self.release, "--show-depends", "--all"]);
        let listed = quiet(modprobe.args(names))?;
        let mut seen = BTreeSet::new();
        let files = listed.lines().filter_map(|line| line.strip_prefix("insmod ")).filter(|file| seen.insert(*file));
        let unpack = |file: &str| {
            let output = Command::new("xz").args(["--decompress", "--stdout", file.trim_end()]).output()?;
            ensure!(output.status.success(), "could not unpack {file}");
            Ok(output.stdout)
        };
        files.map(unpack).collect()
    }
}

/// Module names have underscores where file names may have dashes.
fn module_name(text: &str) -> String {
    text.replace('-', "_")
}

fn find_modules(folder: &Path, files: &mut BTreeMap<String, PathBuf>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            find_modules(&path, files)?;
        } else if let Some(stem) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".ko")) {
            files.insert(module_name(stem), path.clone());
        }
    }
    Ok(())
}

fn add_module(name: &str, files: &BTreeMap<String, PathBuf>, ordered: &mut Vec<PathBuf>) -> Result<()> {
    let file = files.get(&module_name(name)).with_context(|| format!("this kernel has no module {name}"))?;
    if ordered.contains(file) {
        return Ok(());
    }
    let module = fs::read(file)?;
    let start = module.windows(NEEDS.len()).position(|part| part == NEEDS).map_or(module.len(), |at| at + NEEDS.len());
    let needs: Vec<u8> = module[start..].iter().copied().take_while(|byte| *byte != 0).collect();
    for needed in String::from_utf8(needs)?.split(',').filter(|needed| !needed.is_empty()) {
        add_module(needed, files, ordered)?;
    }
    ordered.push(file.clone());
    Ok(())
}

/// The kernel that was unpacked before, or the newest there is.
pub fn ensure(kind: Kind) -> Result<Kernel> {
    let root = folder().join(kind.folder);
    if let Some(release) = release_in(&root) {
        return Ok(Kernel { root, release });
    }
    let fresh = tempfile::tempdir_in(folder())?;
    let what = format!("unpacking Debian's kernel for guests ({})", kind.package);
    step(&what, 10, || unpack_newest(kind, fresh.path()))?;
    if root.exists() {
        fs::remove_dir_all(&root)?;
    }
    fs::rename(fresh.keep(), &root)?;
    let release = release_in(&root).context("the kernel's package holds no kernel; another one is needed")?;
    Ok(Kernel { root, release })
}

fn release_in(root: &Path) -> Option<String> {
    let names = fs::read_dir(root.join("boot")).ok()?;
    names.flatten().find_map(|entry| Some(entry.file_name().to_str()?.strip_prefix("vmlinuz-")?.to_owned()))
}

/// What apt's lists name may have been replaced since: then they are brought up to date first.
fn unpack_newest(kind: Kind, into: &Path) -> Result<()> {
    if newest(kind).and_then(|name| packages::unpack(&[name], &[], into)).is_ok() {
        return Ok(());
    }
    packages::update_lists(&[])?;
    let name = newest(kind)?;
    packages::with_patience(|| packages::unpack(std::slice::from_ref(&name), &[], into))
}

fn newest(kind: Kind) -> Result<String> {
    let text = quiet(Command::new("apt-cache").args(["depends", kind.package]).env("LC_ALL", "C"))?;
    let package = text.lines().find_map(|line| line.trim().strip_prefix("Depends: "));
    let kernel = package.filter(|name| name.starts_with("linux-image-")).map(str::to_owned);
    kernel.with_context(|| format!("no package source offers {}: check /etc/apt/sources.list.d", kind.package))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_comes_after_those_that_it_needs_and_only_once() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().to_owned();
        let drivers = root.join("lib/modules/6.1/kernel/drivers");
        fs::create_dir_all(&drivers).expect("a folder");
        for (name, needs) in [("sd_mod", "scsi_mod,t10-pi"), ("t10-pi", ""), ("scsi_mod", ""), ("ahci", "scsi_mod")] {
            fs::write(drivers.join(name).with_extension("ko"), format!("code\0depends={needs}\0")).expect("a file");
        }
        let kernel = Kernel { root, release: "6.1".to_owned() };
        let found = kernel.modules(&["sd_mod", "ahci"]).expect("all are there");
        let names: Vec<_> = found.iter().filter_map(|path| path.file_stem()?.to_str()).collect();
        assert_eq!(names, ["scsi_mod", "t10-pi", "sd_mod", "ahci"]);
        assert!(kernel.modules(&["nvme"]).is_err());
    }
}
