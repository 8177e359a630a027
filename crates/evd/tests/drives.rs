//! Hosts report the health of their drives. A script stands in for `smartctl`.

use std::os::unix::fs::PermissionsExt;

use ev_api::host::{DriveHealth, DrivesView};
use ev_api::routes::{ListAlerts, ListHosts};

use crate::harness::{Host, eventually};

/// Lists one drive, and refuses a query that could wake it.
const SCRIPT: &str = r#"#!/bin/sh
case "$*" in
*--scan) echo '{"smartctl": {"exit_status": 0}, "devices": [{"name": "/dev/made-up", "type": "scsi"}]}'; exit ;;
*--nocheck=standby,3*"--device sat,auto /dev/made-up") ;;
*) exit 1 ;;
esac
"#;

/// Installs a stand-in that runs `answer` for its drive. The daemon checks the drives at its start.
fn restart_with(host: &mut Host, answer: &str) {
    host.kill();
    let program = host.state().with_file_name("smartctl");
    std::fs::write(&program, format!("{SCRIPT}{answer}\n")).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    host.restart();
}

async fn drives(host: &Host) -> DrivesView {
    eventually("a check of the drives", async || host.local().ask(ListHosts {}).await.ok()?.pop()?.drives).await
}

#[tokio::test]
async fn a_failing_drive_is_an_alert_until_it_is_good() {
    let mut host = Host::start(1);
    host.create_pool().await;
    assert!(drives(&host).await.trouble.unwrap().contains("apt install smartmontools"));
    for (answer, health) in [
        (r#"echo '{"smart_status": {"passed": false}}'; exit 8"#, DriveHealth::Failing),
        (
            r#"echo '{"smartctl": {"exit_status": 3, "messages": [{"string": "Device is in STANDBY mode"}]}}'; exit 3"#,
            DriveHealth::Asleep,
        ),
        ("echo nonsense", DriveHealth::Unknown),
        (r#"echo '{"smart_status": {"passed": true}}'"#, DriveHealth::Good),
    ] {
        restart_with(&mut host, answer);
        assert_eq!(drives(&host).await.found[0].health, health);
        eventually("the alert to follow the drive", async || {
            let alerts = host.local().ask(ListAlerts {}).await.ok()?;
            let has_alert = alerts.iter().any(|alert| alert.kind.as_deref() == Some("drive-unhealthy"));
            (has_alert == (health != DriveHealth::Good)).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_host_reports_its_status_while_smartctl_hangs() {
    let mut host = Host::start(1);
    // The script ends when the daemon no longer reads its output.
    restart_with(&mut host, r#"touch "$0.hangs"; while echo; do sleep 1; done"#);
    host.create_pool().await;
    eventually("smartctl to hang", async || host.state().with_file_name("smartctl.hangs").exists().then_some(())).await;
    let status = async || host.local().ask(ListHosts {}).await.ok()?.pop().filter(|view| view.cpus > 0);
    assert_eq!(eventually("the host's status", status).await.drives, None);
}
