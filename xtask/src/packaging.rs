//! `cargo xtask package`: builds the Debian packages. `packaging/debian` says what is in them, and debhelper packs it (ADR 45).

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::programs::Build;
use crate::repository::{OWN_PACKAGES, Repository};
use crate::run::{quiet, show, target, workspace};
use crate::steps::step;
use crate::{arm64, console, container, image, packages, reproducible, sbom, setup};

/// Whom `packaging/debian/control` names too.
const MAINTAINER: &str = "The Evenkeel authors <evenkeel@localhost>";

/// Sets up, builds everything that is in the packages, and packs it into `target/packages`. Returns the repository's folder.
pub fn build(build: Build, repository: &Repository) -> Result<PathBuf> {
    setup::require_root()?;
    setup::install_missing(&["debhelper", "make", "apt-utils", "gnupg", "skopeo", "umoci"])?;
    repository.ensure_key()?;
    make_debs(build, &folder(), reproducible::unix_s()?)?;
    let packages: Vec<PathBuf> = fs::read_dir(folder())?.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    if quiet(Command::new("lintian").arg("--version")).is_ok() {
        show(Command::new("lintian").args(["--fail-on", "none"]).args(&packages))?;
    }
    let containers = if is_debian_12()? {
        step("making the container archives", 30, make_containers)?
    } else {
        eprintln!("The package for arm64 and the containers are left out, because only Debian 12 can build them.");
        Vec::new()
    };
    packages.iter().chain(&containers).for_each(|file| println!("{}", file.display()));
    add_documents()?;
    repository.sign_checksums(&folder())?;
    let served = repository.add(&packages)?;
    eprintln!("The apt repository is in {}", served.display());
    Ok(served)
}

/// The same, and then the installer image.
pub fn build_with_image(build: Build, repository: &Repository) -> Result<()> {
    let source = self::build(build, repository)?.join("evenkeel.sources");
    let own = OWN_PACKAGES.map(|name| package(name, "amd64"));
    println!("{}", image::make(&own, repository.is_served().then_some(&source))?.display());
    repository.sign_checksums(&folder())
}

/// Builds the programs, and replaces the folder `into` by one with their packages. Each file gets the time `unix_s`.
pub fn make_debs(build: Build, into: &Path, unix_s: u64) -> Result<()> {
    // Without Node, other commands leave the console out. Packages must have it.
    console::require()?;
    let programs = build.programs(&[])?.canonicalize()?;
    let for_arm64 = is_debian_12()?.then(|| anyhow::Ok(arm64::build_quorum_server()?.canonicalize()?)).transpose()?;
    if into.exists() {
        fs::remove_dir_all(into)?;
    }
    let source = into.join("source");
    let mut wanted = std::iter::once(("amd64", &programs)).chain(for_arm64.iter().map(|built| ("arm64", built)));
    step("packing", 60, || {
        wanted.try_for_each(|(architecture, built)| {
            prepare(built, &programs.join("ev"), &source, unix_s)?;
            pack(build, architecture, &source, unix_s)
        })
    })
}

/// The compiler for arm64 and the libraries of the containers are those of Debian 12.
fn is_debian_12() -> Result<bool> {
    Ok(fs::read_to_string("/etc/os-release")?.lines().any(|line| line == "VERSION_CODENAME=bookworm"))
}

/// The list of dependencies, and the manual.
fn add_documents() -> Result<()> {
    let name = concat!("evenkeel_", env!("CARGO_PKG_VERSION"));
    fs::write(folder().join(format!("{name}.cdx.json")), serde_json::to_string_pretty(&sbom::document()?)?)?;
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mode=u=rwX,go=rX"]);
    tar.args([format!("--mtime=@{}", reproducible::unix_s()?), format!("--transform=s,^,{name}/,")]);
    tar.arg("-czf").arg(folder().join(format!("{name}.manual.tar.gz"))).arg("-C").arg(workspace());
    let pages = ["ARCHITECTURE", "CHANGELOG", "CONTRIBUTING", "README", "SECURITY", "STYLE"];
    quiet(tar.args(["docs", "LICENSE"]).args(pages.map(|page| format!("{page}.md")))).map(drop)
}

pub fn folder() -> PathBuf {
    target().join("packages")
}

/// The file of one of our packages.
fn package(name: &str, architecture: &str) -> PathBuf {
    folder().join(format!("{name}_{}_{architecture}.deb", env!("CARGO_PKG_VERSION")))
}

/// Makes the packages that `packaging/debian/control` has for this architecture, beside `source`, and removes that folder.
fn pack(build: Build, architecture: &str, source: &Path, unix_s: u64) -> Result<()> {
    let mut make = Command::new("dpkg-architecture");
    make.args(["--host-arch", architecture, "--command", "make", "-f", "debian/rules", "binary"]);
    make.envs((build == Build::Shared).then_some(("DPKG_DEB_COMPRESSOR_TYPE", "none")));
    make.env("SOURCE_DATE_EPOCH", unix_s.to_string());
    quiet(make.current_dir(source))?;
    Ok(fs::remove_dir_all(source)?)
}

fn make_containers() -> Result<Vec<PathBuf>> {
    let lists = tempfile::tempdir()?;
    let options = packages::with_arm64(lists.path())?;
    let make = |architecture| container::make(&package("evenkeel-quorum", architecture), architecture, &options);
    ["amd64", "arm64"].into_iter().map(make).collect()
}

