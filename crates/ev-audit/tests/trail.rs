//! The trail keeps its records through a power failure, and `verify` finds each record that somebody has changed.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use ev_audit::{Deed, Mark, Trail, newest, verify};
use jiff::Timestamp;
use tempfile::TempDir;

/// Longest wait for the thread that writes, and how often a test looks.
const LIMIT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(10);

fn deed(time: &str, object: &str, refused: bool) -> Deed {
    Deed {
        time: time.parse::<Timestamp>().unwrap(),
        by: "anna".to_owned(),
        from: Some("192.0.2.9".to_owned()),
        action: "DeleteVm".to_owned(),
        object: object.to_owned(),
        outcome: if refused { "this needs a token" } else { "done" }.to_owned(),
        refused,
        more: None,
    }
}

/// Two records in one month, and one in the next.
fn trail() -> (TempDir, Mark) {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::start(folder.path(), None).unwrap();
    for (time, object) in [("2026-11-30T10:00Z", "a"), ("2026-11-30T11:00Z", "b"), ("2026-12-01T00:00Z", "c")] {
        trail.note(deed(time, object, false));
    }
    let mark = wait(&trail, 3);
    (folder, mark)
}

/// Until this record is in the file.
fn wait(trail: &Trail, number: u64) -> Mark {
    let deadline = Instant::now() + ev_pace::deadline(LIMIT);
    while trail.mark().number < number {
        assert!(Instant::now() < deadline, "record {number} is not written: {:?}", trail.trouble());
        std::thread::sleep(PAUSE);
    }
    trail.mark()
}

fn edit(folder: &Path, file: &str, change: impl Fn(&str) -> String) {
    let path = folder.join(file);
    fs::write(&path, change(&fs::read_to_string(&path).unwrap())).unwrap();
}

#[test]
fn a_changed_a_missing_and_an_added_record_are_each_found() {
    let (folder, mark) = trail();
    let marks = [mark];
    assert_eq!(verify(folder.path(), &marks).unwrap(), 3);
    let objects: Vec<String> = newest(folder.path(), 2).unwrap().into_iter().map(|record| record.deed.object).collect();
    assert_eq!(objects, ["b", "c"]);

    type Change = fn(&str) -> String;
    let changes: [(&str, Change, &str); 5] = [
        ("2026-11.jsonl", |text| text.replace("anna", "ben"), "2026-11.jsonl, line 2"),
        (
            "2026-11.jsonl",
            |text| text.lines().take(1).map(|line| format!("{line}\n")).collect(),
            "2026-12.jsonl, line 1",
        ),
        ("2026-11.jsonl", |text| format!("{text}{}\n", text.lines().last().unwrap()), "2026-11.jsonl, line 3"),
        ("2026-12.jsonl", |_| String::new(), "record 3"),
        ("2026-12.jsonl", |text| text.replace("\"c\"", "\"d\""), "record 3"),
    ];
    for (file, change, place) in changes {
        let before = fs::read_to_string(folder.path().join(file)).unwrap();
        edit(folder.path(), file, change);
        let error = verify(folder.path(), &marks).unwrap_err().to_string();
        assert!(error.contains(place), "{place} is not in {error}");
        fs::write(folder.path().join(file), before).unwrap();
    }
}

#[test]
fn the_trail_goes_on_after_a_power_failure_in_the_middle_of_a_line() {
    let (folder, _) = trail();
    edit(folder.path(), "2026-12.jsonl", |text| format!("{text}{{\"number\":4,\"ti"));
    let trail = Trail::start(folder.path(), None).unwrap();
    trail.note(deed("2026-12-02T00:00Z", "d", false));
    let mark = wait(&trail, 4);
    assert_eq!(verify(folder.path(), &[mark]).unwrap(), 4);
}

#[test]
fn four_thousand_refusals_are_two_records() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::start(folder.path(), None).unwrap();
    // The queue has room for all of these refusals, however slowly the thread writes. If there were more, some could be
    // lost.
    for number in 0..4_000 {
        trail.note(deed("2026-12-01T00:00Z", &format!("vm{number}"), true));
    }
    wait(&trail, 1);
    drop(trail);
    let deadline = Instant::now() + ev_pace::deadline(LIMIT);
    loop {
        let records = newest(folder.path(), 10).unwrap();
        if let [_, last] = records.as_slice() {
            assert_eq!(last.deed.more, Some(3_998));
            return;
        }
        assert!(Instant::now() < deadline, "{records:?}");
        std::thread::sleep(PAUSE);
    }
}

#[test]
fn a_name_of_a_megabyte_takes_less_than_a_kilobyte() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::start(folder.path(), None).unwrap();
    let name = format!("x{}", "ä\u{1}".repeat(350_000));
    trail.note(Deed { outcome: format!("there is no VM {name}"), ..deed("2026-12-01T00:00Z", &name, false) });
    wait(&trail, 1);
    assert!(fs::metadata(folder.path().join("2026-12.jsonl")).unwrap().len() < 1_000);
    let object = newest(folder.path(), 1).unwrap().remove(0).deed.object;
    assert!(object.starts_with("xä ä") && object.ends_with('…'), "{object}");
}

#[test]
fn a_line_that_is_cut_off_inside_a_letter_does_not_stop_the_trail() {
    let (folder, _) = trail();
    let path = folder.path().join("2026-12.jsonl");
    fs::write(&path, [fs::read(&path).unwrap(), b"{\"by\":\"\xc3".to_vec()].concat()).unwrap();
    assert_eq!(verify(folder.path(), &[]).unwrap(), 3);
}

#[test]
fn records_return_to_the_files_of_their_months_after_a_clock_was_in_the_future() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::start(folder.path(), None).unwrap();
    let months = ["2027-01", "2037-12", "2038-01", "2027-01", "1970-01", "2027-02"];
    for month in months {
        trail.note(deed(&format!("{month}-05T10:00Z"), month, false));
    }
    let mark = wait(&trail, 6);
    assert_eq!(verify(folder.path(), &[mark]).unwrap(), 6);
    let mut names: Vec<_> = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["2027-01.jsonl", "2027-01_1.jsonl", "2027-01_1_1.jsonl", "2027-02.jsonl"]);
}
