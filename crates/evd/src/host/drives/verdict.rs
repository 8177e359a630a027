//! Decides the health of a drive from the output of `smartctl --json`.
//!
//! | bits of the exit status, by smartctl(8) | meaning | here |
//! |---|---|---|
//! | 0, 1, 2 | a wrong argument, no access, a failed command | unknown, unless the output has a verdict |
//! | 3, 4 | the drive fails, or a pre-failure attribute is at its threshold | failing |
//! | 5, 6, 7 | errors in the past | ignored, because their alert would never end |

use ev_api::host::{DriveHealth, DriveView};
use serde_json::Value;

/// The exit status that is requested for a sleeping drive. A drive that answers no command gets it too.
pub const STATUS_ASLEEP: u64 = 3;
const STATUS_BITS_FAILING: u64 = 0b1_1000;
/// From this wear on, an SSD gets a warning.
const WORN_PERCENT: u64 = 90;
/// Longer texts are cut off.
const TEXT_CHARACTERS_MAX: usize = 200;
/// The names of attributes 197 and 198 that count the sectors which are unreadable now, from the drive database of `smartctl` 7.3.
/// Other names count something else, or never fall.
const UNREADABLE: [&str; 5] = [
    "Current_Pending_Sector",
    "Pending_Sector_Count",
    "Offline_Uncorrectable",
    "Offline_Scan_UNC_SectCt",
    "Uncorrectable_Sector_Ct",
];
const NVME_LOG: &str = "nvme_smart_health_information_log";
/// The bits of an NVMe drive's critical warning.
const NVME_WARNINGS: [(u64, &str); 5] = [
    (1, "few spare blocks are left"),
    (2, "it is too hot or too cold"),
    (4, "its reliability is degraded"),
    (8, "it is read-only"),
    (16, "its protection against power loss has failed"),
];

/// The path and the type of each drive in the output of a scan.
pub fn listed(scan: &Value) -> Result<Vec<(String, String)>, String> {
    if scan["smartctl"]["exit_status"].as_u64() != Some(0) {
        return Err(message(scan).unwrap_or_else(|| "smartctl cannot list the drives".to_owned()));
    }
    Ok(items(&scan["devices"]).iter().filter_map(|drive| text(&drive["name"]).zip(text(&drive["type"]))).collect())
}

pub fn of(device: String, output: &Value) -> DriveView {
    let (health, why) = health(output);
    DriveView {
        device,
        model: text(&output["model_name"]).or_else(|| text(&output["scsi_model_name"])),
        serial: text(&output["serial_number"]),
        size_bytes: output["user_capacity"]["bytes"].as_u64().or_else(|| output["nvme_total_capacity"].as_u64()),
        health,
        why,
        // SCSI drives without a sensor report zero.
        temperature_celsius: output["temperature"]["current"].as_u64().filter(|celsius| *celsius > 0),
        wear_percent: wear_percent(output),
        defects: attribute(output, "Reallocated_Sector_Ct")
            .or_else(|| output["scsi_grown_defect_list"].as_u64())
            .or_else(|| output[NVME_LOG]["media_errors"].as_u64()),
    }
}

fn health(output: &Value) -> (DriveHealth, Option<String>) {
    let status = output["smartctl"]["exit_status"].as_u64().unwrap_or_default();
    let passed = output["smart_status"]["passed"].as_bool();
    let mut signs = signs(output);
    let is_in = |mode: &str| {
        let mut messages =
            items(&output["smartctl"]["messages"]).iter().filter_map(|message| message["string"].as_str());
        status == STATUS_ASLEEP && messages.any(|message| message.starts_with(&format!("Device is in {mode}")))
    };
    if passed == Some(false) || status & STATUS_BITS_FAILING != 0 {
        signs.insert(0, "its own health check fails".to_owned());
        (DriveHealth::Failing, Some(signs.join("; ")))
    } else if !signs.is_empty() {
        (DriveHealth::Warning, Some(signs.join("; ")))
    } else if passed == Some(true) {
        (DriveHealth::Good, None)
    } else if is_in("STANDBY") {
        (DriveHealth::Asleep, None)
    } else if is_in("SLEEP") {
        // `smartctl` says this whenever its question about the power mode fails.
        (DriveHealth::Warning, Some("it answers no command".to_owned()))
    } else {
        (DriveHealth::Unknown, message(output).or_else(|| Some("the drive does not report its health".to_owned())))
    }
}

