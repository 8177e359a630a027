//! What a person reads: a subject that says the worst at once, the present state with its advice, and then each event.

use std::collections::BTreeMap;
use std::sync::Arc;

use ev_core::pool::{AlertKind, Author, Event, EventKind, PoolState, Severity};
use uuid::Uuid;

use crate::entries::{Advice, entries};
use crate::present::{Guest, Present};

/// Longest subject, in characters.
const SUBJECT_MAX: usize = 150;

/// Events in one message; of more it names only the number.
const EVENTS_MAX: usize = 50;

/// While no host answers, no command does.
const SILENT: &str = "When a host is up again, run ev alert-list on it.";

/// A message to one receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The same if the same events are sent again, so that the second copy can be recognised.
    pub id: String,
    pub pool: String,
    pub subject: String,
    pub text: String,
    /// Empty: it is a test.
    pub events: Vec<Arc<Event>>,
    /// Names of those who asked for events, by the events' numbers.
    pub authors: BTreeMap<u64, String>,
    /// It says only how many events there are, because the server refuses them.
    pub is_summary: bool,
}

impl Message {
    /// Makes a message of events, which are in the order in which they happened. There must be at least one, except for
    /// a watch URL, which gets no text.
    #[must_use]
    pub fn of(pool: &str, events: Vec<Arc<Event>>) -> Self {
        let worst = events.iter().rev().max_by_key(|event| event.severity);
        let head = worst.map_or_else(String::new, |event| headline(event));
        let (subject, text) = (subject(pool, &head, events.len()), history(&events, Advice::Given));
        Self::with_words(pool, events, subject, &text)
    }

    /// The same, but it begins with the present state. An alert that is over by now has no advice, and is not the subject.
    #[must_use]
    pub fn of_present(pool: &str, events: Vec<Arc<Event>>, state: &PoolState, guests: &[Guest]) -> Self {
        let present = Present::of(state, guests, &events);
        let topics = topics(&events, &present, state);
        let worst = topics.iter().rev().max_by_key(|(severity, _)| *severity);
        let subject = subject(pool, worst.map_or(&present.vms, |(_, head)| head), topics.len());
        let text = format!("{}What has happened:\n\n{}", present.text(), history(&events, Advice::LeftOut));
        Self::with_words(pool, events, subject, &text)
    }

    fn with_words(pool: &str, events: Vec<Arc<Event>>, subject: String, text: &str) -> Self {
        let is_silence = events
            .iter()
            .any(|event| matches!(&event.kind, Some(EventKind::AlertBegan { alert: AlertKind::HostsSilent })));
        Self {
            id: id_of(pool, &events),
            pool: pool.to_owned(),
            subject,
            text: format!("{text}{}\n", if is_silence { SILENT } else { "ev alert-list shows what is wrong now." }),
            events,
            authors: BTreeMap::new(),
            is_summary: false,
        }
    }

    /// Adds the names of those who asked for the events. The pool state knows the names.
    #[must_use]
    pub fn with_authors(mut self, name: impl Fn(&Author) -> String) -> Self {
        let named = self.events.iter().filter_map(|event| Some((event.number, name(event.by.as_ref()?))));
        self.authors = named.collect();
        self
    }

    /// Takes the place of this message if the server refuses it. It has no text of any event, since that may be the reason.
    #[must_use]
    pub fn summary(self) -> Self {
        let critical = self.events.iter().filter(|event| event.severity == Severity::Error).count();
        let counts = format!("events: {}, of which critical: {critical}", self.events.len());
        Self {
            id: format!("summary.{}", self.id),
            subject: format!("[{}] your server refused a message ({counts})", self.pool),
            text: format!(
                "Your server refused a message several times ({counts}).\n\
                 ev event-list shows the events, and ev alert-list shows what is wrong now.\n"
            ),
            is_summary: true,
            ..self
        }
    }

    /// To try a receiver.
    #[must_use]
    pub fn trial(pool: &str, text: &str) -> Self {
        Self {
            id: Uuid::new_v4().to_string(),
            pool: pool.to_owned(),
            subject: format!("[{pool}] a test"),
            text: format!("{text}\n"),
            events: Vec::new(),
            authors: BTreeMap::new(),
            is_summary: false,
        }
    }
}

fn headline(event: &Event) -> String {
    match &event.kind {
        Some(EventKind::AlertBegan { alert }) => alert.title(&event.object),
        _ => format!("{}: {}", event.object, event.text),
    }
}

