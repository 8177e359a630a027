//! Writes the report of a drill as text and as a page.

use jiff::Timestamp;

use super::{DrillBackup, DrillFinding, DrillReport, DrillResult, DrillVerdict, DrillVm};
use crate::upgrade::VersionsView;

const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; img-src data:; style-src 'unsafe-inline'">
<style>
body { font: 11pt/1.45 system-ui, sans-serif; color: #16202a; max-width: 60em; margin: 2em auto; padding: 0 1em }
h1 { font-size: 1.7em; margin-bottom: 0 }
h2 { font-size: 1.15em; margin-top: 1.6em; break-after: avoid }
table { border-collapse: collapse; width: 100%; table-layout: fixed }
th, td { text-align: left; vertical-align: top; padding: .45em .8em .45em 0; border-bottom: 1px solid #c5ccd3 }
th, td, pre { overflow-wrap: anywhere }
tr, section { break-inside: avoid }
img { max-width: 100% }
pre { white-space: pre-wrap; font-size: 9pt; border: 1px solid #c5ccd3; padding: .8em }
.result { border: 2px solid; padding: .6em 1em; font-size: 1.2em }
.kept { color: #14632f }
.broken { color: #a51717; font-weight: bold }
.unproven, .skipped { color: #755000 }
</style>"#;
const TABLE: &str = r#"<table><thead><tr><th style="width: 20%">Promise<th style="width: 11%">Result
<th style="width: 27%">Expected<th>Happened<tbody>"#;
const VM_TABLE: &str = r#"<h2>VMs</h2><table><thead><tr><th style="width: 20%">VM<th>Takeover or restart<th>Backup
<th style="width: 33%">Restore and boot<tbody>"#;
const CHECK: &str = "Evenkeel's audit trail has the hash of this file. Compare the output of <code>sha256sum</code> with \
                     the record DrillReport in <code>ev audit-list</code>.";
const ABRIDGED: &str = "This copy lacks the guests' screens, their serial output and the answers of receivers. Only \
                        administrators get the complete page, whose hash is in the audit trail.";

fn word(verdict: DrillVerdict) -> &'static str {
    match verdict {
        DrillVerdict::Kept => "kept",
        DrillVerdict::Broken => "broken",
        DrillVerdict::Unproven => "unproven",
        DrillVerdict::Skipped => "skipped",
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn row(one: &DrillFinding) -> String {
    let [promise, expected, happened] = [&one.promise, &one.expected, &one.happened].map(|text| escaped(text));
    let verdict = word(one.verdict);
    format!(r#"<tr><th scope="row">{promise}<td class="{verdict}">{verdict}<td>{expected}<td>{happened}"#)
}

fn evidence(one: &DrillFinding) -> Option<String> {
    let picture = |png: &str| format!(r#"<img alt="The guest's screen" src="data:image/png;base64,{}">"#, escaped(png));
    let serial = |text: &str| format!("<p>The end of the serial output:</p><pre>{}</pre>", escaped(text));
    let parts: String =
        one.screen.as_deref().map(picture).into_iter().chain(one.serial.as_deref().map(serial)).collect();
    (!parts.is_empty()).then(|| format!("<section><h2>Evidence: {}</h2>{parts}</section>", escaped(&one.promise)))
}

/// The backup or the copy, and its age at the end of the drill.
fn backup(vm: &DrillVm, ended: Timestamp) -> String {
    let (name, taken) = match (&vm.backup, &vm.copy) {
        (Some(DrillBackup { id, target, taken }), _) => (format!("{} from {target}", id.get(..8).unwrap_or(id)), taken),
        (None, Some(copy)) => (format!("the state {} of its copy", copy.snapshot), &copy.taken),
        (None, None) => return "none was tried".to_owned(),
    };
    let age = match ended.duration_since(*taken).as_mins() {
        ..0 => format!("dated {}", taken.strftime("%Y-%m-%d %H:%M UTC")),
        minutes @ 0..120 => format!("{minutes} min old"),
        minutes @ 120..2880 => format!("{} h old", minutes / 60),
        minutes => format!("{} days old", minutes / 1440),
    };
    format!("{name}, {age}")
}

impl DrillVm {
    /// The VM, its takeover, its backup, and the restore and boot of that backup.
    fn cells(&self, ended: Timestamp) -> [String; 4] {
        let level = self.level.map_or_else(String::new, |level| format!(" (Level {level})"));
        let takeover = if self.takeover == DrillVerdict::Skipped { "not tested" } else { word(self.takeover) };
        let restore = if self.restore == DrillVerdict::Kept { "restored" } else { "not restored" };
        let boot = match self.boot {
            DrillVerdict::Kept => "booted",
            DrillVerdict::Unproven => "boot not proved",
            DrillVerdict::Broken | DrillVerdict::Skipped => "not booted",
        };
        [
            format!("{}{level}: {}", self.name, if self.proved { "proved" } else { "not proved" }),
            format!("{takeover}: {}", self.takeover_note),
            backup(self, ended),
            format!("{restore}, {boot}: {}", self.backup_note),
        ]
    }

    fn row(&self, ended: Timestamp) -> String {
        let [vm, takeover, backup, boot] = self.cells(ended).map(|text| escaped(&text));
        let class = match [self.takeover, self.restore, self.boot] {
            _ if self.proved => "kept",
            verdicts if verdicts.contains(&DrillVerdict::Broken) => "broken",
            _ => "unproven",
        };
        format!(r#"<tr><th scope="row" class="{class}">{vm}<td>{takeover}<td>{backup}<td>{boot}"#)
    }
}

fn versions(one: &VersionsView) -> String {
    let evenkeel = format!("{}: Evenkeel {}", one.member, one.evenkeel.as_deref().unwrap_or("of an unknown release"));
    let others = [("QEMU", &one.qemu), ("Linux", &one.linux)].into_iter();
    let others = others.filter_map(|(name, version)| Some(format!(", {name} {}", version.as_ref()?)));
    std::iter::once(evenkeel).chain(others).collect()
}

impl DrillReport {
    fn heading(&self) -> [String; 3] {
        let [begun, ended] = [self.begun, self.ended].map(|time| time.strftime("%Y-%m-%d %H:%M:%S").to_string());
        [
            format!("Drill {} of pool {}", self.number, self.pool),
            format!("From {begun} to {ended} UTC, requested by {}", self.by),
            self.summary.clone(),
        ]
    }

    /// The report without the guests' screens and serial output.
    #[must_use]
    pub fn text(&self) -> String {
        let finding = |one: &DrillFinding| {
            format!(
                "{}: {}\n  expected: {}\n  happened: {}",
                one.promise,
                word(one.verdict),
                one.expected,
                one.happened
            )
        };
        let vm = |vm: &DrillVm| {
            let [vm, takeover, backup, boot] = vm.cells(self.ended);
            format!("{vm}\n  takeover or restart: {takeover}\n  backup: {backup}\n  restore and boot: {boot}")
        };
        let parts: [Vec<String>; 5] = [
            self.heading().into(),
            self.vms.iter().map(vm).collect(),
            self.findings.iter().map(finding).collect(),
            self.versions.iter().map(versions).collect(),
            self.notes.clone(),
        ];
        let parts: Vec<String> = parts.iter().filter(|lines| !lines.is_empty()).map(|lines| lines.join("\n")).collect();
        parts.join("\n\n")
    }

    /// The whole report as HTML that needs no other file.
    #[must_use]
    pub fn page(&self) -> String {
        let [title, time, summary] = self.heading().map(|text| escaped(&text));
        let class = match self.result {
            DrillResult::Passed => "kept",
            DrillResult::Incomplete | DrillResult::Unknown => "unproven",
            DrillResult::Failed => "broken",
        };
        let top =
            format!(r#"<title>{title}</title><h1>{title}</h1><p>{time}</p><p class="result {class}">{summary}</p>"#);
        let mut lines = vec![HEAD.to_owned(), top];
        if !self.vms.is_empty() {
            let rows: String = self.vms.iter().map(|vm| vm.row(self.ended)).collect();
            lines.push(format!("{VM_TABLE}{rows}</table>"));
        }
        lines.push(format!("<h2>Tests</h2>{TABLE}"));
        lines.extend(self.findings.iter().map(row));
        lines.push("</table>".to_owned());
        lines.extend((!self.versions.is_empty()).then(|| "<h2>Versions</h2>".to_owned()));
        lines.extend(self.versions.iter().map(|one| format!("<p>{}</p>", escaped(&versions(one)))));
        lines.extend((!self.notes.is_empty()).then(|| "<h2>Limits of this drill</h2>".to_owned()));
        lines.extend(self.notes.iter().map(|note| format!("<p>{}</p>", escaped(note))));
        lines.extend(self.findings.iter().filter_map(evidence));
        let check = if self.is_abridged { ABRIDGED } else { CHECK };
        lines.push(format!("<h2>How to check this report</h2><p>{check}</p></html>\n"));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_stays_text_in_the_page() {
        let (text, time) = ("\"><b>&", "2026-01-01T00:00:00Z");
        let report = serde_json::json!({
            "number": 1, "pool": text, "by": text, "begun": time, "ended": time, "passed": true, "summary": text,
            "notes": [text],
            "versions": [{"member": text, "evenkeel": text, "qemu": text, "linux": text, "old_code": []}],
            "vms": [{
                "uuid": uuid::Uuid::nil(), "name": text, "proved": true, "takeover": "kept", "takeover_note": text,
                "backup": {"id": text, "target": text, "taken": time}, "restore": "kept", "boot": "kept", "backup_note": text,
            }],
            "findings": [
                {"promise": text, "verdict": "kept", "expected": text, "happened": text, "screen": text, "serial": text},
            ],
        });
        let page = serde_json::from_value::<DrillReport>(report).unwrap().page();
        assert!(!page.contains("<b>"), "{page}");
        assert_eq!(page.matches("&quot;&gt;&lt;b&gt;&amp;").count(), 20);
    }

    #[test]
    fn an_abridged_report_has_no_screen_no_serial_output_and_no_answer_of_a_receiver() {
        let (receiver, time) = (ev_core::drill::Promise::Receiver("mail".to_owned()), "2026-01-01T00:00:00Z");
        let report = serde_json::json!({
            "number": 1, "pool": "p", "by": "root", "begun": time, "ended": time, "passed": false, "summary": "", "notes": [],
            "findings": [
                {"promise": receiver.name(&Default::default()), "verdict": "broken", "expected": "", "happened": "SECRET"},
                {"promise": "boot", "verdict": "kept", "expected": "", "happened": "", "screen": "SECRET", "serial": "SECRET"},
            ],
        });
        let report = serde_json::from_value::<DrillReport>(report).unwrap();
        assert_eq!(report.page().matches("SECRET").count(), 3);
        let page = report.abridged().page();
        assert!(!page.contains("SECRET") && page.contains(ABRIDGED), "{page}");
    }
}
