//! `cargo xtask bench peers`: Level 3 beside QEMU's COLO. The measuring is `tests/src/bin/ev-peers`.

use anyhow::Result;

use super::{Output, figures, lab, print};
use crate::steps::heading;

const WORKAROUND: &str = "colo_under_emulation";

pub fn run(rounds: u32, output: Output) -> Result<()> {
    lab::build()?;
    let library = super::build().example(WORKAROUND)?.with_file_name(format!("lib{WORKAROUND}.so"));
    heading("Level 3 and COLO, in turns");
    print(&figures(&lab::printed(lab::program("ev-peers")?.arg(rounds.to_string()).arg(library))?)?, output);
    Ok(())
}
