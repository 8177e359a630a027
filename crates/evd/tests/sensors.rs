//! A host reads the simulators of NUT and OpenIPMI with the real `upsc` and `ipmitool`. Files stand in for the kernel's counters.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use ev_api::host::HostView;
use ev_api::routes::{ListAlerts, ListHosts};
use ev_api::sensor::{SensorHealth, SupplyView};

use crate::harness::{Host, server_address, timed, within};

const LIMIT: Duration = Duration::from_secs(120);

/// Writes a file below the root that this host's sensors have.
fn put(host: &Host, name: &str, text: &str) -> PathBuf {
    let (path, new) = (host.state().with_file_name("sensors").join(name), host.state().with_file_name("new"));
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&new, text).unwrap();
    fs::set_permissions(&new, fs::Permissions::from_mode(0o755)).unwrap();
    fs::rename(new, &path).unwrap();
    path
}

/// A script that runs one of the unpacked programs.
fn script(host: &Host, command: &str) -> String {
    let unpacked = Path::new(env!("CARGO_BIN_EXE_evd")).parent().unwrap().with_file_name("sensors");
    assert!(unpacked.exists(), "run cargo xtask setup");
    format!(
        "#!/bin/sh\ncd {}; p={}; export NUT_CONFPATH=$PWD/etc/nut NUT_STATEPATH=$PWD NUT_ALTPIDPATH=$PWD \
         LD_LIBRARY_PATH=$p/lib/x86_64-linux-gnu:$p/usr/lib/x86_64-linux-gnu:$p/usr/lib PATH=$p/lib/nut:$p/usr/lib/nut:$p/bin:$p/usr/bin
        exec {command} \"$@\"\n",
        host.state().with_file_name("sensors").display(),
        unpacked.display()
    )
}

struct Simulator(Child);

