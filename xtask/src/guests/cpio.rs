//! An initramfs: folders, programs and devices in the kernel's "newc" archive format.

use std::io::Write;

use cpio::newc::{Builder, ModeFileType, trailer};

const IN_MEMORY: &str = "a write into memory does not fail";

/// An archive in memory.
#[derive(Debug, Default)]
pub struct Archive {
    bytes: Vec<u8>,
    entries: u32,
}

impl Archive {
    pub fn folder(&mut self, name: &str) {
        self.entry(Builder::new(name).mode(0o755).set_mode_file_type(ModeFileType::Directory), &[]);
    }

    /// A file that may be run.
    pub fn program(&mut self, name: &str, content: &[u8]) {
        self.entry(Builder::new(name).mode(0o755).set_mode_file_type(ModeFileType::Regular), content);
    }

    pub fn character_device(&mut self, name: &str, major: u32, minor: u32) {
        let device = Builder::new(name).rdev_major(major).rdev_minor(minor);
        self.entry(device.mode(0o600).set_mode_file_type(ModeFileType::Char), &[]);
    }

    /// The whole archive, with its trailer.
    pub fn finish(self) -> Vec<u8> {
        trailer(self.bytes).expect(IN_MEMORY)
    }

    fn entry(&mut self, entry: Builder, content: &[u8]) {
        self.entries += 1;
        let size = u32::try_from(content.len()).expect("a file of an initramfs is smaller than 4 GiB");
        let mut writer = entry.ino(self.entries).write(&mut self.bytes, size);
        writer.write_all(content).expect(IN_MEMORY);
        writer.finish().expect(IN_MEMORY);
    }
}
