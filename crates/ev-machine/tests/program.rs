//! The program on a machine that has not booted from the installer image.

use std::process::Command;

#[test]
fn the_installer_refuses_to_run_on_an_installed_system() {
    let output = Command::new(env!("CARGO_BIN_EXE_ev-machine")).arg("install").output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("only after a boot from the installer image"), "{said}");
}
