//! Debian packages that are unpacked into a folder, not installed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::run::{quiet, target};
use crate::steps::step;

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// Between two tries at what needs the network.
const TRY_PAUSES: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(30)];

/// Brings apt's lists up to date. `options` go to apt.
pub fn update_lists(options: &[String]) -> Result<()> {
    let update = || quiet(Command::new("apt-get").args(options).args(["update", "--quiet"]));
    with_patience(update).context("bringing the package lists up to date")?;
    Ok(())
}

/// Options with which apt also knows the packages for arm64. It gets lists of its own in `folder`, so this machine's stay as they are.
pub fn with_arm64(folder: &Path) -> Result<Vec<String>> {
    fs::create_dir_all(folder.join("partial"))?;
    let lists = format!("Dir::State::Lists={}", folder.display());
    let own = ["Dir::Cache::pkgcache=", "Dir::Cache::srcpkgcache=", "APT::Sandbox::User=root"];
    let all = own.into_iter().chain(["APT::Architectures=amd64,arm64", &lists]);
    let options: Vec<String> = all.map(|option| format!("--option={option}")).collect();
    update_lists(&options).map(|()| options)
}

/// Does what needs the network, again after a pause when it failed: a package source may be away for a moment.
pub fn with_patience<T>(mut work: impl FnMut() -> Result<T>) -> Result<T> {
    for pause in TRY_PAUSES {
        match work() {
            Ok(done) => return Ok(done),
            Err(error) => eprintln!("{error:#}\ntrying again in {} s", pause.as_secs()),
        }
        std::thread::sleep(pause);
    }
    work()
}

/// These packages, and those that they need and that this machine lacks.
pub fn with_what_they_need(names: &[&str]) -> Result<Vec<String>> {
    let mut plan = Command::new("apt-get");
    plan.args(["install", "--simulate", "--no-install-recommends"]).args(names);
    let plan = quiet(&mut plan)?;
    let lacking = plan.lines().filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
    let all: BTreeSet<&str> = names.iter().copied().chain(lacking).collect();
    Ok(all.into_iter().map(str::to_owned).collect())
}

/// Downloads packages (as `name` or `name/suite`) and unpacks them below `into`. `options` go to apt.
pub fn unpack(names: &[String], options: &[String], into: &Path) -> Result<()> {
    let scratch = tempfile::tempdir().context("making a temporary folder")?;
    // As root in a folder of root's own: apt's unprivileged downloader could not write there.
    let mut download = Command::new("apt-get");
    download.args(["--option", "APT::Sandbox::User=root"]).args(options).arg("download").args(names);
    quiet(download.current_dir(scratch.path()))?;
    for entry in fs::read_dir(scratch.path())? {
        quiet(Command::new("dpkg-deb").arg("--extract").arg(entry?.path()).arg(into))?;
    }
    Ok(())
}

/// Downloads a source package from a suite of `archive`, and unpacks it in `folder` with Debian's patches. Returns where it is.
pub fn unpack_source(name: &str, (archive, suite): (&str, &str), folder: &Path) -> Result<PathBuf> {
    let options = private_lists(&folder.join("apt"), "deb-src", archive, &[suite])?;
    update_lists(&options)?;
    let mut download = Command::new("apt-get");
    download.args(options).args(["source", "--download-only", name]).current_dir(folder);
    with_patience(|| quiet(&mut download))?;
    let mut files = fs::read_dir(folder)?.flatten().map(|entry| entry.path());
    let described = files.find(|path| path.extension().is_some_and(|end| end == "dsc"));
    let source = folder.join(name);
    quiet(Command::new("dpkg-source").arg("--extract").arg(described.context("apt has saved no .dsc")?).arg(&source))?;
    Ok(source)
}

/// Unpacks packages with what they need into `target/<folder>`, unless that exists. Installed ones would start daemons.
pub fn unpack_once(folder: &str, names: &[&str]) -> Result<()> {
    let folder = target().join(folder);
    if folder.exists() {
        return Ok(());
    }
    step(&format!("unpacking {}", names.join(" ")), 10, || {
        let fresh = tempfile::tempdir_in(target())?;
        // The packages of Debian 13 have only /usr/sbin.
        fs::create_dir(fresh.path().join("sbin"))?;
        let names = with_what_they_need(names)?;
        with_patience(|| unpack(&names, &[], fresh.path()))?;
        Ok(fs::rename(fresh.keep(), &folder)?)
    })
}

/// Downloads what the system in `root` needs to get these packages from the backports for its `release`.
pub fn download_backports(release: &str, names: &[&str], root: &Path, into: &Path) -> Result<()> {
    let (scratch, backports) = (tempfile::tempdir()?, format!("{release}-backports"));
    let mut options = private_apt(scratch.path(), &debian_source()?, &[release, &backports])?;
    options.push(format!("--option=Dir::State::Status={}", root.join("var/lib/dpkg/status").display()));
    update_lists(&options)?;
    let mut download = Command::new("apt-get");
    download.args(options).arg(format!("--option=Dir::Cache::Archives={}", into.display()));
    download.args(["install", "--yes", "--download-only", "--no-install-recommends", "--target-release", &backports]);
    download.args(names);
    with_patience(|| quiet(&mut download)).map(drop)
}

/// The address of the Debian archive that this machine installs from.
pub fn debian_source() -> Result<String> {
    let targets = quiet(Command::new("apt-get").args([
        "indextargets",
        "--format",
        "$(CODENAME) $(COMPONENT) $(SITE) $(REPO_URI)",
    ]))?;
    let uri = targets.lines().find_map(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["bookworm", "main", _, uri] => Some(uri.to_owned()),
            _ => None,
        }
    });
    uri.context("the tests need packages from Debian's archive: add a package source for bookworm in /etc/apt")
}

/// Apt's options for lists of its own, so that the machine's set-up stays as it is.
pub fn private_apt(folder: &Path, source: &str, suites: &[&str]) -> Result<Vec<String>> {
    private_lists(folder, "deb", source, suites)
}

fn private_lists(folder: &Path, kind: &str, source: &str, suites: &[&str]) -> Result<Vec<String>> {
    for name in ["lists/partial", "cache/archives/partial"] {
        fs::create_dir_all(folder.join(name))?;
    }
    let list = folder.join("sources.list");
    let lines: String =
        suites.iter().map(|suite| format!("{kind} [signed-by={KEYRING}] {source} {suite} main\n")).collect();
    fs::write(&list, lines).with_context(|| format!("writing {}", list.display()))?;
    let option = |name: &str, path: &Path| format!("--option={name}={}", path.display());
    Ok(vec![
        option("Dir::Etc::SourceList", &list),
        option("Dir::Etc::SourceParts", Path::new("/dev/null")),
        option("Dir::State::Lists", &folder.join("lists")),
        option("Dir::Cache", &folder.join("cache")),
        "--option=APT::Sandbox::User=root".to_owned(),
        // Else apt calls it a success when it got none of these lists. Of the machine's own, some may be out of order and not matter.
        "--option=APT::Update::Error-Mode=any".to_owned(),
    ])
}
