//! A QEMU that behaves differently on one host of a lab, as on a machine that differs from the other one.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use tempfile::TempDir;

/// Runs the shell of its host, if there is some, and then becomes QEMU. The shell is static, so it ignores `LD_PRELOAD`.
const SCRIPT: &str = r#"#!/bin/busybox sh
folder=${0%/*} host=${EV_SOCKET%/*}
if [ -e "$folder/${host##*/}" ]; then . "$folder/${host##*/}"; fi
exec /usr/bin/qemu-system-x86_64 "$@"
"#;

/// For [`crate::TestLab::up_with`].
#[derive(Debug)]
pub struct ChangedQemu {
    folder: TempDir,
}

impl Default for ChangedQemu {
    fn default() -> Self {
        let qemu = Self { folder: tempfile::tempdir().expect("a temporary folder") };
        fs::set_permissions(&qemu.folder, Permissions::from_mode(0o755)).expect("the folder is ours");
        qemu.put("qemu", SCRIPT.as_bytes());
        qemu
    }
}

impl ChangedQemu {
    pub(crate) fn program(&self) -> PathBuf {
        self.folder.path().join("qemu")
    }

    /// From now on, this shell runs before each start of QEMU on the host. It can change the arguments and the environment.
    pub fn change(&self, host: &str, shell: &str) {
        self.put(host, shell.as_bytes());
    }

    /// Installs QEMU 10.0 on the host, as a package would: running guests keep their QEMU.
    ///
    /// # Panics
    /// If the folder can't be written.
    pub fn upgrade(&self, host: &str) {
        let usr = ev_testkit::qemu_10().join("usr");
        let shell = r#"QEMU_MODULE_DIR=$usr/lib/x86_64-linux-gnu/qemu exec "$usr/bin/qemu-system-x86_64" "$@" \
            -L "$usr/share/qemu" -L "$usr/share/seabios" -L /usr/share/seabios"#;
        self.change(host, &format!("usr='{}'\n{shell}", usr.display()));
        // Hosts ask QEMU again only when its file is another one.
        self.put("next", SCRIPT.as_bytes());
        fs::rename(self.folder.path().join("next"), self.program()).expect("the folder is ours");
    }

    /// Puts a file into `$folder`, where QEMU's user can read it.
    ///
    /// # Panics
    /// If it can't be written.
    pub fn put(&self, name: &str, content: &[u8]) {
        let path = self.folder.path().join(name);
        fs::write(&path, content)
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o755)))
            .expect("the folder is ours");
    }
}
