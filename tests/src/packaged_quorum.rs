//! The quorum server as a small board or a NAS runs it: the arm64 program under `qemu-user`, or the container under `crun`.

use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::guests::{packaged, programs};

thread_local! {
    /// The folder of programs that the labs of this test get.
    static CHOSEN: RefCell<Option<PathBuf>> = const { RefCell::new(None) };
}

/// The lab finds a process by the name of its file, so the emulator is copied to `emulator/ev-quorumd`.
const EMULATED: &str = r#"#!/bin/sh
root=${0%/*}/bundle/rootfs
exec "${0%/*}/emulator/ev-quorumd" -L "$root" "$root/usr/sbin/ev-quorumd" "$@"
"#;

/// Takes the lab's `--config FILE`. The state folder of that file becomes the volume. The container has the machine's network.
const CONTAINED: &str = r#"#!/bin/sh -e
here=${0%/*} config=$2
name=$(basename "${config%/*}")
crun=$here/crun
shift 2
[ $# = 0 ] || exec $crun exec --user 65532:65532 "$name" ev-quorumd "$@"
state=$(sed -n 's/^state_dir = "\(.*\)"/\1/p' "$config")
mkdir -p "$here/$name"
chown 65532 "$state"
grep -v ^state_dir "$config" >"$here/$name/quorumd.toml"
sed "s|@STATE@|$state|; s|@CONFIG@|$here/$name|" "$here/template.json" >"$here/$name/config.json"
$crun delete --force "$name" 2>/dev/null || :
exec $crun run --bundle "$here/$name" "$name"
"#;

/// The container stays in the control group of the lab's machine. Debian 12's crun refuses a mix of both versions of control groups.
const CRUN: &str = r#"#!/bin/sh
exec unshare --mount --propagation slave sh -c 'mount -t tmpfs none /sys/fs/cgroup && exec "$@"' sh \
    /usr/bin/crun --root "$0.state" --cgroup-manager disabled "$@"
"#;

/// The folder of programs for a new lab.
pub(crate) fn programs_of_lab() -> PathBuf {
    CHOSEN.with_borrow(Clone::clone).unwrap_or_else(programs)
}

/// A container archive of `cargo xtask package`, unpacked.
#[derive(Debug)]
pub struct PackagedQuorum(TempDir);

impl PackagedQuorum {
    /// Where the container wants its volume.
    pub const VOLUME: &'static str = "/var/lib/evenkeel-quorumd";

    /// # Panics
    /// If the archive or `qemu-user` is missing.
    #[must_use]
    pub fn arm64() -> Self {
        let own = Self::unpack("arm64", EMULATED);
        fs::create_dir(own.path("emulator")).expect("a folder");
        fs::copy("/usr/bin/qemu-aarch64", own.path("emulator/ev-quorumd")).expect("qemu-user is installed");
        own
    }

    /// # Panics
    /// If the archive is missing.
    #[must_use]
    pub fn container() -> Self {
        let own = Self::unpack("amd64", CONTAINED);
        let mounts = [Self::bind("@STATE@", Self::VOLUME), Self::bind("@CONFIG@", "/etc/evenkeel")];
        fs::write(own.path("template.json"), own.specification(&mounts).to_string()).expect("a file");
        own
    }

    fn unpack(architecture: &str, script: &str) -> Self {
        let own = Self(tempfile::tempdir().expect("a folder"));
        let archive = packaged(&format!("evenkeel-quorum_{}_{architecture}.container.tar", env!("CARGO_PKG_VERSION")));
        let unpack = "skopeo --insecure-policy copy \"docker-archive:$0\" oci:layout:one && umoci unpack --image layout:one bundle \
                      && chmod 755 . bundle";
        let done = Command::new("sh").args(["-c", unpack]).arg(archive).current_dir(&own.0).output().expect("a shell");
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        for name in ["ev", "evd"] {
            symlink(programs().join(name), own.path(name)).expect("a link");
        }
        for (name, text) in [("ev-quorumd", script), ("crun", CRUN)] {
            fs::write(own.path(name), text).expect("a file");
            fs::set_permissions(own.path(name), fs::Permissions::from_mode(0o755)).expect("a file");
        }
        own
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// A mount, as `docker run --volume` makes it.
    #[must_use]
    pub fn bind(source: impl AsRef<Path>, destination: &str) -> Value {
        json!({ "type": "bind", "source": source.as_ref(), "destination": destination, "options": ["rbind"] })
    }

    /// What `umoci` has made of the archive's settings, with these mounts and without a network of its own.
    fn specification(&self, mounts: &[Value]) -> Value {
        let text = fs::read_to_string(self.path("bundle/config.json")).expect("umoci has written it");
        let mut all: Value = serde_json::from_str(&text).expect("it is JSON");
        all["root"]["path"] = json!(self.path("bundle/rootfs"));
        all["process"]["terminal"] = json!(false);
        all["linux"]["resources"] = json!({});
        all["linux"]["namespaces"].as_array_mut().expect("a list").retain(|one| one["type"] != "network");
        let list = all["mounts"].as_array_mut().expect("a list");
        list.retain(|one| one["type"] != "cgroup");
        list.extend_from_slice(mounts);
        all
    }

    /// Runs the container once, without any network.
    ///
    /// # Panics
    /// If `crun` is missing.
    #[must_use]
    pub fn run(&self, mounts: &[Value], arguments: &[&str]) -> Output {
        let mut all = self.specification(mounts);
        all["process"]["args"].as_array_mut().expect("a list").extend(arguments.iter().map(|word| json!(word)));
        let bundle = tempfile::tempdir().expect("a folder");
        fs::write(bundle.path().join("config.json"), all.to_string()).expect("a file");
        let mut crun = Command::new("timeout");
        crun.args(["60", "unshare", "--net"]).arg(self.path("crun")).args(["run", "once"]);
        crun.current_dir(&bundle).output().expect("crun is installed")
    }

    /// Runs a scenario whose labs get this quorum server.
    pub fn serves_in(&self, scenario: impl FnOnce()) {
        CHOSEN.set(Some(self.0.path().to_owned()));
        scenario();
        CHOSEN.set(None);
    }
}
