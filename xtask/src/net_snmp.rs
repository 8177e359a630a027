//! The SNMP programs of net-snmp, with which the tests ask and listen: unpacked, not installed, since the installed ones start daemons.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::packages;
use crate::run::{quiet, target};
use crate::steps::step;

const PACKAGES: [&str; 2] = ["snmp", "snmptrapd"];

/// The package with the base modules of SNMP, on which our MIB is built. Debian's net-snmp has none of them.
const BASE_MODULES: &str = "erlang-snmp";

fn folder() -> PathBuf {
    target().join("net-snmp")
}

/// Unpacks them if they are not there.
pub fn ensure() -> Result<()> {
    if folder().exists() {
        return Ok(());
    }
    step("unpacking SNMP programs for the tests", 5, unpack)
}

fn unpack() -> Result<()> {
    let fresh = folder().with_extension("new");
    if fresh.exists() {
        fs::remove_dir_all(&fresh)?;
    }
    fs::create_dir_all(&fresh)?;
    let names = packages::with_what_they_need(&PACKAGES)?;
    packages::with_patience(|| packages::unpack(&names, &[], &fresh.join("root")))?;
    let (base, mibs) = (fresh.join("base"), fresh.join("mibs"));
    packages::with_patience(|| packages::unpack(&[BASE_MODULES.to_owned()], &[], &base))?;
    fs::create_dir(&mibs)?;
    let mut find = Command::new("find");
    quiet(find.arg(&base).args(["-name", "SNMPv2-*.mib", "-exec", "cp", "-t"]).arg(&mibs).args(["{}", "+"]))?;
    fs::remove_dir_all(&base)?;
    fs::rename(&fresh, folder())?;
    Ok(())
}
