//! The programs with which a test runs the manual's examples for Python and Ansible.

use std::fs;
use std::process::Command;

use anyhow::Result;

use crate::packages;
use crate::run::{quiet, target};
use crate::steps::step;

const WANTED: &str = "ansible-core==2.19.15 openapi-python-client==0.29.1";

/// Installs them if they are not there.
pub fn ensure() -> Result<()> {
    let folder = target().join("python");
    let stamp = folder.join("installed");
    if fs::read_to_string(&stamp).is_ok_and(|installed| installed == WANTED) {
        return Ok(());
    }
    step("installing Ansible and a generator of clients for the tests", 30, || {
        quiet(Command::new("/usr/bin/python3").args(["-m", "venv", "--clear"]).arg(&folder))?;
        packages::with_patience(|| quiet(Command::new(folder.join("bin/pip")).arg("install").args(WANTED.split(' '))))?;
        Ok(fs::write(stamp, WANTED)?)
    })
}
