//! Reads the configuration of Network UPS Tools (NUT), and finds a UPS on USB.

use std::io::{self, ErrorKind};
use std::path::Path;

/// The unit that empties a host and switches it off.
pub const POWER_OFF_UNIT: &str = "evenkeel-power-off";

/// The text of one of NUT's files. It is empty if the file does not exist.
///
/// # Errors
/// The file can't be read. The error names it.
pub fn read(root: &Path, name: &str) -> io::Result<String> {
    let path = root.join("etc/nut").join(name);
    match std::fs::read(&path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))),
    }
}

/// The words of each line, without comments, quotes and escapes.
fn lines(text: &str) -> Vec<Vec<String>> {
    let words = |line: &str| {
        let (mut words, mut is_quoted, mut letters) = (vec![String::new()], false, line.chars());
        while let (Some(letter), Some(word)) = (letters.next(), words.last_mut()) {
            match letter {
                '\\' => word.extend(letters.next()),
                '"' => is_quoted = !is_quoted,
                '#' => break,
                ' ' | '\t' if !is_quoted => words.push(String::new()),
                _ => word.push(letter),
            }
        }
        words.retain(|word| !word.is_empty());
        words
    };
    text.trim_start_matches('\u{feff}').replace("\\\n", "").lines().map(words).collect()
}

/// The names of the sections of `ups.conf` or `upsd.users`.
#[must_use]
pub fn sections(text: &str) -> Vec<String> {
    lines(text)
        .iter()
        .filter_map(|words| Some(words.first()?.strip_prefix('[')?.strip_suffix(']')?.to_owned()))
        .collect()
}

/// The content of `upsmon.conf`, without its passwords.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Monitoring {
    /// Each UPS that feeds this machine, with the number of power supplies that it feeds.
    pub feeds: Vec<(String, u16)>,
    /// It also counts a UPS that feeds only other machines.
    pub names_ups: bool,
    /// The machine needs this number of power supplies.
    pub supplies_min: u16,
    pub shutdown_command: String,
}

impl Monitoring {
    #[must_use]
    pub fn of(text: &str) -> Self {
        let mut found = Self { feeds: Vec::new(), names_ups: false, supplies_min: 1, shutdown_command: String::new() };
        for words in lines(text) {
            match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
                ["MONITOR", ups, supplies, ..] => {
                    found.names_ups = true;
                    found.feeds.extend((supplies != "0").then(|| (ups.to_owned(), supplies.parse().unwrap_or(1))));
                }
                ["MINSUPPLIES", count, ..] => found.supplies_min = count.parse().unwrap_or(1).max(1),
                ["SHUTDOWNCMD", command, ..] => command.clone_into(&mut found.shutdown_command),
                _ => {}
            }
        }
        found
    }

    /// Whether the VMs get a time limit at the shutdown. A plain shutdown can wait for them longer than a battery lasts.
    #[must_use]
    pub fn ends_guests_in_time(&self) -> bool {
        [POWER_OFF_UNIT, "host-stop --within"].iter().any(|mark| self.shutdown_command.contains(mark))
    }
}

/// The names of the connected devices that describe themselves as a UPS of USB's class for power devices.
#[must_use]
pub fn on_usb(root: &Path) -> Vec<String> {
    // The usage page "Power" in either length, and then the usage "UPS".
    const MARKS: [&[u8]; 2] = [&[0x05, 0x84, 0x09, 0x04], &[0x06, 0x84, 0x00, 0x09, 0x04]];
    let name_of_ups = |device: &Path| {
        let descriptor = std::fs::read(device.join("report_descriptor")).ok()?;
        MARKS.iter().find(|mark| descriptor.windows(mark.len()).any(|part| part == **mark))?;
        let facts = std::fs::read_to_string(device.join("uevent")).unwrap_or_default();
        Some(facts.lines().find_map(|line| line.strip_prefix("HID_NAME=")).unwrap_or("without a name").to_owned())
    };
    let devices = std::fs::read_dir(root.join("sys/bus/hid/devices")).into_iter().flatten().flatten();
    devices.filter_map(|device| name_of_ups(&device.path())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_ups_that_feeds_this_machine_is_listed_however_the_file_was_saved() {
        let found = Monitoring::of(
            "\u{feff}MONITOR\t\"a@localhost\" \\\n 2 me \"se\\\"cret\" primary\r\n# MONITOR b 1 x y primary\r\nMONITOR c 0 x y secondary\r\n\
             MINSUPPLIES 2 # both\r\nSHUTDOWNCMD \"ev host-stop\"\r\nSHUTDOWNCMD \"shutdown -h +0\"",
        );
        assert_eq!((found.feeds.as_slice(), found.supplies_min), (&[("a@localhost".to_owned(), 2)][..], 2));
        assert!(found.shutdown_command == "shutdown -h +0" && !found.ends_guests_in_time());
        assert!(Monitoring::of(include_str!("../../../packaging/upsmon.conf")).ends_guests_in_time());
        assert_eq!(sections("# [example]\nmaxretry = 3\n [rack] # left\r\n"), ["rack"]);
    }

    #[test]
    fn a_keyboard_is_no_ups() {
        let root = tempfile::tempdir().unwrap();
        for (name, descriptor) in [("Keys", [0x05, 0x01, 0x09, 0x06]), ("Battery 700", [0x05, 0x84, 0x09, 0x04])] {
            let device = root.path().join("sys/bus/hid/devices").join(name);
            std::fs::create_dir_all(&device).unwrap();
            std::fs::write(device.join("report_descriptor"), descriptor).unwrap();
            std::fs::write(device.join("uevent"), format!("DRIVER=hid-generic\nHID_NAME={name}\n")).unwrap();
        }
        assert_eq!(on_usb(root.path()), ["Battery 700"]);
    }
}
