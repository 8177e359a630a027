//! The self-test that QEMU must pass before its guests get the short pauses.

use std::fs;
use std::time::Duration;

use ev_api::check::{CheckResult, Finding};
use ev_tests::{Pool, System, TestLab, TinyImage, eventually};

#[test]
fn a_lost_record_of_the_self_test_is_a_warning_until_evd_has_repeated_it() {
    let lab = TestLab::up(2, 1);
    Pool::create(&lab);
    let host = lab.plan().node("h2").unwrap();
    let pauses = || {
        let mut evd = lab.command("h2", "evd").unwrap();
        let output = evd.arg("--check").arg("--config").arg(lab.plan().config_path(host)).output().unwrap();
        let findings: Vec<Finding> = serde_json::from_slice(&output.stdout).unwrap();
        findings.into_iter().find(|finding| finding.check == "pauses").unwrap()
    };
    let is_ok =
        || Some(pauses()).filter(|found| found.result != CheckResult::Ok).map_or(Ok(()), |found| Err(found.text));
    eventually("the self-test to pass", Duration::from_secs(90), is_ok);

    let without_record = lab.with_frozen_program("h2", "evd", || {
        fs::remove_dir_all(lab.plan().run_dir(host).join("self-tests")).unwrap();
        pauses()
    });
    let without_record = without_record.unwrap().expect("evd runs");
    assert_eq!(without_record.result, CheckResult::Warning, "{}", without_record.text);
    assert!(without_record.text.contains("the running evd"), "{}", without_record.text);
    eventually("the self-test to be repeated", Duration::from_secs(90), is_ok);
}

#[test]
fn a_guest_without_a_passed_self_test_shows_its_longer_pauses_and_is_taken_over() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let records = lab.plan().run_dir(lab.plan().node("h1").unwrap()).join("self-tests");
    eventually("a file in the place of the records", Duration::from_secs(90), || {
        fs::remove_dir_all(&records).and_then(|()| fs::write(&records, [])).map_err(|error| error.to_string())
    });
    let (system, stream) = System::start_in(&lab, pool, &TinyImage::find().light(), 2, &[]).with_client();
    let short_pauses = |active| {
        system.protected_on(active);
        let stats = pool.ok(active, &["vm-stats", system.vm]);
        stats.lines().find(|line| line.starts_with("Short pauses")).expect("a line").to_owned()
    };
    let before = short_pauses("h1");
    assert!(before.contains(" no. Run ev check"), "{before}");
    system.goes_on_elsewhere_after(&stream, "h1", |active| lab.kill_guest(active, system.vm));
    let after = short_pauses("h2");
    assert!(after.ends_with(" yes"), "{after}");
    system.unnoticed(stream, &["h1", "h2"]);
}
