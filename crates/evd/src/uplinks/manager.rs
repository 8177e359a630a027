//! Finds a network manager that configures an uplink. At each reload, it would take the uplink out of a bridge that Evenkeel has made.

use std::fs;
use std::path::Path;

use ev_core::troubles::ManagedUplink;

/// Reads the files in which the managers of this machine keep their state. Blocks.
#[must_use]
pub fn find(uplink: &str) -> Option<ManagedUplink> {
    // Interfaces in another network namespace have numbers of their own, and no manager.
    let namespace = |process| fs::read_link(format!("/proc/{process}/ns/net")).ok();
    if namespace("self") != namespace("1") {
        return None;
    }
    let index = fs::read_to_string(format!("/sys/class/net/{uplink}/ifindex")).ok()?;
    below(Path::new("/"), uplink, index.trim())
}

fn below(root: &Path, uplink: &str, index: &str) -> Option<ManagedUplink> {
    let found =
        |manager: &str, repair| ManagedUplink { uplink: uplink.to_owned(), manager: manager.to_owned(), repair };
    if let Some(file) = networkd_file(root, index) {
        let folder = format!("/etc/systemd/network/{file}.d");
        let repair = format!(
            "mkdir -p '{folder}' && printf '[Network]\\nKeepMaster=yes\\nDHCP=no\\n' > '{folder}/evenkeel.conf' && networkctl reload"
        );
        return Some(found("systemd-networkd", repair));
    }
    let state = fs::read_to_string(root.join("run/NetworkManager/devices").join(index)).ok()?;
    let repair = format!(
        "printf '[keyfile]\\nunmanaged-devices+=interface-name:{uplink}\\n' > '/etc/NetworkManager/conf.d/evenkeel-{uplink}.conf' && \
         systemctl reload NetworkManager"
    );
    state.lines().any(|line| line == "managed=true").then(|| found("NetworkManager", repair))
}

/// The name of the `.network` file by which systemd-networkd configures the interface, unless that file lets it stay in a bridge.
fn networkd_file(root: &Path, index: &str) -> Option<String> {
    let state = fs::read_to_string(root.join("run/systemd/netif/links").join(index)).ok()?;
    let path = state.lines().find_map(|line| line.strip_prefix("NETWORK_FILE=/"))?;
    let name = path.rsplit('/').next()?;
    let folders = ["etc", "run", "usr/lib"].map(|base| root.join(format!("{base}/systemd/network/{name}.d")));
    let drop_ins =
        folders.iter().flat_map(|folder| fs::read_dir(folder).into_iter().flatten().flatten()).map(|file| file.path());
    let texts: Vec<String> =
        drop_ins.chain([root.join(path)]).filter_map(|file| fs::read_to_string(file).ok()).collect();
    let keeps_it = |line: &str| match line.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
        Some(("KeepMaster" | "Unmanaged", "yes" | "true" | "on" | "1")) => true,
        Some(("Bridge", bridge)) => !bridge.is_empty(),
        _ => false,
    };
    (!texts.iter().flat_map(|text| text.lines()).any(keeps_it)).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_manager_is_found_until_it_leaves_the_uplink_alone() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, text)).unwrap();
        };
        let manager = || below(root.path(), "eno2", "3").map(|found| found.manager);
        write("run/systemd/netif/links/3", "ADMIN_STATE=unmanaged\n");
        assert_eq!(manager(), None);
        write(
            "run/systemd/netif/links/3",
            "ADMIN_STATE=configured\nNETWORK_FILE=/run/systemd/network/10-eno2.network\n",
        );
        write("run/systemd/network/10-eno2.network", "[Match]\nName=eno2\n[Network]\n#KeepMaster=yes\n");
        assert_eq!(manager().as_deref(), Some("systemd-networkd"));
        let repair = below(root.path(), "eno2", "3").unwrap().repair;
        let repair =
            repair.replace("'/etc", &format!("'{}/etc", root.path().display())).replace("networkctl reload", "true");
        assert!(std::process::Command::new("sh").args(["-c", &repair]).status().unwrap().success());
        assert_eq!(manager(), None);
        write("run/NetworkManager/devices/3", "[device]\nmanaged=true\n");
        assert_eq!(manager().as_deref(), Some("NetworkManager"));
        write("run/NetworkManager/devices/3", "[device]\nmanaged=false\n");
        assert_eq!(manager(), None);
    }
}
