//! Writes events as text for people. Events with the same cause are one entry. It begins with the first critical event,
//! or else with the first event.

use std::sync::Arc;

use ev_api::event::timestamp;
use ev_core::pool::{Event, EventKind, Severity};

/// Whether an entry says what to do. A message that begins with the present state has said that there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Advice {
    Given,
    LeftOut,
}

/// The entries, in the order in which their causes began.
pub fn entries(events: &[Arc<Event>], advice: Advice) -> String {
    let mut causes: Vec<Vec<&Event>> = Vec::new();
    for event in events {
        let event: &Event = event;
        let is_same = |cause: &&mut Vec<&Event>| event.cause.is_some() && cause[0].cause == event.cause;
        match causes.iter_mut().find(is_same) {
            Some(cause) => cause.push(event),
            None => causes.push(vec![event]),
        }
    }
    causes.into_iter().map(|events| entry(events, advice)).collect()
}

/// Writes one entry. `events` have the same cause, and there is at least one.
fn entry(mut events: Vec<&Event>, advice: Advice) -> String {
    let worst = events.iter().position(|event| event.severity == Severity::Error);
    let head = events.remove(worst.unwrap_or(0));
    let first_cure = std::iter::once(head).chain(events.iter().copied()).find_map(cure);
    let to_do =
        first_cure.filter(|_| advice == Advice::Given).map_or_else(String::new, |cure| format!("To do: {cure}\n"));
    let time = timestamp(head.unix_ms);
    let mut text = format!("{}  {}\n{}\n{to_do}", time.strftime("%Y-%m-%d %H:%M:%S UTC"), head.object, head.text);
    if !events.is_empty() {
        text += "\nWith the same cause:\n";
    }
    for event in events {
        let time = timestamp(event.unix_ms);
        text += &format!("{}  {}: {}\n", time.strftime("%H:%M:%S"), event.object, event.text);
    }
    text + "\n"
}

fn cure(event: &Event) -> Option<String> {
    match &event.kind {
        Some(EventKind::AlertBegan { alert }) => Some(alert.action(&event.object)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use ev_core::ids::{MemberId, VmId};
    use ev_core::pool::AlertKind;
    use uuid::Uuid;

    use super::*;

    fn event(number: u64, cause: Option<u64>, object: &str, kind: EventKind) -> Arc<Event> {
        let (severity, text) = (kind.severity(), kind.to_string());
        let (unix_ms, object) = (1_766_000_000_000 + 1_000 * number, object.to_owned());
        Arc::new(Event { number, unix_ms, by: None, cause, object, kind: Some(kind), severity, text })
    }

    #[test]
    fn a_message_about_a_dead_host_names_its_consequences_together_and_has_one_advice() {
        let without_redundancy = |number, object| {
            let alert = AlertKind::NoRedundancy { vm: VmId(Uuid::nil()), hosts: vec!["beta".to_owned()], runs: true };
            event(number, Some(1), object, EventKind::AlertBegan { alert })
        };
        let continued = EventKind::VmContinued { host: "alpha".to_owned(), from: "beta".to_owned() };
        let text = entries(
            &[
                event(1, Some(1), "db01", continued),
                event(2, Some(1), "beta", EventKind::AlertBegan { alert: AlertKind::HostDown { host: MemberId(2) } }),
                event(3, None, "web01", EventKind::VmEnded { clean: false, by_guest: false }),
                without_redundancy(4, "db01"),
                without_redundancy(5, "db02"),
            ],
            Advice::Given,
        );
        let paragraphs: Vec<&str> = text.trim_end().split("\n\n").collect();
        let [host, consequences, other] = paragraphs[..] else { panic!("{text}") };
        assert!(host.starts_with("2025-12-17 19:33:22 UTC  beta\nthe host is down"), "{host}");
        assert!(consequences.starts_with("With the same cause:\n19:33:21  db01: continues from its memory"), "{text}");
        assert!(consequences.contains("  db02: the VM runs without redundancy"), "{consequences}");
        assert!(host.ends_with("To do: check beta's power and cables") && !consequences.contains("To do"), "{text}");
        assert_eq!(other, "2025-12-17 19:33:23 UTC  web01\nended without a clean shutdown");
    }
}
