//! Prometheus' own `promtool` accepts the metrics, the alert rules and each query of the Grafana board, and these name only metrics that exist.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ev_api::stream::Object;
use ev_metrics::Seen;
use serde_json::{Value, json};

const BOARD: &str = include_str!("../grafana/evenkeel.json");
const RULES: &str = include_str!("../prometheus/evenkeel.rules.yml");

/// Where `cargo xtask setup` puts it.
fn promtool() -> Command {
    let program = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("promtool");
    assert!(program.exists(), "{} is missing: run cargo xtask setup", program.display());
    Command::new(program)
}

fn passes(command: &mut Command, input: &str) {
    let mut running = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    running.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = running.wait_with_output().unwrap();
    let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(output.status.success(), "{said}\n{input}");
}

/// A pool with everything that there can be.
fn seen() -> Seen {
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/pool.json")).unwrap();
    let mut all: Value = serde_json::from_str(&text).unwrap();
    let objects: Vec<Object> = serde_json::from_value(all["objects"].take()).unwrap();
    Seen::new("alpha".to_owned(), objects, serde_json::from_value(all["figures"].take()).unwrap())
}

/// The value of a series.
fn value<'a>(text: &'a str, series: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))
}

#[test]
fn promtool_accepts_the_metrics_and_their_names() {
    let text = seen().into_text();
    passes(promtool().args(["check", "metrics"]), &text);
    for (series, expected) in [
        (r#"evenkeel_host_online{pool="office",host="beta"}"#, "0"),
        (r#"evenkeel_host_on_battery{pool="office",host="alpha"}"#, "1"),
        (r#"evenkeel_ups_charge_ratio{pool="office",host="alpha",source="ups",sensor="a \"rack\""}"#, "0.8"),
        (r#"evenkeel_sensor_state{pool="office",host="alpha",source="ups",sensor="a \"rack\""}"#, "1.0"),
        (r#"evenkeel_alert_active{pool="office",alert="replicas-differ",object="db01",severity="critical"}"#, "2"),
        (r#"evenkeel_alerts{pool="office",severity="info"}"#, "0"),
        (r#"evenkeel_pool_voters{pool="office"}"#, "3"),
        (r#"evenkeel_pool_voters_reachable{pool="office"}"#, "2"),
        (r#"evenkeel_jobs{pool="office",state="failed"}"#, "1"),
        (r#"evenkeel_vm_health{pool="office",vm="db01",health="degraded"}"#, "1"),
        (r#"evenkeel_vm_health{pool="office",vm="db01",health="good"}"#, "0"),
        (r#"evenkeel_vm_processors_used{pool="office",vm="db01"}"#, "1.25"),
        (r#"evenkeel_vm_disk_written_bytes_total{pool="office",vm="db01"}"#, "8192"),
        (r#"evenkeel_vm_checkpoint_pause_p99_seconds{pool="office",vm="db01"}"#, "0.0035"),
    ] {
        assert_eq!(value(&text, series), Some(expected), "{series} in\n{text}");
    }
}

#[test]
fn a_copy_has_its_instant_on_both_sites_and_none_before_its_first_state() {
    let (mut seen, taken) = (seen(), "1970-01-01T00:01:00Z");
    let round = json!({"changed_bytes": 9, "sent_bytes": 7, "read_bytes": 9, "took_ms": 1500});
    let here = json!({"vm": "a", "state": "late", "taken": taken, "has_own_data": false, "last_round": round});
    let copies = json!([
        {"vm": "b", "site": "depot", "state": "current", "taken": taken},
        {"vm": "b", "site": "shed", "state": "no-copy"},
    ]);
    seen.vms[0].sites = serde_json::from_value(json!({"here": here, "copies": copies})).unwrap();
    let text = seen.into_text();
    passes(promtool().args(["check", "metrics"]), &text);
    for (name, labels, expected) in [
        ("copy_current", r#"vm="a",site="""#, Some("0")),
        ("copy_current", r#"vm="b",site="depot""#, Some("1")),
        ("copy_timestamp_seconds", r#"vm="b",site="depot""#, Some("60")),
        ("copy_timestamp_seconds", r#"vm="b",site="shed""#, None),
        ("round_duration_seconds", r#"vm="a""#, Some("1.5")),
    ] {
        assert_eq!(value(&text, &format!(r#"evenkeel_site_{name}{{pool="office",{labels}}}"#)), expected, "{text}");
    }
}

#[test]
fn only_the_host_that_runs_a_vm_tells_its_figures() {
    let text = Seen { host: "beta".to_owned(), ..seen() }.into_text();
    assert!(text.contains("evenkeel_vm_health") && !text.contains("evenkeel_vm_disk_written_bytes"), "{text}");
    let mut unknown = seen();
    unknown.vms.iter_mut().for_each(|vm| vm.accelerator = None);
    let text = unknown.into_text();
    assert!(
        !text.contains("evenkeel_vm_disk_written_bytes"),
        "a counter must not fall to 0 without a restart:\n{text}"
    );
}

#[test]
fn the_alert_rules_work() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("prometheus");
    passes(promtool().current_dir(&folder).args(["check", "rules", "evenkeel.rules.yml"]), "");
    passes(promtool().current_dir(&folder).args(["test", "rules", "evenkeel.test.yml"]), "");
}

/// All values of this name, at any depth.
fn all<'a>(name: &str, value: &'a Value, found: &mut Vec<&'a str>) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(key, value)| match value {
            Value::String(text) if key == name => found.push(text),
            value => all(name, value, found),
        }),
        Value::Array(items) => items.iter().for_each(|item| all(name, item, found)),
        _ => {}
    }
}

/// Names of our metrics in a text.
fn named(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("evenkeel_")).collect()
}

#[test]
fn the_board_and_the_rules_ask_only_for_metrics_that_exist() {
    let (text, board) = (seen().into_text(), serde_json::from_str(BOARD).unwrap());
    let given: BTreeSet<&str> =
        text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split(['{', ' ']).next()).collect();
    let mut queries = Vec::new();
    all("expr", &board, &mut queries);
    all("definition", &board, &mut queries);
    assert!(queries.len() > 10, "{queries:?}");
    for text in queries.into_iter().chain([RULES]) {
        let names = named(text);
        assert!(names.is_subset(&given), "{:?} in {text}", names.difference(&given));
    }
}

#[test]
fn each_query_of_the_board_is_valid() {
    let board = serde_json::from_str(BOARD).unwrap();
    let mut queries = Vec::new();
    all("expr", &board, &mut queries);
    // Grafana puts in what begins with a dollar sign.
    let rule = |(number, query): (usize, &&str)| {
        let query = query.replace("$__rate_interval", "1m").replace("$pool", "office");
        assert!(!query.contains('$'), "{query}");
        json!({ "record": format!("query_{number}"), "expr": query })
    };
    let rules: Vec<Value> = queries.iter().enumerate().map(rule).collect();
    let folder = tempfile::tempdir().unwrap();
    let file: PathBuf = folder.path().join("rules.json");
    // JSON is YAML, too.
    let text = json!({ "groups": [{ "name": "board", "rules": rules }] }).to_string();
    std::fs::write(&file, &text).unwrap();
    passes(promtool().args(["check", "rules"]).arg(&file), "");
}
