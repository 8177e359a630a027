//! Events and alerts.

use std::collections::BTreeMap;
use std::time::Duration;

use ev_api::ApiError;
use ev_api::event::{AlertView, EventView, EventsSince};
use ev_core::access::{Action, Object, may};
use ev_core::pool::{Alert, AlertKind, Author, Causes, Event, EventKind, PoolState};

use crate::host::clock::unix_ms_now;
use crate::ops::{Call, view};

/// Longest that a question for new events is kept open.
const WAIT_S_MAX: u64 = 30;

pub fn after(call: &Call, state: &PoolState, since: Option<u64>) -> Vec<EventView> {
    let new = state.events.iter().filter(|event| Some(event.number) > since);
    if call.sees_all() {
        return new.map(|event| shown(call, state, event)).collect();
    }
    let begins = begins(state);
    let is_of_present_vm = |event: &Event| begins.get(event.object.as_str()).is_none_or(|begin| event.number >= *begin);
    let of_own = new.filter(|event| call.hears_of(state, &event.object) && is_of_present_vm(event));
    of_own.map(|event| shown(call, state, event)).collect()
}

/// With which event each VM's name began to be its own: another VM, which is gone, can have had it before.
fn begins(state: &PoolState) -> BTreeMap<&str, u64> {
    let takes_name =
        |kind: &Option<EventKind>| matches!(kind, Some(EventKind::VmCreated { .. } | EventKind::VmRenamed { .. }));
    let events = state.events.iter().filter(|event| takes_name(&event.kind));
    events.map(|event| (event.object.as_str(), event.number)).collect()
}

fn shown(call: &Call, state: &PoolState, event: &Event) -> EventView {
    EventView { by: event.by.as_ref().map(|by| author(call, state, by)), ..view::event(state, event) }
}

/// Who asked for something. Only administrators learn which tokens there are.
pub fn author(call: &Call, state: &PoolState, by: &Author) -> String {
    let knows_tokens = may(&call.caller, Action::Administer, Object::Pool).is_ok();
    match by {
        Author::Token(_) if !knows_tokens => "a token".to_owned(),
        by => state.author_name(by),
    }
}

pub async fn list(call: &Call, since: EventsSince) -> Result<Vec<EventView>, ApiError> {
    let member = &call.member;
    let mut states = member.states();
    let wait = Duration::from_secs(since.wait_s.min(WAIT_S_MAX));
    let first = after(call, &states.borrow_and_update(), since.since);
    if !first.is_empty() || wait.is_zero() {
        return Ok(first);
    }
    let news = async {
        while states.changed().await.is_ok() {
            let events = after(call, &states.borrow_and_update(), since.since);
            if !events.is_empty() {
                return events;
            }
        }
        Vec::new()
    };
    Ok(tokio::time::timeout(wait, news).await.unwrap_or_default())
}

pub async fn alerts(call: &Call) -> Result<Vec<AlertView>, ApiError> {
    Ok(alerts_now(call, &call.state()).await)
}

/// Those of the pool state, and that it has no master if it has none: the one thing that no master can record.
pub async fn alerts_now(call: &Call, state: &PoolState) -> Vec<AlertView> {
    let member = &call.member;
    let mut own = Vec::new();
    let mut add = |since, object: &str, kind: AlertKind| own.push((kind.key(), Alert::new(since, object, kind)));
    let status = member.node.status();
    if let Some(why) = status.stopped {
        add(unix_ms_now(), &state.member_name(member.host), AlertKind::MemberStopped { why });
    }
    if status.leadership.master.is_none() {
        let for_ms = u64::try_from(member.node.leaderless_for().as_millis()).unwrap_or(u64::MAX);
        let silence = member.node.silence().await;
        let why = match state.members.get(&member.host).map(|known| known.peer) {
            Some(known) if known != call.app.config.peer_address() && !silence.has_majority() => format!(
                "this host has the address {} now, and the pool knows it at {known}. If the other members have new addresses too, \
                 name each of them on each host: ev pool-locate MEMBER ADDRESS. Otherwise, {silence}",
                call.app.config.peer_address()
            ),
            Some(_) | None => silence.to_string(),
        };
        let since = unix_ms_now().saturating_sub(for_ms);
        add(since, &member.pool_name, AlertKind::NoPoolMaster { why });
    }
    let all = own.iter().map(|(key, alert)| (key, alert)).chain(&state.alerts);
    let causes = Causes::of(state, &state.alerts);
    let heard = all.filter(|(_, alert)| call.hears_of(state, &alert.object));
    heard.map(|(key, alert)| view::alert(&causes, key, alert)).collect()
}
