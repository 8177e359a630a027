//! Writes events and records of the audit trail into the journal of systemd, with fields that `journalctl` can search for.
//!
//! | field | content |
//! |---|---|
//! | `MESSAGE_ID` | a number for each kind of event and of alert; it stays the same in later releases |
//! | `EVENKEEL_POOL`, `EVENKEEL_NUMBER`, `EVENKEEL_TIME` | name of the pool, number and time of the event |
//! | `EVENKEEL_EVENT` | kind of the event, such as `vm-started` |
//! | `EVENKEEL_ALERT` | kind of the alert that began or is over, such as `host-down` |
//! | `EVENKEEL_OBJECT` | name of the host, VM or other object |
//! | `EVENKEEL_BY` | who asked for it |
//! | `EVENKEEL_CAUSE` | number of the first event with the same cause |
//!
//! A record of the audit trail has `EVENKEEL_AUDIT` (its number), `EVENKEEL_ACTION`, `EVENKEEL_FROM`, `EVENKEEL_OUTCOME` and `EVENKEEL_MORE`, beside
//! the time, the object and who asked.

use ev_api::audit::AuditView;
use ev_api::event::{EventView, Severity};
use libsystemd::logging::{Priority, journal_send};
use uuid::{Builder, Uuid};

/// Whether systemd runs this program and keeps its log in the journal. Otherwise events don't belong there: on a developer's machine, for instance.
pub use libsystemd::logging::connected_to_journal as is_journal_wanted;

/// Part of each message id. With another text, all ids would change.
const CONTEXT: &str = "evenkeel 2026-12 message ids in the journal";

/// Writes an event. This waits if the journal is busy, so the thread must be one that may wait.
///
/// # Errors
/// The journal is not there. The event can be written later.
pub fn write_to_journal(pool: &str, event: &EventView) -> Result<(), String> {
    let priority = match event.severity {
        Severity::Info => Priority::Info,
        Severity::Warning => Priority::Warning,
        Severity::Critical => Priority::Critical,
    };
    let alert = event.details.get("alert").and_then(|alert| alert["kind"].as_str());
    let kind = event.kind.as_deref();
    let text = format!("{}: {}", event.object, event.message);
    let fields = [
        ("MESSAGE_ID", Some(message_id(kind, alert).simple().to_string())),
        ("SYSLOG_IDENTIFIER", Some("evenkeel".to_owned())),
        ("EVENKEEL_POOL", Some(pool.to_owned())),
        ("EVENKEEL_NUMBER", Some(event.number.to_string())),
        ("EVENKEEL_TIME", Some(event.time.to_string())),
        ("EVENKEEL_EVENT", kind.map(str::to_owned)),
        ("EVENKEEL_ALERT", alert.map(str::to_owned)),
        ("EVENKEEL_OBJECT", Some(event.object.clone())),
        ("EVENKEEL_BY", event.by.clone()),
        ("EVENKEEL_CAUSE", event.cause.map(|cause| cause.to_string())),
    ];
    send(priority, &text, fields)
}

/// Writes a record of the audit trail. This can wait, too.
///
/// # Errors
/// The journal is not there.
pub fn write_audit_to_journal(record: &AuditView) -> Result<(), String> {
    let AuditView { time, number, by, from, action, object, outcome, more, host: _ } = record;
    let fields = [
        ("MESSAGE_ID", Some(message_id(Some("audit"), None).simple().to_string())),
        ("SYSLOG_IDENTIFIER", Some("evenkeel-audit".to_owned())),
        ("EVENKEEL_AUDIT", Some(number.to_string())),
        ("EVENKEEL_TIME", Some(time.to_string())),
        ("EVENKEEL_BY", Some(by.clone())),
        ("EVENKEEL_FROM", from.clone()),
        ("EVENKEEL_ACTION", Some(action.clone())),
        ("EVENKEEL_OBJECT", Some(object.clone())),
        ("EVENKEEL_OUTCOME", Some(outcome.clone())),
        ("EVENKEEL_MORE", more.map(|more| more.to_string())),
    ];
    send(Priority::Info, &format!("{by}: {action} {object}: {outcome}"), fields)
}

fn send<const N: usize>(priority: Priority, text: &str, fields: [(&str, Option<String>); N]) -> Result<(), String> {
    let fields = fields.into_iter().filter_map(|(name, value)| Some((name, value?)));
    journal_send(priority, text, fields).map_err(|error| error.to_string())
}

fn message_id(kind: Option<&str>, alert: Option<&str>) -> Uuid {
    let name = format!("{}/{}", kind.unwrap_or("other"), alert.unwrap_or_default());
    let mut id = [0; 16];
    id.copy_from_slice(&blake3::derive_key(CONTEXT, name.as_bytes())[..16]);
    Builder::from_random_bytes(id).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_ids_stay_and_differ_by_kind() {
        let host_down = message_id(Some("alert-began"), Some("host-down"));
        assert_eq!(host_down.simple().to_string(), "3563ca8f6cc24b8fb2409b22f9ec6e82");
        assert_ne!(host_down, message_id(Some("alert-over"), Some("host-down")));
        assert_ne!(host_down, message_id(Some("alert-began"), Some("storage-low")));
    }
}
