//! Installs Debian 12 and 13 into folders: the systems of the machines on which a scenario installs our packages.

use std::path::Path;

use anyhow::Result;

use super::cache::{self, Inputs};
use super::debian;
use crate::{packages, repository, second_qemu, setup};

/// What `packaging/debian/control` asks for, so that `dpkg` can install our packages without a network.
const PACKAGES: &str = "systemd-sysv,dbus,ca-certificates,qemu-system-x86,qemu-utils,ovmf,swtpm,bzip2,xz-utils,zstd,iproute2,restic,openssh-client";

/// What the scenarios use besides. busybox serves the repository.
const TOOLS: &str = "wget,busybox,libfaketime,nut";

/// Each program for which `ev setup` prints the commands for a bridge.
const NETWORK_MANAGERS: &str =
    "systemd-sysv,dbus,iproute2,ifupdown,bridge-utils,dhcpcd-base,network-manager,netplan.io,udev";

/// A system without our packages. Takes some minutes, unless it is there.
fn ensure_with_network_managers() -> Result<()> {
    let make = |folder: &Path| debian::bootstrap_suite("trixie", &folder.join("root"), NETWORK_MANAGERS);
    cache::ensure("machine-networks", &Inputs::default().text(NETWORK_MANAGERS), make).map(drop)
}

/// Takes some minutes, unless they are there.
pub fn ensure() -> Result<()> {
    setup::install_missing(&["apt-utils"])?;
    ensure_with_network_managers()?;
    super::usb::ensure()?;
    let all = format!("{PACKAGES},{TOOLS}");
    let inputs = Inputs::default().text(&all);
    let twelve = cache::ensure("machine", &inputs, |folder| debian::bootstrap(&folder.join("root"), &all))?;
    let thirteen =
        cache::ensure("machine-13", &inputs, |folder| debian::bootstrap_suite("trixie", &folder.join("root"), &all))?;
    // It is newer than the kernel of the installer image, and small.
    cache::ensure("machine-kernel", &inputs, |folder| {
        packages::download_backports("trixie", &["linux-image-cloud-amd64"], &thirteen.join("root"), folder)
    })?;
    cache::ensure("machine-qemu-10", &inputs, |folder| {
        packages::download_backports("bookworm", &second_qemu::PACKAGES, &twelve.join("root"), folder)?;
        repository::index(folder)
    })
    .map(drop)
}

#[cfg(test)]
mod tests {
    use super::PACKAGES;

    #[test]
    fn the_machine_has_what_our_packages_depend_on() {
        let control = include_str!("../../../packaging/debian/control");
        // Only emulated machines have these packages.
        let others = ["Package: evenkeel-machine", "Package: evenkeel-usb"];
        let entries = control.split("\n\n").filter(|entry| !others.iter().any(|name| entry.starts_with(name)));
        let lists = entries.flat_map(str::lines).filter_map(|line| line.strip_prefix("Depends:"));
        let names = lists.flat_map(|list| list.split(',')).filter_map(|entry| entry.split_whitespace().next());
        for name in names.filter(|name| !name.starts_with('$')) {
            assert!(PACKAGES.split(',').any(|installed| installed == name), "add {name} to PACKAGES");
        }
    }
}
