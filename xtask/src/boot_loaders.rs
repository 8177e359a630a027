//! Debian's boot loaders for the test of Secure Boot, and Memtest86+. They are only unpacked: they would install themselves on this machine.

use std::fs;

use anyhow::Result;

use crate::packages;
use crate::run::target;
use crate::steps::step;

const PACKAGES: [&str; 4] = ["shim-signed", "shim-unsigned", "grub-efi-amd64-signed", "memtest86+"];

/// Unpacks them if they are not there.
pub fn ensure() -> Result<()> {
    let (folder, fresh) = (target().join("boot-loaders"), target().join("boot-loaders.new"));
    if PACKAGES.iter().all(|name| folder.join("usr/share/doc").join(name).exists()) {
        return Ok(());
    }
    step("unpacking boot loaders for the tests", 5, || {
        [&fresh, &folder].into_iter().filter(|old| old.exists()).try_for_each(fs::remove_dir_all)?;
        fs::create_dir_all(&fresh)?;
        packages::with_patience(|| packages::unpack(&PACKAGES.map(str::to_owned), &[], &fresh.join("root")))?;
        fs::rename(fresh.join("root"), &folder)?;
        Ok(fs::remove_dir_all(&fresh)?)
    })
}
