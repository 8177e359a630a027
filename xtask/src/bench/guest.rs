//! `cargo xtask bench guest`: the speed inside a guest at Level 2, beside plain QEMU. The measuring is `tests/src/bin/ev-guest-speed.rs`.

use anyhow::Result;

use super::{Output, figures, lab, print};
use crate::steps::heading;

pub fn run(output: Output) -> Result<()> {
    lab::build()?;
    heading("disk, memory and network of two guests, in turns");
    print(&figures(&lab::printed(&mut lab::program("ev-guest-speed")?)?)?, output);
    Ok(())
}
