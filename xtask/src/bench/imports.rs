//! `cargo xtask bench import`: an import beside `qemu-img convert`. The measuring is `tests/src/bin/ev-imports.rs`.

use anyhow::Result;

use super::{Output, figures, lab, print};
use crate::steps::heading;

pub fn run(output: Output) -> Result<()> {
    lab::build()?;
    heading("importing a disk in four formats");
    print(&figures(&lab::printed(&mut lab::program("ev-imports")?)?)?, output);
    Ok(())
}
