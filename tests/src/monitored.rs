//! A QEMU of a benchmark, with its monitor on standard input and output.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use serde_json::{Value, json};

const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// It ends when this is dropped.
#[derive(Debug)]
pub struct MonitoredQemu {
    child: Child,
    answers: Receiver<Value>,
    events: Receiver<Value>,
}

impl MonitoredQemu {
    /// # Panics
    /// If QEMU does not start.
    pub fn start(qemu: &mut Command) -> Self {
        let mut child =
            qemu.args(["-qmp", "stdio"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("QEMU starts");
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let ((answered, answers), (happened, events)) = (channel(), channel());
        std::thread::spawn(move || {
            let messages = lines.map_while(Result::ok).filter_map(|line| serde_json::from_str::<Value>(&line).ok());
            for message in messages.filter(|message| message.get("QMP").is_none()) {
                let _ = if message.get("event").is_some() { happened.send(message) } else { answered.send(message) };
            }
        });
        let mut qemu = Self { child, answers, events };
        qemu.ask("qmp_capabilities", &json!({ "enable": ["oob"] }));
        qemu
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// # Panics
    /// If QEMU refuses the command, or does not answer.
    pub fn ask(&mut self, command: &str, arguments: &Value) -> Value {
        self.send(&json!({ "execute": command, "arguments": arguments }))
    }

    /// The same for a command that QEMU carries out although its main thread waits.
    pub fn ask_out_of_band(&mut self, command: &str, arguments: &Value) -> Value {
        self.send(&json!({ "exec-oob": command, "arguments": arguments }))
    }

    fn send(&mut self, message: &Value) -> Value {
        let monitor = self.child.stdin.as_mut().expect("it is piped");
        monitor.write_all(format!("{message}\n").as_bytes()).expect("QEMU runs");
        let answer = self.answers.recv_timeout(ev_pace::deadline(ANSWER_LIMIT));
        let answer = answer.unwrap_or_else(|error| panic!("QEMU does not answer {message}: {error}"));
        answer.get("return").cloned().unwrap_or_else(|| panic!("{message}: {answer}"))
    }

    /// For how long the guest stood still each time since the last call, in milliseconds by QEMU's clock.
    pub fn take_pauses_ms(&self) -> Vec<f64> {
        pauses_ms(self.events.try_iter())
    }
}

fn pauses_ms(events: impl Iterator<Item = Value>) -> Vec<f64> {
    let (mut pauses, mut stopped_ms) = (Vec::new(), None);
    for event in events {
        let part = |name: &str| event["timestamp"][name].as_f64().expect("an event has a time");
        let at_ms = part("seconds") * 1_000.0 + part("microseconds") / 1_000.0;
        match event["event"].as_str() {
            Some("STOP") => stopped_ms = Some(at_ms),
            Some("RESUME") => pauses.extend(stopped_ms.take().map(|stopped_ms| at_ms - stopped_ms)),
            _ => {}
        }
    }
    pauses
}

impl Drop for MonitoredQemu {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stop_with_its_continuation_is_a_pause() {
        let events = [
            ("RESUME", 1, 0),
            ("STOP", 1, 999_000),
            ("RTC_CHANGE", 2, 0),
            ("RESUME", 2, 4_000),
            ("RESUME", 3, 0),
            ("STOP", 4, 0),
        ];
        let events =
            events.map(|(name, s, us)| json!({ "event": name, "timestamp": { "seconds": s, "microseconds": us } }));
        assert_eq!(pauses_ms(events.into_iter()), [5.0]);
    }
}
