//! Removes the labs of tests that have ended. An interrupted test leaves its hosts running, and others leave their backups.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::programs::Build;
use crate::run::quiet;

const LABS: &str = "/var/tmp/ev-lab";

/// `ev-lab` must be built. A lab that resists is only named.
pub fn remove() {
    for entry in fs::read_dir(LABS).into_iter().flatten().flatten() {
        if has_ended(&entry.file_name().to_string_lossy())
            && let Err(error) = remove_one(&entry.path())
        {
            eprintln!("the old lab in {} was not removed: {error:#}", entry.path().display());
        }
    }
}

/// A test calls its labs `t<process>-<number>`.
fn has_ended(name: &str) -> bool {
    name.strip_prefix('t').and_then(|rest| rest.split_once('-')).is_some_and(|(process, number)| {
        [process, number].iter().all(|text| text.parse::<u32>().is_ok())
            && Path::new("/proc").join(process).try_exists().is_ok_and(|exists| !exists)
    })
}

fn remove_one(folder: &Path) -> Result<()> {
    if folder.join("lab.json").try_exists()? {
        quiet(Command::new(Build::Shared.folder().join("ev-lab")).args(["down", "--dir"]).arg(folder))?;
    }
    quiet(Command::new("rm").args(["-rf", "--one-file-system"]).arg(folder)).map(drop)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_labs_of_people_and_of_running_tests_stay() {
        let names = ["t999999999-0", &format!("t{}-0", std::process::id()), "lab", "test-1", "t999999999-mine"];
        assert_eq!(names.map(super::has_ended), [true, false, false, false, false]);
    }
}
