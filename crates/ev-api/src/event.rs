//! Events (what happened) and alerts (what is wrong now).

#[cfg(test)]
mod reference;

use ev_core::pool;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Where each host serves the manual of alerts. The kind of an alert is the anchor of its section.
pub const ALERTS_PAGE: &str = "/manual/reference/alerts.html";

/// How much a person should care.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    Info,
    Warning,
    /// A person must act.
    Critical,
}

impl From<pool::Severity> for Severity {
    fn from(severity: pool::Severity) -> Self {
        match severity {
            pool::Severity::Info => Self::Info,
            pool::Severity::Warning => Self::Warning,
            pool::Severity::Error => Self::Critical,
        }
    }
}

impl From<Severity> for pool::Severity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Info => Self::Info,
            Severity::Warning => Self::Warning,
            Severity::Critical => Self::Error,
        }
    }
}

/// Which events are asked for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventsSince {
    /// Only those after the event with this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// If there is none yet, wait for one for up to this many seconds; 30 at most.
    #[serde(default)]
    pub wait_s: u64,
}

/// Something that happened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventView {
    /// Rises by one with each event of the pool.
    pub number: u64,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub time: Timestamp,
    pub severity: Severity,
    /// The name of the VM, host or user that it is about, or of the pool.
    pub object: String,
    /// Who asked for what happened: a user, a host or `the pool`. `None`: it happened before that was kept.
    #[serde(default)]
    pub by: Option<String>,
    /// Number of the first event with the same cause. `None`: no other event is known to have this cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<u64>,
    /// The name of its kind, such as `vm-started`, which stays the same in later releases. `None`: it happened before kinds were kept.
    #[serde(default)]
    pub kind: Option<String>,
    /// The fields of its kind.
    #[serde(default)]
    pub details: Map<String, Value>,
    pub message: String,
}

impl EventView {
    /// `by` is the name of the one who asked for it.
    #[must_use]
    pub fn new(event: &pool::Event, by: Option<String>) -> Self {
        let (kind, details) = kind_and_details(event.kind.as_ref());
        Self {
            number: event.number,
            time: timestamp(event.unix_ms),
            severity: event.severity.into(),
            object: event.object.clone(),
            by,
            cause: event.cause,
            kind,
            details,
            message: event.text.clone(),
        }
    }
}

/// A kind as its name and its fields.
pub fn kind_and_details(kind: Option<&impl Serialize>) -> (Option<String>, Map<String, Value>) {
    let Some(Value::Object(mut details)) = kind.and_then(|kind| serde_json::to_value(kind).ok()) else {
        return (None, Map::new());
    };
    let name = details.remove("kind").and_then(|name| name.as_str().map(str::to_owned));
    (name, details)
}

/// A time of the pool state, which has it in milliseconds since 1970.
#[must_use]
pub fn timestamp(unix_ms: u64) -> Timestamp {
    i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::UNIX_EPOCH)
}

/// Something that is wrong now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertView {
    /// Stays the same while the alert gets another text. Empty: the host is of an older version.
    #[serde(default)]
    pub id: String,
    pub severity: Severity,
    pub object: String,
    /// The name of its kind, such as `host-down`, which stays the same in later releases. `None`: it began before kinds were kept.
    #[serde(default)]
    pub kind: Option<String>,
    /// The fields of its kind.
    #[serde(default)]
    pub details: Map<String, Value>,
    /// Names the object, and says in a few words what is wrong. Empty: the host is of an older version.
    #[serde(default)]
    pub title: String,
    /// The `id` of the alert that names the cause of this one. People need to see only that alert.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consequence_of: Option<String>,
    pub message: String,
    /// What a person should do about it.
    pub action: String,
    /// Since when it is so, as far as this master knows.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub since: Timestamp,
}

impl AlertView {
    /// The alerts that name a cause. A consequence is among them if its cause is not, because the caller may not see that one.
    #[must_use]
    pub fn causes<'a>(alerts: impl IntoIterator<Item = &'a Self> + Clone) -> Vec<&'a Self> {
        let ids: std::collections::BTreeSet<&String> = alerts.clone().into_iter().map(|alert| &alert.id).collect();
        alerts
            .into_iter()
            .filter(|alert| alert.consequence_of.as_ref().is_none_or(|cause| !ids.contains(cause)))
            .collect()
    }

    /// The title, and then the message, which can begin with the title.
    #[must_use]
    pub fn lines(&self) -> Vec<&str> {
        let rest = self
            .message
            .strip_prefix(&self.title)
            .map_or(self.message.as_str(), |rest| rest.trim_start_matches(['.', ' ']));
        [self.title.as_str(), rest].into_iter().filter(|line| !line.is_empty()).collect()
    }
}
