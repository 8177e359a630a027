//! The clock of the pool master jumps by years, and comes back.

use std::process::Command;
use std::time::Duration;

use ev_tests::{Pool, TestLab, eventually};

const LIMIT: Duration = Duration::from_secs(90);

#[test]
fn a_wrong_clock_is_an_alert_and_leaves_no_certificate_or_audit_file_in_the_future() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let clock = tempfile::NamedTempFile::new().expect("a file");
    let set_clocks = |offset: &str| std::fs::write(&clock, offset).expect("it is ours");
    // The lab starts its daemons through this program.
    let with_clock = format!(
        "#!/bin/sh\nshift; LD_PRELOAD=/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1 FAKETIME_TIMESTAMP_FILE={} \
         FAKETIME_CACHE_DURATION=1 DONT_FAKE_MONOTONIC=1 exec \"$@\"\n",
        clock.path().display()
    );
    let use_clock = |host: &str| {
        lab.cover_file(host, "/usr/bin/setsid", Some(&with_clock));
        lab.kill_program(host, "evd").expect("it is on");
    };
    let wait_for_alert = |text: Option<&str>| {
        eventually("the alert", LIMIT, || {
            let alerts = pool.ev("h2", &["alert-list", "--output", "json"]).map_err(|failure| failure.to_string())?;
            let fits = text.map_or(!alerts.contains("clock-wrong"), |text| alerts.contains(text));
            if fits { Ok(()) } else { Err(alerts) }
        });
    };
    let is_authority_valid = || {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, pool.ev("h1", &["certificate-authority"]).unwrap_or_default()).expect("it is ours");
        let openssl = Command::new("openssl").args(["verify", "-CAfile"]).args([file.path(); 2]).output();
        openssl.expect("openssl is installed").status.success()
    };
    assert!(is_authority_valid());
    set_clocks("+11y");
    use_clock("h1");
    wait_for_alert(Some("the clock of h2 is more than a year behind the clock of h1"));
    // Now nothing shows that the time is wrong.
    use_clock("h2");
    wait_for_alert(None);
    eventually("an authority of the future", LIMIT, || if is_authority_valid() { Err("it is valid") } else { Ok(()) });
    eventually("a record", LIMIT, || pool.ev("h1", &["pool-set", "--storage-timeout", "20000"]));

    set_clocks("+0");
    let folder = lab.plan().state_dir(lab.plan().node("h1").expect("a host")).join("audit");
    let future = Command::new("date").args(["--date=+11 years", "+%Y-"]).output().expect("date is installed").stdout;
    let future = String::from_utf8_lossy(&future).trim().to_owned();
    eventually("the present", LIMIT, || {
        pool.ev("h1", &["pool-set", "--storage-timeout", "30000"]).map_err(|failure| failure.to_string())?;
        let files: Vec<_> =
            std::fs::read_dir(&folder).expect("the trail").flatten().map(|file| file.file_name()).collect();
        let is_present = !files.iter().any(|name| name.to_string_lossy().starts_with(&future));
        if is_present && is_authority_valid() { Ok(()) } else { Err(format!("{files:?}")) }
    });
    pool.ok("h1", &["audit-verify"]);
}
