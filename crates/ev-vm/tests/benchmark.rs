//! No other test runs the example that `cargo xtask bench checkpoint` and `bench watched` need.

use std::process::Command;

#[test]
fn the_example_finds_its_guest_and_measures_a_pause() {
    let example = ev_testkit::build_folder().join("examples/pause");
    let output = Command::new(example).args(["--checkpoints", "3", "1/0/0"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let figures: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(figures["pause_ms"]["median"].as_f64().unwrap() > 0.0, "{figures}");
}
