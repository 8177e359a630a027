//! The self-test that QEMU must pass before its guests get the short pauses.

use std::fs;
use std::time::Duration;

use ev_api::check::{CheckResult, Finding};
use ev_tests::{Pool, TestLab, eventually};
use rustix::process::{Pid, Signal, kill_process};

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

    let evd = lab.processes("h2").unwrap().into_iter().find(|process| process.program == "evd").unwrap();
    let evd = Pid::from_raw(evd.pid.try_into().unwrap()).unwrap();
    kill_process(evd, Signal::STOP).unwrap();
    fs::remove_dir_all(lab.plan().run_dir(host).join("self-tests")).unwrap();
    let without_record = pauses();
    kill_process(evd, Signal::CONT).unwrap();
    assert_eq!(without_record.result, CheckResult::Warning, "{}", without_record.text);
    assert!(without_record.text.contains("the running evd"), "{}", without_record.text);
    eventually("the self-test to be repeated", Duration::from_secs(90), is_ok);
}
