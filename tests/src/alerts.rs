//! What a pool tells its administrator.

use std::time::Duration;

use ev_api::event::{AlertView, EventView, Severity};

use crate::pool::Pool;
use crate::wait::eventually;

const LIMIT: Duration = Duration::from_secs(90);
/// Says what the machine that runs the lab lacks.
const OF_MACHINE: &str = "guests-emulated";

impl Pool<'_> {
    /// The warnings and critical alerts that `ev alert-list` shows to a person.
    ///
    /// # Panics
    /// If the host does not answer in time.
    #[track_caller]
    pub fn causes(&self, host: &str) -> Vec<AlertView> {
        let all: Vec<AlertView> = eventually("the alerts", LIMIT, || self.try_json(host, &["alert-list"]));
        let matters =
            |alert: &&AlertView| alert.severity != Severity::Info && alert.kind.as_deref() != Some(OF_MACHINE);
        AlertView::causes(&all).into_iter().filter(matters).cloned().collect()
    }

    /// Waits until the pool shows exactly one alert, which is of this kind.
    ///
    /// # Panics
    /// If it does not in time.
    #[track_caller]
    pub fn only_alert(&self, host: &str, kind: &str) -> AlertView {
        eventually(&format!("{kind} to be the only alert"), LIMIT, || match &self.causes(host)[..] {
            [alert] if alert.kind.as_deref() == Some(kind) => Ok(alert.clone()),
            others => Err(format!("{others:?}")),
        })
    }

    /// # Panics
    /// If an alert stays.
    #[track_caller]
    pub fn alerts_end(&self, host: &str) {
        eventually("all alerts to end", LIMIT, || {
            self.causes(host).first().map_or(Ok(()), |alert| Err(format!("{alert:?}")))
        });
    }

    /// The number of the newest event.
    ///
    /// # Panics
    /// If the host does not answer in time.
    #[track_caller]
    pub fn newest_event(&self, host: &str) -> u64 {
        self.warnings_and_newest(host).1
    }

    /// The warnings and critical events after the one with this number. Each has the kind of its alert, or else its own kind.
    ///
    /// # Panics
    /// If the host does not answer in time.
    #[track_caller]
    pub fn warnings_after(&self, host: &str, number: u64) -> Vec<(String, EventView)> {
        self.warnings_and_newest(host).0.into_iter().filter(|(_, event)| event.number > number).collect()
    }

    /// The kind of the first alert that began after this event.
    ///
    /// # Panics
    /// If the host does not answer in time.
    #[track_caller]
    pub fn first_alert_after(&self, host: &str, number: u64) -> Option<String> {
        let mut warnings = self.warnings_after(host, number).into_iter();
        warnings.find(|(_, event)| event.details.contains_key("alert")).map(|(kind, _)| kind)
    }

    #[track_caller]
    fn warnings_and_newest(&self, host: &str) -> (Vec<(String, EventView)>, u64) {
        let events: Vec<EventView> = eventually("the events", LIMIT, || self.try_json(host, &["event-list"]));
        let newest = events.last().map_or(0, |event| event.number);
        let with_kind = |event: EventView| {
            let of_alert = event.details.get("alert").and_then(|alert| alert["kind"].as_str());
            (of_alert.or(event.kind.as_deref()).unwrap_or_default().to_owned(), event)
        };
        let warnings = events.into_iter().filter(|event| event.severity != Severity::Info).map(with_kind);
        (warnings.filter(|(kind, _)| kind != OF_MACHINE).collect(), newest)
    }
}
