//! What `evd --check` finds on this machine, with real trial guests.

use std::path::Path;
use std::process::Command;

use ev_api::check::{CheckResult, Finding};

/// What this copy of evd finds.
fn check(evd: &Path) -> Vec<Finding> {
    let folder = tempfile::tempdir().unwrap();
    let [.., high, low] = std::process::id().to_be_bytes();
    let (path, place) = (folder.path().join("evd.toml"), folder.path().display());
    let text =
        format!("management_address = '127.80.{high}.{low}'\nstate_dir = '{place}/state'\nrun_dir = '{place}/run'\n");
    std::fs::write(&path, text).unwrap();
    let output = Command::new(evd).arg("--check").arg("--config").arg(path).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn an_evd_without_the_tracking_library_names_the_command_that_builds_it() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let alone = folder.path().join("evd");
    std::fs::hard_link(env!("CARGO_BIN_EXE_evd"), &alone).unwrap();
    let level_3 = check(&alone).into_iter().find(|one| one.check == "level-3").unwrap();
    assert_eq!(level_3.result, CheckResult::Warning, "is the package evenkeel installed on this machine?");
    assert!(level_3.repair.is_some_and(|command| command.contains("--package ev-ramtrack")));
}

#[test]
fn each_check_has_a_result_on_a_machine_that_can_be_a_host() {
    let findings = check(Path::new(env!("CARGO_BIN_EXE_evd")));
    println!("{findings:#?}");
    // Level 3 is tried only where Linux is new enough.
    let checks: Vec<&str> =
        findings.iter().map(|one| one.check.as_str()).filter(|check| !["level-3", "pauses"].contains(check)).collect();
    let expected = "configuration linux encryption qemu kvm vlans detours firewall uplinks io-uring control-groups real-time swap clock ports room console";
    assert_eq!(checks.join(" "), expected);
    assert!(findings.iter().all(|one| one.result != CheckResult::Failed));
}
