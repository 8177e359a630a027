//! A standby site with an older processor.

use ev_api::drill::DrillReport;
use ev_api::drill::DrillVerdict::Unproven;
use ev_tests::{Sites, TestLab};

use super::KVM;
use super::hosts::{WITHOUT_AVX2, qemu_with_library};
use crate::drill::assert_found;
use crate::firmware::ask;

#[test]
fn a_missing_feature_is_refused_at_once_and_an_older_model_is_drilled_and_fails_over() {
    let qemu = qemu_with_library();
    qemu.change("h3", WITHOUT_AVX2);
    let lab = TestLab::sites_with(&qemu);
    let sites = Sites::create(&lab);
    sites.create_tiny("");
    sites.refused("h3", &sites.adding("h3"), "h3 lacks avx2");
    sites.ok("h3", "vm-create probe --memory 64 --disk 8M");
    sites.ok("h1", &format!("vm-set shop --cpu {}", sites.pool.vm("h3", "probe").cpu_model));
    sites.ok("h1", "vm-start shop");
    ask(&lab, "data", |guest| guest.fill(0, 1, 1));
    sites.add("h3", "--every 1h");
    sites.first_round("h3");
    sites.ok("h3", "drill shop --yes --boot-seconds 30");
    let report: DrillReport = sites.pool.json("h3", &["drill-show"]);
    let boot = assert_found(&report, "boot of the copy", Unproven);
    assert!(boot.serial.as_ref().is_some_and(|text| text.contains("EVENKEEL-GUEST")), "{boot:?}");
    ask(&lab, "later data", |guest| guest.fill(0, 1, 2));
    sites.move_tiny("h1", "h3");
    ask(&lab, "that data", |guest| guest.check(0, 1, 2));
    assert_eq!(sites.pool.vm("h3", Sites::VM).accelerator.as_deref(), Some(KVM));
}