/// The texts have no changing numbers, because each new text of an alert is a change of the pool state.
fn signs(output: &Value) -> Vec<String> {
    let failed = attributes(output).iter().filter(|row| row["when_failed"] == "now");
    let mut signs: Vec<String> =
        failed.filter_map(|row| text(&row["name"])).map(|name| format!("{name} has reached its threshold")).collect();
    let warning = output[NVME_LOG]["critical_warning"].as_u64().unwrap_or_default();
    signs.extend(NVME_WARNINGS.into_iter().filter(|(bit, _)| warning & *bit != 0).map(|(_, sign)| sign.to_owned()));
    signs.extend(text(&output["smart_status"]["scsi"]["ie_string"]));
    if UNREADABLE.iter().any(|name| attribute(output, name).is_some_and(|sectors| sectors > 0)) {
        signs.push("it has unreadable sectors".to_owned());
    }
    if wear_percent(output).is_some_and(|percent| percent >= WORN_PERCENT) {
        signs.push(format!("at least {WORN_PERCENT} % of its rated life is used"));
    }
    signs
}

fn wear_percent(output: &Value) -> Option<u64> {
    output[NVME_LOG]["percentage_used"].as_u64().or_else(|| output["scsi_percentage_used_endurance_indicator"].as_u64())
}

fn attributes(output: &Value) -> &[Value] {
    items(&output["ata_smart_attributes"]["table"])
}

/// Makers use the same number for different attributes, and pack several counters into one raw value. The name and
/// the text follow the drive database of `smartctl`.
fn attribute(output: &Value, name: &str) -> Option<u64> {
    let row = attributes(output).iter().find(|row| row["name"] == name)?;
    row["raw"]["string"].as_str()?.split([' ', '/']).next()?.parse().ok()
}

fn message(output: &Value) -> Option<String> {
    text(&output["smartctl"]["messages"][0]["string"])
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn text(value: &Value) -> Option<String> {
    Some(value.as_str()?.chars().filter(|character| !character.is_control()).take(TEXT_CHARACTERS_MAX).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn drive(status: u64, passed: Option<bool>, mut output: Value) -> DriveView {
        output["smartctl"]["exit_status"] = json!(status);
        output["smart_status"]["passed"] = json!(passed);
        of(String::new(), &output)
    }

    #[test]
    fn an_ata_drive_is_judged_by_present_faults_only() {
        for (status, name, when_failed, raw, expected) in [
            (0, "Current_Pending_Sector", "", "0", DriveHealth::Good),
            (0, "Current_Pending_Sector", "", "8 (0 1)", DriveHealth::Warning),
            (0, "Pending_Sector_Count", "", "12", DriveHealth::Warning),
            (0, "Offline_Uncorrectable", "", "12", DriveHealth::Warning),
            (0, "Host_Reads_GiB", "", "12", DriveHealth::Good),
            (32, "Airflow_Temperature_Cel", "past", "40", DriveHealth::Good),
            (32, "Airflow_Temperature_Cel", "now", "70", DriveHealth::Warning),
            (16, "Reallocated_Sector_Ct", "now", "900", DriveHealth::Failing),
        ] {
            let row = json!({"name": name, "when_failed": when_failed, "raw": {"string": raw}});
            let found = drive(status, Some(true), json!({"ata_smart_attributes": {"table": [row]}}));
            assert_eq!(found.health, expected, "{name} {raw}");
        }
    }

    #[test]
    fn nvme_and_scsi_drives_name_their_faults() {
        let worn = drive(0, Some(true), json!({NVME_LOG: {"percentage_used": 93, "media_errors": 2}}));
        assert_eq!((worn.health, worn.wear_percent, worn.defects), (DriveHealth::Warning, Some(93), Some(2)));
        let locked = drive(8, Some(false), json!({NVME_LOG: {"critical_warning": 8}}));
        assert_eq!(locked.why.unwrap(), "its own health check fails; it is read-only");
        let scsi = drive(0, Some(false), json!({"smart_status": {"scsi": {"ie_string": "SPINDLE"}}}));
        assert_eq!(scsi.why.unwrap(), "its own health check fails; SPINDLE");
    }

    #[test]
    fn a_drive_without_a_verdict_is_never_good() {
        for (mode, health) in [
            ("STANDBY", DriveHealth::Asleep),
            ("STANDBY BY TIMER", DriveHealth::Asleep),
            ("SLEEP", DriveHealth::Warning),
        ] {
            let output = json!({"smartctl": {"messages": [{"string": format!("Device is in {mode} mode, exit(3)")}]}});
            assert_eq!(drive(STATUS_ASLEEP, None, output).health, health, "{mode}");
        }
        for status in [0, 1, 2, 3, 4] {
            assert_eq!(drive(status, None, json!({})).health, DriveHealth::Unknown);
        }
        assert_eq!(of(String::new(), &json!([1])).health, DriveHealth::Unknown);
        assert!(listed(&json!({})).is_err());
    }
}
