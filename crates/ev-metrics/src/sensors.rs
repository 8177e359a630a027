//! The power and the sensors of the hosts.

use std::collections::BTreeMap;
use std::fmt;

use ev_api::sensor::{SensorHealth, SensorView, SupplyView};

use crate::Seen;
use crate::write::Writer;

pub fn write(out: &mut Writer<'_>, seen: &Seen) -> fmt::Result {
    let on_battery = seen.hosts.iter().filter_map(|host| match host.supply {
        SupplyView::Unwatched | SupplyView::Unknown => None,
        known => Some(([("host", host.name.as_str())], u32::from(known != SupplyView::Mains))),
    });
    out.gauge("host_on_battery", "1: the host runs on the battery of its UPS. Absent if that is unknown.", on_battery)?;
    // Prometheus refuses a series that appears twice.
    let mut sensors: BTreeMap<_, &SensorView> = BTreeMap::new();
    for host in &seen.hosts {
        let of_host = ("host", host.name.as_str());
        sensors.extend(
            host.sensors
                .iter()
                .map(|one| ([of_host, ("source", one.source.as_str()), ("sensor", one.name.as_str())], one)),
        );
    }
    let series = |value: fn(&SensorView) -> Option<f64>| {
        sensors.iter().filter_map(move |(labels, one)| Some((*labels, value(one)?)))
    };
    let charge = series(|one| Some(f64::from(one.charge_percent?) / 100.0));
    out.gauge("ups_charge_ratio", "The charge of the battery, from 0 to 1.", charge)?;
    out.gauge(
        "ups_runtime_seconds",
        "How long the UPS expects its battery to last.",
        series(|one| one.runtime_s.map(f64::from)),
    )?;
    let state = series(|one| {
        Some(match one.health {
            SensorHealth::Good => 0.0,
            SensorHealth::Warning => 1.0,
            SensorHealth::Failing => 2.0,
            SensorHealth::Unknown => 3.0,
        })
    });
    out.gauge("sensor_state", "0: good, 1: warning, 2: failing, 3: unknown.", state)
}