/// Makes the folder that debhelper works in: links to the programs and to this checkout, and files that the programs print.
/// `ev` must run on this machine.
fn prepare(programs: &Path, ev: &Path, source: &Path, unix_s: u64) -> Result<()> {
    let (manual, completion) = (source.join("made/man"), source.join("made/completion"));
    fs::create_dir_all(&manual)?;
    fs::create_dir_all(&completion)?;
    symlink(programs, source.join("release"))?;
    for name in ["crates", "docs", "packaging"] {
        symlink(workspace().join(name), source.join(name))?;
    }
    // A copy, because debhelper writes into it.
    quiet(Command::new("cp").arg("-r").arg(workspace().join("packaging/debian")).arg(source))?;
    // One machine can have several packages, so each has a file of its own.
    for name in ["evenkeel-quorum", "evenkeel-usb"] {
        fs::copy(workspace().join("packaging/apt/evenkeel.pref"), source.join(format!("made/{name}.pref")))?;
    }
    quiet(Command::new(ev).arg("man-pages").arg(&manual))?;
    for (shell, name) in [("bash", "ev"), ("zsh", "_ev"), ("fish", "ev.fish")] {
        fs::write(completion.join(name), quiet(Command::new(ev).args(["completion", shell]))?)?;
    }
    let (version, time) = (env!("CARGO_PKG_VERSION"), format!("--date=@{unix_s}"));
    let date = quiet(Command::new("date").args(["--rfc-email", "--utc", &time]))?;
    let text =
        format!("evenkeel ({version}) unstable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- {MAINTAINER}  {date}");
    fs::write(source.join("debian/changelog"), text).context("writing the version of the packages")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const PACKAGES: [&str; 4] = OWN_PACKAGES;
    /// Units of systemd itself that ours name.
    const TARGETS: [&str; 7] = ["basic", "multi-user", "network", "network-online", "remote-fs", "shutdown", "sysinit"];

    /// The words of each line of a list such as `evenkeel.install`. Empty: the package has no such list.
    fn list(package: &str, kind: &str) -> Vec<Vec<String>> {
        let path = workspace().join(format!("packaging/debian/{package}.{kind}"));
        let text = fs::read_to_string(path).unwrap_or_default();
        text.lines().map(|line| line.split_whitespace().map(str::to_owned).collect()).collect()
    }

    #[test]
    fn the_packages_have_every_program_and_every_listed_file_exists() {
        let lists = PACKAGES.iter().flat_map(|package| {
            ["install", "manpages", "examples"].into_iter().flat_map(move |kind| list(package, kind))
        });
        let files: BTreeSet<String> = lists.map(|mut words| words.swap_remove(0)).collect();
        let programs: BTreeSet<&str> = files.iter().filter_map(|file| file.strip_prefix("release/")).collect();
        assert_eq!(
            programs,
            crate::programs::PROGRAMS.into_iter().chain(["libev_ramtrack.so"]).collect::<BTreeSet<_>>()
        );
        let made_later = |file: &&String| file.starts_with("release/") || file.starts_with("made/");
        let missing: Vec<_> =
            files.iter().filter(|file| !made_later(file) && !workspace().join(file).exists()).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn the_plan_and_the_package_refuse_the_same_old_releases() {
        let [control, script] = ["control", "evenkeel.preinst"]
            .map(|name| fs::read_to_string(workspace().join("packaging/debian").join(name)).unwrap());
        let oldest = control.lines().find_map(|line| line.strip_prefix("XB-Evenkeel-Oldest: ")).unwrap();
        assert!(script.contains(&format!("\noldest={oldest}\n")));
    }

    #[test]
    fn each_program_in_the_path_has_a_man_page() {
        for package in PACKAGES {
            let pages: Vec<String> = list(package, "manpages").concat();
            let linked = list(package, "links").into_iter().map(|words| words[1].clone());
            let installed = list(package, "install")
                .into_iter()
                .map(|words| format!("{}/{}", words[1], Path::new(&words[0]).file_name().unwrap().to_string_lossy()));
            for program in installed.chain(linked) {
                let page = match program.rsplit_once('/').unwrap() {
                    ("usr/bin", "ev") => "made/man/*".to_owned(),
                    ("usr/bin" | "usr/sbin", name) => format!("packaging/man/{name}.8"),
                    _ => continue,
                };
                assert!(pages.contains(&page), "{program} has no man page");
            }
        }
    }

    /// The files of a package, as far as units need them.
    fn install(package: &str, root: &Path) {
        let program = |path: &Path| {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        };
        for words in list(package, "install") {
            program(&root.join(&words[1]).join(Path::new(&words[0]).file_name().unwrap()));
        }
        list(package, "links").iter().for_each(|words| program(&root.join(&words[1])));
    }

    #[test]
    fn systemd_accepts_the_units_and_finds_their_programs_in_the_packages() {
        let root = tempfile::tempdir().unwrap();
        let units = root.path().join("usr/lib/systemd/system");
        fs::create_dir_all(&units).unwrap();
        for name in TARGETS {
            fs::write(units.join(format!("{name}.target")), "[Unit]\n").unwrap();
        }
        PACKAGES.iter().for_each(|package| install(package, root.path()));
        fs::create_dir_all(root.path().join("usr/bin")).unwrap();
        for program in ["sh", "sleep", "touch"] {
            fs::copy(format!("/usr/bin/{program}"), root.path().join("usr/bin").join(program)).unwrap();
        }
        let mut found = Vec::new();
        for entry in fs::read_dir(workspace().join("packaging/debian")).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            // `<package>.<unit>.service`, and names of packages have no dot.
            let Some((_, unit)) = name.split_once('.').filter(|(_, unit)| unit.ends_with(".service")) else { continue };
            fs::copy(&path, units.join(unit)).unwrap();
            found.push(unit.to_owned());
        }
        assert_eq!(found.len(), 8, "{found:?}");
        let mut verify = Command::new("systemd-analyze");
        let output = verify.args(["verify", "--man=no", "--root"]).arg(root.path()).args(&found).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && said.is_empty(), "{said}");
    }
}