/// What a subject can name: each cause that stands, and the worst event of each other cause. Of equally bad ones, the first counts.
fn topics(events: &[Arc<Event>], present: &Present, state: &PoolState) -> Vec<(Severity, String)> {
    let standing = present.causes.iter().filter(|cause| cause.is_news);
    let mut topics: Vec<_> = standing.map(|cause| (cause.severity, cause.title.clone())).collect();
    let stands = |event: &Event| matches!(&event.kind, Some(EventKind::AlertBegan { alert }) if state.alerts.contains_key(&alert.key()));
    let named: Vec<u64> = events.iter().filter(|event| stands(event)).filter_map(|event| event.cause).collect();
    let mut others: BTreeMap<u64, (Severity, String)> = BTreeMap::new();
    for event in events {
        let is_named = event.cause.is_some_and(|cause| named.contains(&cause));
        let topic = match &event.kind {
            Some(EventKind::AlertBegan { .. }) => continue,
            Some(EventKind::AlertOver { alert }) if state.alerts.contains_key(&alert.key()) => continue,
            Some(EventKind::AlertOver { alert }) if !is_named || alert.severity() == Severity::Error => {
                (alert.severity(), format!("over: {}", alert.title(&event.object)))
            }
            _ if is_named => continue,
            _ => (event.severity, headline(event)),
        };
        let worst = others.entry(event.cause.unwrap_or(event.number)).or_insert_with(|| topic.clone());
        if topic.0 > worst.0 {
            *worst = topic;
        }
    }
    topics.extend(others.into_values());
    topics
}

fn subject(pool: &str, head: &str, topics: usize) -> String {
    let tail = if topics > 1 { format!(" (and {} more)", topics - 1) } else { String::new() };
    let room = SUBJECT_MAX.saturating_sub(pool.len() + tail.len());
    let cut = if head.chars().count() > room { "…" } else { "" };
    format!("[{pool}] {}{cut}{tail}", head.chars().take(room).collect::<String>())
}

fn history(events: &[Arc<Event>], advice: Advice) -> String {
    let mut text = entries(&events[..events.len().min(EVENTS_MAX)], advice);
    if events.len() > EVENTS_MAX {
        text += &format!("{} more events: see ev event-list.\n\n", events.len() - EVENTS_MAX);
    }
    text
}

/// The same each time that these events are sent.
pub fn id_of(pool: &str, events: &[Arc<Event>]) -> String {
    let (unix_ms, number) = events.last().map_or((0, 0), |event| (event.unix_ms, event.number));
    format!("{unix_ms}.{number}.{pool}")
}

#[cfg(test)]
mod tests {
    use ev_core::ids::MemberId;

    use super::*;

    fn event(object: &str, kind: EventKind) -> Arc<Event> {
        let (severity, text) = (kind.severity(), kind.to_string());
        Arc::new(Event {
            number: 1,
            unix_ms: 1_766_000_000_000,
            by: None,
            cause: None,
            object: object.to_owned(),
            kind: Some(kind),
            severity,
            text,
        })
    }

    #[test]
    fn the_subject_names_the_worst_and_the_text_says_what_to_do() {
        let down = event("beta", EventKind::AlertBegan { alert: AlertKind::HostDown { host: MemberId(2) } });
        assert_eq!(down.severity, Severity::Error);
        let simplex = event("db01", EventKind::VmStarted { host: "alpha".to_owned() });
        let message = Message::of("office", vec![down, simplex]);
        assert_eq!(message.subject, "[office] beta is down (and 1 more)");
        assert!(message.text.contains("2025-12-17 19:33:20 UTC  beta\n"), "{}", message.text);
        assert!(message.text.contains("To do: check beta's power and cables\n"), "{}", message.text);
        let over = event("beta", EventKind::AlertOver { alert: AlertKind::HostDown { host: MemberId(2) } });
        assert!(Message::of("office", vec![over]).subject.starts_with("[office] beta: "));
    }

    #[test]
    fn a_long_text_is_cut_in_the_subject_only() {
        let long = "ä".repeat(500);
        let event = event("db01", EventKind::MemberFinding { text: long.clone(), needs_action: true });
        let message = Message::of("office", vec![event]);
        assert!(message.subject.chars().count() <= SUBJECT_MAX + 5 && message.subject.ends_with('…'));
        assert!(message.text.contains(&long));
    }
}
