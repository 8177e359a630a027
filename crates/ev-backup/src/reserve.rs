//! Keeps a file in a folder target that a deletion can give up. restic needs room for a lock and a new index before it frees any.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use crate::failure::Result;
use crate::restic::Restic;
use crate::watchdog;

const MIB: u64 = 1 << 20;
/// The size of the reserve beside that of the index. The sum is rounded up to a power of two, so that it rarely changes.
const SPARE_MIB: u64 = 3;

fn path(restic: &Restic) -> Option<PathBuf> {
    Some(restic.local_folder()?.join("reserve"))
}

fn run(restic: &Restic, program: &str, options: &[&str], last: impl Into<OsString>) -> Result<String> {
    let mut command = watchdog::command(program);
    command.args(options).arg(last.into());
    restic.output(command)
}

fn bytes(restic: &Restic, path: &Path) -> u64 {
    let text = run(restic, "du", &["--bytes", "--summarize"], path).unwrap_or_default();
    text.split_whitespace().next().and_then(|number| number.parse().ok()).unwrap_or_default()
}

/// Makes the file as large as the room allows. The repository must exist.
pub fn make(restic: &Restic) {
    let Some(path) = path(restic) else { return };
    let mib = (bytes(restic, &path.with_file_name("index")).div_ceil(MIB) + SPARE_MIB).next_power_of_two();
    if bytes(restic, &path) >= mib * MIB {
        return;
    }
    give_up(restic);
    let mut output = OsString::from("of=");
    output.push(path);
    // A file system can compress zeros. With `excl`, dd follows no link.
    let options = ["if=/dev/urandom", "bs=1M", &format!("count={mib}"), "iflag=fullblock", "conv=excl,fsync"];
    if let Err(failure) = run(restic, "dd", &options, output) {
        eprintln!("could not keep room for deletions in the target: {}", failure.text);
    }
}

pub fn give_up(restic: &Restic) {
    let Some(path) = path(restic) else { return };
    // Some file systems free the room only when they write their journal.
    if run(restic, "rm", &[], &path).is_ok() {
        let _ = run(restic, "sync", &[], path.with_file_name(""));
    }
}
