//! Checks that the manual's reference of alerts has each kind, with the texts of the program.

use std::fmt::Write as _;

use ev_core::pool::AlertKind;
use serde_json::{Value, json};

/// The names of all kinds. serde lists them when it meets another one.
fn kinds() -> Vec<String> {
    let error = serde_json::from_value::<AlertKind>(json!({"kind": "?"})).unwrap_err().to_string();
    error.split('`').skip(3).step_by(2).map(str::to_owned).collect()
}

/// Values for the fields of all kinds. Each kind takes those that it has.
fn fields() -> Value {
    let (id, side) = (uuid::Uuid::nil(), |host: &str, mib: u64| json!({"host": host, "minutes": 25, "mib": mib}));
    let mut fields = json!({
        "host": 1, "member": 1, "server": 3, "vm": id, "disk": id, "host_ids": [1, 2], "purpose": "maintenance", "votes": true,
        "why": "…", "repair": "…", "trouble": "…", "ms": 90, "vm_name": "db01", "host_name": "alpha", "hosts": ["beta"], "path": 1,
        "network": "private link 1", "fault": "full", "from": "beta", "port": 7501, "uplink": "eno2", "manager": "NetworkManager",
    });
    let more = json!({
        "for_s": 30, "address": "192.0.2.1", "other": "beta", "id": "5f0c2ab9", "name": "backup", "receiver": "ops",
        "features": ["avx2"], "vms": ["db01"], "percent": 10, "urgent": false, "mib": 512, "folder": "/var/lib/evenkeel/vms/.orphans/…",
        "times": 3, "tried": "start the VM", "here": side("alpha", 30), "there": side("beta", 4), "left": "older-state", "runs": true,
        "lack": {"missing": "beta"}, "number": 0, "waits": true, "index": 0, "bytes": 4096,
        "outcome": {"unix_ms": 0, "compared_bytes": 1_048_576, "different_bytes": 4096, "repaired_bytes": 0},
    });
    extend(&mut fields, more);
    fields
}

fn extend(fields: &mut Value, more: Value) {
    let (Value::Object(fields), Value::Object(more)) = (fields, more) else { panic!("fields are objects") };
    fields.extend(more);
}

/// An alert of this kind, and the name of its object.
fn example(kind: &str) -> (AlertKind, &'static str) {
    let mut fields = fields();
    fields["kind"] = kind.into();
    let own = match kind {
        "network-faulty" => json!({"fault": "loss", "hosts": ["alpha", "beta"]}),
        "clock-wrong" => json!({"behind": "beta", "gap": {"behind": {"host": "alpha", "more_than": "an hour"}}}),
        "replicas-differ" => json!({"hosts": ["alpha", "beta"]}),
        "drive-unhealthy" => json!({"device": "/dev/sda", "serial": "K4711"}),
        "standby-site-late" | "copies-late" | "sites-conflict" => json!({"site": "depot"}),
        "on-battery" => json!({"low": false}),
        "hardware-unhealthy" => json!({"source": "ipmi", "name": "FAN 2"}),
        "disks-put-aside" => json!({"vm": "db01"}),
        "uplink-down" => json!({"network": uuid::Uuid::nil(), "name": "vm", "through": "beta"}),
        "machine-type-old" => json!({"machine": "pc-q35-7.2", "ends_with": "13.2"}),
        "backups-damaged" => json!({"kept": "13 of 14 backups"}),
        "schedule-failed" | "schedule-late" => {
            json!({"schedule": "nightly", "kept": "It still keeps 9 backups, the newest from 2026-12-27 02:00 UTC"})
        }
        "backup-target-unconfirmed" => json!({"location": "rest:https://far.example.com/vms", "former": "/mnt/nas"}),
        "backup-target-removed" => json!({"name": "backup~1", "location": "/mnt/nas"}),
        "backup-target-local" => json!({"drive": "the system disk of alpha"}),
        "schedule-idle" => json!({"schedule": "nightly", "idleness": {"other-repository": "nas"}}),
        "secret-known" => json!({"secret": "recovery-key"}),
        "vm-trouble" => json!({"host": "alpha"}),
        _ => json!({}),
    };
    extend(&mut fields, own);
    let alert = serde_json::from_value(fields).unwrap_or_else(|error| panic!("give {kind} an example: {error}"));
    let has = |field: &str| serde_json::to_value(&alert).unwrap().get(field).is_some();
    let object = match kind {
        "member-stopped" | "disks-put-aside" | "pool-forked" => "alpha",
        _ if has("server") => "witness",
        _ if has("vm") || has("disk") => "db01",
        _ if has("host") || has("member") => "alpha",
        _ => "office",
    };
    (alert, object)
}

/// The page that explains the subject of an alert.
fn page_of(kind: &str) -> &'static str {
    let pages = [
        ("ransomware", "unconfirmed removed pending last-backups"),
        ("power", "battery ups-silent hardware"),
        ("standby-site", "site copies-late"),
        ("backups", "backup"),
        ("schedules", "schedule"),
        ("snapshots", "snapshot"),
        ("drill", "drill"),
        ("two-hosts", "quorum vote"),
        ("networks", "network link firewall"),
        ("storages", "storage drive"),
        ("repair", "disk replica"),
        ("maintenance", "service"),
        ("upgrade", "upgrade machine-type"),
        ("access", "certificate secret"),
        ("alerts", "receiver"),
    ];
    pages
        .iter()
        .find(|(_, words)| words.split(' ').any(|word| kind.contains(word)))
        .map_or("troubleshooting", |(page, _)| page)
}

#[test]
fn the_reference_has_each_kind_of_alert() {
    let (mut table, mut sections) = ("| kind | severity | title |\n|---|---|---|\n".to_owned(), String::new());
    let kinds = kinds();
    assert!(kinds.iter().any(|kind| kind == "host-down"), "{kinds:?}");
    for kind in kinds {
        let (alert, object) = example(&kind);
        let word =
            |severity| serde_json::to_value(super::Severity::from(severity)).unwrap().as_str().unwrap().to_owned();
        let (usual, worst) = (word(alert.severity()), word(alert.worst()));
        let is_graded = matches!(kind.as_str(), "room-missing" | "replicas-differ" | "hosts-left-behind");
        let severity = if usual != worst {
            format!("{usual} or {worst}")
        } else if is_graded {
            format!("warning or {worst}")
        } else {
            usual
        };
        let _ = writeln!(table, "| [{kind}](#{kind}) | {severity} | {} |", alert.title(object));
        let _ = write!(sections, "\n## {kind}\n\n- Message: {alert}\n- What to do: {}\n", alert.action(object));
        let _ = writeln!(sections, "- Read more: [{0}](../user/{0}.md)", page_of(&kind));
    }
    ev_testkit::assert_reference("reference/alerts.md", "alerts", &(table + &sections));
}