impl Simulator {
    fn start(host: &Host, command: &str) -> Self {
        Self(Command::new("sh").args(["-c", &script(host, command)]).stdin(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Simulator {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

async fn shows(host: &Host, what: &str, fits: impl Fn(&HostView) -> bool) -> HostView {
    within(LIMIT, what, async || host.local().ask(ListHosts {}).await.ok()?.pop().filter(&fits)).await
}

/// Waits until the host has exactly one alert about hardware for each of these texts. No `upsmon` runs here.
async fn alerts_are(host: &Host, texts: &[&str]) {
    within(LIMIT, &format!("the alerts {texts:?}"), async || {
        let mut alerts = host.local().ask(ListAlerts {}).await.ok()?;
        alerts
            .retain(|alert| matches!(alert.kind.as_deref(), Some("on-battery" | "ups-silent" | "hardware-unhealthy")));
        alerts.retain(|alert| !alert.message.starts_with("upsmon"));
        let has = |text: &&str| alerts.iter().any(|alert| alert.message.contains(text));
        (alerts.len() == texts.len() && texts.iter().all(has)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_ups_is_an_alert_within_ten_seconds_and_its_silence_ends_none() {
    let (host, address) = (Host::start(1), server_address());
    host.create_pool().await;
    assert_eq!(shows(&host, "no UPS", |view| view.supply == SupplyView::Unwatched).await.sensors, []);
    let report = |status: &str| {
        put(&host, "rack.seq", &format!("battery.charge: 80\nbattery.runtime: 600.0\nups.status: {status}\n"))
    };
    put(&host, "etc/nut/ups.conf", &format!("[rack]\ndriver = dummy-ups\nport = {}\n", report("OL").display()));
    put(&host, "etc/nut/upsd.conf", &format!("LISTEN {address}\n"));
    put(&host, "etc/nut/upsd.users", "");
    put(&host, "../upsc", &script(&host, "upsc"));
    let driver = Simulator::start(&host, "dummy-ups -F -u root -a rack");
    let _server = Simulator::start(&host, "upsd -F -u root");
    put(&host, "etc/nut/upsmon.conf", &format!("MONITOR rack@{address} 1 me secret primary\r\n"));
    shows(&host, "the mains", |view| view.sensors.iter().any(|one| one.reading == "on mains, 80 %, lasts 10 min"))
        .await;

    report("OB");
    let ((), took) = timed(alerts_are(&host, &["switched to its battery"])).await;
    println!("the alert took {took:?}");
    assert!(took < Duration::from_secs(10));
    drop(driver);
    alerts_are(&host, &["switched to its battery", "would not notice a power failure"]).await;
    shows(&host, "an unknown supply", |view| view.supply == SupplyView::Unknown).await;
    report("OL RB");
    let _driver = Simulator::start(&host, "dummy-ups -F -u root -a rack");
    alerts_are(&host, &["its battery must be replaced"]).await;
    put(&host, "etc/nut/upsmon.conf", "");
    alerts_are(&host, &[]).await;
}

/// A board with a fan, whose critical limit is 500 RPM, and a power supply. The records are those of IPMI 2.0, section 43.
fn board(host: &Host, hundreds_rpm: u8, supply_has_failed: bool) -> Simulator {
    let record = |kind: u8, fields: &[u8], length: usize, name: &str| {
        let mut body = fields.to_vec();
        body.resize(length, 0);
        body.extend([0xc0 + u8::try_from(name.len()).unwrap()].iter().chain(name.as_bytes()));
        let head = [kind, 0, 0x51, kind, u8::try_from(body.len()).unwrap()];
        head.iter().chain(&body).map(u8::to_string).collect::<Vec<_>>().join(" ")
    };
    let fan = record(1, &[0x20, 0, 1, 29, 1, 0x7f, 0x48, 4, 1, 4, 0x20, 4, 0, 2, 2, 0, 18, 0, 0, 100], 42, "FAN 1");
    let supply = record(2, &[0x20, 0, 2, 10, 1, 0x67, 0x40, 8, 0x6f, 3, 0, 3, 0, 3, 0, 0xc0], 26, "PS 1");
    let events = "enable scanning none 000000000000000 000000000000000 000000000000000 000000000000000";
    let commands = format!(
        "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 1 0x9f 0 0\nmain_sdr_add 0x20 {fan}\nmain_sdr_add 0x20 {supply}\n\
         sensor_add 0x20 0 1 4 1\nsensor_set_event_support 0x20 0 1 {events}\nsensor_set_threshold 0x20 0 1 settable 000010 0 0 0 0 5 0\n\
         sensor_set_value 0x20 0 1 {hundreds_rpm} 0\nsensor_add 0x20 0 2 8 0x6f\nsensor_set_event_support 0x20 0 2 {events}\n\
         sensor_set_bit 0x20 0 2 0 1 0\nsensor_set_bit 0x20 0 2 1 {} 0\nmc_enable 0x20\n",
        u8::from(supply_has_failed)
    );
    put(host, "board.emu", &commands);
    let address = server_address();
    let lan = format!(
        "name \"board\"\nset_working_mc 0x20\nstartlan 1\naddr {address} 9623\npriv_limit admin\nallowed_auths_admin none\n\
         allowed_auths_user none\nendlan\nuser 2 true \"me\" \"x\" admin 10 none\n"
    );
    put(host, "lan.conf", &lan);
    put(host, "../ipmitool", &script(host, &format!("ipmitool -I lan -H {address} -p 9623 -U me -P x -A none")));
    Simulator::start(host, "ipmi_sim -n -p -s . -c lan.conf -f board.emu")
}

#[tokio::test]
async fn a_dead_fan_and_a_dead_power_supply_are_alerts_until_the_board_says_otherwise() {
    let mut host = Host::start(1);
    put(&host, "dev/ipmi0", "");
    let broken = board(&host, 0, true);
    host.create_pool().await;
    let faults = ["FAN 1 reports a fault: its reading is critically low", "PS 1 reports a fault: Failure detected"];
    alerts_are(&host, &faults).await;
    drop(broken);
    host.restart();
    shows(&host, "a silent board", |view| view.sensors.iter().any(|one| one.health == SensorHealth::Unknown)).await;
    // When this alert is there, the pool master has decided about the others too.
    put(&host, "sys/devices/system/edac/mc/mc0/ue_count", "1");
    put(&host, "sys/devices/system/edac/mc/mc0/ce_count", "0");
    alerts_are(&host, &[faults[0], faults[1], "mc0"]).await;
    let _repaired = board(&host, 54, false);
    host.restart();
    alerts_are(&host, &["mc0"]).await;
    shows(&host, "the fan", |view| view.sensors.iter().any(|one| one.reading == "5400 RPM")).await;
}

#[tokio::test]
async fn an_unreadable_counter_of_memory_errors_ends_no_alert_and_an_ignored_one_raises_none() {
    let host = Host::start_as(1, Path::new(env!("CARGO_BIN_EXE_evd")), "ignored_sensors = ['MC2']");
    let count = |name: &str, text: &str| put(&host, &format!("sys/devices/system/edac/mc/{name}_count"), text);
    for (name, text) in
        [("mc0/ce", "10\n"), ("mc0/ue", "0"), ("mc1/ce", "9"), ("mc1/ue", "0"), ("mc2/ce", "0"), ("mc2/ue", "3")]
    {
        count(name, text);
    }
    host.create_pool().await;
    alerts_are(&host, &["mc0 reports a fault: at least 10"]).await;
    count("mc0/ce", "");
    count("mc1/ue", "1");
    alerts_are(&host, &["mc0", "mc1 reports a fault: an error of the memory could not be corrected"]).await;
}
