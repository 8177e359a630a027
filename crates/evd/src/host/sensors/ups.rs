//! Asks NUT about each UPS that feeds this host.

use std::path::Path;
use std::time::Duration;

use ev_api::sensor::{SensorHealth, SensorView};
use ev_core::troubles::{SensorSource, Supply};
use ev_setup::nut::{self, Monitoring};

use super::{Readings, root, sensor};
use crate::host::probe::Probe;

/// After this time `upsc` is killed, and the state of the UPS is unknown.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The name of the sensor that says whether a low battery would shut the host down.
pub const SHUTDOWN: &str = "upsmon";
/// Words of `ups.status` that name a fault.
const FAULTS: [(&str, &str); 5] = [
    ("RB", "its battery must be replaced"),
    ("OVER", "it is overloaded"),
    ("BYPASS", "it bypasses its battery"),
    ("OFF", "its output is off"),
    ("ALARM", "it gives an alarm, which upsc shows"),
];

#[must_use]
pub fn probe() -> Probe {
    Probe::installed("upsc", "nut-client", TIMEOUT)
}

pub async fn check(upsc: &mut Probe) -> (Supply, Readings) {
    let files = || {
        let monitoring = Monitoring::of(&nut::read(&root(), "upsmon.conf")?);
        // upsmon ends when it has ordered the shutdown.
        Ok((monitoring, is_upsmon_running(&root()) || root().join("run").join(nut::POWER_OFF_UNIT).exists()))
    };
    let (monitoring, is_running) =
        match tokio::task::spawn_blocking(files).await.map_err(std::io::Error::from).flatten() {
            Ok((monitoring, true)) if !monitoring.names_ups => {
                return (
                    Supply::Unknown,
                    Readings::failed("upsmon is running, but its upsmon.conf names no UPS".to_owned()),
                );
            }
            Ok((monitoring, _)) if monitoring.feeds.is_empty() => return (Supply::Unwatched, Readings::default()),
            Ok(found) => found,
            Err(error) => return (Supply::Unknown, Readings::failed(error.to_string())),
        };
    let (mut readings, mut feeds) = (Readings::default(), Vec::new());
    for (name, supplies) in &monitoring.feeds {
        let answer = upsc.run(&["--", name]).await.and_then(|answer| answer.failure.map_or(Ok(answer.text), Err));
        let unknown = |why| (Supply::Unknown, sensor(SensorSource::Ups, name, "", Some((SensorHealth::Unknown, why))));
        let (supply, view) = answer.and_then(|text| read(name, &text)).unwrap_or_else(unknown);
        feeds.push((supply, *supplies));
        readings.sensors.push(view);
    }
    let supply = together(&feeds, monitoring.supplies_min);
    let fault = if !is_running && supply.is_battery() {
        Some("it is not running. Before the battery is empty, run there: systemctl start evenkeel-power-off")
    } else if !is_running {
        Some("it is not running, so a low battery would not shut this host down. Run there: ev setup --ups existing")
    } else {
        (!monitoring.ends_guests_in_time())
            .then_some("its shutdown gives the VMs no time limit. Run there: ev setup --ups existing")
    };
    let verdict = fault.map(|why| (SensorHealth::Warning, why.to_owned()));
    readings.sensors.push(sensor(SensorSource::Ups, SHUTDOWN, if is_running { "running" } else { "stopped" }, verdict));
    (supply, readings)
}

fn is_upsmon_running(root: &Path) -> bool {
    let pid =
        std::fs::read_to_string(root.join("run/nut/upsmon.pid")).ok().and_then(|pid| pid.trim().parse::<u32>().ok());
    pid.is_some_and(|pid| {
        std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim() == "upsmon")
    })
}

/// `text` has a line for each variable of the UPS.
fn read(name: &str, text: &str) -> Result<(Supply, SensorView), String> {
    let value = |variable: &str| text.lines().find_map(|line| line.strip_prefix(variable)?.strip_prefix(": "));
    let has = |word: &str| value("ups.status").is_some_and(|status| status.split_whitespace().any(|one| one == word));
    let (supply, words) = match (has("OL"), has("OB")) {
        _ if has("FSD") => (Supply::LowBattery, "shutting down"),
        // These are no reason to leave this host, and none to move there.
        _ if has("OFF") => (Supply::Unknown, "off"),
        (is_online, is_drawing) if has("CAL") && (is_drawing || !is_online) => (Supply::Unknown, "testing its battery"),
        (true, false) => (Supply::Mains, "on mains"),
        (false, true) if has("LB") => (Supply::LowBattery, "battery low"),
        (false, true) => (Supply::Battery, "on battery"),
        _ => return Err("it does not say whether it has mains power".to_owned()),
    };
    let number = |variable: &str| value(variable)?.trim().split('.').next()?.parse::<u32>().ok();
    let (charge_percent, runtime_s) = (number("battery.charge"), number("battery.runtime"));
    let figures = [
        charge_percent.map(|charge| format!(", {charge} %")),
        runtime_s.map(|time| format!(", lasts {} min", time / 60)),
    ];
    let reading = words.to_owned() + &figures.into_iter().flatten().collect::<String>();
    let mut faults: Vec<&str> = FAULTS.iter().filter(|(word, _)| has(word)).map(|(_, fault)| *fault).collect();
    faults.extend((has("LB") && !supply.is_battery()).then_some("its battery is nearly empty"));
    let verdict = (!faults.is_empty()).then(|| (SensorHealth::Warning, faults.join("; ")));
    Ok((supply, SensorView { charge_percent, runtime_s, ..sensor(SensorSource::Ups, name, &reading, verdict) }))
}

/// The best state that enough power supplies of the host have. A silent UPS may have its mains.
fn together(feeds: &[(Supply, u16)], needed: u16) -> Supply {
    let mut count = 0_u16;
    let is_enough = |state: &Supply| {
        count = feeds.iter().filter(|(has, _)| has == state).fold(count, |sum, (_, more)| sum.saturating_add(*more));
        count >= needed
    };
    [Supply::Mains, Supply::Unknown, Supply::Battery, Supply::LowBattery]
        .into_iter()
        .find(is_enough)
        .unwrap_or(Supply::Unknown)
}

#[cfg(test)]
mod tests {
    use super::Supply::{Battery, LowBattery, Mains, Unknown};
    use super::*;

    #[test]
    fn a_self_test_or_an_unclear_status_is_no_power_failure() {
        let supply = |status: &str| read("ups", &format!("ups.status: {status}\n")).map_or(Unknown, |found| found.0);
        assert_eq!(
            ["OL CHRG LB", "OB CAL LB", "OL DISCHRG", "OB DISCHRG", "OB LB"].map(supply),
            [Mains, Unknown, Mains, Battery, LowBattery]
        );
        assert_eq!(read("ups", "ups.status: OB CAL LB").unwrap().1.health, SensorHealth::Warning);
        assert_eq!(["WAIT", "", "OL OB", "OL OFF", "OBX"].map(supply), [Unknown; 5]);
    }

    #[test]
    fn a_host_with_two_power_supplies_is_on_battery_only_if_it_needs_that_battery() {
        let pairs =
            [[Mains, LowBattery], [Battery, Unknown], [Battery, LowBattery]].map(|pair| pair.map(|one| (one, 1)));
        assert_eq!(pairs.map(|pair| together(&pair, 1)), [Mains, Unknown, Battery]);
        assert_eq!(pairs.map(|pair| together(&pair, 2)), [LowBattery, Battery, LowBattery]);
        assert_eq!(together(&[(Mains, 1)], 2), Unknown);
    }
}
