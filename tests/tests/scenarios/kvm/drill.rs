//! A guest is measured, backed up and drilled, and its client keeps one connection.

use ev_api::drill::DrillVerdict::{Kept, Unproven};
use ev_api::measure::Level3Cost;
use ev_tests::{Pool, TestLab};

use super::{KVM, protected};
use crate::drill::{assert_found, back_up, drill};

const BOOT_S: u64 = 30;

#[test]
fn a_backup_a_drill_and_a_measurement_keep_the_clients_connection() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = protected(&lab, Pool::create(&lab));
    back_up(&lab, system.pool);
    let report = drill(system.pool, BOOT_S);
    for promise in ["takeover", "return", "restore"] {
        assert_found(&report, promise, Kept);
    }
    // This guest has neither an agent nor a login prompt.
    let boot = assert_found(&report, "boot", Unproven);
    assert!(boot.serial.as_ref().is_some_and(|text| text.contains("EVENKEEL-GUEST")), "{boot:?}");
    system.assert_runs_with("h1", KVM);
    system.goes_on(&stream);

    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
    system.wait("h1", "the standby to be released", |view| view.level == 2 && view.memory.is_none());
    let cost: Level3Cost = system.pool.json("h1", &["vm-candidacy", system.vm, "--measure", "5s"]);
    assert!(cost.bytes_per_s > 0 && cost.pause_median_us > 0, "{cost:?}");
    system.goes_on(&stream);
    system.unnoticed(stream, &["h1", "h2", "h1"]);
}
