//! Reads fans, temperatures, voltages and power supplies from this machine's own management board.

use std::time::Duration;

use ev_api::sensor::SensorHealth::{self, Failing, Unknown, Warning};
use ev_core::troubles::SensorSource;

use super::{Readings, SENSORS_MAX, Verdict, root, sensor};
use crate::host::probe::Probe;

/// After this time `ipmitool` is killed, and the sensors are unknown.
const TIMEOUT: Duration = Duration::from_secs(50);

/// `ipmitool` calls a sensor without limits `ok` whatever state it reports. These are the beginnings of the bad states.
const STATES: [(SensorHealth, &str); 2] = [
    (
        Failing,
        "failure detected|failed|drive fault|in failed array|uncorrectable|ierr|thermal trip|critical overtemperature|frb|bus fatal|bus uncorrectable|\
         transition to critical|transition to non-recoverable|non-redundant: insufficient",
    ),
    (
        Warning,
        "power supply ac lost|ac lost|ac out-of-range|predictive failure|redundancy lost|redundancy degraded|non-redundant|low|\
         transition to non-critical|transition to degraded|limit exceeded|in critical array|rebuild aborted|config error|\
         configuration error|correctable ecc logging limit|memory scrub failed|memory device disabled|throttled|soft-power control failure",
    ),
];
/// Only the board's maker knows whether any other state is good.
const GOOD_STATES: &str = "presence detected|present|device present|device enabled|drive present|connected|hot spare|fully redundant|\
     predictive failure deasserted|limit not exceeded|performance met|transition to ok|transition to running";

#[must_use]
pub fn probe() -> Probe {
    Probe::installed("ipmitool", "ipmitool", TIMEOUT)
}

pub async fn check(ipmitool: &mut Probe) -> Readings {
    let exists = async |path: &str| tokio::fs::try_exists(root().join(path)).await.unwrap_or(true);
    // The firmware's tables name a board even if its driver has failed.
    if !exists("dev/ipmi0").await && !exists("sys/firmware/dmi/entries/38-0").await {
        return Readings::default();
    }
    match ipmitool.run(&["sdr", "elist"]).await {
        Ok(answer) => {
            let found = read(&answer.text);
            let is_empty = found.sensors.is_empty().then(|| "the management board has no reading".to_owned());
            Readings { trouble: answer.failure.or(is_empty), ..found }
        }
        Err(why) => Readings::failed(why),
    }
}

/// Each line has a sensor's name, number, status, entity and reading.
fn read(text: &str) -> Readings {
    let columns = text.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let rows: Vec<[&str; 5]> = columns.filter_map(|row| row.try_into().ok()).take(SENSORS_MAX).collect();
    let mut found = Readings::default();
    for [name, number, status, entity, reading] in &rows {
        let is_unique = rows.iter().filter(|other| other[0] == *name).count() == 1;
        let name = if is_unique { (*name).to_owned() } else { format!("{name} {number}") };
        // Entity 10 is a power supply. One that was pulled out reports no state at all.
        if *status == "ns" || (reading.is_empty() && entity.starts_with("10.")) {
            found.unread.push(name);
        } else {
            found.sensors.push(sensor(SensorSource::Ipmi, &name, reading, verdict(status, reading)));
        }
    }
    found
}

fn verdict(status: &str, reading: &str) -> Verdict {
    let (health, why) = match status {
        "lnc" => (Warning, "its reading is too low"),
        "unc" => (Warning, "its reading is too high"),
        "lcr" | "lnr" => (Failing, "its reading is critically low"),
        "ucr" | "unr" => (Failing, "its reading is critically high"),
        "ok" => {
            let is_figure = |state: &str| state.starts_with(|first: char| first.is_ascii_digit() || first == '-');
            let is_good =
                |state: &str| is_figure(state) || GOOD_STATES.split('|').any(|good| good.eq_ignore_ascii_case(state));
            let others = || reading.split(", ").filter(|state| !state.is_empty() && !is_good(state));
            others().next()?;
            let bad = STATES.iter().find_map(|(health, marks)| {
                Some((
                    *health,
                    others().find(|state| marks.split('|').any(|mark| state.to_lowercase().starts_with(mark)))?,
                ))
            });
            bad.unwrap_or((Unknown, "the board's manual explains this state"))
        }
        _ => (Unknown, "ipmitool gives no verdict"),
    };
    Some((health, why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_decides_although_ipmitool_says_ok_and_equal_names_get_their_numbers() {
        let found = read(
            "Status | 62h | ok  | 10.1 | Presence detected\n\
             Status | 63h | ok  | 10.2 | Presence detected, Power Supply AC lost\n\
             Fan    | 30h | ok  |  7.1 | Predictive Failure Deasserted\n\
             Rail   | 31h | ok  |  7.1 | Device Absent\n\
             PS 3   | 64h | ok  | 10.3 |\n\
             Slot   | 32h | ns  |  7.1 | No Reading\nGet SDR 0034 command failed\n",
        );
        let seen: Vec<_> = found.sensors.iter().map(|one| (one.name.as_str(), one.health)).collect();
        let good = SensorHealth::Good;
        assert_eq!(seen, [("Status 62h", good), ("Status 63h", Warning), ("Fan", good), ("Rail", Unknown)]);
        assert_eq!(found.unread, ["PS 3", "Slot"]);
    }
}
