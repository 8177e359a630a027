//! Guests for the tests and the demo, made from Debian packages and cached below `target/guests`.

mod boot_sector;
pub mod cache;
mod cloud;
pub mod cpio;
pub mod debian;
mod debian_cd;
mod disk;
mod installer;
pub mod kernel;
pub mod machine;
mod share_servers;
mod tiny;
mod usb;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::run::target;
use crate::steps::step;

/// The guests of [`make_small`].
pub const SMALL: &str = "boot-sector,tiny,tiny-pc,installer";

/// Where the made guests lie.
pub fn folder() -> PathBuf {
    target().join("guests")
}

/// Makes the guests that are not there yet, and gets the servers that may need an emulated machine.
pub fn make() -> Result<()> {
    make_small()?;
    cloud::ensure()?;
    share_servers::ensure()?;
    make_debian()?;
    debian_cd::ensure()
}

/// Makes the tiny guest alone.
pub fn make_tiny() -> Result<()> {
    fs::create_dir_all(folder())?;
    tiny::ensure().map(drop)
}

/// Makes the guest with Debian and PostgreSQL alone.
pub fn make_debian() -> Result<()> {
    let image = folder().join(debian::image_name()?);
    if !image.exists() {
        debian::check_tools()?;
        let counter = tiny::build_program()?;
        step("making the Debian guest", 90, || debian::build(&image, &folder().join("debian.work"), &counter))?;
    }
    remove_older(&image)
}

/// Makes those that are there within seconds. They are enough for the tests that each change must pass.
pub fn make_small() -> Result<()> {
    fs::create_dir_all(folder())?;
    boot_sector::ensure()?;
    let tiny = tiny::ensure()?;
    tiny::ensure_for_pc()?;
    installer::ensure(&tiny)
}

/// Images of earlier recipes: the scenarios take the one that there is.
fn remove_older(image: &Path) -> Result<()> {
    for entry in fs::read_dir(folder())? {
        let path = entry?.path();
        if path != image && path.extension().is_some_and(|extension| extension == "qcow2") {
            fs::remove_file(&path)?;
        }
    }
    Ok(())
}
