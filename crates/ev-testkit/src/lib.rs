//! Helpers that the tests of several crates share. Each one fails the test if the machine lacks something, so that no test
//! passes without running.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// Set in the second run of a test.
const SECOND_RUN: &str = "EVENKEEL_TEST_SECOND_RUN";

/// Whether this process is the one that [`run_again`] has started.
#[must_use]
pub fn is_second_run() -> bool {
    std::env::var_os(SECOND_RUN).is_some()
}

/// Runs the calling test again in a mount namespace of its own. `script` is shell that runs in `folder`, prepares the
/// mounts, and starts the test with `"$@"`.
///
/// # Panics
/// If the second run fails, or runs no test.
pub fn run_again(folder: &Path, script: &str) {
    // The test harness names each test's thread after the test, with its modules.
    let thread = std::thread::current();
    run_test(thread.name().expect("a test has a named thread"), folder, script);
}

fn run_test(name: &str, folder: &Path, script: &str) {
    let program = std::env::current_exe().expect("a running program has a path");
    let mut command = Command::new("unshare");
    // A private copy of the mounts would keep the disks of other tests' labs in use.
    command.args(["--mount", "--propagation", "slave", "sh", "-e", "-c", script, "sh"]).arg(program);
    command.args(["--exact", name, "--nocapture"]).env(SECOND_RUN, "1").current_dir(folder);
    let output = command.output().expect("unshare is installed");
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    eprint!("{said}");
    assert!(output.status.success(), "the second run of {name} failed: {}", output.status);
    // A test program that finds no test of that name exits with 0, too.
    assert!(said.contains("test result: ok. 1 passed"), "the second run did not run {name}");
}

/// The folder with the programs of this build, such as `target/debug`.
///
/// # Panics
/// If this program is in no folder.
#[must_use]
pub fn build_folder() -> PathBuf {
    let program = std::env::current_exe().expect("a running program has a path");
    let folder = program.parent().expect("a program lies in a folder");
    // Cargo puts a test into `build/PACKAGE/HASH/out`, and `cargo xtask test --kvm` links it into `deps`.
    let depth = [("out", 4), ("deps", 1)].into_iter().find(|(name, _)| folder.ends_with(name));
    folder.ancestors().nth(depth.map_or(0, |(_, depth)| depth)).expect("a test lies in a build's folder").to_owned()
}

/// The folder in which `cargo xtask setup` has unpacked the packages of QEMU 10.0.
///
/// # Panics
/// If QEMU 10.0 is not there.
#[must_use]
pub fn qemu_10() -> PathBuf {
    let program = std::env::current_exe().expect("a running program has a path");
    let mut roots = program.ancestors().map(|folder| folder.join("qemu-10.0/root"));
    let root = roots.find(|root| root.join("usr/bin/qemu-system-x86_64").exists());
    root.expect("QEMU 10.0 is missing: run `cargo xtask setup`")
}

/// A copy of [`qemu_10`] that each user can run. The checkout can be in a folder that only root may enter, such as `/root`.
///
/// # Panics
/// If QEMU 10.0 is not there, or the copy has no room.
#[must_use]
pub fn public_qemu_10() -> TempDir {
    let copy = tempfile::tempdir().expect("a temporary folder");
    let status = Command::new("cp").arg("-aT").arg(qemu_10()).arg(copy.path()).status();
    assert!(status.expect("cp is installed").success(), "could not copy QEMU 10.0");
    copy
}

/// Checks a page of the manual that is made from the program. With `EVENKEEL_WRITE_REFERENCE`, it writes the page instead.
/// `text` is the part between the lines `<!-- begin: PART -->` and `<!-- end: PART -->` of `docs/<page>`.
///
/// # Panics
/// If the page has another text.
pub fn assert_reference(page: &str, part: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(page);
    let old = std::fs::read_to_string(&path).expect("the page exists");
    let (begin, end) = (format!("<!-- begin: {part} -->\n"), format!("<!-- end: {part} -->\n"));
    let (before, rest) = old.split_once(&begin).expect("the part has a beginning");
    let (_, after) = rest.split_once(&end).expect("the part has an end");
    let new = format!("{before}{begin}\n{}\n\n{end}{after}", text.trim_end());
    if std::env::var_os("EVENKEEL_WRITE_REFERENCE").is_some() {
        return std::fs::write(&path, new).expect("the page can be written");
    }
    assert!(old == new, "docs/{page} is older than the program: run cargo xtask reference, and read what it changes");
}

/// A table of the settings of a configuration file, from its JSON schema. `prefix` stands before each name.
///
/// # Panics
/// If a setting has no description.
#[must_use]
pub fn table_of_settings(schema: &serde_json::Value, prefix: &str) -> String {
    let mut table = String::new();
    for (name, setting) in schema["properties"].as_object().expect("the file has settings") {
        let meaning = setting["description"].as_str().unwrap_or_else(|| panic!("give {name} a doc comment"));
        let is_required = schema["required"].as_array().is_some_and(|names| names.contains(&name.as_str().into()));
        let default = match &setting["default"] {
            _ if is_required => "required".to_owned(),
            serde_json::Value::Null => String::new(),
            value => format!("`{value}`"),
        };
        table += &format!("| `{prefix}{name}` | {default} | {} |\n", meaning.replace('\n', " "));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_run_sees_the_mounts_of_the_script() {
        if is_second_run() {
            return assert!(Path::new("/mnt/made-by-the-script").exists());
        }
        run_again(Path::new("/"), "mount -t tmpfs none /mnt; touch /mnt/made-by-the-script; exec \"$@\"");
        assert!(!Path::new("/mnt/made-by-the-script").exists());
    }

    #[test]
    #[should_panic(expected = "did not run no_such_test")]
    fn a_second_run_that_finds_no_test_is_a_failure() {
        run_test("no_such_test", Path::new("/"), "exec \"$@\"");
    }
}
