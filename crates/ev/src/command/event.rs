//! `event-list`, `alert-list`.

use ev_api::client::Client;
use ev_api::event::{AlertView, EventView, EventsSince};
use ev_api::routes::{ListAlerts, ListEvents};
use ev_api::stream::Line;

use crate::args::Format;
use crate::exit::Failure;
use crate::output::{self, table, time};
use crate::plain::plain;
use crate::stream::Stream;

/// What is wrong now, the worst first. `all`: with the consequences of other alerts.
pub fn alert_table(alerts: &[AlertView], all: bool) -> String {
    let mut shown = if all { alerts.iter().collect() } else { AlertView::causes(alerts) };
    shown.sort_by_key(|alert| (std::cmp::Reverse(alert.severity), alert.since));
    let rows = shown.iter().map(|alert| {
        let help =
            alert.kind.as_ref().map(|kind| format!("\nHelp on each host: {}#{kind}", ev_api::event::ALERTS_PAGE));
        let help = help.unwrap_or_default();
        let text = format!("{}\nTo do: {}{help}", alert.lines().join("\n"), alert.action);
        [time(alert.since), super::pool::severity(alert.severity), alert.object.clone(), text]
    });
    table(["SINCE", "SEVERITY", "OBJECT", "ALERT"], rows)
}

pub async fn alerts(client: &Client, format: Format, all: bool) -> Result<(), Failure> {
    let alerts = client.ask(ListAlerts {}).await?;
    output::show(
        format,
        &alerts,
        |alerts| if alerts.is_empty() { "No alerts.".to_owned() } else { alert_table(alerts, all) },
    )
}

fn line(event: &EventView) -> String {
    let EventView { number, object, message, cause, .. } = event;
    let (time, severity) = (time(event.time), super::pool::severity(event.severity));
    let by = event.by.as_deref().unwrap_or("-");
    let earlier = cause.filter(|cause| cause != number);
    let same = earlier.map_or_else(String::new, |cause| format!(" (same cause as {cause})"));
    format!("{number:>6}  {time}  {severity:8}  {by:14}  {object:20}  {message}{same}\n")
}

pub async fn list(client: &Client, format: Format, mut since: Option<u64>, follow: bool) -> Result<(), Failure> {
    if !follow {
        let events = client.ask(ListEvents { since: EventsSince { since, wait_s: 0 } }).await?;
        return output::show(format, &events, |events| events.iter().map(line).collect());
    }
    let mut stream = Stream::new(client, since);
    loop {
        let events = match stream.next().await? {
            Line::Whole { events, .. } => events,
            Line::Event { event, .. } => vec![event],
            _ => continue,
        };
        // After a break some come again.
        for event in events.iter().filter(|event| Some(event.number) > since) {
            print_one(format, event)?;
        }
        since = since.max(events.last().map(|event| event.number));
    }
}

/// With JSON: one object a line.
fn print_one(format: Format, event: &EventView) -> Result<(), Failure> {
    match format {
        Format::Table => output::print(&plain(&line(event))),
        Format::Json => {
            let json = serde_json::to_string(event)
                .map_err(|error| Failure::local(format!("cannot print the event as JSON: {error}")))?;
            output::print(&format!("{json}\n"))
        }
    }
}
