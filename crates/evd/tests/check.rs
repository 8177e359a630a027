//! What `evd --check` finds on this machine, with real trial guests.

use std::process::Command;

use ev_api::check::{CheckResult, Finding};

#[test]
fn each_check_has_a_result_on_a_machine_that_can_be_a_host() {
    let folder = tempfile::tempdir().unwrap();
    let [.., high, low] = std::process::id().to_be_bytes();
    let (path, place) = (folder.path().join("evd.toml"), folder.path().display());
    let text =
        format!("management_address = '127.80.{high}.{low}'\nstate_dir = '{place}/state'\nrun_dir = '{place}/run'\n");
    std::fs::write(&path, text).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_evd")).arg("--check").arg("--config").arg(path).output().unwrap();
    let findings: Vec<Finding> = serde_json::from_slice(&output.stdout).unwrap();
    println!("{findings:#?}");
    // Level 3 is tried only where Linux is new enough.
    let checks: Vec<&str> = findings.iter().map(|one| one.check.as_str()).filter(|check| *check != "level-3").collect();
    let expected =
        "configuration linux qemu kvm vlans detours firewall uplinks io-uring control-groups swap clock ports room";
    assert_eq!(checks.join(" "), expected);
    assert!(findings.iter().all(|one| one.result != CheckResult::Failed));
}
