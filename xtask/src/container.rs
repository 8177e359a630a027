//! Makes a container archive of the quorum server from its Debian package, for `docker load` and `podman load` (ADR 98).

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::packages;
use crate::run::quiet;

/// The program needs no more. The container has no shell.
const LIBRARIES: [&str; 3] = ["libc6", "libgcc-s1", "gcc-12-base"];
/// Distroless images use this number for a user without rights, too.
const USER: u32 = 65_532;
const STATE: &str = "var/lib/evenkeel-quorumd";

/// `options` let apt download packages of this `architecture`. Returns the archive, which is beside the package.
pub fn make(package: &Path, architecture: &str, options: &[String]) -> Result<PathBuf> {
    let work = tempfile::tempdir()?;
    fill(&work.path().join("root"), package, architecture, options)?;
    let umoci = |arguments: &[&str]| quiet(Command::new("umoci").args(arguments).current_dir(&work));
    umoci(&["init", "--layout", "layout"])?;
    umoci(&["new", "--image", "layout:one"])?;
    umoci(&["insert", "--image", "layout:one", "root", "/"])?;
    // It declares no volume. Docker would make a nameless one, which the next container would not get.
    umoci(&[
        "config",
        "--image=layout:one",
        "--os=linux",
        &format!("--architecture={architecture}"),
        &format!("--config.user={USER}:{USER}"),
        "--config.entrypoint=/usr/sbin/ev-quorumd",
        "--config.env=PATH=/usr/sbin",
        "--config.env=EVENKEEL_CONTAINER=1",
        "--config.exposedports=7412/tcp",
    ])?;
    let (archive, name) = ("archive.tar", concat!("evenkeel-quorum:", env!("CARGO_PKG_VERSION")));
    let mut skopeo = Command::new("skopeo");
    skopeo.args(["--insecure-policy", "copy", "oci:layout:one", &format!("docker-archive:{archive}:{name}")]);
    quiet(skopeo.current_dir(&work))?;
    let made = package.with_extension("container.tar");
    fs::copy(work.path().join(archive), &made)?;
    Ok(made)
}

fn fill(root: &Path, package: &Path, architecture: &str, options: &[String]) -> Result<()> {
    let mut names = LIBRARIES.map(|name| format!("{name}:{architecture}")).to_vec();
    names.push("ca-certificates".to_owned());
    packages::with_patience(|| packages::unpack(&names, options, root))?;
    quiet(Command::new("dpkg-deb").arg("--extract").arg(package).arg(root))?;
    let script = "mkdir -p etc/ssl/certs && cat usr/share/ca-certificates/*/*.crt >etc/ssl/certs/ca-certificates.crt && \
                  rm -rf etc/apt lib/systemd usr/lib/*/gconv usr/sbin/update-ca-certificates usr/share/ca-certificates usr/share/man";
    quiet(Command::new("sh").args(["-c", script]).current_dir(root))?;
    // A new volume gets the owner of this folder.
    fs::create_dir_all(root.join(STATE))?;
    Ok(chown(root.join(STATE), Some(USER), Some(USER))?)
}
