//! Makes a block device of a file, in the place of a person's drive.

use std::fs;
use std::path::Path;
use std::process::Command;

/// A loop device on a new file of that size. Dropped, it is detached.
#[derive(Debug)]
pub struct LoopDevice(pub String);

impl LoopDevice {
    /// # Panics
    /// If the kernel gives none.
    pub fn new(image: &Path, bytes: u64) -> Self {
        fs::File::create(image).and_then(|file| file.set_len(bytes)).expect("there is room");
        let output = Command::new("losetup").args(["--find", "--show"]).arg(image).output().expect("losetup runs");
        assert!(output.status.success(), "{output:?}");
        Self(String::from_utf8(output.stdout).expect("a path").trim().to_owned())
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        let _ = Command::new("losetup").args(["--detach", &self.0]).status();
    }
}
